//! Collects the changes of all resources of one cluster, and commits them in batches.

mod resources;

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::take;

use etcd_sync_catalog_core::feed::{Feed, FillProgress, Source};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::row::{Change, Position, Row};
use etcd_sync_catalog_store::{BATCH_BYTES_MAX, BATCH_CHANGES_MAX, BATCH_TIME_MAX, Batch, Error, Space, Sweep, Usage};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::shared::{Shared, now_ms};
use super::state::{Phase, State};
use super::stop::Stop;
use super::target::{Target, key_range};

/// Maximum changes per batch. Kept below the store's limit to save memory and avoid delaying the etcd feeds.
const CHANGES_MAX: usize = BATCH_CHANGES_MAX / 4;
const BYTES_MAX: usize = BATCH_BYTES_MAX / 4;
const ROWS_PER_READ: u32 = 100;

/// The only writer of one cluster's rows. After an error it must be replaced, because the stored state may differ from its own.
pub struct Writer<'a> {
    shared: &'a Shared,
    name: &'a str,
    state: &'a watch::Sender<State>,
    pending: Mutex<Pending>,
    has_changes: Notify,
}

/// An order-independent digest of the versions of some rows.
#[derive(Default, PartialEq)]
pub struct Digest(u64);

#[derive(Default)]
struct Pending {
    feed: Feed,
    /// The API version and redaction of the stored rows, keyed by [`row_format_key`]. Saved in [`Feed::resume`].
    row_formats: BTreeMap<String, RowFormat>,
    changes: Vec<Change>,
    bytes: usize,
    /// The discovery data to commit.
    kinds: Vec<Kind>,
    /// The discovery data of all stored resources.
    stored_kinds: BTreeMap<GroupResource, Kind>,
    usage: Usage,
    /// The commit that runs while the next batch is collected, if any. Dropping the writer cancels it.
    in_flight: JoinSet<Result<Option<Committed>, Error>>,
    /// The last revision that was invented for an object without a numeric resource version.
    last_generated_revision: i64,
}

/// The result of a running feed's commit.
struct Committed {
    usage: Usage,
    is_filling: bool,
}

/// The settings that decide the JSON of a row. If they change, rows are rewritten although their revision is the same.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct RowFormat {
    version: String,
    redaction: String,
}

impl<'a> Writer<'a> {
    /// Loads the stored feed, or prepares a new one.
    pub async fn open(shared: &'a Shared, name: &'a str, state: &'a watch::Sender<State>) -> Result<Writer<'a>, Stop> {
        let feed = match shared.store.feeds().await?.into_iter().find(|feed| feed.cluster == name) {
            Some(feed) if feed.source != Source::Kubernetes => {
                return Err(Stop::Failed("the name belongs to a cluster of the pair".to_owned()));
            }
            Some(feed) => feed,
            None => {
                let fill = Some(FillProgress::default());
                Feed { cluster: name.to_owned(), source: Source::Kubernetes, fill, ..Feed::default() }
            }
        };
        let row_formats = BTreeMap::deserialize(&feed.resume["forms"]).unwrap_or_default();
        let kinds = shared.store.kinds().await?.into_iter().filter(|(cluster, _)| cluster == name);
        let stored_kinds = kinds.map(|(_, kind)| (kind.resource.clone(), kind)).collect();
        let pending =
            Pending { feed, row_formats, stored_kinds, usage: shared.store.usage(name).await?, ..Pending::default() };
        let writer = Writer { shared, name, state, pending: Mutex::new(pending), has_changes: Notify::new() };
        writer.delete_outdated_history().await?;
        writer.delete_redacted_copies().await?;
        Ok(writer)
    }

    /// Commits pending changes after a short wait, and saves each change of the feed's state.
    pub async fn keep_committing(&self) -> Result<!, Stop> {
        let mut state = self.state.subscribe();
        loop {
            state.mark_unchanged();
            let mut pending = self.pending.lock().await;
            if !pending.changes.is_empty() && self.state.borrow().is_filling() {
                // Let the lists continue during the commit. The next round checks its result.
                self.start_commit(&mut pending).await?;
                self.has_changes.notify_one();
            } else {
                self.commit(&mut pending).await?;
            }
            drop(pending);
            tokio::select! {
                () = self.has_changes.notified() => {}
                _ = state.changed() => {}
            }
            sleep(BATCH_TIME_MAX).await;
        }
    }

    /// Adds the change that `decode` returns. It is called under the lock, so that at most one decoded object waits in memory.
    /// A put is added to `digest`.
    pub async fn push(&self, digest: Option<&mut Digest>, decode: impl FnOnce() -> Option<Change>) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        let Some(mut change) = decode() else { return Ok(()) };
        let (revision, bytes) = match &mut change {
            Change::Put(new) => (&mut new.row.revision, new.row.object.0.len()),
            Change::Delete { revision, key } => (revision, key.len()),
        };
        *revision = pending.observe(*revision);
        if let (Some(digest), Change::Put(new)) = (digest, &change) {
            digest.add(&new.row);
            pending.feed.fill.iter_mut().for_each(|fill| fill.done += 1);
        }
        pending.bytes += bytes;
        pending.changes.push(change);
        if pending.changes.len() >= CHANGES_MAX || pending.bytes >= BYTES_MAX {
            self.start_commit(pending).await?;
        }
        self.has_changes.notify_one();
        Ok(())
    }

