//! A wrong or restored primary is refused without data loss, and the advised fix works.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_core::link::approval::{APPROVAL_TTL_MS, Approval, ApprovalRequest, Topic};
use etcd_sync_core::link::state::{Condition, StateKeys};
use etcd_sync_core::scope::STATE_ROOT;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys, history};
use etcd_sync_harness::saved_keys;
use etcd_sync_pair::Side;

use crate::first_sync::await_checkpoint_covers_copy;

const LOCAL: &str = "/registry/configmaps/team-b/made-on-the-standby";

/// A primary with these keys, and an empty standby.
async fn link_with(keys: &[Bytes]) -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    fill(&link.primary, keys, "first").await?;
    Ok(link)
}

async fn fill(cluster: &Cluster, keys: &[Bytes], value: &str) -> Result<()> {
    for key in keys {
        cluster.put(key, value).await?;
    }
    Ok(())
}

/// Runs a daemon until the standby has caught up.
async fn synchronize(link: &Link) -> Result<()> {
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.tail());
    Ok(())
}

/// Approves the current primary, and saves the values that the standby loses in a file.
async fn accept(link: &Link, daemon: &Daemon, topic: Topic) -> Result<Vec<(Bytes, Bytes)>> {
    let request = link.standby.get(&link.keys.approval_request).await?.context("nothing is asked")?;
    assert_eq!(ApprovalRequest::decode(&request.value)?.topic, topic);
    let plan = link.run("plan", &[]).await?;
    assert!(plan.code == Some(1) && plan.stdout.starts_with("PAUSED: nothing would be written"), "{plan:?}");
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let output = link.run("accept", &[&format!("--backup={}", file.display()), "--yes"]).await?;
    assert_eq!(output.code, Some(0), "{output:?}\n{}", daemon.tail());
    Ok(saved_keys::read_saved_entries(&file))
}

/// Calls [`accept`], and waits until the standby matches the primary.
async fn approve_and_await_sync(link: &Link, daemon: &Daemon, topic: Topic) -> Result<Vec<(Bytes, Bytes)>> {
    let saved = accept(link, daemon, topic).await?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    for key in [&link.keys.condition, &link.keys.approval_request, &link.keys.approval] {
        assert!(link.standby.get(key).await?.is_none(), "{key:?} outlived its reason");
    }
    Ok(saved)
}

/// Waits for a refusal in all its places: `/readyz`, the log, the metric, and the standby's condition for `status`.
async fn await_refusal(link: &Link, daemon: &Daemon, label: &str, text: &str) -> Result<String> {
    await_ready(daemon, 503, text, WAIT_TIMEOUT).await?;
    let line = daemon.wait_line(text, WAIT_TIMEOUT).await?;
    assert!(line.contains("ERROR") && line.contains(&format!("reason=\"{label}\"")), "{line}");
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(1.0));
    await_until("the condition says so", WAIT_TIMEOUT, || async {
        let Some(found) = link.standby.get(&link.keys.condition).await? else { return Ok(Some("none".to_owned())) };
        let condition: Condition = serde_json::from_slice(&found.value)?;
        let is_recorded = condition.paused.contains(text) && serde_json::json!(condition.reason) == label;
        Ok((!is_recorded).then_some(condition.paused))
    })
    .await?;
    let mut status = vec!["status".to_owned(), "--output=json".to_owned()];
    status.extend(link.flags(&[]));
    let status = run_command(&status).await?;
    assert!(status.stdout.contains(text), "{status:?}");
    Ok(line)
}

/// Checks that the refusal persists after the daemon's next retry.
async fn ensure_refusal_persists(daemon: &Daemon, label: &str) -> Result<()> {
    // Sleep, because retries are not logged and the primary's revision is polled constantly.
    tokio::time::sleep(Duration::from_millis(5500)).await;
    let reported = daemon.lines().iter().filter(|line| line.contains(&format!("reason=\"{label}\""))).count();
    assert_eq!(reported, 1, "the same refusal is logged once: {}", daemon.tail());
    assert!(daemon.exited()?.is_none());
    Ok(())
}

