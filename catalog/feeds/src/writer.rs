//! Collects a feed's changes into batches, and commits each with the feed's state.

use std::time::Duration;

use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::decode::Decoded;
use etcd_sync_catalog_core::feed::{CONTACT_INTERVAL_MS, Feed, FillProgress, Source};
use etcd_sync_catalog_core::fill::EvidenceTracker;
use etcd_sync_catalog_core::kind::Kind;
use etcd_sync_catalog_core::row::{Change, Flag, Position};
use etcd_sync_catalog_store::{BATCH_BYTES_MAX, BATCH_CHANGES_MAX, BATCH_TIME_MAX, Batch, Error, Store, Sweep};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::resume::Resume;
use crate::roles::Roles;
use crate::site::ClusterFeedConfig;

/// Interval for saving the feed state, slightly shorter than readers require.
const SAVE_INTERVAL: Duration = Duration::from_millis(CONTACT_INTERVAL_MS as u64 * 4 / 5);

/// A feed's state and its uncommitted changes. After an error, it must be dropped and loaded again.
#[derive(Debug)]
pub(crate) struct Writer {
    pub store: Store,
    pub feed: Feed,
    pub resume: Resume,
    pub tracker: EvidenceTracker,
    changes: Vec<Change>,
    kinds: Vec<Kind>,
    bytes: usize,
    due: Instant,
    /// The commit that runs while the next batch is collected.
    in_flight: Option<JoinHandle<Result<(), Error>>>,
}

impl Writer {
    /// Continues a stored feed, or starts a new one.
    pub fn new(store: Store, site: &ClusterFeedConfig, stored: Option<Feed>) -> Writer {
        let feed = stored.unwrap_or_else(|| Feed {
            cluster: site.name.clone(),
            local: site.is_local(),
            fill: Some(FillProgress::default()),
            ..Feed::default()
        });
        let resume = Resume::of(&feed);
        let tracker =
            resume.evidence.as_ref().map(|known| EvidenceTracker::resume(known, now_ms())).unwrap_or_default();
        let changes = Vec::new();
        let kinds = Vec::new();
        Writer { store, feed, resume, tracker, changes, kinds, bytes: 0, due: Instant::now(), in_flight: None }
    }

    /// Adds a row, with the discovery data that it needs.
    pub fn put(&mut self, decoded: Decoded, kinds: Vec<Kind>) {
        if decoded.unknown_fields > 0 {
            metrics::counter!("etcd_sync_catalog_unknown_fields_total", "cluster" => self.feed.cluster.clone())
                .increment(decoded.unknown_fields);
        }
        self.resume.undecrypted |= decoded.row.row.flag == Some(Flag::CannotBeDecrypted);
        self.bytes += decoded.row.row.object.0.len();
        self.changes.push(Change::Put(Box::new(decoded.row)));
        self.add_kinds(kinds);
    }

    pub fn delete(&mut self, key: String, revision: i64) {
        self.changes.push(Change::Delete { key, revision });
    }

    pub fn add_kinds(&mut self, kinds: Vec<Kind>) {
        for kind in kinds {
            self.kinds.retain(|earlier| earlier.resource != kind.resource);
            self.kinds.push(kind);
        }
    }

    pub fn set_problem(&mut self, problem: Option<String>) {
        if self.feed.problem != problem {
            self.feed.problem = problem;
            self.commit_soon();
        }
    }

    /// Sets the alias from the clusters' roles. Does nothing if the stored feed belongs to the other side, because
    /// `--primary-name` and `--standby-name` may be swapped.
    pub fn set_alias(&mut self, site: &ClusterFeedConfig, roles: &Roles) {
        let alias = Some(roles.alias(site.side));
        if self.feed.local == site.is_local() && self.feed.alias != alias {
            self.feed.alias = alias;
            self.commit_soon();
        }
    }

    /// Schedules a commit within `BATCH_TIME_MAX`.
    pub fn commit_soon(&mut self) {
        self.due = self.due.min(Instant::now() + BATCH_TIME_MAX);
    }

    /// The time of the next commit.
    pub fn due(&self) -> Instant {
        self.due
    }

