//! Distinguishes the standby's local keys from synchronized ones. Only the few local keys are recorded.
//!
//! Each transaction of the synchronizer also writes a marker key (see [`StateKeys::marks_own_revision`]). A key that
//! was created without a marker is local until the synchronizer overwrites it.

use bytes::Bytes;

use crate::etcd::kv::{Event, KeyValue};
use crate::link::fence::is_command;
use crate::link::ledger::Ledger;
use crate::link::state::StateKeys;
use crate::revision::StandbyRevision;
use crate::scope::Scope;

/// Maximum number of local keys in scope. A cluster with more is in active use, and is unsuitable as a standby.
pub const LOCAL_KEYS_MAX: usize = 100_000;

/// Maximum number of earlier versions that a lookup reads. A local key may change every second, and each version costs two reads.
const EARLIER_VERSIONS_MAX: u32 = 16;

/// The origin of a key that exists only on the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Another client created the key on the standby. It is never deleted.
    Local,
    /// Written by a synchronizer of this link: the primary must have deleted it.
    Synchronized,
    /// The origin must be looked up in the standby's history.
    NeedsLookup,
}

/// A lookup in the standby's history, to find out whether the synchronizer wrote a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginLookup {
    pub key: Bytes,
    pub create_revision: StandbyRevision,
    pub mod_revision: StandbyRevision,
    /// Revisions still to check, the next one last.
    pub revisions: Vec<StandbyRevision>,
    /// The revision of the creation or of the last change was compacted.
    pub compacted: bool,
    /// The revision at which to read the next earlier version, once `revisions` is empty. An earlier session may have
    /// overwritten the key between its creation and its last change.
    pub earlier_version_at: Option<StandbyRevision>,
    /// Number of earlier versions that were read.
    pub earlier_versions: u32,
}

/// A read of the standby at a past revision, for an [`OriginLookup`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HistoryRead {
    /// The marker keys, which show whether the synchronizer wrote that revision.
    Marks(StandbyRevision),
    /// One key, whose `mod_revision` is the next revision to check.
    Version(Bytes, StandbyRevision),
}

/// Revisions of the standby that delimit the periods in which the link could have written a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginBounds {
    /// The revision before the link's first write. 0 after the first sync, because even older keys may then be
    /// synchronized ones.
    pub base: StandbyRevision,
    /// The ledger lists all keys that other clients created up to this revision.
    pub seen: StandbyRevision,
    /// Last write of any synchronizer of the link before this session began.
    pub last_write: StandbyRevision,
    /// The revision at the start of this session, before any of its writes.
    pub session_start: StandbyRevision,
}

impl OriginBounds {
    /// Determines the origin of a surplus key from its revisions.
    pub fn origin(&self, in_ledger: bool, kv: &KeyValue) -> Origin {
        let create_revision = StandbyRevision(kv.create_revision);
        if in_ledger || (self.is_foreign(create_revision) && self.is_foreign(StandbyRevision(kv.mod_revision))) {
            Origin::Local
        } else if create_revision <= self.seen && !self.is_foreign(create_revision) {
            Origin::Synchronized
        } else {
            Origin::NeedsLookup
        }
    }

    /// Prepares the history lookup for a key. The key is synchronized if the synchronizer has written any of its
    /// versions.
    ///
    /// An overwritten local key that another client has edited counts as local again if the overwrite is compacted, or
    /// more than `EARLIER_VERSIONS_MAX` versions back. It then stays after the primary deletes it.
    pub fn lookup(&self, key: Bytes, create_revision: StandbyRevision, mod_revision: StandbyRevision) -> OriginLookup {
        let mut revisions = vec![create_revision, mod_revision];
        revisions.dedup();
        revisions.retain(|revision| !self.is_foreign(*revision));
        let earlier_version_at = self.earlier_version_at(create_revision, mod_revision);
        OriginLookup {
            key,
            create_revision,
            mod_revision,
            revisions,
            compacted: false,
            earlier_version_at,
            earlier_versions: 0,
        }
    }

