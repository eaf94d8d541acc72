//! Compares the standby with the primary at corresponding revisions, so that changes in flight are not reported.

mod advice;
mod changes;
mod counts;
mod describe;
mod incremental;
mod own;
mod report;
mod source;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use etcd_sync_core::revision::PrimaryRevision;
use serde::{Deserialize, Serialize};

pub use self::advice::{Advice, Replication};
pub use self::changes::Changes;
pub use self::counts::ResourceCount;
pub use self::describe::{DescribedOwner, FindingDetails, Presentation};
pub use self::incremental::{ComparedKey, IncrementalComparison, KeyComparison};
pub use self::own::OwnObjects;
pub use self::report::{Basis, CheckReport, ComparedAt, UnrepairedChanges};
pub use self::source::SourceRole;

use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::named_enum;
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_core::walk::{Chunk, Joined, join};

use self::counts::Counts;

/// Maximum number of differences listed per kind. The rest are only counted.
pub const LISTED_KEYS_MAX: usize = 100_000;

/// Maximum number of differences per kind with object details. The rest keep only their key.
pub const DESCRIBED_MAX: usize = 10_000;

named_enum! {
    /// Why a key is on the standby only.
    #[derive(Hash, Deserialize)]
    SurplusReason::name {
        /// Recorded as created on the standby.
        Local = "local",
        /// Synchronized earlier and since deleted on the primary, or of unknown origin.
        Leftover = "leftover",
        /// A local object, such as a pod, in a deleted namespace. No controller will remove it.
        Orphan = "orphan",
    }
}

/// How a key differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// Only the primary has it.
    Missed,
    /// The object waits for a finalizer on the primary, and is already removed on the standby.
    Deleting,
    /// A Job that the standby has finished and removed.
    Finished,
    /// Only the standby has it.
    Surplus(SurplusReason),
    /// The values differ. The drift is [`Drift::Unknown`] until both were read.
    Mismatched(Drift),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The key, as [`printable`] shows it.
    pub key: Box<str>,
    pub difference: Difference,
    /// Set if the value was read and decoded.
    pub object: Option<Box<Object>>,
    /// The value cannot be decrypted, so content filters could not be applied.
    pub undecryptable: bool,
    /// Size of the primary's value in bytes, if it exceeds the standby's request limit.
    pub too_large: Option<u64>,
    /// The standby has created the object, and its resource's profile expects that.
    pub is_expected: bool,
    /// The primary has changed the key after the last revision that the standby has applied.
    pub is_lag: bool,
}

impl Finding {
    /// A finding for which only the key and the difference are known.
    pub fn new(key: &str, difference: Difference) -> Self {
        Finding {
            key: key.into(),
            difference,
            object: None,
            undecryptable: false,
            too_large: None,
            is_expected: false,
            is_lag: false,
        }
    }
}

/// Details read from the values of a suspected difference.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValueDetails {
    /// See [`Finding::object`].
    pub object: Option<Object>,
    /// See [`Finding::undecryptable`].
    pub undecryptable: bool,
    /// See [`Finding::too_large`].
    pub too_large: Option<u64>,
    /// See [`Finding::is_lag`].
    pub is_lag: bool,
}

/// Object metadata shown in a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// For example `ConfigMap`.
    pub kind: Box<str>,
    /// The object's controller, or else its first owner.
    pub owner: Option<DescribedOwner>,
}

/// A truncated list with its total count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CappedList<T = Finding> {
    /// The total, including items that are not listed.
    pub count: u64,
    /// Up to [`LISTED_KEYS_MAX`] items, in key order.
    #[serde(rename = "keys")]
    pub first: Vec<T>,
}

impl<T> Default for CappedList<T> {
    fn default() -> Self {
        CappedList { first: Vec::new(), count: 0 }
    }
}

impl<T> CappedList<T> {
    /// Counts an item. If the list has room, calls `build` with the item's index.
    pub fn add(&mut self, build: impl FnOnce(usize) -> T) {
        self.count += 1;
        if self.first.len() < LISTED_KEYS_MAX {
            self.first.push(build(self.first.len()));
        }
    }
}

