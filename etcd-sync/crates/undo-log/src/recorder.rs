//! Turns the standby's events into entries of the undo log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{Event, KeyValue, Revision};
use etcd_sync_core::link::fence::is_command;
use etcd_sync_core::link::format::Completeness;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact, ROLE_STANDBY, StateKeys};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use foldhash::{HashMap, HashSet};

use crate::assembler::RevisionEvents;
use crate::entry::{Commit, Entry, EntryKind, Version};
use crate::keys::LogKeys;
use crate::log::UndoLog;
use crate::manifest::{ChangeKind, Manifest};
use crate::moment::Moment;
use crate::segment::Segment;
use crate::span::{Ending, GapReason};

/// Records the standby's history from a revision on. Its state can be read from the standby at any revision, so a new
/// leader or a command continues where the stored log ends.
#[derive(Debug)]
pub struct Recorder {
    scope: Arc<Scope>,
    keys: StateKeys,
    manifest_key: Bytes,
    seen: StandbyRevision,
    checkpoint: Checkpoint,
    contact: Option<PrimaryContact>,
    /// The keys whose live objects are not copies.
    local: HashSet<Bytes>,
    unwritten: Segment,
    /// The last moment before the running resync, unless the recorder began during it.
    before_resync: Option<Moment>,
    /// A kind was paused before the running resync, so the values that it replaces may be outdated.
    had_paused_kinds: bool,
    end: Option<(Ending, StandbyRevision)>,
}

/// An event with the scope's decision about its key.
struct ScopedEvent<'a> {
    event: &'a Event,
    previous: Option<&'a KeyValue>,
    is_in_scope: bool,
}

/// The events of one revision, by their meaning.
#[derive(Default)]
struct Parsed {
    checkpoint: Option<Checkpoint>,
    manifest: Option<Manifest>,
    /// The revision has the marker of a synchronizer or a command.
    is_own: bool,
    /// The marker is a command's.
    is_command: bool,
    /// By the keys of the objects, in the order of the events.
    objects: Vec<(Bytes, Place, Write)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Place {
    Live,
    Waiting,
}

struct Write {
    previous: Option<Bytes>,
    is_put: bool,
}

impl Recorder {
    /// Starts after the standby's revision `seen`. The other arguments are the link's state at that revision.
    pub fn new(
        scope: Arc<Scope>,
        keys: &StateKeys,
        seen: StandbyRevision,
        checkpoint: Checkpoint,
        contact: Option<PrimaryContact>,
        local: impl IntoIterator<Item = Bytes>,
    ) -> Recorder {
        Recorder {
            scope,
            keys: keys.clone(),
            manifest_key: LogKeys::new(keys).manifest,
            seen,
            had_paused_kinds: checkpoint.completeness != Completeness::Complete,
            checkpoint,
            contact,
            local: local.into_iter().collect(),
            unwritten: Segment::default(),
            before_resync: None,
            end: None,
        }
    }

    /// The standby's revision up to which all events are recorded.
    pub fn seen(&self) -> StandbyRevision {
        self.seen
    }

    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    pub fn is_in_resync(&self) -> bool {
        self.checkpoint.phase != Phase::Streaming && !self.checkpoint.is_rewinding()
    }

    /// The last revision that the standby has matched, and the last time at which that was the primary's state.
    /// `None` if the recorder began during a resync.
    pub fn latest(&self) -> Option<Moment> {
        if self.is_in_resync() {
            return self.before_resync;
        }
        let applied = Moment { revision: self.checkpoint.applied(), at_ms: self.checkpoint.at_ms };
        Some(Moment { at_ms: UndoLog::complete_until(applied, self.contact.as_ref()), ..applied })
    }

    /// The ending of the span and its revision on the standby, once the recorder has reached it.
    pub fn end(&self) -> Option<(Ending, StandbyRevision)> {
        self.end
    }

    /// Ends the span, because the standby's next revision cannot be read.
    pub fn interrupt(&mut self, reason: GapReason) {
        self.end.get_or_insert((reason.into(), self.seen + 1));
    }