    /// Starts to record the rows of a list.
    pub async fn begin_list(&self, target: &Target) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        // Commit earlier changes first, so that their rows are not marked as seen by the new list.
        self.flush(pending).await?;
        let (from, until) = key_range(&target.kind.resource, target.additional_version());
        let rewrite = pending.row_formats.get(&row_format_key(target)) != Some(&self.row_format(target));
        self.shared.store.begin_fill(self.name, &from, Some(&until), rewrite);
        Ok(())
    }

    /// Deletes the rows that a finished list did not have. Returns the digest of the resource's stored rows.
    pub async fn end_list(&self, target: &Target, revision: Option<i64>) -> Result<Digest, Stop> {
        let store = &self.shared.store;
        let (from, until) = key_range(&target.kind.resource, target.additional_version());
        {
            let pending = &mut *self.pending.lock().await;
            let began = Position { revision: pending.observe(revision.unwrap_or(0)), ..pending.feed.position };
            self.commit(pending).await?;
            store
                .sweep(Sweep { cluster: self.name, from: &from, until: Some(&until), began, now_ms: now_ms() })
                .await?;
            store.revoke_deletions(self.name, (&from, &until)).await?;
            pending.usage = store.usage(self.name).await?;
        }
        let mut snapshot = store.snapshot(self.name).await?;
        let mut digest = Digest::default();
        let mut after = from;
        while after < until {
            let rows = snapshot.rows_after(&after, ROWS_PER_READ).await?;
            rows.iter().filter(|stored| stored.row.key < until).for_each(|stored| digest.add(&stored.row));
            after = rows.last().map_or(&until, |last| &last.row.key).clone();
        }
        snapshot.finish().await;
        Ok(digest)
    }

    /// Records that the target's rows use the current API version and redaction, and starts serving an additional
    /// version. Deletes the resource's history if the redaction changed.
    pub async fn confirm_row_format(&self, target: &Target) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        let resource = &target.kind.resource;
        let row_format = self.row_format(target);
        if pending.row_formats.get(&row_format_key(target)).is_none_or(|old| old.redaction != row_format.redaction) {
            self.shared.store.delete_history(self.name, Some(resource)).await?;
        }
        pending.row_formats.insert(row_format_key(target), row_format);
        if target.is_copy {
            pending.change_kind(resource, |kind| {
                kind.copies.extend(Some(target.version.clone()).filter(|version| !kind.copies.contains(version)));
            });
            self.has_changes.notify_one();
        }
        Ok(())
    }

    /// Starts a timeline, in which every change replaces the stored row whatever its revision.
    pub async fn start_timeline(&self, resource: &GroupResource) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        self.commit(pending).await?;
        pending.feed.position = Position { timeline: pending.feed.position.timeline + 1, revision: 0 };
        pending.feed.timeline_reason = format!("the cluster lists older {resource} than the catalog has");
        warn!(cluster = self.name, %resource, "the cluster was restored or replaced; starting a new timeline");
        Ok(())
    }

    /// Commits all changes so far, without saving the feed's state if there are none.
    async fn flush(&self, pending: &mut Pending) -> Result<(), Stop> {
        if !pending.changes.is_empty() || !pending.kinds.is_empty() {
            self.start_commit(pending).await?;
        }
        self.finish_commit(pending).await
    }

    async fn commit(&self, pending: &mut Pending) -> Result<(), Stop> {
        self.start_commit(pending).await?;
        self.finish_commit(pending).await
    }

    /// Starts to commit the batch, after the previous one is committed. Cancel safe.
    async fn start_commit(&self, pending: &mut Pending) -> Result<(), Stop> {
        self.finish_commit(pending).await?;
        let store = self.shared.store.clone();
        let is_running = self.state.borrow().phase == Phase::Running;
        if is_running && store.space() != Space::Enough {
            return Err(Stop::NoSpace);
        }
        let is_filling = pending.update_feed_record(&self.state.borrow());
        let feed = pending.feed.clone();
        let changes = take(&mut pending.changes);
        let kinds = take(&mut pending.kinds);
        pending.bytes = 0;
        pending.in_flight.spawn(async move {
            store.apply(Batch { feed: &feed, changes: &changes, kinds: &kinds, now_ms: now_ms() }).await?;
            if !is_running {
                return Ok(None);
            }
            Ok(Some(Committed { usage: store.usage(&feed.cluster).await?, is_filling }))
        });
        Ok(())
    }

    /// Waits for the commit that was started, and checks the feed's limits. Cancel safe.
    async fn finish_commit(&self, pending: &mut Pending) -> Result<(), Stop> {
        let Some(ended) = pending.in_flight.join_next().await else { return Ok(()) };
        let result = ended.map_err(|error| Stop::Failed(format!("the commit did not finish: {error}")))?;
        let Some(Committed { usage, is_filling }) = result? else { return Ok(()) };
        let before = std::mem::replace(&mut pending.usage, usage);
        let limits = &self.shared.limits;
        for (unit, flag, now, before, limit) in [
            ("objects", "--feed-max-rows", usage.rows, before.rows, limits.feed_max_rows),
            ("bytes", "--feed-max-bytes", usage.bytes, before.bytes, limits.feed_max_bytes),
        ] {
            // A fill that adds nothing may continue, because its sweep can bring the cluster below the limit again.
            if now > limit && (now > before || !is_filling) {
                return Err(Stop::Limit(format!(
                    "the feed stopped at {now} {unit}, because the limit is {limit}. Select fewer resources, or raise {flag}"
                )));
            }
        }
        Ok(())
    }

    /// Deletes the history that has values which are now redacted. This does not wait for a cluster that may be down.
    async fn delete_outdated_history(&self) -> Result<(), Stop> {
        let row_formats = self.pending.lock().await.row_formats.clone();
        for Kind { resource, .. } in self.kinds().await {
            if self.shared.decoder.excludes(&resource) {
                self.forget(&resource).await?;
            } else if row_formats
                .get(&resource.to_string())
                .is_none_or(|row_format| row_format.redaction != self.redaction(&resource))
            {
                self.shared.store.delete_history(self.name, Some(&resource)).await?;
            }
        }
        Ok(())
    }

    fn row_format(&self, target: &Target) -> RowFormat {
        RowFormat { version: target.version.clone(), redaction: self.redaction(&target.kind.resource) }
    }

    fn redaction(&self, resource: &GroupResource) -> String {
        let mut fingerprints = self.shared.decoder.fingerprints();
        ["*", &resource.to_string()].map(|name| fingerprints.remove(name).unwrap_or_default()).join("/")
    }
}