/// An unconfirmed difference. It is dismissed if the object is filtered by content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspect {
    pub key: Bytes,
    pub difference: Difference,
}

/// Collects differences, chunk by chunk.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// The report, without its revisions and counts by resource.
    found: CheckReport,
    applied: Option<PrimaryRevision>,
    counts: Counts,
}

impl Comparison {
    /// The side whose pages determine the chunk boundaries.
    pub const LEAD: Side = Side::Primary;

    /// `deep` compares values too.
    pub fn new(deep: bool) -> Self {
        Comparison { found: CheckReport { deep, ..CheckReport::default() }, ..Self::default() }
    }

    /// Sets the last revision of the primary that the standby has applied. In the following chunks, a key that the
    /// primary modified later counts as mismatched, so no value needs to be read. A deep check ignores this.
    pub fn applied_until(&mut self, revision: Option<PrimaryRevision>) {
        self.applied = revision.filter(|_| !self.found.deep);
    }

    fn is_unapplied(&self, primary: Option<&KeyValue>) -> bool {
        self.applied.zip(primary).is_some_and(|(applied, kv)| PrimaryRevision(kv.mod_revision) > applied)
    }

    /// Compares a chunk led by [`Comparison::LEAD`]. `is_local` consults the ledger. Deferred objects in `waiting`
    /// count as the standby's copies.
    ///
    /// The caller must confirm or dismiss each returned difference.
    pub fn chunk(
        &mut self,
        mut chunk: Chunk,
        scope: &Scope,
        is_local: impl Fn(&KeyValue) -> bool,
        waiting: &Waiting,
    ) -> Vec<Suspect> {
        chunk.lead.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
        chunk.follow.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
        let mut suspects = Vec::new();
        let is_absent = |side: &[KeyValue], key: &Bytes| side.binary_search_by(|kv| kv.key.cmp(key)).is_err();
        for (key, _) in waiting.within(&chunk.range) {
            if is_absent(&chunk.lead, key) && is_absent(&chunk.follow, key) {
                self.counts.of(scope, key).standby += 1;
                suspects.push(Suspect { key: key.clone(), difference: Difference::Surplus(SurplusReason::Leftover) });
            }
        }
        for joined in join(chunk) {
            let (primary, standby) = match joined {
                Joined::Both(primary, standby) => (Some(primary), Some(standby)),
                Joined::Lead(primary) => (Some(primary), None),
                Joined::Follow(standby) => (None, Some(standby)),
            };
            let Some(key) = primary.as_ref().or(standby.as_ref()).map(|kv| &kv.key) else { continue };
            let count = self.counts.of(scope, key);
            let waits = primary.as_ref().and_then(|kv| Some((kv, waiting.get(&kv.key)?)));
            count.primary += u64::from(primary.is_some());
            count.standby += u64::from(standby.is_some() || waits.is_some());
            self.found.compared += u64::from(primary.is_some());
            let found = match waits {
                // The standby's own object takes the place of the waiting one, until the synchronizer removes it.
                Some(_) if standby.is_some() && scope.is_removable(key) => Some(Difference::Mismatched(Drift::Unknown)),
                Some((kv, entry)) if !self.found.deep || entry.has_value(&kv.value) => {
                    self.found.waiting.add(|_| printable(key).into());
                    None
                }
                Some(_) => Some(Difference::Mismatched(Drift::Unknown)),
                None if standby.is_some() && self.is_unapplied(primary.as_ref()) => {
                    Some(Difference::Mismatched(Drift::Unknown))
                }
                None => difference(primary.as_ref(), standby.as_ref(), self.found.deep, &is_local),
            };
            if let Some(difference) = found {
                // Copy the key, because a slice would keep the whole page in memory.
                suspects.push(Suspect { key: Bytes::copy_from_slice(key), difference });
            }
        }
        suspects.sort_by(|a, b| a.key.cmp(&b.key));
        suspects
    }

