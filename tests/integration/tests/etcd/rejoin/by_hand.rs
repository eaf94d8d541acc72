//! The platform's manual procedure: uninstall the synchronizer, switch the domain, and install it on the old primary.

use super::*;

#[tokio::test]
async fn rejoin_restores_replication_after_manual_switch() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    fill(&link, 20).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(key("late"), format!("{SECRET} late")).await?;
    link.standby.put(key("after"), format!("{SECRET} after")).await?;
    // The previous promotion of this cluster could not activate this volume.
    let volume = "/registry/persistentvolumes/left";
    link.primary.put([&link.keys.waiting_prefix[..], volume.as_bytes()].concat(), format!("{SECRET} volume")).await?;
    // The promotion will activate this one, so the old primary does not lose it.
    let copied = "/registry/persistentvolumes/copied";
    link.standby.put([&link.keys.waiting_prefix[..], copied.as_bytes()].concat(), SECRET).await?;
    link.primary.put(copied, SECRET).await?;

    let Link { primary, standby, keys } = link;
    let link = Link { primary: standby, standby: primary, keys };
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "etcd-sync rejoin", WAIT_TIMEOUT).await?;
    let (folder, role) = (tempfile::tempdir()?, async || link.primary.get(&link.keys.role).await);
    let backup = format!("--backup={}", folder.path().join("saved.jsonl").display());
    let refused = rejoin(&link, &["--yes", &backup]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("--already-switched"), "{refused:?}");
    let planned = json_of(&rejoin(&link, &["--dry-run", "--already-switched", "-o=json"]).await?)?;
    ensure!(planned["run"]["plan"][0]["step"] == "promote", "{planned:#}");
    assert_eq!(names(&planned["plan"]["unreplicated"]), expected(&[("late", "created")]));
    let other_scope = rejoin(&link, &["--yes", "--already-switched", "--exclude-namespace=apps"]).await?;
    ensure!(other_scope.code == Some(1) && other_scope.contains_text("the scope differs"), "{other_scope:?}");
    ensure!(role().await?.is_some_and(|role| role.value == ROLE_STANDBY), "it was promoted without a confirmed plan");

    let done = rejoin(&link, &["--yes", "--already-switched", &backup]).await?;
    ensure!(done.code == Some(0) && done.contains_text("promoted at its revision"), "{done:?}");
    let saved = std::fs::read_to_string(folder.path().join("saved.jsonl"))?;
    ensure!(saved.contains(&key("late")) && saved.contains(volume), "what only the old primary had is not saved");
    ensure!(done.stdout.contains("waiting object, never activated"), "{done:?}");
    let run = only_run(&link).await?;
    assert_eq!(step_outcomes(&run)[..2], [(Step::Promote, "done"), (Step::Activate, "done")]);
    // The paused synchronizer resumes automatically.
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    link.primary.delete(copied).await?;
    link.await_equal(WAIT_TIMEOUT).await
}
