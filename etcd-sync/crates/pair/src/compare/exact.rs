//! The exact comparison over both clusters.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_config::reads::pace::ReadThrottle;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::walk::{Chunk, WalkOptions};
use etcd_sync_model::compare::check::{
    Basis, CheckReport, ComparedAt, Comparison, Difference, IncrementalComparison, KeyComparison, LISTED_KEYS_MAX,
    Suspect,
};

use super::classify::{KeyClassifier, KeyMetadata};
use super::follow_error::{FollowError, inconclusive_if};
use super::primary_changes::PrimaryChanges;
use super::revision_pair::RevisionPair;
use crate::chunks::walked_ranges;
use crate::cluster::workload_clusters;
use crate::pair::Pair;
use crate::record::ledgers::filtered_owners;
use crate::record::snapshot::read_snapshot;

pub use super::check_error::CheckError;

/// Maximum number of differences that are verified. Any others are only counted.
const SUSPECTS_MAX: usize = LISTED_KEYS_MAX;

/// Maximum number of differing or filtered keys that an incremental comparison tracks, beside the waiting ones.
pub const TRACKED_KEYS_MAX: usize = 30_000;

/// Decides, without the values, whether the primary's version of a key is known to equal the value that the standby
/// wrote at a revision, live or waiting.
pub type KnownEqual<'a> = &'a (dyn Fn(&KeyValue, Revision) -> bool + Sync);

pub struct CompareOptions<'a> {
    pub scope: &'a Scope,
    /// The keys that decrypt encrypted values.
    pub encryption: &'a Encryption,
    /// Compare values too.
    pub deep: bool,
    /// Makes a comparison that is not `deep` compare the values of all other keys.
    pub known_equal: Option<KnownEqual<'a>>,
    /// The time limit, which the caller enforces. Differences that are unverified shortly before it are only counted.
    pub limit: Duration,
    /// How long to wait for a comparable pair of revisions.
    pub checkpoint_wait: Duration,
    /// The read rate limit, if it is not [`ReadThrottle::shared`].
    pub pace: Option<ReadThrottle<'a>>,
    /// Receives the number of scanned keys of the primary, and the estimated total.
    pub progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// The state after a full comparison, from which a [`Follower`](super::follow::Follower) continues.
pub struct Baseline {
    pub incremental: IncrementalComparison,
    pub revisions: RevisionPair,
    pub metadata: KeyMetadata,
    /// Whether all values were compared.
    pub deep: bool,
}

impl Baseline {
    /// The revision after which a follower must read the primary's history.
    pub fn primary_revision(&self) -> PrimaryRevision {
        self.revisions.primary
    }
}

/// One comparison under way.
struct ComparisonRun<'a> {
    pair: &'a Pair,
    options: &'a CompareOptions<'a>,
    mismatched: &'a BTreeSet<Bytes>,
    inspect: &'a (dyn Fn(&Chunk) + Sync),
    /// When to stop checking differences.
    ///
    /// That is after three quarters of the time limit. The remaining differences are reported as `unproved`.
    check_until: Instant,
    metadata: KeyMetadata,
    revisions: RevisionPair,
    revision_pairs: u32,
    /// The primary's changes, if nothing replicates them.
    primary_changes: Option<PrimaryChanges>,
    /// There were too many suspected differences, so some are counted without verification.
    has_overflowed: bool,
}

/// A suspected difference, and the number of the revision pair at which it was seen (0: never seen).
type SeenSuspect = (Suspect, u32);