    /// Continues a lookup with the earlier version that was written at `revision`.
    pub fn add_earlier_version(&self, lookup: &mut OriginLookup, revision: StandbyRevision) {
        lookup.earlier_versions += 1;
        lookup.revisions.extend((revision > lookup.create_revision && !self.is_foreign(revision)).then_some(revision));
        lookup.earlier_version_at = self
            .earlier_version_at(lookup.create_revision, revision)
            .filter(|_| lookup.earlier_versions < EARLIER_VERSIONS_MAX);
    }

    /// The last revision before `revision` at which an earlier session can have overwritten a key. This session's writes do
    /// not matter, because it also applies the primary's deletion of such a key.
    fn earlier_version_at(
        &self,
        create_revision: StandbyRevision,
        revision: StandbyRevision,
    ) -> Option<StandbyRevision> {
        Some(self.last_write.min(revision - 1)).filter(|&earlier| earlier > create_revision.max(self.base))
    }

    /// Whether the revision is in a period in which no synchronizer of this link wrote.
    fn is_foreign(&self, revision: StandbyRevision) -> bool {
        revision <= self.base || (self.last_write < revision && revision <= self.session_start)
    }
}

/// Another client's change on the standby: the creation of a local key, or a change of a synchronized key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignChange {
    pub key: Bytes,
    /// The standby's revision of the change.
    pub revision: StandbyRevision,
    /// `None` if the key was absent or its previous value is compacted.
    pub previous: Option<KeyValue>,
    /// The new value, or `None` for a deletion.
    pub now: Option<KeyValue>,
}

impl ForeignChange {
    pub fn is_creation(&self) -> bool {
        self.now.as_ref().is_some_and(|kv| kv.create_revision == kv.mod_revision)
    }
}

/// A value that a command restored from the standby's own history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    pub now: KeyValue,
    /// The value that it replaced, if there was one and etcd still had it.
    pub previous: Option<KeyValue>,
    /// Whether the replaced object was in the ledger of local keys.
    pub was_local: bool,
}

/// Finds foreign changes in the events of the standby's watch.
#[derive(Debug, Default)]
pub struct Tracker {
    /// The relevant changes of the revision that is being read.
    group: Vec<(Action, ForeignChange)>,
    group_has_marker: bool,
    group_is_repair: bool,
    /// Keys that a command restored from the standby's history.
    repaired: Vec<Repaired>,
    /// Foreign changes that `observe` has not returned yet.
    foreign: Vec<ForeignChange>,
    revision: StandbyRevision,
    seen: StandbyRevision,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Created,
    /// A local key was changed.
    Changed,
    /// A local key was deleted.
    Deleted,
    /// A key that is not local was changed or deleted.
    Touched,
}

impl Tracker {
    /// Starts after revision `seen`.
    pub fn new(seen: StandbyRevision) -> Self {
        Tracker { revision: seen, seen, ..Tracker::default() }
    }

    /// Takes the keys that a command has restored since the last call. Their values may differ from the primary's.
    pub fn take_repaired(&mut self) -> Vec<Repaired> {
        std::mem::take(&mut self.repaired)
    }

    /// Everything up to this revision has been read.
    pub fn seen(&self) -> StandbyRevision {
        self.seen
    }