#[tokio::test]
async fn same_cluster_on_both_sides_is_refused() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    fill(&cluster, &config_keys(20), "first").await?;
    let from = cluster.revision().await? + 1;
    let flags = [cluster.flags(Side::Primary), cluster.flags(Side::Standby)].concat();
    let daemon = Daemon::start(&flags, &[])?;
    await_ready(&daemon, 503, "primary and standby are the same etcd cluster", WAIT_TIMEOUT).await?;
    let line = daemon.wait_line("the same etcd cluster", WAIT_TIMEOUT).await?;
    assert!(line.contains("--standby-endpoints") && line.contains("reason=\"same_cluster\""), "{line}");
    ensure_refusal_persists(&daemon, "same_cluster").await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let changes = history(&cluster.client(), from).await?;
    assert!(changes.iter().all(|event| event.key().starts_with(STATE_ROOT)), "something else was written");

    // The failed attempt does not affect a link to the correct standby.
    let link = Link {
        primary: cluster,
        standby: Cluster::start(ClusterOptions::default()).await?,
        keys: StateKeys::new("default"),
    };
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn swapped_clusters_are_refused_at_first_sync() -> Result<()> {
    let link = link_with(&config_keys(20)).await?;
    let before = history(&link.primary.client(), 1).await?.len();
    let swapped = [link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat();
    let daemon = Daemon::start(&swapped, &[])?;
    await_ready(&daemon, 503, "the primary has no key under the synchronized prefixes", WAIT_TIMEOUT).await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let changes = history(&link.primary.client(), 1).await?;
    assert!(changes[before..].iter().all(|event| event.key().starts_with(STATE_ROOT)), "something else was written");
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

/// A new cluster has only the API server's own keys, which are all filtered.
#[tokio::test]
async fn first_sync_from_fresh_primary_into_populated_standby_is_refused() -> Result<()> {
    let new = ["/registry/namespaces/default", "/registry/ranges/serviceips", "/registry/leases/kube-system/a"];
    check_swapped_link_is_refused(20, &new.map(Bytes::from)).await
}

/// The synchronizer is installed on the production cluster by mistake. The other cluster is nearly new.
#[tokio::test]
async fn small_primary_with_large_standby_is_refused() -> Result<()> {
    check_swapped_link_is_refused(200, &config_keys(10)).await
}

async fn check_swapped_link_is_refused(count: usize, new_cluster_keys: &[Bytes]) -> Result<()> {
    let link = link_with(&config_keys(count)).await?;
    fill(&link.standby, new_cluster_keys, "new").await?;
    let swapped = [link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat();
    let daemon = Daemon::start(&swapped, &[])?;
    await_ready(&daemon, 503, "The two may be swapped", WAIT_TIMEOUT).await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    assert!(link.primary.get(&link.keys.role).await?.is_none(), "the primary has the role of a standby");
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn empty_primary_is_refused_at_first_sync() -> Result<()> {
    let link = link_with(&[]).await?;
    link.standby.put(LOCAL, "local").await?;
    let before = link.synchronized_state().await?;
    let daemon = link.daemon(&[])?;
    let line = await_refusal(&link, &daemon, "empty_primary", "the primary has no key under").await?;
    ensure_refusal_persists(&daemon, "empty_primary").await?;
    assert_eq!(link.synchronized_state().await?, before);
    assert!(line.contains("run `etcd-sync accept`"), "{line}");

    let saved = accept(&link, &daemon, Topic::EmptyPrimary).await?;
    assert!(saved.is_empty(), "a link that has synchronized nothing loses nothing");
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    fill(&link.primary, &config_keys(5), "later").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    assert!(link.standby.get(LOCAL).await?.is_some(), "a local key was deleted");
    assert_eq!(link.difference().await?.surplus, [Bytes::from_static(LOCAL.as_bytes())]);
    assert!(link.standby.get(&link.keys.condition).await?.is_none(), "the condition outlived its reason");
    Ok(())
}

/// The primary was emptied and compacted while the daemon was down.
#[tokio::test]
async fn emptied_primary_is_refused_at_resync() -> Result<()> {
    let keys = config_keys(50);
    let link = link_with(&keys).await?;
    synchronize(&link).await?;
    link.standby.put(LOCAL, "local").await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    link.primary.put("elsewhere", "1").await?;
    link.primary.compact(link.primary.revision().await?).await?;
    // The daemon resumes streaming before it sees the compaction, and may record the local key meanwhile. That rewrites
    // the checkpoint, so compare its fields instead of its stored value.
    let position = async || {
        let record = link.checkpoint().await?.context("there is a checkpoint")?;
        let mut all = link.synchronized_state().await?;
        all.remove(&link.keys.checkpoint);
        anyhow::Ok((all, record.primary, record.phase, record.revision))
    };
    let before = position().await?;
    assert_eq!(before.0.len(), keys.len() + 2);

    let daemon = link.daemon(&[])?;
    await_refusal(&link, &daemon, "empty_primary", "the primary has no key under").await?;
    ensure_refusal_persists(&daemon, "empty_primary").await?;
    assert_eq!(position().await?, before);

    let saved = accept(&link, &daemon, Topic::EmptyPrimary).await?;
    assert_eq!(saved.len(), keys.len());
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    assert_eq!(link.difference().await?.surplus, [Bytes::from_static(LOCAL.as_bytes())]);
    Ok(())
}

#[tokio::test]
async fn different_primary_needs_approval() -> Result<()> {
    let keys = config_keys(300);
    let mut link = link_with(&keys).await?;
    synchronize(&link).await?;
    // A different cluster with a higher revision, which lacks most keys.
    let other = Cluster::start(ClusterOptions::default()).await?;
    for round in 0..20 {
        fill(&other, &keys[..20], &format!("other {round}")).await?;
    }
    link.primary = other;
    let before = link.synchronized_state().await?;
    let daemon = link.daemon(&[])?;
    let line = await_refusal(&link, &daemon, "other_primary", "but this pair was made with cluster").await?;
    ensure_refusal_persists(&daemon, "other_primary").await?;
    assert_eq!(link.synchronized_state().await?, before);
    assert!(line.contains("run `etcd-sync accept`"), "{line}");

    // The approval also covers the deletions that were shown.
    let saved = approve_and_await_sync(&link, &daemon, Topic::OtherPrimary).await?;
    assert_eq!(saved.len(), 300);
    assert!(saved.iter().all(|(_, value)| value == "first"));
    Ok(())
}

#[tokio::test]
async fn approval_for_one_primary_does_not_apply_to_another() -> Result<()> {
    let mut link = link_with(&config_keys(5)).await?;
    synchronize(&link).await?;
    let first = Cluster::start(ClusterOptions::default()).await?;
    fill(&first, &config_keys(5), "other").await?;
    link.primary = first;
    let daemon = link.daemon(&[])?;
    await_refusal(&link, &daemon, "other_primary", "but this pair was made with cluster").await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let saved = accept(&link, &daemon, Topic::OtherPrimary).await?;
    assert_eq!(saved.len(), 5);

    link.primary = Cluster::start(ClusterOptions::default()).await?;
    fill(&link.primary, &config_keys(5), "third").await?;
    let before = link.synchronized_state().await?;
    let daemon = link.daemon(&[])?;
    await_refusal(&link, &daemon, "other_primary", "but this pair was made with cluster").await?;
    assert_eq!(link.synchronized_state().await?, before);
    Ok(())
}

/// The approval expires during an interrupted copy, so the remaining overwrites need a new one.
#[tokio::test]
async fn interrupted_copy_needs_new_approval_after_expiry() -> Result<()> {
    let keys = config_keys(600);
    let mut link = link_with(&keys).await?;
    synchronize(&link).await?;
    link.primary = Cluster::start(ClusterOptions::default()).await?;
    fill(&link.primary, &keys, "other").await?;
    let daemon = link.daemon(&["--copy-writes-per-second=20"])?;
    await_refusal(&link, &daemon, "other_primary", "but this pair was made with cluster").await?;
    accept(&link, &daemon, Topic::OtherPrimary).await?;
    let value = async |key: &Bytes| anyhow::Ok(link.standby.get(key).await?.context("it is there")?.value);
    await_until("some are overwritten", WAIT_TIMEOUT, || async {
        let value = value(&keys[0]).await?;
        Ok((value != "other").then(|| format!("{value:?}")))
    })
    .await?;
    daemon.kill()?;
    let given = link.standby.get(&link.keys.approval).await?.context("the copy is over")?;
    let given = Approval::decode(&given.value)?;
    let late = Approval { given_ms: given.given_ms - APPROVAL_TTL_MS, ..given };
    link.standby.put(&link.keys.approval, late.encode()).await?;
    link.expire_leader().await?;
    let daemon = link.daemon(&[])?;
    let line = await_refusal(&link, &daemon, "deletion_guard", "would delete 0 keys and overwrite ").await?;
    assert!(line.contains(" with older data"), "{line}");
    assert_eq!(value(&keys[599]).await?, "first");
    Ok(())
}

/// A link whose primary has a snapshot and later writes. Nothing is synchronized yet.
async fn link_with_snapshot(folder: &std::path::Path) -> Result<Link> {
    let keys = config_keys(60);
    let link = link_with(&keys[..40]).await?;
    link.primary.snapshot_save(&folder.join("snapshot.db")).await?;
    fill(&link.primary, &keys[20..], "after the snapshot").await?;
    Ok(link)
}

#[tokio::test]
async fn primary_restored_with_new_id_is_refused() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut link = link_with_snapshot(folder.path()).await?;
    synchronize(&link).await?;
    link.primary = Cluster::restore(&folder.path().join("snapshot.db"), ClusterOptions::default()).await?;
    let before = link.synchronized_state().await?;
    let daemon = link.daemon(&[])?;
    await_refusal(&link, &daemon, "other_primary", "or the primary was rebuilt").await?;
    ensure_refusal_persists(&daemon, "other_primary").await?;
    assert_eq!(link.synchronized_state().await?, before);
    let saved = approve_and_await_sync(&link, &daemon, Topic::OtherPrimary).await?;
    assert_eq!(saved.len(), 40, "20 keys are replaced, 20 deleted");
    assert_eq!(link.standby.get(&config_keys(1)[0]).await?.context("key 0 is there")?.value, "first");
    Ok(())
}

/// The addresses and the cluster ID stay the same, and the daemon keeps running.
#[tokio::test]
async fn primary_restored_with_same_id_is_refused_while_streaming() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = link_with_snapshot(folder.path()).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_checkpoint_covers_copy(&link).await?;
    let before = link.synchronized_state().await?;
    link.primary.restore_in_place(&folder.path().join("snapshot.db")).await?;
    await_refusal(&link, &daemon, "other_history", "history is not the one").await?;
    ensure_refusal_persists(&daemon, "other_history").await?;
    assert_eq!(link.synchronized_state().await?, before);
    let saved = approve_and_await_sync(&link, &daemon, Topic::OtherHistory).await?;
    assert_eq!(saved.len(), 40, "20 keys are replaced, 20 deleted");
    Ok(())
}

#[tokio::test]
async fn primary_restored_with_same_id_is_refused_at_startup() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = link_with_snapshot(folder.path()).await?;
    synchronize(&link).await?;
    link.primary.restore_in_place(&folder.path().join("snapshot.db")).await?;
    let before = link.synchronized_state().await?;
    let daemon = link.daemon(&[])?;
    await_refusal(&link, &daemon, "other_history", "history is not the one").await?;
    assert_eq!(link.synchronized_state().await?, before);
    Ok(())
}

/// The restored primary's revision has passed the checkpoint, so only its history reveals the restore.
#[tokio::test]
async fn restored_primary_past_the_checkpoint_is_refused() -> Result<()> {
    for streamed in [false, true] {
        let folder = tempfile::tempdir()?;
        let link = link_with_snapshot(folder.path()).await?;
        let daemon = link.daemon(&[])?;
        link.await_equal(WAIT_TIMEOUT).await?;
        if streamed {
            fill(&link.primary, &config_keys(50)[45..], "streamed").await?;
            link.await_equal(WAIT_TIMEOUT).await?;
        }
        assert!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.tail());
        let head = link.primary.revision().await?;
        link.primary.restore_in_place(&folder.path().join("snapshot.db")).await?;
        while link.primary.revision().await? <= head + 5 {
            fill(&link.primary, &config_keys(30), "another history").await?;
        }
        let before = link.synchronized_state().await?;
        let daemon = link.daemon(&[])?;
        await_refusal(&link, &daemon, "other_history", "history is not the one").await?;
        assert_eq!(link.synchronized_state().await?, before);
        approve_and_await_sync(&link, &daemon, Topic::OtherHistory).await?;
    }
    Ok(())
}