impl Pending {
    /// Advances the feed's position and returns the revision to store. Generates an increasing revision if the resource
    /// version is not numeric, as aggregated API servers allow.
    fn observe(&mut self, revision: i64) -> i64 {
        if revision > 0 {
            self.feed.position.revision = self.feed.position.revision.max(revision);
            return revision;
        }
        self.last_generated_revision = (self.last_generated_revision + 1).max(now_ms() * 1_000);
        self.last_generated_revision
    }

    /// Copies the state into the stored feed. Returns whether a fill is running.
    fn update_feed_record(&mut self, state: &State) -> bool {
        self.feed.problem = state.problem();
        self.feed.last_contact_ms = self.feed.last_contact_ms.max(state.last_contact_ms);
        self.feed.kubernetes_version = state.version.clone().or(self.feed.kubernetes_version.take());
        self.feed.resume = serde_json::json!({ "forms": self.row_formats });
        if state.phase == Phase::Running {
            self.feed.fill = state.is_filling().then(|| self.feed.fill.unwrap_or_default());
        }
        state.is_filling()
    }
}

impl Digest {
    fn add(&mut self, row: &Row) {
        let mut hasher = DefaultHasher::new();
        (&row.key, row.revision, &row.uid).hash(&mut hasher);
        self.0 = self.0.wrapping_add(hasher.finish());
    }
}

/// The key of a target's [`RowFormat`], such as `widgets.example.com`, or `widgets.example.com@v2` for an additional
/// version.
fn row_format_key(target: &Target) -> String {
    let resource = &target.kind.resource;
    target.additional_version().map_or_else(|| resource.to_string(), |version| format!("{resource}@{version}"))
}
