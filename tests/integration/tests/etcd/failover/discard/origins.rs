//! Promotions of other origins: a switchover, unfinished runs, and a cluster with two links.

use common_text::UnixMs;
use etcd_sync_model::journal::{Command, Details, StepOutcome};
use serde_json::json;

use super::*;

async fn leave_open(cluster: &Cluster, link: &Link, run: &Run) -> Result<()> {
    cluster.put(link.keys.journal_entry(&run.id), run.encode()).await?;
    cluster.put(&link.keys.open_run, &run.id).await?;
    Ok(())
}

#[tokio::test]
async fn an_unfinished_switchover_and_rejoin_are_discarded() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let switchover = run(&link, "switchover", folder, &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(switchover.is_complete() && role(&link.primary, &link).await?.starts_with("demoted:"), "{switchover:?}");
    // The journals of a switchover that stopped after it changed the domain, and of a rejoin that was killed early.
    let mut unfinished = journal(&link).await?.pop().context("the switchover is in the journal")?;
    unfinished.begin(Step::DnsSwitch, UnixMs(1));
    unfinished.set_note(json!({ "was": ["10.0.0.10"] }));
    unfinished.end(StepOutcome::done(Details::MessageOnly, "changed"), UnixMs(2));
    leave_open(&link.standby, &link, &Run { state: State::Open, ..unfinished }).await?;
    leave_open(&link.primary, &link, &Run::new("r1".into(), Command::Rejoin, "default", Vec::new())).await?;
    link.primary.put(key("order"), "production").await?;

    let output = discard(&link, folder, &["--yes", &save_to(folder, "saved")]).await?;
    for part in ["unfinished switchover", "unfinished rejoin", "`etcd-sync dns switch --dns-address 10.0.0.10`"] {
        ensure!(output.code == Some(0) && output.contains_text(part), "no {part:?} in {output:?}");
    }
    assert_eq!(role(&link.primary, &link).await?, "");
    ensure!(link.primary.get(&link.keys.open_run).await?.is_none() && open_run(&link).await?.is_none());
    link.primary.put(key("after"), "production").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let switchover = run(&link, "switchover", folder, &["--dry-run"]).await?;
    ensure!(switchover.code == Some(0), "{switchover:?}");
    Ok(())
}

#[tokio::test]
async fn discard_changes_role_only_after_values_of_every_link_are_saved() -> Result<()> {
    const SECOND: [&str; 2] = ["--link=second", "--prefix=/other/"];
    const KEY: &str = "/other/configmaps/apps/one";
    const CREATED: &str = "/other/configmaps/apps/test";
    let (link, first) = start_caught_up_link().await?;
    link.primary.put(KEY, "first").await?;
    let second = link.daemon(&SECOND)?;
    second.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    promote_for_test(&link, folder).await?;
    for key in [KEY, CREATED, &key("test")] {
        link.standby.put(key, "test").await?;
    }

    let waiting = discard(&link, folder, &["--yes", &save_to(folder, "default")]).await?;
    ensure!(waiting.code == Some(1) && waiting.contains_text("--link second"), "{waiting:?}");
    assert_eq!(role(&link.standby, &link).await?, "primary");
    let last = discard(&link, folder, &["--yes", &save_to(folder, "second"), SECOND[0], SECOND[1]]).await?;
    ensure!(last.code == Some(0), "{last:?}");
    let resumed = discard(&link, folder, &["--yes", &save_to(folder, "default")]).await?;
    ensure!(resumed.code == Some(0) && open_run(&link).await?.is_none(), "{resumed:?}");

    assert_eq!(saved(&folder.join("default")), [(key("test"), "test".to_owned())]);
    assert_eq!(saved(&folder.join("second")), [KEY, CREATED].map(|key| (key.to_owned(), "test".to_owned())));
    ensure!(link.difference().await?.is_empty() && link.standby.get(CREATED).await?.is_none());
    ensure!(link.standby.get(KEY).await?.is_some_and(|kv| kv.value == "first"));
    for daemon in [first, second] {
        await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    }
    Ok(())
}
