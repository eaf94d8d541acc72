//! Incremental comparison. After one full comparison, both clusters are watched. An unchanged key keeps its result, a
//! key that got the same value on both sides is equal, and any other key is read and classified again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::{Error, Watch, WatchMessage};
use common_kms::Encryption;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{Event, KeyValue, Revision};
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{NAMESPACES, crd_name, namespace_key};
use etcd_sync_model::compare::check::{Changes, CheckReport, ComparedAt};
use tokio::time::{sleep, timeout};

use super::classify::KeyClassifier;
use super::exact::{Baseline, TRACKED_KEYS_MAX};
use super::follow_error::{COMPACTED, inconclusive_if};
use super::revision_pair::RevisionPair;
use crate::pair::Pair;
use crate::record::snapshot::read_snapshot;

pub use super::follow_error::FollowError;

/// How often changes are compared in the background, so that a request has little work left.
const INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of changes ahead of the checkpoint. Each takes about 150 bytes.
const PENDING_MAX: usize = 100_000;

/// Maximum number of keys to read for one result. More need a full comparison, which is rate limited.
const RECHECK_KEYS_MAX: usize = 5_000;

/// A watch reports progress every second, so a primary that is silent for longer may be down.
///
/// Until then, an incremental result may still appear. It is correct for its revisions.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Time limit for a lagging checkpoint to advance. After that, the primary may have compacted the checkpoint's
/// revision, and an open watch would not report it.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

const TOO_SLOW: &str = "a cluster is slow or does not answer";
const COPYING: &str = "a copy has begun";

/// Keeps the result of a comparison up to date.
pub struct Follower {
    pair: Pair,
    scope: Arc<Scope>,
    base: Baseline,
    since_ms: UnixMs,
    watches: Sides<Watch>,
    /// The revision up to which each watch is complete.
    received: Sides<Revision>,
    received_at: Instant,
    /// When the checkpoint last moved, or was at the primary's head.
    checkpoint_moved_at: Instant,
    changes: Changes,
    /// Pending updates of the standby's metadata, in revision order.
    updates: VecDeque<(Revision, Bytes, MetadataUpdate)>,
    /// Keys to read again at the next revision pair.
    to_recheck: BTreeSet<Bytes>,
    /// CRDs that the primary has written or deleted since the last revision pair, by name.
    changed_crds: BTreeMap<String, Option<KeyValue>>,
    /// The primary's last change of each platform object since the last revision pair, with `--workload-clusters`.
    changed_platform: BTreeMap<Bytes, Event>,
    /// Whether the custom kinds have changed, or an owner is no longer filtered, at any time since the full comparison.
    kinds_changed: bool,
}

/// A change to the standby's metadata about one key.
#[derive(Clone, Copy)]
enum MetadataUpdate {
    /// The key was created (+1) or deleted (-1).
    KeyCount(i64),
    /// The ledger now lists the key as local (true), or no longer does.
    Local(bool),
    /// The key's waiting entry was written (true) or deleted.
    Waiting(bool),
    Edited,
    /// The leader now lists the key as a filtered owner (true), or no longer does.
    FilteredOwner(bool),
    /// A namespace was created (true) or deleted.
    Namespace(bool),
    /// A key of a cluster-local resource was created or deleted. It is an orphan if its namespace is gone.
    ClusterLocal,
}

impl Follower {
    /// Watches both clusters from the revisions of a comparison that ended at `since_ms` (Unix time).
    pub async fn begin(
        pair: Pair,
        scope: Arc<Scope>,
        base: Baseline,
        since_ms: UnixMs,
    ) -> Result<Follower, FollowError> {
        let received = Sides { primary: base.revisions.primary.get(), standby: base.revisions.standby.get() };
        let ranges = scope.standby_ranges();
        let (primary, standby) = tokio::try_join!(
            pair.primary.watch_ranges(scope.ranges(), received.primary + 1),
            pair.standby.watch_ranges_with_previous(&ranges, received.standby + 1)
        )?;
        let watches = Sides { primary, standby };
        let received_at = Instant::now();
        Ok(Follower {
            pair,
            scope,
            base,
            since_ms,
            watches,
            received,
            received_at,
            checkpoint_moved_at: received_at,
            changes: Default::default(),
            updates: Default::default(),
            to_recheck: Default::default(),
            changed_crds: Default::default(),
            changed_platform: Default::default(),
            kinds_changed: false,
        })
    }