impl Pair {
    /// Compares the keys in scope at matching revisions (see [`Basis`]). Each difference is read again with its values,
    /// because the content may put an object out of scope, and because the comparison may have moved to later
    /// revisions.
    ///
    /// Also returns a baseline for incremental comparisons. That requires a streaming synchronizer and a single revision
    /// pair. The values of the `mismatched` keys are always compared. `inspect` gets each chunk in key order, and gets it
    /// again if the comparison restarts.
    pub async fn compare(
        &self,
        options: &CompareOptions<'_>,
        mismatched: &BTreeSet<Bytes>,
        inspect: &(dyn Fn(&Chunk) + Sync),
    ) -> Result<(CheckReport, Result<Baseline, FollowError>), CheckError> {
        let began = Instant::now();
        let check_until = began + options.limit * 3 / 4;
        loop {
            let (mut revisions, metadata) = self.choose_revisions(options).await?;
            let mut primary_changes = None;
            if revisions.basis == Basis::Head {
                primary_changes = Box::pin(PrimaryChanges::watch(&self.primary, options.scope)).await;
                // Read the revision again after the watch has started, so that the watch sees every later change.
                revisions.head = PrimaryRevision(self.primary.identity().await?.revision);
                revisions.primary = revisions.head;
            }
            let mut run = ComparisonRun {
                pair: self,
                options,
                mismatched,
                inspect,
                check_until,
                metadata,
                revisions,
                revision_pairs: 1,
                primary_changes,
                has_overflowed: false,
            };
            let mut incremental = IncrementalComparison::default();
            let Some(comparison) = Box::pin(run.compare(&mut incremental)).await? else { continue };
            if run.is_stale().await? {
                continue;
            }
            let ComparisonRun { revisions, revision_pairs: moments, metadata, .. } = run;
            let report = comparison
                .report(ComparedAt { revision_pairs: moments, ..revisions.compared_at(metadata.changed, began) });
            let is_complete =
                report.unproved == 0 && incremental.tracked_keys().len() < TRACKED_KEYS_MAX + metadata.waiting.len();
            let base = inconclusive_if(revisions.basis != Basis::Checkpoint, "no synchronizer was streaming")
                .and(if moments > 1 { Err(FollowError::Interrupted) } else { Ok(()) })
                .and(inconclusive_if(!is_complete, "too many keys differ or are filtered"))
                .map(|()| Baseline { incremental, revisions, metadata, deep: options.deep });
            return Ok((report, base));
        }
    }

    /// Chooses a revision pair and reads the standby's ledgers for it. Retries after a compaction.
    async fn choose_revisions(&self, options: &CompareOptions<'_>) -> Result<(RevisionPair, KeyMetadata), CheckError> {
        loop {
            let revisions = self.comparable_revisions(options.scope, options.checkpoint_wait).await?;
            match KeyMetadata::read(self, options.scope, &revisions, options.deep).await {
                Err(Error::Compacted { .. }) => {}
                metadata => return Ok((revisions, metadata?)),
            }
        }
    }
}