    /// Whether the live object under a key belongs to the standby.
    pub fn is_local(&self, key: &[u8]) -> bool {
        self.local.contains(key)
    }

    /// The uncompressed size of the entries that [`Recorder::take_segment`] would return.
    pub fn unwritten_bytes(&self) -> usize {
        self.unwritten.len()
    }

    /// Takes the entries up to [`Recorder::seen`], and returns them with the position after them.
    pub fn take_segment(&mut self) -> (Segment, Moment) {
        let mut position = Moment::of(&self.checkpoint);
        // The rest of a resync is not enough to reconstruct the revision before it.
        position.revision += Revision::from(self.is_in_resync());
        (std::mem::take(&mut self.unwritten), position)
    }

    /// Records a revision, unless it is already recorded. Returns false if earlier revisions are missing.
    ///
    /// # Errors
    /// The span has ended. Its entries can still be taken.
    pub fn observe(&mut self, revision: &RevisionEvents) -> Result<bool, Ending> {
        if let Some((ending, _)) = self.end {
            return Err(ending);
        }
        if revision.after > self.seen {
            return Ok(false);
        }
        if revision.revision > self.seen {
            self.record(revision).inspect_err(|ending| self.end = Some((*ending, revision.revision)))?;
            self.seen = revision.revision;
        }
        Ok(true)
    }

    /// The standby's revision up to which the ledger of local keys was complete at the last checkpoint. The ledger lags, so pass a
    /// new recorder the revisions from there to its start through [`Recorder::track_local`].
    pub fn ledger_revision(&self) -> StandbyRevision {
        self.checkpoint.seen.min(self.seen)
    }

    /// Updates the local keys for a revision, without recording it.
    pub fn track_local(&mut self, revision: &RevisionEvents) {
        self.update_local(&self.apply_scope(revision));
    }

    /// Replaces the local keys, instead of completing them with [`Recorder::track_local`].
    pub fn set_local(&mut self, local: impl IntoIterator<Item = Bytes>) {
        self.local = local.into_iter().collect();
    }