    /// Receives changes until `request` completes, or until the next [`Follower::advance`] is due (`None`). After an
    /// error, a full comparison is needed.
    pub async fn receive_until<T>(&mut self, request: impl Future<Output = T>) -> Result<Option<T>, FollowError> {
        let mut request = pin!(request);
        let mut due = pin!(sleep(INTERVAL));
        loop {
            tokio::select! {
                received = self.receive() => received?,
                () = &mut due => return Ok(None),
                request = &mut request => return Ok(Some(request)),
            }
        }
    }

    /// Compares the changes up to the standby's current revision, and the primary's revision in its checkpoint. Not
    /// cancel safe. After an error, a full comparison is needed.
    pub async fn advance(&mut self, encryption: &Encryption, limit: Duration) -> Result<(), FollowError> {
        timeout(limit, self.compare_changes(encryption)).await.unwrap_or(Err(FollowError::Inconclusive(TOO_SLOW)))
    }

    /// The result of the last [`Follower::advance`], for a request made at `began`.
    pub fn report(&self, began: Instant) -> CheckReport {
        self.build_report(false, began)
    }

    /// Advances once more and returns a result that is equivalent to a full comparison. It checks the scope and the
    /// primary's identity and history, and rereads the earlier differences. After an error, a full comparison is
    /// needed.
    pub async fn finish(mut self, encryption: &Encryption, limit: Duration) -> Result<CheckReport, FollowError> {
        let began = Instant::now();
        let verify = async {
            self.compare_changes(encryption).await?;
            self.pair.comparable_revisions(&self.scope, Duration::ZERO).await?;
            self.to_recheck.extend(self.base.incremental.differing(self.kinds_changed).cloned());
            self.recheck_keys(encryption).await
        };
        timeout(limit, verify).await.unwrap_or(Err(FollowError::Inconclusive(TOO_SLOW)))?;
        Ok(self.build_report(self.base.deep, began))
    }

    /// Takes the next message of either watch. Cancel safe.
    async fn receive(&mut self) -> Result<(), FollowError> {
        let (side, message) = tokio::select! {
            message = self.watches.primary.next() => (Side::Primary, message?),
            message = self.watches.standby.next() => (Side::Standby, message?),
        };
        let reached = match message {
            WatchMessage::Progress { revision } => revision,
            WatchMessage::Events { events, previous, complete } => {
                for (index, event) in events.iter().enumerate() {
                    self.on_event(side, event, previous.get(index).and_then(Option::as_ref))?;
                }
                events.last().map_or(0, |last| last.revision() - Revision::from(!complete))
            }
        };
        *self.received.get_mut(side) = reached.max(*self.received.get(side));
        if side == Side::Primary {
            self.received_at = Instant::now();
        }
        inconclusive_if(self.changes.waiting() + self.updates.len() > PENDING_MAX, "the standby is too far behind")
    }

    async fn compare_changes(&mut self, encryption: &Encryption) -> Result<(), FollowError> {
        let revisions = self.current_revisions().await?;
        while StandbyRevision(self.received.standby) < revisions.standby
            || PrimaryRevision(self.received.primary) < revisions.primary
            || self.received_at.elapsed() > SILENCE_TIMEOUT
        {
            self.receive().await?;
        }
        inconclusive_if(revisions.paused_kinds != self.base.revisions.paused_kinds, "the set of paused kinds changed")?;
        if revisions.primary > self.base.revisions.primary
            || revisions.primary == PrimaryRevision(self.received.primary)
        {
            self.checkpoint_moved_at = Instant::now();
        } else if self.checkpoint_moved_at.elapsed() > STALL_TIMEOUT {
            inconclusive_if(
                !self.pair.readable(Side::Primary, &self.scope, revisions.primary.get()).await?,
                COMPACTED,
            )?;
        }
        self.base.revisions = RevisionPair { head: PrimaryRevision(self.received.primary), ..revisions };
        self.apply_updates().await?;
        let Baseline { incremental, revisions, metadata, .. } = &mut self.base;
        for (key, is_same) in
            self.changes.drain_until(Sides { primary: revisions.primary.get(), standby: revisions.standby.get() })
        {
            if is_same && !metadata.waiting.contains(&key) {
                incremental.set(key, None)
            } else {
                self.to_recheck.insert(key);
            }
        }
        inconclusive_if(
            incremental.tracked_keys().len() > TRACKED_KEYS_MAX + metadata.waiting.len(),
            "too many keys differ or are filtered",
        )?;
        self.update_kinds(encryption).await;
        self.update_workload_clusters(encryption).await;
        self.recheck_keys(encryption).await
    }