    /// Records a confirmed difference. Its kind may have changed since it was first suspected.
    pub fn confirm(&mut self, suspect: &Suspect, scope: &Scope, details: ValueDetails) {
        let ValueDetails { object, undecryptable, too_large, is_lag } = details;
        self.found.undecryptable += u64::from(undecryptable);
        let count = self.counts.of(scope, &suspect.key);
        let list = match suspect.difference {
            Difference::Missed => {
                count.missed += 1;
                &mut self.found.missed
            }
            Difference::Deleting => &mut self.found.deleting,
            Difference::Finished => &mut self.found.finished,
            Difference::Surplus(_) => {
                count.surplus += 1;
                &mut self.found.surplus
            }
            Difference::Mismatched(Drift::Status) => &mut self.found.status,
            Difference::Mismatched(_) => {
                count.mismatched += 1;
                &mut self.found.mismatched
            }
        };
        list.add(|index| {
            let object = object.filter(|_| index < DESCRIBED_MAX).map(Box::new);
            let key = printable(&suspect.key).into();
            let is_expected =
                suspect.difference == Difference::Surplus(SurplusReason::Local) && scope.expects_surplus(&suspect.key);
            Finding { key, difference: suspect.difference, object, undecryptable, too_large, is_expected, is_lag }
        });
    }

    /// Records a suspect that was not verified, because there are too many. A key that one side lacks is still listed.
    /// Unequal values are only counted, because they may differ in status only.
    pub fn add_unverified(&mut self, suspect: &Suspect, scope: &Scope) {
        self.found.unproved += 1;
        if !matches!(suspect.difference, Difference::Mismatched(_)) {
            self.confirm(suspect, scope, ValueDetails::default());
        }
    }

    /// Counts a suspect that was found at earlier revisions and not checked again. It is not listed, because it may
    /// have been repaired since.
    pub fn add_outdated(&mut self) {
        self.found.unproved += 1;
    }

    /// Removes a key that is filtered by content from the counts of both sides.
    pub fn out_of_scope(&mut self, suspect: &Suspect, scope: &Scope) {
        let count = self.counts.of(scope, &suspect.key);
        let (primary, standby) = match suspect.difference {
            Difference::Missed | Difference::Deleting | Difference::Finished => (1, 0),
            Difference::Surplus(_) => (0, 1),
            Difference::Mismatched(_) => (1, 1),
        };
        count.primary = count.primary.saturating_sub(primary);
        count.standby = count.standby.saturating_sub(standby);
        self.found.compared = self.found.compared.saturating_sub(primary);
    }

    pub fn report(self, at: ComparedAt) -> CheckReport {
        CheckReport { at, resources: self.counts.finish(), ..self.found }
    }
}

/// Classifies a key in scope that was read on both sides at corresponding revisions. `None` if there is no difference.
pub fn difference(
    primary: Option<&KeyValue>,
    standby: Option<&KeyValue>,
    deep: bool,
    is_local: impl Fn(&KeyValue) -> bool,
) -> Option<Difference> {
    match (primary, standby) {
        (Some(primary), Some(standby)) if deep && primary.value != standby.value => {
            Some(Difference::Mismatched(Drift::Unknown))
        }
        (Some(_), None) => Some(Difference::Missed),
        (None, Some(kv)) if is_local(kv) => Some(Difference::Surplus(SurplusReason::Local)),
        (None, Some(_)) => Some(Difference::Surplus(SurplusReason::Leftover)),
        (Some(_), Some(_)) | (None, None) => None,
    }
}

impl Object {
    pub fn new(header: &Header) -> Object {
        let owner = header.owners.iter().find(|owner| owner.controller).or(header.owners.first());
        let owner = owner.map(|owner| DescribedOwner {
            kind: owner.kind.as_str().into(),
            name: owner.name.as_str().into(),
            uid: owner.uid.as_str().into(),
        });
        Object { kind: header.kind.as_str().into(), owner }
    }
}