    fn apply_scope<'a>(&self, revision: &'a RevisionEvents) -> Vec<ScopedEvent<'a>> {
        let events = revision.events.iter().map(|(event, previous)| ScopedEvent {
            event,
            previous: previous.as_ref(),
            is_in_scope: self.scope.in_scope(event.key()),
        });
        events.collect()
    }

    fn update_local(&mut self, events: &[ScopedEvent<'_>]) {
        let is_own = events.iter().any(|scoped| self.keys.marks_own_revision(scoped.event.key()));
        let mut listed = Vec::new();
        for &ScopedEvent { event, previous, is_in_scope } in events {
            match event {
                _ if !is_in_scope => {
                    listed.extend(self.keys.local_key(event.key()).filter(|_| matches!(event, Event::Put(_))));
                }
                // A key with a lease is never a copy.
                Event::Put(kv) if !is_own => {
                    if kv.create_revision == kv.mod_revision || previous.is_some_and(|kv| kv.lease != 0) {
                        listed.push(kv.key.clone());
                    }
                }
                _ => _ = self.local.remove(event.key()),
            }
        }
        // The keys are copied, because a slice would keep the whole response in memory.
        self.local.extend(listed.iter().map(|key| Bytes::copy_from_slice(key)));
    }

    fn record(&mut self, revision: &RevisionEvents) -> Result<(), Ending> {
        let events = self.apply_scope(revision);
        let parsed = self.parse(&events)?;
        if let Some(next) = &parsed.checkpoint {
            self.follow_phase(next)?;
        }
        let mut commit = Commit::default();
        match (&parsed.checkpoint, &parsed.manifest) {
            _ if self.is_in_resync() && parsed.is_own && !parsed.is_command => commit = self.resynced(&parsed),
            (Some(checkpoint), Some(manifest)) => commit = self.applied(checkpoint, manifest, &parsed),
            (Some(checkpoint), None) if self.is_moved_by(checkpoint) && !parsed.objects.is_empty() => {
                return Err(GapReason::Unrecorded.into());
            }
            // A command has repaired or rewound these keys. The entries of the damage already have their values.
            (None, _) if parsed.is_own => {}
            _ => commit.entries = parsed.objects.iter().filter_map(|object| self.other(object, &parsed)).collect(),
        }
        self.update_local(&events);
        if let Some(checkpoint) = parsed.checkpoint {
            self.checkpoint = checkpoint;
        }
        if !commit.entries.is_empty() {
            self.unwritten.push(&commit);
        }
        Ok(())
    }

    /// Begins to record a resync, or ends the span.
    fn follow_phase(&mut self, next: &Checkpoint) -> Result<(), Ending> {
        let last = &self.checkpoint;
        if next.is_rewinding() {
            return Ok(());
        }
        // A resync that cannot compare the revisions begins at 0.
        if next.primary != last.primary || next.revision == PrimaryRevision::ZERO {
            return Err(Ending::NewHistory);
        }
        match next.phase {
            Phase::Streaming if self.is_in_resync() => Err(Ending::Resync),
            Phase::Streaming => Ok(()),
            Phase::Resync if next.scope == last.scope && !last.is_rewinding() => {
                self.had_paused_kinds |= last.completeness != Completeness::Complete;
                self.before_resync = self.latest();
                self.checkpoint = next.clone();
                Ok(())
            }
            // The replaced values are not the primary's last ones.
            Phase::FirstSync | Phase::Resync => Err(GapReason::Copy.into()),
        }
    }

    fn parse(&mut self, events: &[ScopedEvent<'_>]) -> Result<Parsed, Ending> {
        let mut parsed = Parsed::default();
        for &ScopedEvent { event, previous, is_in_scope } in events {
            let key = event.key();
            parsed.is_own |= self.keys.marks_own_revision(key);
            parsed.is_command |= *key == self.keys.copied && is_command(event);
            let object = match (self.keys.waiting_key(key), event) {
                (Some(key), _) => (key, Place::Waiting),
                _ if is_in_scope => (key.clone(), Place::Live),
                (None, Event::Put(kv)) => {
                    self.parse_state(kv, &mut parsed)?;
                    continue;
                }
                (None, Event::Delete { .. }) => continue,
            };
            let is_creation = matches!(event, Event::Put(kv) if kv.create_revision == kv.mod_revision);
            if previous.is_none() && !is_creation {
                return Err(GapReason::Compaction.into());
            }
            // A key with a lease is never a copy.
            let previous = previous.filter(|kv| kv.lease == 0).map(|kv| kv.value.clone());
            parsed.objects.push((object.0, object.1, Write { previous, is_put: matches!(event, Event::Put(_)) }));
        }
        Ok(parsed)
    }

    fn parse_state(&mut self, kv: &KeyValue, parsed: &mut Parsed) -> Result<(), Ending> {
        if kv.key == self.keys.checkpoint {
            parsed.checkpoint = Checkpoint::read(Some(kv)).get().map_err(|_| GapReason::Unrecorded)?;
            parsed.manifest = parsed.manifest.take().or_else(|| Manifest::from_checkpoint(&kv.value));
        } else if kv.key == self.keys.role && kv.value != ROLE_STANDBY {
            return Err(Ending::Promotion);
        } else if kv.key == self.manifest_key {
            parsed.manifest = Manifest::from_bytes(kv.value.clone());
        } else if kv.key == self.keys.primary_contact {
            self.contact = serde_json::from_slice(&kv.value).ok();
        }
        Ok(())
    }

    fn is_moved_by(&self, checkpoint: &Checkpoint) -> bool {
        (checkpoint.revision, checkpoint.offset) != (self.checkpoint.revision, self.checkpoint.offset)
    }

    /// The copies that a revision has replaced or deleted. While a value waits, the live object is not a copy.
    fn previous_values<'a>(&self, parsed: &'a Parsed) -> HashMap<&'a Bytes, Option<Version>> {
        let mut values: HashMap<&Bytes, Option<Version>> = HashMap::default();
        for (key, place, write) in &parsed.objects {
            let is_waiting = *place == Place::Waiting;
            if let Some(value) = write.previous.clone()
                && (is_waiting || !(self.local.contains(key) || values.contains_key(key)))
            {
                values.insert(key, Some(Version { value, is_waiting }));
            }
        }
        values
    }

    /// The entries for a transaction of a resync. A key without a copy counts as updated, because another client may
    /// have deleted that copy.
    fn resynced(&self, parsed: &Parsed) -> Commit {
        let mut values = self.previous_values(parsed);
        let mut has_put: BTreeMap<&Bytes, bool> = BTreeMap::new();
        for (key, _, write) in &parsed.objects {
            *has_put.entry(key).or_default() |= write.is_put;
        }
        let entries = has_put.into_iter().filter_map(|(key, has_put)| {
            let previous = values.remove(key).flatten();
            let kind = if has_put { EntryKind::Updated } else { previous.as_ref().map(|_| EntryKind::Deleted)? };
            Some(Entry {
                key: key.clone(),
                kind: kind.into(),
                revision: 0,
                previous,
                is_damaged: self.had_paused_kinds,
                is_leased: false,
            })
        });
        let after_ms = self.before_resync.map_or(0, |before| before.at_ms.get());
        Commit { after_ms, at_ms: self.checkpoint.at_ms.get(), entries: entries.collect(), is_resync: true }
    }

    /// The entries for a commit of the primary's changes.
    fn applied(&self, checkpoint: &Checkpoint, manifest: &Manifest, parsed: &Parsed) -> Commit {
        // The value of each key before its next change.
        let mut values = self.previous_values(parsed);
        // If an object leaves the scope and no value of it waited, the commit has not touched its key.
        let mut untouched = HashSet::default();
        for change in &manifest.changes {
            match change.kind() {
                ChangeKind::LeftScope if !values.contains_key(&change.key) => untouched.insert(&change.key),
                _ => untouched.remove(&change.key),
            };
        }
        let changes = manifest.changes.iter().filter(|change| !untouched.contains(&change.key));
        let entries = changes.map(|change| {
            let previous = values.insert(&change.key, change.superseded.clone()).flatten();
            let (kind, previous) = match change.kind() {
                ChangeKind::Created => (EntryKind::Created, None),
                ChangeKind::Updated => (EntryKind::Updated, previous),
                ChangeKind::Marked => (EntryKind::Marked, previous),
                ChangeKind::Deleted | ChangeKind::LeftScope => (EntryKind::Deleted, previous),
            };
            let key = change.key.clone();
            let revision = change.revision;
            let is_damaged = change.is_damaged;
            Entry { key, kind: kind.into(), revision, previous, is_damaged, is_leased: change.is_leased }
        });
        // A new session has no time for the changes of its backlog, but an earlier leader's last contact precedes them.
        let first = manifest.changes.first().map_or(0, |change| change.revision);
        let contact_ms = self
            .contact
            .as_ref()
            .filter(|contact| contact.revision < PrimaryRevision(first))
            .map(|contact| contact.at_ms);
        let after_ms = manifest.after_ms.max(contact_ms.map_or(0, UnixMs::get));
        Commit { after_ms, at_ms: checkpoint.at_ms.get(), entries: entries.collect(), is_resync: false }
    }

    /// The entry for a write that is not a change of the primary. Changes of local objects have none.
    fn other(&self, (key, place, write): &(Bytes, Place, Write), parsed: &Parsed) -> Option<Entry> {
        let entry =
            |kind: EntryKind, previous| Entry { key: key.clone(), kind: kind.into(), previous, ..Entry::default() };
        if parsed.checkpoint.is_some() && write.is_put {
            return Some(entry(EntryKind::Repaired, None));
        }
        // The leader deletes a live copy when it makes the object wait, and that is no damage.
        let waits =
            |(other, place, write): &(Bytes, Place, Write)| other == key && *place == Place::Waiting && write.is_put;
        let is_moved = parsed.checkpoint.is_some() && parsed.objects.iter().any(waits);
        let previous = write.previous.clone().map(|value| Version { value, is_waiting: false });
        (*place == Place::Live && !is_moved && !self.local.contains(key)).then(|| entry(EntryKind::Foreign, previous))
    }
}
