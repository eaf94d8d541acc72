//! After any documented kind of primary restore, data that only the standby has is never lost without approval. An
//! ordinary long outage needs no approval.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::{ApprovalRequest, Topic};
use etcd_sync_core::link::history::HistoryRecord;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::compare::{await_until, dump};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys, registry};
use tempfile::TempDir;

const PAUSED: &str = "history is not the one this standby was synchronized from";

/// A synchronized pair, a backup of the primary, and later writes.
struct Fixture {
    link: Link,
    folder: TempDir,
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let folder = tempfile::tempdir()?;
        fill(&link.primary, 0..40, "before the backup").await?;
        write_heartbeat(&link.primary, 3).await?;
        link.primary.snapshot_save(&folder.path().join("snapshot.db")).await?;
        Ok(Fixture { link, folder })
    }

    fn snapshot(&self) -> std::path::PathBuf {
        self.folder.path().join("snapshot.db")
    }

    /// Synchronizes writes made after the backup, and returns the running daemon.
    async fn synchronize_more(&self) -> Result<Daemon> {
        let daemon = self.link.daemon(&[])?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        // These writes are streamed, and the last one creates a key.
        fill(&self.link.primary, 20..60, "after the backup").await?;
        self.link.await_equal(WAIT_TIMEOUT).await?;
        Ok(daemon)
    }

    async fn synchronized_keys(&self) -> Result<BTreeMap<Bytes, KeyValue>> {
        dump(&self.link.standby.client(), &registry(), 0).await
    }

    async fn approval_request(&self) -> Result<Option<ApprovalRequest>> {
        let found = self.link.standby.get(&self.link.keys.approval_request).await?;
        Ok(found.map(|kv| ApprovalRequest::decode(&kv.value)).transpose()?)
    }

    /// The record that identifies the primary's history.
    async fn history_record(&self) -> Result<HistoryRecord> {
        let found = self.link.standby.get(&self.link.keys.history).await?.context("it is not on record")?;
        Ok(HistoryRecord::decode(&found.value)?)
    }

    /// Waits for a recorded pause with the correct reason, and checks that the data is unchanged.
    async fn await_paused(&self, daemon: &Daemon, before: &BTreeMap<Bytes, KeyValue>) -> Result<()> {
        await_ready(daemon, 503, PAUSED, WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        await_until("the approval request is stored", WAIT_TIMEOUT, || async {
            let request = self.approval_request().await?;
            let approval_requested = request.as_ref().is_some_and(|request| request.topic == Topic::OtherHistory);
            Ok((!approval_requested).then(|| format!("{request:?}")))
        })
        .await?;
        ensure!(self.synchronized_keys().await? == *before, "a synchronized key was changed");
        Ok(())
    }
}

async fn fill(cluster: &Cluster, range: std::ops::Range<usize>, value: &str) -> Result<()> {
    for key in &config_keys(range.end)[range] {
        cluster.put(key, value).await?;
    }
    Ok(())
}

/// Simulates an API server's periodic writes to filtered keys.
async fn write_heartbeat(cluster: &Cluster, times: usize) -> Result<()> {
    for time in 0..times {
        cluster.put("/registry/leases/kube-node-lease/node-1", time.to_string()).await?;
    }
    Ok(())
}

/// Writes out of scope until the revision has passed what it was before, then compacts everything.
async fn overtake_and_compact(cluster: &Cluster, head: i64) -> Result<()> {
    while cluster.revision().await? <= head + 20 {
        write_heartbeat(cluster, 5).await?;
    }
    cluster.compact(cluster.revision().await?).await
}

/// The pause must also survive a restart of the daemon.
#[tokio::test]
async fn replication_stays_paused_after_restored_primary_passes_old_revision_and_compacts() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    let daemon = fixture.synchronize_more().await?;
    let (before, head) = (fixture.synchronized_keys().await?, link.primary.revision().await?);
    link.primary.restore_in_place(&fixture.snapshot()).await?;
    fixture.await_paused(&daemon, &before).await?;
    overtake_and_compact(&link.primary, head).await?;
    // The revision no longer proves the restore, but each retry finds the pending request.
    let first = fixture.approval_request().await?;
    let attempts = daemon.metric("etcd_sync_paused").await;
    ensure!(attempts == Some(1.0), "{attempts:?}");
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let daemon = link.daemon(&[])?;
    fixture.await_paused(&daemon, &before).await?;
    ensure!(fixture.approval_request().await?.map(|request| request.evidence) == first.map(|request| request.evidence));
    Ok(())
}

#[tokio::test]
async fn restore_with_revision_bump_pauses_running_daemon() -> Result<()> {
    let fixture = Fixture::start().await?;
    let daemon = fixture.synchronize_more().await?;
    let before = fixture.synchronized_keys().await?;
    restore_bumped(&fixture.link.primary, &fixture.snapshot()).await?;
    write_heartbeats_until_paused(&fixture.link.primary, &daemon).await?;
    fixture.await_paused(&daemon, &before).await
}