    fn build_report(&self, deep: bool, began: Instant) -> CheckReport {
        let Baseline { incremental, revisions, metadata, .. } = &self.base;
        incremental.comparison(&self.scope, deep).report(ComparedAt {
            last_full_scan_ms: Some(self.since_ms),
            ..revisions.compared_at(metadata.changed, began)
        })
    }

    async fn current_revisions(&mut self) -> Result<RevisionPair, FollowError> {
        loop {
            let record = read_snapshot(&self.pair.standby, &self.pair.keys).await?;
            let streams = record.role() == Role::Standby && !record.candidates.is_empty() && record.condition.is_none();
            let checkpoint = record.checkpoint.known().filter(|_| streams);
            let checkpoint = checkpoint.ok_or(FollowError::Inconclusive("no synchronizer was streaming"))?;
            inconclusive_if(checkpoint.phase != Phase::Streaming, COPYING)?;
            inconclusive_if(
                checkpoint.revision < self.base.revisions.primary || record.revision < self.base.revisions.standby,
                "a cluster's revision decreased",
            )?;
            if checkpoint.offset == 0 {
                return Ok(RevisionPair::of(&record, &checkpoint, record.revision, PrimaryRevision::ZERO));
            }
            // Wait for the rest of a partly applied revision.
            while StandbyRevision(self.received.standby) <= record.revision {
                self.receive().await?;
            }
        }
    }

    fn on_event(&mut self, side: Side, event: &Event, previous: Option<&KeyValue>) -> Result<(), FollowError> {
        let key = event.key();
        let now = match event {
            Event::Put(kv) => Some(kv),
            Event::Delete { .. } => None,
        };
        let counts = |kv: &&KeyValue| kv.lease == 0;
        let in_scope = self.scope.in_scope(key);
        if in_scope {
            self.changes.add(side, event.revision(), key, now.filter(counts).map(|kv| &kv.value[..]));
        }
        let is_new = now.is_some_and(|kv| kv.create_revision == kv.mod_revision);
        if side == Side::Primary {
            self.changed_crds.extend(crd_name(&self.scope, key).map(|name| (name.to_owned(), now.cloned())));
            if self.scope.affects_membership(key) {
                self.changed_platform.insert(key.clone(), event.clone());
            }
            return Ok(());
        }
        inconclusive_if(!is_new && previous.is_none(), COMPACTED)?;
        let keys = &self.pair.keys;
        let mut update =
            |key: &[u8], update| self.updates.push_back((event.revision(), Bytes::copy_from_slice(key), update));
        if in_scope {
            let change = i64::from(now.filter(counts).is_some()) - i64::from(previous.filter(counts).is_some());
            if change != 0 {
                update(key, MetadataUpdate::KeyCount(change));
            }
            if change != 0
                && self.scope.split(key).is_some_and(|(_, relative)| relative.starts_with(NAMESPACES.as_bytes()))
            {
                update(key, MetadataUpdate::Namespace(change > 0));
            }
        } else if *key == keys.checkpoint {
            // This also detects a new primary or scope, because both start a copy.
            let checkpoint = Checkpoint::read(now).known();
            inconclusive_if(checkpoint.is_none_or(|checkpoint| checkpoint.phase != Phase::Streaming), COPYING)?;
        } else if let Some(key) = keys.local_key(key) {
            update(&key, MetadataUpdate::Local(now.is_some_and(|entry| entry.value != UNKNOWN_ORIGIN)));
        } else if let Some(key) = key.strip_prefix(&keys.filtered_prefix[..]) {
            update(key, MetadataUpdate::FilteredOwner(now.is_some()));
        } else if let Some(key) = keys.waiting_key(key) {
            update(&key, MetadataUpdate::Waiting(now.is_some()));
        } else if let Some(key) = keys.edited_key(key) {
            // An empty entry means that only the status differs.
            if now.into_iter().chain(previous).any(|entry| !entry.value.is_empty()) {
                update(&key, MetadataUpdate::Edited);
            }
        } else if now
            .filter(counts)
            .xor(previous.filter(counts))
            .is_some_and(|kv| self.base.metadata.namespaces.track_cluster_local(&self.scope, kv))
        {
            update(key, MetadataUpdate::ClusterLocal);
        }
        Ok(())
    }

