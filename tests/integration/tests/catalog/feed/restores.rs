//! A restored cluster starts a new timeline, and another cluster is refused.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::feed::Alias;
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::band::{BAND, BandMark};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::catalog::{Catalog, PRIMARY, STANDBY, pair_flags};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use tempfile::TempDir;

use super::fixture::{CONFIG_MAPS, cluster_with_objects, ensure_exact, flags, put_config_maps, start};

const BUMP: [&str; 2] = ["--bump-revision=1000000000", "--mark-compacted"];
const RESTORE_WARNING: &str = "may have been restored";

/// A cluster with a backup, and a catalog that follows it.
struct Fixture {
    cluster: Cluster,
    catalog: Catalog,
    backup_revision: Revision,
    folder: TempDir,
    timeline: i64,
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let (cluster, folder) = (cluster_with_objects(ClusterOptions::default(), 40).await?, tempfile::tempdir()?);
        put_config_maps(&cluster, 0..10, "before the backup").await?;
        cluster.snapshot_save(&folder.path().join("backup")).await?;
        let (catalog, backup_revision) = (start(&cluster, &[])?, cluster.revision().await?);
        catalog.await_current(PRIMARY, &cluster).await?;
        Ok(Fixture { cluster, catalog, backup_revision, folder, timeline: 0 })
    }

    /// Writes changes that the backup lacks, and returns the revision at which the catalog has them.
    async fn write_more(&self) -> Result<Revision> {
        put_config_maps(&self.cluster, 5..15, "after the backup").await?;
        Ok(self.catalog.await_current(PRIMARY, &self.cluster).await?.position.revision)
    }

    async fn restore(&self, flags: &[&str]) -> Result<()> {
        self.cluster.restore_in_place_with(&self.folder.path().join("backup"), flags).await
    }

    /// Writes outside the watched keys until the cluster is at a revision.
    async fn advance_to(&self, revision: Revision) -> Result<()> {
        while self.cluster.revision().await? < revision {
            self.cluster.put("/unwatched", "").await?;
        }
        Ok(())
    }

    /// Advances the Raft index past its value before the restore, so that the index does not reveal the restore.
    async fn hide_from_raft_log(&self) -> Result<()> {
        let feed = self.catalog.database.feed(PRIMARY).await?;
        let mark = &feed.resume["evidence"]["record"]["primaryRaft"];
        let key = Bytes::from_static(b"/");
        for _ in 0..mark["index"].as_i64().context("a Raft index is on record")? + self.backup_revision + 5 {
            let compares = vec![Compare::ModRevision { key: key.clone(), revision: 1 }];
            let success = vec![Op::Put { key: key.clone(), value: Bytes::new(), lease: 0 }];
            self.cluster.client().txn(Txn { compares, success, failure: Vec::new() }).await?;
        }
        Ok(())
    }

    /// Waits for the next timeline, and checks its reason and its rows.
    async fn expect_timeline(&mut self, reasons: &[&str]) -> Result<()> {
        self.timeline += 1;
        self.catalog.await_feed(PRIMARY, "has a new timeline", |feed| feed.position.timeline >= self.timeline).await?;
        let feed = ensure_exact(&self.catalog, &self.cluster).await?;
        let reason = &feed.timeline_reason;
        ensure!(feed.position.timeline == self.timeline, "{}", self.catalog.process.tail());
        ensure!(reasons.iter().any(|expected| reason.contains(expected)), "expected {reasons:?}, found {reason}");
        Ok(())
    }

    async fn restart_and_expect(&mut self, reasons: &[&str]) -> Result<()> {
        self.catalog.restart().await?;
        self.expect_timeline(reasons).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_is_detected_from_revision_or_raft_log() -> Result<()> {
    let mut fixture = Fixture::start().await?;

    // Restore while the catalog is running.
    fixture.write_more().await?;
    fixture.restore(&[]).await?;
    fixture.expect_timeline(&["revision went back"]).await?;
    fixture.catalog.process.wait_line(RESTORE_WARNING, WAIT_TIMEOUT).await?;
    let lost = Query { removed: true, ..Query::default() };
    let lost = fixture.catalog.database.store().await?.page(&lost, &Start::First, 100).await?.rows;
    let names: Vec<&str> = lost.iter().map(|stored| stored.row.name.as_str()).collect();
    ensure!(names == ["c10", "c11", "c12", "c13", "c14"], "the history must keep what the restore lost: {names:?}");

    // Restore while the catalog is stopped, then advance and compact past its last revision.
    let head = fixture.write_more().await?;
    fixture.catalog.kill()?;
    fixture.restore(&[]).await?;
    fixture.advance_to(head + 20).await?;
    fixture.cluster.compact(head + 20).await?;
    fixture.restart_and_expect(&["Raft log", "another value", "another past"]).await?;

    // Restore with a revision bump, first while the catalog is running and then while it is stopped.
    fixture.write_more().await?;
    fixture.restore(&BUMP).await?;
    fixture.expect_timeline(&["Raft log"]).await?;
    fixture.write_more().await?;
    fixture.catalog.kill()?;
    fixture.restore(&["--bump-revision=2000000000", BUMP[1]]).await?;
    fixture.restart_and_expect(&["Raft log"]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn restore_is_detected_from_key_differences_alone() -> Result<()> {
    let mut fixture = Fixture::start().await?;

    // The last change that the catalog saw is a deletion. After the restore, delete the same key at the same revision,
    // so that only other keys differ.
    fixture.write_more().await?;
    let deleted_at = fixture.cluster.delete(format!("{CONFIG_MAPS}c0")).await?;
    fixture.catalog.await_revision(PRIMARY, deleted_at).await?;
    fixture.catalog.kill()?;
    fixture.restore(&[]).await?;
    put_config_maps(&fixture.cluster, 5..15, "another history").await?;
    ensure!(fixture.cluster.delete(format!("{CONFIG_MAPS}c0")).await? == deleted_at);
    fixture.hide_from_raft_log().await?;
    fixture.restart_and_expect(&["another value"]).await?;

    // The last change that the catalog saw is compacted, and the only differing key is not among its recorded recent
    // keys.
    let mut fixture = Fixture::start().await?;
    put_config_maps(&fixture.cluster, 20..50, "after the backup").await?;
    let feed = fixture.catalog.await_current(PRIMARY, &fixture.cluster).await?;
    fixture.catalog.kill()?;
    let evidence = fixture.catalog.database.feed(PRIMARY).await?.resume["evidence"].to_string();
    let unlisted = (20..50).find(|number| !evidence.contains(&format!("/c{number}\""))).context("all are listed")?;
    fixture.restore(&[]).await?;
    fixture.advance_to(fixture.backup_revision + unlisted as i64 - 20).await?;
    put_config_maps(&fixture.cluster, [unlisted], "another history").await?;
    fixture.advance_to(feed.position.revision + 5).await?;
    fixture.hide_from_raft_log().await?;
    fixture.cluster.compact(feed.position.revision + 5).await?;
    fixture.restart_and_expect(&["another past"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_continues_after_announced_revision_bump_and_etcd_cluster_id_change() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let (band_key, backup) = (StateKeys::new("default").revision_bump_marker, fixture.folder.path().join("marked"));
    let revision = fixture.cluster.revision().await?;
    fixture
        .cluster
        .put(
            &band_key,
            BandMark { format: 1, revision: StandbyRevision(revision), bump: BAND, at_ms: now_ms() }.encode(),
        )
        .await?;
    fixture.catalog.await_current(PRIMARY, &fixture.cluster).await?;
    fixture.catalog.kill()?;
    fixture.cluster.snapshot_save(&backup).await?;
    fixture.cluster.restore_in_place_with(&backup, &[&format!("--bump-revision={BAND}"), BUMP[1]]).await?;
    // The synchronizer deletes the marker when it sees the restore.
    fixture.cluster.delete(&band_key).await?;
    fixture.restart_and_expect(&["band"]).await?;
    ensure!(!fixture.catalog.lines().iter().any(|line| line.contains(RESTORE_WARNING)));

    // Restoring to new members changes the etcd cluster ID. The UID of kube-system still identifies the cluster.
    fixture.cluster = Cluster::restore(Path::new(&backup), ClusterOptions::default()).await?;
    fixture.catalog.restart_with(&flags(&fixture.cluster, &[])).await?;
    fixture.expect_timeline(&["cluster ID changed"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_cluster_names_are_rejected_without_changing_rows() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_config_maps(&link.primary, 0..3, "primary").await?;
    put_config_maps(&link.standby, 2..9, "standby").await?;
    let mut catalog = Catalog::for_pair(&link, &[])?;
    catalog.await_pair(&link).await?;
    let before = [catalog.database.rows(PRIMARY).await?, catalog.database.rows(STANDBY).await?];

    let swapped = link.flags(&["--primary-name", STANDBY, "--standby-name", PRIMARY]);
    catalog.restart_with(&swapped).await?;
    for ((known, rows), alias) in before.iter().zip([Alias::Primary, Alias::Standby]) {
        let feed = catalog.await_feed(&known.cluster, "is refused", |feed| feed.problem.is_some()).await?;
        let problem = feed.problem.unwrap_or_default();
        let ids = before.each_ref().map(|(feed, _)| feed.etcd_cluster_id.as_str());
        for part in [ids[0], ids[1], "--primary-name", "--standby-name", &format!("forget {}", known.cluster)] {
            ensure!(problem.contains(part), "no {part} in {problem}");
        }
        ensure!((feed.position, feed.alias, feed.local) == (known.position, Some(alias), known.local));
        ensure!(catalog.database.rows(&known.cluster).await?.1 == *rows);
    }
    let output = catalog.command(&[&["check".to_owned()], &swapped[..]].concat()).await?;
    ensure!(output.code == Some(2) && output.contains_text("swapped"), "{output:?}");

    catalog.restart_with(&pair_flags(&link, &[])).await?;
    catalog.await_pair(&link).await?;
    ensure!(catalog.database.rows(PRIMARY).await?.1 == before[0].1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_rejects_wiped_etcd_and_keeps_rows_until_it_is_restored() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.write_more().await?;
    let (known, rows) = fixture.catalog.database.rows(PRIMARY).await?;
    fixture.cluster.wipe().await?;
    let is_refusal = |problem: &String| {
        problem.contains(&format!("(etcd cluster {} without the namespace kube-system)", known.etcd_cluster_id))
    };
    fixture.catalog.await_feed(PRIMARY, "is refused", |feed| feed.problem.as_ref().is_some_and(is_refusal)).await?;
    let (feed, kept) = fixture.catalog.database.rows(PRIMARY).await?;
    ensure!(feed.position == known.position && kept == rows);

    fixture.restore(&[]).await?;
    fixture.expect_timeline(&["revision went back"]).await
}
