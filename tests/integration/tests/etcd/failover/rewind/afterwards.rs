//! The ways back from a finished rewind: the saved values, `undo`, `rejoin` and `discard`.

use etcd_sync_pair::Side;

use super::*;

/// Makes a mistake and fails over to the moment before it. Returns the primary's keys at that moment.
async fn rewind_mistake(link: &Link, folder: &Path) -> Result<Keys> {
    let (to, expected) = make_mistake(link).await?;
    let backup = format!("--backup={}/newer.jsonl", folder.display());
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let output = run(link, "failover", folder, &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(expected)
}

#[tokio::test]
async fn undoing_a_rewind_copies_the_primarys_newer_changes_again() -> Result<()> {
    let ((link, daemon), folder) = (start_caught_up_link().await?, tempfile::tempdir()?);
    rewind_mistake(&link, folder.path()).await?;
    let undone = link.run("undo", &["--yes"]).await?;
    ensure!(undone.is_complete(), "{undone:?}");
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn rejoin_saves_the_old_primarys_changes_since_the_target() -> Result<()> {
    let ((link, daemon), folder) = (start_caught_up_link().await?, tempfile::tempdir()?);
    let expected = rewind_mistake(&link, folder.path()).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());

    let file = folder.path().join("rejoin.jsonl");
    let output = run(&link, "rejoin", folder.path(), &["--yes", &format!("--backup={}", file.display())]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let saved: Vec<_> = read_saved_entries(&file).into_iter().map(|(key, _)| key).collect();
    ensure!(saved == config_keys(45)[35..], "{saved:?}");

    let daemon = Daemon::start(&[link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat(), &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let reversed = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    reversed.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure_standby_equals(&reversed, &expected, &Keys::new()).await
}

#[tokio::test]
async fn discarding_a_rewound_standby_copies_the_primarys_newer_changes_again() -> Result<()> {
    let ((link, daemon), folder) = (start_caught_up_link().await?, tempfile::tempdir()?);
    let (to, _) = make_mistake(&link).await?;
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
    let output = run(&link, "failover", folder.path(), &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.standby.put("/registry/configmaps/team-a/test", "written after the promotion").await?;
    link.primary.compact(link.primary.revision().await?).await?;

    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let save_to = format!("--save-to={}/discarded.jsonl", folder.path().display());
    let flags = [&cluster, &save_to, "--yes", "--stop-discarded-command=true"];
    let output = run(&link, "discard", folder.path(), &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn values_that_a_rewind_in_a_pod_removes_are_saved_in_etcd_and_can_be_restored() -> Result<()> {
    let ((link, _daemon), folder) = (start_caught_up_link().await?, tempfile::tempdir()?);
    let (to, expected) = make_mistake(&link).await?;
    let flags = [&to, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let in_pod = [("KUBERNETES_SERVICE_HOST", "127.0.0.1")];
    let output = run_command_with(&command(&link, "failover", folder.path(), &flags), &in_pod, WAIT_TIMEOUT).await?;
    ensure!(output.is_complete() && output.contains_text("restore --saved"), "{output:?}");
    ensure_standby_equals(&link, &expected, &Keys::new()).await?;

    // The five edited keys exist, so only the five deleted ones return.
    let restored = link.run("restore", &["--saved", "--yes"]).await?;
    for key in &config_keys(45)[40..] {
        ensure!(link.standby.get(key).await?.is_some_and(|kv| kv.value == "newer"), "{restored:?}");
    }
    Ok(())
}
