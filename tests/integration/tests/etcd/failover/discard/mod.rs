//! A promotion is discarded while users stay on the original primary.

mod guards;
mod kills;
mod origins;

use std::collections::BTreeMap;

use anyhow::ensure;
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::saved_keys::read_saved_entries;
use etcd_sync_model::journal::State;

use super::*;

/// A failover while the primary serves.
const TEST_FAILOVER: [&str; 3] = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];

/// Shortens the wait for a quiet cluster. The tests have no writers to stop.
const STOPPED: &str = "--stop-discarded-command=true";

fn key(name: &str) -> String {
    format!("/registry/configmaps/team-a/{name}")
}

async fn promote_for_test(link: &Link, folder: &Path) -> Result<()> {
    let output = run(link, "failover", folder, &TEST_FAILOVER).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

/// Runs `discard` for the configured standby.
async fn discard(link: &Link, folder: &Path, more: &[&str]) -> Result<Output> {
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    run(link, "discard", folder, &[&[&cluster, STOPPED], more].concat()).await
}

fn save_to(folder: &Path, name: &str) -> String {
    format!("--save-to={}", folder.join(name).display())
}

/// All keys of a cluster, with their revisions.
async fn contents(cluster: &Cluster) -> Result<BTreeMap<Bytes, KeyValue>> {
    dump(&cluster.client(), &KeyRange::prefix(b"/"), 0).await
}

/// The keys and values of a saved file, as text.
fn saved(file: &Path) -> Vec<(String, String)> {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    read_saved_entries(file).iter().map(|(key, value)| (text(key), text(value))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trial_promotion_can_be_discarded_even_after_compaction() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let monitor = link.monitor(&["--check-interval=1s"])?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    link.standby.put(key("local"), "older than the test").await?;
    let entry = link.keys.local_entry(key("local").as_bytes());
    await_until("the local key is in the ledger", WAIT_TIMEOUT, || async {
        link.primary.put(key("tick"), "first").await?;
        Ok(link.standby.get(&entry).await?.is_none().then(String::new))
    })
    .await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    promote_for_test(&link, folder).await?;

    // More new keys than a resync may delete without an approval.
    let created: Vec<String> = (0..150).map(|number| key(&format!("test-{number:03}"))).collect();
    for key in &created {
        link.standby.put(key, "test").await?;
    }
    link.standby.put(key("settings-0000"), "test").await?;
    link.standby.delete(key("settings-0001")).await?;
    link.primary.put(key("order"), "production").await?;
    link.primary.put(key("settings-0002"), "production").await?;
    link.primary.delete(key("settings-0003")).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.compact(cluster.revision().await?).await?;
    }
    ensure!(link.run("undo", &["--yes"]).await?.code == Some(1), "undo still works");
    let (production, test) = (link.primary.revision().await?, link.synchronized_state().await?);

    let (kept, promoted) = (link.primary.endpoint(0), link.standby.endpoint(0));
    let rejoin = run(&link, "rejoin", folder, &["--dry-run"]).await?;
    for part in [format!("{kept}: is CHANGED"), format!("`etcd-sync discard --cluster {promoted}`")] {
        ensure!(rejoin.contains_text(&part), "no {part:?} in {rejoin:?}");
    }
    let plan = discard(&link, folder, &["--dry-run"]).await?;
    assert_fits(&plan.stdout)?;
    for part in [
        format!("{promoted}: its own data is DROPPED"),
        format!("discarded 151 keys, most recently {}", key("settings-0000")),
        format!("kept 2 keys, most recently {}", key("settings-0002")),
        "153 to save".to_owned(),
    ] {
        ensure!(plan.code == Some(0) && plan.contains_text(&part), "no {part:?} in {plan:?}");
    }
    ensure!(discard(&link, folder, &[]).await?.code == Some(1), "it ran without a confirmation");
    ensure!(link.synchronized_state().await? == test, "something changed before the confirmation");

    let output = discard(&link, folder, &["--yes", &save_to(folder, "first")]).await?;
    ensure!(output.code == Some(0) && output.contains_text("The discard is complete"), "{output:?}");
    assert_fits(&output.stdout)?;
    let mut expected = vec![(key("settings-0000"), "test".to_owned())];
    expected.extend(["settings-0002", "settings-0003"].map(|name| (key(name), "first".to_owned())));
    expected.extend(created.into_iter().map(|key| (key, "test".to_owned())));
    assert_eq!(saved(&folder.join("first")), expected);
    assert_eq!(link.primary.revision().await?, production, "the primary was written");
    let states: Vec<State> = journal(&link).await?.iter().map(|run| run.state).collect();
    assert_eq!(states, [State::Undone, State::Completed]);
    ensure!(discard(&link, folder, &["--yes"]).await?.contains_text("Nothing to do"));

    // The same synchronizer and monitor continue.
    ensure!(link.standby.get(key("local")).await?.is_some(), "a local key was deleted");
    link.standby.delete(key("local")).await?;
    link.primary.put(key("after"), "production").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    let report: Value = serde_json::from_str(&monitor.http("/check?format=json").await?.1)?;
    ensure!(report["consistent"] == true, "{report:#}");
    let restore = link.run("restore", &["--dry-run", &folder.join("first").display().to_string()]).await?;
    ensure!(restore.contains_text("153 values, saved at"), "{restore:?}");

    // Switch roles with a promotion and a rejoin. Then promote the other cluster for a test, with the unchanged
    // configuration.
    promote_for_test(&link, folder).await?;
    let backup = format!("--backup={}", folder.join("rejoin").display());
    let rejoin = run(&link, "rejoin", folder, &["--yes", &backup]).await?;
    ensure!(rejoin.code == Some(0), "{rejoin:?}");
    drop((daemon, monitor));
    let reversed = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    promote_for_test(&reversed, folder).await?;
    reversed.standby.put(key("second-test"), "test").await?;
    let link = Link { primary: reversed.standby, standby: reversed.primary, keys: reversed.keys };
    let refused = discard(&link, folder, &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("is not the promoted cluster"), "{refused:?}");
    let flags = ["--yes", STOPPED, &format!("--cluster={kept}"), &save_to(folder, "second")];
    let output = run(&link, "discard", folder, &flags).await?;
    ensure!(output.code == Some(0), "{output:?}");
    assert_eq!(saved(&folder.join("second")), [(key("second-test"), "test".to_owned())]);
    ensure!(link.difference().await?.is_empty() && role(&link.primary, &link).await? == "standby");
    Ok(())
}