#[tokio::test]
async fn restore_with_revision_bump_is_detected_at_startup() -> Result<()> {
    let fixture = Fixture::start().await?;
    ensure!(fixture.synchronize_more().await?.terminate(WAIT_TIMEOUT).await?.success());
    let before = fixture.synchronized_keys().await?;
    restore_bumped(&fixture.link.primary, &fixture.snapshot()).await?;
    let daemon = fixture.link.daemon(&[])?;
    write_heartbeats_until_paused(&fixture.link.primary, &daemon).await?;
    fixture.await_paused(&daemon, &before).await
}

/// The next Raft log entry confirms the suspected restore.
async fn write_heartbeats_until_paused(primary: &Cluster, daemon: &Daemon) -> Result<()> {
    await_until("paused", WAIT_TIMEOUT, || async {
        write_heartbeat(primary, 1).await?;
        let (status, body) = daemon.http("/readyz").await?;
        Ok((status != 503 || !body.contains(PAUSED)).then_some(body))
    })
    .await
    .with_context(|| daemon.tail())
}

async fn restore_bumped(cluster: &Cluster, snapshot: &Path) -> Result<()> {
    cluster.restore_in_place_with(snapshot, &["--bump-revision=1000000000", "--mark-compacted"]).await
}

#[tokio::test]
async fn restore_is_detected_despite_higher_revision_and_compaction() -> Result<()> {
    let fixture = Fixture::start().await?;
    ensure!(fixture.synchronize_more().await?.terminate(WAIT_TIMEOUT).await?.success());
    let (before, head) = (fixture.synchronized_keys().await?, fixture.link.primary.revision().await?);
    fixture.link.primary.restore_in_place(&fixture.snapshot()).await?;
    fill(&fixture.link.primary, 0..10, "another history").await?;
    overtake_and_compact(&fixture.link.primary, head).await?;
    let daemon = fixture.link.daemon(&[])?;
    write_heartbeats_until_paused(&fixture.link.primary, &daemon).await?;
    fixture.await_paused(&daemon, &before).await
}

/// Advances the Raft index past its value before the restore, without new revisions, so that it cannot reveal the
/// restore.
async fn hide_from_raft_log(primary: &Cluster, revisions: Revision) -> Result<()> {
    let never = Compare::ModRevision { key: Bytes::from_static(b"/"), revision: 1 };
    let put = Op::Put { key: Bytes::from_static(b"/"), value: Bytes::new(), lease: 0 };
    for _ in 0..2 * revisions {
        let (compares, success) = (vec![never.clone()], vec![put.clone()]);
        ensure!(!primary.client().txn(Txn { compares, success, failure: vec![] }).await?.succeeded);
    }
    Ok(())
}

/// The last applied change is compacted, but the history after the checkpoint is readable. No recorded key reveals the
/// restore.
#[tokio::test]
async fn primary_restore_is_detected_when_last_replicated_change_is_compacted() -> Result<()> {
    let fixture = Fixture::start().await?;
    let (link, primary) = (&fixture.link, &fixture.link.primary);
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    fill(primary, 40..140, "after the backup").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    // Filtered writes advance the checkpoint, but not its witness.
    for _ in 0..20 {
        primary.put("/elsewhere", "1").await?;
    }
    let head = primary.revision().await?;
    link.await_checkpoint_reaches(head, WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let record = fixture.history_record().await?;
    let before = fixture.synchronized_keys().await?;

    let named = |key: &Bytes| {
        let mut named =
            record.changed.iter().map(|entry| &entry.key).chain(record.created.iter().map(|entry| &entry.key));
        named.any(|known| known.as_bytes() == key)
    };
    primary.restore_in_place(&fixture.snapshot()).await?;
    let others: Vec<Bytes> = config_keys(140).into_iter().skip(40).filter(|key| !named(key)).take(10).collect();
    ensure!(!others.is_empty(), "every key is on record");
    for key in &others {
        primary.put(key, "another history").await?;
    }
    while primary.revision().await? < head + 5 {
        primary.put("/elsewhere", "2").await?;
    }
    hide_from_raft_log(primary, head).await?;
    primary.compact(head).await?;
    let daemon = link.daemon(&[])?;
    fixture.await_paused(&daemon, &before).await
}

/// The restored primary repeats the last replicated deletion at the same revision, so that change cannot reveal the
/// restore.
#[tokio::test]
async fn restore_is_detected_despite_identical_last_deletion() -> Result<()> {
    let fixture = Fixture::start().await?;
    let primary = &fixture.link.primary;
    let (to_delete, restored_at) = (&config_keys(1)[0], primary.revision().await?);
    let daemon = fixture.synchronize_more().await?;
    let deleted_at = primary.delete(to_delete).await?;
    fixture.link.await_equal(WAIT_TIMEOUT).await?;
    // The record is only a sample, so it need not change with the last writes.
    await_until("a change after the backup is on record", WAIT_TIMEOUT, || async {
        let changed = fixture.history_record().await?.changed;
        let has_newer = changed.iter().any(|sample| sample.revision > PrimaryRevision(restored_at));
        Ok((!has_newer).then(|| "only older ones".to_owned()))
    })
    .await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let before = fixture.synchronized_keys().await?;
    primary.restore_in_place(&fixture.snapshot()).await?;
    let others = usize::try_from(deleted_at - restored_at - 1)?;
    fill(primary, 20..20 + others, "another history").await?;
    assert_eq!(primary.delete(to_delete).await?, deleted_at);
    hide_from_raft_log(primary, deleted_at).await?;
    let daemon = fixture.link.daemon(&[])?;
    fixture.await_paused(&daemon, &before).await
}

/// The primary is restored twice from the same backup. Once its Raft index has reached the old value again, the index
/// cannot reveal the second restore. Data written between the two restores exists only on the standby.
#[tokio::test]
async fn second_restore_of_same_backup_loses_nothing() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    // The link has only ever seen the history after the first restore.
    link.primary.restore_in_place(&fixture.snapshot()).await?;
    let daemon = fixture.synchronize_more().await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let (before, head) = (fixture.synchronized_keys().await?, link.primary.revision().await?);
    link.primary.restore_in_place(&fixture.snapshot()).await?;
    // Advance the Raft index past its old value, so that it cannot reveal the restore.
    for _ in 0..200 {
        link.primary.etcdctl(&["lease", "grant", "600"]).await?;
        if link
            .primary
            .store(etcd_sync_pair::Side::Primary)?
            .raft_reading()
            .await?
            .is_some_and(|reading| reading.index_offset_min() > 0)
        {
            break;
        }
    }
    overtake_and_compact(&link.primary, head).await?;
    let daemon = link.daemon(&[])?;
    // Either a different value proves the restore, or values are saved before removal.
    await_until("paused, or synchronized with everything saved", WAIT_TIMEOUT, || async {
        let (status, body) = daemon.http("/readyz").await?;
        Ok((!(status == 200 || body.contains(PAUSED))).then_some(body))
    })
    .await
    .with_context(|| daemon.tail())?;
    let now = fixture.synchronized_keys().await?;
    let saved = dump(&link.standby.client(), &KeyRange::prefix(&link.keys.saved_prefix), 0).await?;
    for (key, kv) in &before {
        let entry = link.keys.saved_entry(key);
        let is_kept = now.get(key).is_some_and(|now| now.value == kv.value);
        let is_saved = saved.get(&entry).is_some_and(|saved| saved.value == kv.value);
        ensure!(is_kept || is_saved, "{key:?} is lost:\n{}", daemon.tail());
    }
    Ok(())
}