    /// Applies the pending metadata updates up to the compared revision.
    async fn apply_updates(&mut self) -> Result<(), Error> {
        let Baseline { incremental, revisions, metadata, .. } = &mut self.base;
        let mut edited_changed = false;
        while let Some((revision, key, update)) =
            self.updates.pop_front_if(|(revision, ..)| StandbyRevision(*revision) <= revisions.standby)
        {
            match update {
                MetadataUpdate::KeyCount(change) => incremental.count(&self.scope, &key, change),
                MetadataUpdate::Namespace(exists) => {
                    let namespace_keys = incremental
                        .tracked_keys()
                        .filter(|other| namespace_key(&self.scope, other).as_ref() == Some(&key));
                    self.to_recheck.extend(namespace_keys.cloned());
                    if exists {
                        metadata.namespaces.add(key.clone())
                    } else {
                        self.to_recheck.extend(
                            metadata
                                .namespaces
                                .remove(&self.pair.standby, &self.scope, &key, revisions.standby.get())
                                .await?,
                        )
                    }
                }
                MetadataUpdate::Local(true) => drop(metadata.local.insert(key.clone())),
                MetadataUpdate::Local(false) => drop(metadata.local.remove(&key)),
                // Only the key is needed, because the value is read from the standby later.
                MetadataUpdate::Waiting(true) => metadata.waiting.put(&key, &[], StandbyRevision(revision)),
                MetadataUpdate::Waiting(false) => metadata.waiting.remove(&key),
                MetadataUpdate::Edited => edited_changed = true,
                MetadataUpdate::FilteredOwner(is_listed) => {
                    self.kinds_changed |= metadata.kinds.filtered_owners.set(&key, is_listed) && !is_listed;
                    self.to_recheck.extend(incremental.differing(false).cloned());
                }
                MetadataUpdate::ClusterLocal => self
                    .to_recheck
                    .extend(metadata.namespaces.missing_namespace_of(&self.scope, &key).map(|_| key.clone())),
            }
            if matches!(update, MetadataUpdate::Local(_) | MetadataUpdate::Waiting(_) | MetadataUpdate::Edited)
                && self.scope.in_scope(&key)
            {
                self.to_recheck.insert(key);
            }
        }
        if edited_changed {
            metadata.read_edited(&self.pair).await?;
        }
        Ok(())
    }

    async fn update_kinds(&mut self, encryption: &Encryption) {
        if self.changed_crds.is_empty() {
            return;
        }
        let kinds = &mut self.base.metadata.kinds;
        let before = kinds.clone();
        for (name, definition) in std::mem::take(&mut self.changed_crds) {
            kinds.forget(&name);
            encryption.unwrap_keys(definition.as_slice()).await;
            if let Some(plain) = definition.and_then(|kv| encryption.keyring.decrypt(&kv.key, &kv.value).ok()) {
                kinds.learn(&plain);
            }
        }
        self.kinds_changed |= *kinds != before;
    }

    /// Rechecks the keys that have joined or left a workload cluster without a change of their own.
    async fn update_workload_clusters(&mut self, encryption: &Encryption) {
        for event in std::mem::take(&mut self.changed_platform).into_values() {
            if let Event::Put(stored) = &event {
                encryption.unwrap_keys(std::slice::from_ref(stored)).await;
            }
            let moved = self.base.metadata.kinds.platform.apply(&self.scope, &encryption.keyring, &event);
            self.to_recheck.extend(moved.into_iter().filter(|key| self.scope.in_scope(key)));
        }
    }

    async fn recheck_keys(&mut self, encryption: &Encryption) -> Result<(), FollowError> {
        inconclusive_if(self.to_recheck.len() > RECHECK_KEYS_MAX, "too many keys differ")?;
        let Baseline { incremental, revisions, metadata, .. } = &mut self.base;
        let pair = &self.pair;
        let scope = &self.scope;
        while !self.to_recheck.is_empty() {
            let classifier = &KeyClassifier { pair, scope, encryption, deep: true, pace: None, revisions, metadata };
            let mut reads = classifier.read(&self.to_recheck);
            while let Some(key) = self.to_recheck.first().cloned()
                && let Some(classified) = classifier.next(&mut reads, &key).await?
            {
                self.to_recheck.remove(&key);
                incremental.set(key, Some(classified));
            }
            drop(reads);
            if !self.to_recheck.is_empty() {
                let kinds = classifier.all_kinds().await?;
                metadata.set_all_kinds(kinds);
            }
        }
        Ok(())
    }
}