/// A backup of the standby is restored with other members, stripped of its role, and configured as the primary.
#[tokio::test]
async fn clone_of_standby_is_refused_as_primary() -> Result<()> {
    let mut link = link_with(&config_keys(20)).await?;
    synchronize(&link).await?;
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("standby.db");
    link.standby.snapshot_save(&snapshot).await?;
    fill(&link.primary, &config_keys(20), "after the backup").await?;
    synchronize(&link).await?;
    let before = link.synchronized_state().await?;
    link.primary = Cluster::restore(&snapshot, ClusterOptions::default()).await?;
    link.primary.etcdctl(&["del", "--prefix", "/etcd-sync/default/"]).await?;
    link.primary.delete(&link.keys.role).await?;
    let daemon = link.daemon(&[])?;
    let line = await_refusal(&link, &daemon, "copy_of_standby", "the primary is a copy of this standby").await?;
    assert!(line.contains("--primary-endpoints") && line.contains("/etcd-sync/identity"), "{line}");
    ensure_refusal_persists(&daemon, "copy_of_standby").await?;
    assert!(link.standby.get(&link.keys.approval_request).await?.is_none(), "no answer helps");
    assert_eq!(link.synchronized_state().await?, before);
    let plan = link.run("plan", &[]).await?;
    assert!(plan.code == Some(2) && plan.stderr.contains("a copy of this standby"), "{plan:?}");
    // Without the identity key, the cluster is a different primary, which needs approval.
    link.primary.delete("/etcd-sync/identity").await?;
    await_refusal(&link, &daemon, "other_primary", "but this pair was made with cluster").await?;
    Ok(())
}