/// Simulates two hours of downtime under ordinary load: the history is compacted, all values are encrypted with a new
/// key, Jobs are created and deleted, and the standby's controllers edit some objects.
#[tokio::test]
async fn ordinary_long_outage_needs_no_approval() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let count = 1_000;
    fill(&link.primary, 0..count, "first").await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    for number in 0..5 {
        link.primary.put(format!("/registry/configmaps/team-a/settings-{number:04}"), "live").await?;
    }
    let with_status = |side: &str| {
        format!(
            r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"settings"}},"status":{{"side":"{side}"}}}}"#
        )
    };
    for key in &config_keys(60)[40..] {
        link.primary.put(key, with_status("primary")).await?;
    }
    link.await_equal(WAIT_TIMEOUT).await?;
    // Simulate status updates by the standby's controllers, which are not repaired.
    for key in &config_keys(60)[40..] {
        link.standby.put(key, with_status("standby")).await?;
    }
    await_until("the edits are on record", WAIT_TIMEOUT, || async {
        let edits = dump(&link.standby.client(), &KeyRange::prefix(&link.keys.edited_prefix), 0).await?;
        Ok((edits.len() < 20).then(|| format!("{} edits", edits.len())))
    })
    .await?;
    // Keep creating keys until the history record includes one, because that record is written only periodically.
    let number = std::cell::Cell::new(0);
    await_until("the history is on record", WAIT_TIMEOUT, || async {
        number.set(number.get() + 1);
        link.primary.put(format!("/registry/configmaps/team-a/streamed-{:04}", number.get()), "created").await?;
        let Some(found) = link.standby.get(&link.keys.history).await? else { return Ok(Some("none".to_owned())) };
        let record = etcd_sync_core::link::history::HistoryRecord::decode(&found.value)?;
        let newest = record.created.iter().any(|entry| entry.key.contains("streamed"));
        Ok((!newest).then(|| format!("{record:?}")))
    })
    .await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());

    // A new encryption key: every value is written again.
    fill(&link.primary, 0..count, "encrypted again").await?;
    for key in &config_keys(count)[count - 90..] {
        link.primary.delete(key).await?;
    }
    for number in 1..=number.get() {
        link.primary.put(format!("/registry/configmaps/team-a/streamed-{number:04}"), "encrypted again").await?;
    }
    write_heartbeat(&link.primary, 20).await?;
    link.primary.compact(link.primary.revision().await?).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("paused")), "{}", daemon.tail());
    let saved = dump(&link.standby.client(), &KeyRange::prefix(&link.keys.saved_prefix), 0).await?;
    ensure!(saved.is_empty(), "{} values were saved although the history is proved", saved.len());
    Ok(())
}