    pub fn is_full(&self) -> bool {
        self.changes.len() >= BATCH_CHANGES_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// Starts to commit the batch, after the previous one is committed. Cancel safe.
    pub async fn start_commit(&mut self) -> Result<(), Error> {
        self.wait_for_commit().await?;
        if self.feed.source == Source::Etcd && self.resume.identity.is_some() {
            let evidence = self.tracker.evidence(&self.feed.etcd_cluster_id, self.feed.position.revision, now_ms());
            self.resume.evidence = Some(evidence);
        }
        let resume = serde_json::to_value(&self.resume).expect("the state has only plain fields");
        let store = self.store.clone();
        let feed = Feed { resume, saved_ms: now(), ..self.feed.clone() };
        let changes = std::mem::take(&mut self.changes);
        let kinds = std::mem::take(&mut self.kinds);
        self.bytes = 0;
        self.due = Instant::now() + SAVE_INTERVAL;
        self.in_flight = Some(tokio::spawn(async move {
            store.apply(Batch { feed: &feed, changes: &changes, kinds: &kinds, now_ms: now() }).await
        }));
        Ok(())
    }

    /// Commits everything.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.start_commit().await?;
        self.wait_for_commit().await
    }

    /// Waits for the commit that was started. Cancel safe.
    pub async fn wait_for_commit(&mut self) -> Result<(), Error> {
        let Some(task) = &mut self.in_flight else { return Ok(()) };
        let result = task.await;
        self.in_flight = None;
        result.unwrap_or_else(|error| Err(Error::Unavailable(format!("the commit did not finish: {error}"))))
    }

    /// Commits the state of a new fill, and makes the store record the keys that it writes.
    pub async fn begin_fill(&mut self, site: &ClusterFeedConfig, rewrite: bool) -> Result<(), Error> {
        self.feed.fill = Some(FillProgress::default());
        self.feed.watched_from = self.feed.position.revision;
        self.resume.undecrypted &= !rewrite;
        let built_in = etcd_sync_catalog_core::decode::built_in_kinds().iter();
        self.add_kinds(built_in.filter(|kind| !site.decoder.excludes(&kind.resource)).cloned().collect());
        self.commit().await?;
        self.store.begin_fill(&site.name, "", None, rewrite);
        Ok(())
    }

    /// Deletes the rows in a range that the fill has not written.
    pub async fn sweep(&mut self, from: &str, until: Option<&str>, began: Position) -> Result<(), Error> {
        self.commit().await?;
        self.store.sweep(Sweep { cluster: &self.feed.cluster, from, until, began, now_ms: now() }).await.map(drop)
    }

    /// Commits the end of a fill.
    pub async fn finish_fill(&mut self, site: &ClusterFeedConfig) -> Result<(), Error> {
        self.commit().await?;
        // Purge the history now, because the fill has moved rows with the old redaction into it.
        self.purge(site).await?;
        self.resume.purge.clear();
        self.resume.rewrite = false;
        self.feed.fill = None;
        self.feed.scope_fingerprint = site.scope.fingerprint();
        self.feed.excluded_resources = site.excluded_resources().collect();
        self.feed.excluded_namespaces = site.scope.excluded_namespaces().to_vec();
        self.commit().await
    }

    /// Deletes the history of the resources whose redaction has changed, and all data of those that are now excluded.
    pub async fn purge(&mut self, site: &ClusterFeedConfig) -> Result<(), Error> {
        if self.resume.purge.is_empty() {
            return Ok(());
        }
        let is_all = self.resume.purge.contains("*");
        if is_all {
            self.store.delete_history(&site.name, None).await?;
        }
        for (_, Kind { resource, .. }) in self.store.kinds().await?.iter().filter(|(cluster, _)| *cluster == site.name)
        {
            if site.decoder.excludes(resource) {
                self.store.forget_resource(&site.name, resource).await?;
            } else if !is_all && self.resume.purge.contains(&resource.to_string()) {
                self.store.delete_history(&site.name, Some(resource)).await?;
            }
        }
        Ok(())
    }
}

/// The current time as the store takes it, in Unix milliseconds.
pub(crate) fn now() -> i64 {
    now_ms().signed()
}