impl ComparisonRun<'_> {
    /// Scans both clusters and verifies the differences. Returns `None` if the comparison must restart.
    async fn compare(&mut self, incremental: &mut IncrementalComparison) -> Result<Option<Comparison>, CheckError> {
        let CompareOptions { scope, encryption, deep, known_equal, pace, progress, .. } = *self.options;
        let pair = self.pair;
        let mut comparison = Comparison::new(deep);
        let options = WalkOptions { keys_only: !deep, ..WalkOptions::new(Comparison::LEAD) };
        let mut chunks = pair.walk(walked_ranges(scope), options).skip_bulk(scope).with_pace(pace);
        let mut suspects: Vec<SeenSuspect> = Vec::new();
        let mut may_differ = self.mismatched.clone();
        loop {
            chunks.rebase(self.revisions.primary.get(), self.revisions.standby.get());
            comparison.applied_until(self.revisions.applied);
            let walk = async {
                while let Some(chunk) = chunks.next().await? {
                    (self.inspect)(&chunk);
                    if deep {
                        self.metadata.learn_kinds(scope, encryption, &chunk.lead);
                    }
                    if let Some(is_equal) = known_equal {
                        may_differ.extend(unknown_keys(scope, &chunk, &self.metadata.waiting, is_equal));
                    }
                    incremental.chunk(scope, &chunk, &self.metadata.waiting);
                    self.add_chunk(&mut comparison, &mut suspects, chunk);
                    let (done, total) = chunks.progress();
                    progress(done, total);
                }
                Ok::<_, Error>(())
            };
            tokio::select! {
                walked = walk => match walked {
                    Ok(()) => break,
                    Err(Error::Compacted { .. }) => {}
                    Err(error) => return Err(error.into()),
                },
                // Interrupt the scan when a copy begins, so that the two do not compete for bandwidth.
                () = pair.wait_for_copy() => {}
            }
            if !self.advance_revisions().await? {
                return Ok(None);
            }
        }
        suspects.sort_by(|a, b| a.0.key.cmp(&b.0.key));
        if !deep {
            add_suspects(&mut suspects, may_differ);
        }
        self.verify_suspects(&comparison, incremental, suspects).await
    }

    fn add_chunk(&mut self, comparison: &mut Comparison, suspects: &mut Vec<SeenSuspect>, chunk: Chunk) {
        let scope = self.options.scope;
        let orphans = self.metadata.namespaces.orphans(scope, &chunk.follow);
        let differences =
            comparison.chunk(chunk, scope, |kv| self.metadata.is_local(&self.revisions, kv), &self.metadata.waiting);
        for suspect in differences.into_iter().chain(orphans) {
            if suspects.len() < SUSPECTS_MAX {
                suspects.push((suspect, self.revision_pairs))
            } else {
                comparison.add_unverified(&suspect, scope);
                self.has_overflowed = true;
            }
        }
    }

    fn classifier(&self) -> KeyClassifier<'_> {
        let CompareOptions { scope, encryption, deep, pace, .. } = *self.options;
        let ComparisonRun { pair, revisions, metadata, .. } = self;
        KeyClassifier { pair, scope, encryption, deep, pace, revisions, metadata }
    }

    /// Moves to a later revision pair. Returns `false` if the comparison must restart, because keys that were already
    /// found equal may have changed without being noticed.
    async fn advance_revisions(&mut self) -> Result<bool, CheckError> {
        let (next, mut metadata) = self.pair.choose_revisions(self.options).await?;
        let is_checkpoint_unchanged = next.checkpoint == self.revisions.checkpoint;
        let can_continue = next.basis == self.revisions.basis
            && next.paused_kinds == self.revisions.paused_kinds
            && match next.basis {
                Basis::Head => is_checkpoint_unchanged && self.primary_changes.is_some(),
                Basis::Checkpoint | Basis::Promotion => is_checkpoint_unchanged || !self.has_overflowed,
            };
        self.revisions = next;
        metadata.kinds = std::mem::take(&mut self.metadata.kinds);
        metadata.lacks_definitions = self.metadata.lacks_definitions;
        self.metadata = metadata;
        self.revision_pairs += 1;
        Ok(can_continue)
    }

    /// Verifies all suspected differences at one revision pair, which the report names. After a compaction, all are
    /// verified again. Returns `None` if the comparison must restart.
    async fn verify_suspects(
        &mut self,
        walked: &Comparison,
        incremental: &mut IncrementalComparison,
        mut suspects: Vec<SeenSuspect>,
    ) -> Result<Option<Comparison>, CheckError> {
        // Values are filtered as in the synchronizer.
        let CompareOptions { scope, encryption, .. } = *self.options;
        self.metadata.kinds.platform = workload_clusters::read_pair(self.pair, scope, encryption).await?;
        self.metadata.kinds.filtered_owners = filtered_owners(&self.pair.standby, &self.pair.keys).await?;
        loop {
            let mut comparison = walked.clone();
            match self.examine_at_revisions(&mut comparison, incremental, &suspects).await {
                Ok(false) => {
                    let kinds = self.classifier().all_kinds().await?;
                    self.metadata.set_all_kinds(kinds);
                }
                Ok(true) if self.revision_pairs == 1 => return Ok(Some(comparison)),
                // Read the watch last, because it can take a second, during which the revisions may be compacted.
                Ok(true) => match self.keys_changed_during_walk().await.map(|keys| add_suspects(&mut suspects, keys)) {
                    None => return Ok(None),
                    Some(0) => return Ok(Some(comparison)),
                    Some(_) => {}
                },
                Err(Error::Compacted { .. }) => {
                    if !self.advance_revisions().await? {
                        return Ok(None);
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns `false` if it stops because it needs the primary's CRDs.
    async fn examine_at_revisions(
        &self,
        comparison: &mut Comparison,
        incremental: &mut IncrementalComparison,
        suspects: &[SeenSuspect],
    ) -> Result<bool, Error> {
        let scope = self.options.scope;
        for batch in suspects.chunks(self.classifier().keys_at_once()) {
            let keys: Vec<&Bytes> = batch.iter().map(|(suspect, _)| &suspect.key).collect();
            let mut reads = self.classifier().read(keys);
            for (suspect, seen_at) in batch {
                if Instant::now() >= self.check_until {
                    if *seen_at == self.revision_pairs {
                        comparison.add_unverified(suspect, scope)
                    } else {
                        comparison.add_outdated()
                    }
                    continue;
                }
                let may_differ =
                    matches!(suspect.difference, Difference::Mismatched(_)) || self.mismatched.contains(&suspect.key);
                let classifier = KeyClassifier { deep: self.options.deep || may_differ, ..self.classifier() };
                let Some(classified) = classifier.next(&mut reads, &suspect.key).await? else { return Ok(false) };
                if incremental.tracked_keys().len() < TRACKED_KEYS_MAX + self.metadata.waiting.len() {
                    incremental.set(suspect.key.clone(), Some(classified.clone()));
                }
                match classified.verdict {
                    KeyComparison::Same => {}
                    KeyComparison::OutOfScope => comparison.out_of_scope(suspect, scope),
                    KeyComparison::Differs(difference, checked) => {
                        comparison.confirm(&Suspect { key: suspect.key.clone(), difference }, scope, *checked)
                    }
                }
            }
        }
        Ok(true)
    }

    /// The keys that were equal at an earlier revision pair but may differ now. Returns `None` if they are unknown.
    async fn keys_changed_during_walk(&mut self) -> Option<BTreeSet<Bytes>> {
        let mut keys = match &mut self.primary_changes {
            Some(changes) => changes.take_until(self.options.scope, self.revisions.primary).await?,
            None => BTreeSet::new(),
        };
        keys.extend(self.metadata.differing_keys().cloned());
        Some(keys)
    }

    /// Whether a synchronizer wrote during a comparison that assumed stopped replication.
    async fn is_stale(&self) -> Result<bool, Error> {
        if self.revisions.basis != Basis::Head {
            return Ok(false);
        }
        let record = read_snapshot(&self.pair.standby, &self.pair.keys).await?;
        Ok(StandbyRevision(record.checkpoint.mod_revision()) != self.revisions.checkpoint)
    }
}

/// The primary's keys in scope whose values are not known to be equal.
fn unknown_keys(scope: &Scope, chunk: &Chunk, waiting: &Waiting, is_equal: KnownEqual<'_>) -> Vec<Bytes> {
    let live = |key: &Bytes| chunk.follow.binary_search_by(|copy| copy.key.cmp(key)).ok().map(|at| &chunk.follow[at]);
    let copied_at = |key: &Bytes| match waiting.get(key) {
        Some(entry) => Some(entry.changed.get()),
        None => live(key).map(|copy| copy.mod_revision),
    };
    let is_known = |kv: &KeyValue| copied_at(&kv.key).is_some_and(|revision| is_equal(kv, revision));
    let unknown = chunk.lead.iter().filter(|kv| !is_known(kv) && scope.in_scope(&kv.key));
    unknown.map(|kv| Bytes::copy_from_slice(&kv.key)).collect()
}

/// Adds the keys that are not in `suspects` yet, keeps it sorted, and returns how many were added.
fn add_suspects(suspects: &mut Vec<SeenSuspect>, mut keys: BTreeSet<Bytes>) -> usize {
    keys.retain(|key| suspects.binary_search_by(|(suspect, _)| suspect.key.cmp(key)).is_err());
    let added = keys.len();
    suspects
        .extend(keys.into_iter().map(|key| (Suspect { key, difference: Difference::Mismatched(Drift::Unknown) }, 0)));
    suspects.sort_by(|a, b| a.0.key.cmp(&b.0.key));
    added
}