    /// Processes the standby's events with their previous values, updates the ledger, and returns the foreign changes.
    /// `complete` is false if the last revision continues in the next call. `committed` is the revision of the
    /// synchronizer's last write.
    pub fn observe<'a>(
        &mut self,
        events: impl IntoIterator<Item = (&'a Event, Option<KeyValue>)>,
        complete: bool,
        scope: &Scope,
        keys: &StateKeys,
        ledger: &mut Ledger,
        committed: StandbyRevision,
    ) -> Vec<ForeignChange> {
        for (event, previous) in events {
            if StandbyRevision(event.revision()) != self.revision {
                self.finish_revision(ledger, committed);
                self.revision = StandbyRevision(event.revision());
            }
            if keys.marks_own_revision(event.key()) {
                self.group_has_marker = true;
                self.group_is_repair |= is_command(event);
                continue;
            }
            let action = match event {
                Event::Put(kv) if kv.create_revision == kv.mod_revision => {
                    // Ignore the lease, because a later put may remove it.
                    scope.in_scope(&kv.key).then_some(Action::Created)
                }
                Event::Put(kv) if ledger.contains(&kv.key) => Some(Action::Changed),
                Event::Delete { key, .. } if ledger.contains(key) => Some(Action::Deleted),
                event => scope.in_scope(event.key()).then_some(Action::Touched),
            };
            let Some(action) = action else { continue };
            let now = match event {
                Event::Put(kv) => Some(kv.clone()),
                Event::Delete { .. } => None,
            };
            let change =
                ForeignChange { key: event.key().clone(), revision: StandbyRevision(event.revision()), previous, now };
            self.group.push((action, change));
        }
        if complete {
            self.finish_revision(ledger, committed);
        }
        std::mem::take(&mut self.foreign)
    }

    /// Handles a progress notification: the standby's watch has delivered all events up to `revision`.
    pub fn progress(&mut self, revision: StandbyRevision) {
        self.seen = self.seen.max(revision);
    }

    fn finish_revision(&mut self, ledger: &mut Ledger, committed: StandbyRevision) {
        let is_own = std::mem::take(&mut self.group_has_marker);
        let is_repair = std::mem::take(&mut self.group_is_repair);
        for (action, change) in self.group.drain(..) {
            if is_repair && let Some(now) = change.now.clone() {
                let was_local = matches!(action, Action::Changed);
                self.repaired.push(Repaired { now, previous: change.previous.clone(), was_local });
            }
            match (action, is_own) {
                (Action::Created, false) => {
                    ledger.add(change.key.clone(), self.revision, committed);
                    self.foreign.push(change);
                }
                (Action::Touched, false) => self.foreign.push(change),
                (Action::Changed, false) | (Action::Touched, true) => {}
                // A key is no longer local once it is deleted or the synchronizer writes it.
                (Action::Created | Action::Changed, true) | (Action::Deleted, _) => {
                    ledger.remove(change.key, self.revision);
                }
            }
        }
        self.seen = self.seen.max(self.revision);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::kv::KeyValue;
    use crate::etcd::kv::Revision;
    use crate::etcd::request::Op;
    use crate::link::fence::mark;
    use crate::scope::ScopeConfig;

    fn kv(key: &'static str, create_revision: Revision, mod_revision: Revision) -> KeyValue {
        KeyValue { key: key.into(), value: Bytes::new(), create_revision, mod_revision, lease: 0 }
    }

    fn created(key: &'static str, revision: Revision) -> Event {
        Event::Put(kv(key, revision, revision))
    }

    fn plain(events: &[Event]) -> impl Iterator<Item = (&Event, Option<KeyValue>)> {
        events.iter().map(|event| (event, None))
    }

    const A: &str = "/registry/configmaps/apps/a";
    const B: &str = "/registry/configmaps/apps/b";

    #[test]
    fn only_keys_created_without_a_marker_are_local() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let mut ledger = Ledger::default();
        let mut tracker = Tracker::new(StandbyRevision(10));
        let mark = created("/etcd-sync/default/checkpoint", 11);
        tracker.observe(plain(&[created(A, 11)]), false, &scope, &keys, &mut ledger, StandbyRevision::ZERO);
        let found =
            tracker.observe(plain(&[mark, created(B, 12)]), true, &scope, &keys, &mut ledger, StandbyRevision::ZERO);
        assert!(matches!(&found[..], [made] if made.key == B && made.is_creation()));
        assert!(!ledger.contains(&Bytes::from_static(A.as_bytes())));
        assert!(ledger.contains(&Bytes::from_static(B.as_bytes())));
        assert_eq!(tracker.seen(), StandbyRevision(12));
        let deleted = Event::Delete { key: Bytes::from_static(B.as_bytes()), revision: 13 };
        // Changes of local keys are not reported.
        assert_eq!(tracker.observe(plain(&[deleted]), true, &scope, &keys, &mut ledger, StandbyRevision::ZERO), []);
        assert!(ledger.is_empty());
        assert_eq!(tracker.take_repaired(), []);
    }

    #[test]
    fn keys_restored_by_a_command_are_reported_once() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let mut ledger = Ledger::default();
        let mut tracker = Tracker::new(StandbyRevision(10));
        let Op::Put { key, value, .. } = mark(&keys) else { panic!("a mark is written") };
        let mark = Event::Put(KeyValue { key, value, create_revision: 5, mod_revision: 11, lease: 0 });
        assert_eq!(
            tracker.observe(plain(&[created(A, 11), mark]), true, &scope, &keys, &mut ledger, StandbyRevision::ZERO),
            []
        );
        let now = kv(A, 11, 11);
        assert_eq!(tracker.take_repaired(), [Repaired { now, previous: None, was_local: false }]);
        assert_eq!(tracker.take_repaired(), []);
    }

    #[test]
    fn origin_depends_on_create_and_mod_revisions() {
        let bounds = OriginBounds {
            base: StandbyRevision::ZERO,
            seen: StandbyRevision(50),
            last_write: StandbyRevision(60),
            session_start: StandbyRevision(70),
        };
        assert_eq!(bounds.origin(false, &kv(A, 40, 40)), Origin::Synchronized);
        assert_eq!(bounds.origin(true, &kv(A, 40, 40)), Origin::Local);
        assert_eq!(bounds.origin(false, &kv(A, 55, 55)), Origin::NeedsLookup);
        assert_eq!(bounds.origin(false, &kv(A, 61, 61)), Origin::Local);
        assert_eq!(bounds.origin(false, &kv(A, 71, 71)), Origin::NeedsLookup);
        let first_sync = OriginBounds { base: StandbyRevision(45), seen: StandbyRevision::ZERO, ..bounds };
        assert_eq!(first_sync.origin(false, &kv(A, 40, 40)), Origin::Local);
        // The key is older than the link, but the synchronizer may have overwritten it.
        assert_eq!(first_sync.origin(false, &kv(A, 40, 55)), Origin::NeedsLookup);
        assert_eq!(
            first_sync.lookup(Bytes::new(), StandbyRevision(40), StandbyRevision(55)).revisions,
            [55].map(StandbyRevision)
        );
        assert_eq!(
            first_sync.lookup(Bytes::new(), StandbyRevision(50), StandbyRevision(55)).revisions,
            [50, 55].map(StandbyRevision)
        );
        assert_eq!(
            first_sync.lookup(Bytes::new(), StandbyRevision(55), StandbyRevision(55)).revisions,
            [55].map(StandbyRevision)
        );
    }

    #[test]
    fn lookup_reads_a_limited_number_of_versions_that_earlier_sessions_can_have_written() {
        let bounds = OriginBounds {
            base: StandbyRevision(45),
            seen: StandbyRevision::ZERO,
            last_write: StandbyRevision(100),
            session_start: StandbyRevision(110),
        };
        let first_read = |created, changed| {
            bounds
                .lookup(Bytes::new(), StandbyRevision(created), StandbyRevision(changed))
                .earlier_version_at
                .map(StandbyRevision::get)
        };
        assert_eq!([first_read(40, 120), first_read(50, 60)], [Some(100), Some(59)]);
        assert_eq!([first_read(50, 50), first_read(40, 46), first_read(111, 120)], [None; 3]);

        let mut lookup = bounds.lookup(Bytes::new(), StandbyRevision(50), StandbyRevision(120));
        while let Some(revision) = lookup.earlier_version_at {
            bounds.add_earlier_version(&mut lookup, revision);
        }
        assert_eq!(
            lookup.revisions,
            [50, 120].into_iter().chain((85..=100).rev()).map(StandbyRevision).collect::<Vec<_>>()
        );
    }
}
