//! Turns the standby's events into entries of the undo log.

use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyValue, Revision};
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact, StateKeys};
use etcd_sync_core::scope::Scope;
use foldhash::{HashMap, HashSet};

use crate::assembler::StandbyRevision;
use crate::entry::{Commit, Entry, EntryKind, Version};
use crate::head::GapReason;
use crate::keys::LogKeys;
use crate::manifest::{ChangeKind, Manifest};
use crate::moment::Moment;
use crate::segment::Segment;

/// Records the standby's history from a revision on. Its state can be read from the standby at any revision, so a new
/// leader or a command continues where the stored log ends.
#[derive(Debug)]
pub struct Recorder {
    scope: Arc<Scope>,
    keys: StateKeys,
    manifest_key: Bytes,
    seen: Revision,
    checkpoint: Checkpoint,
    contact: Option<PrimaryContact>,
    /// The keys whose live objects are not copies.
    local: HashSet<Bytes>,
    unwritten: Segment,
}

/// The events of one revision, by their meaning.
#[derive(Default)]
struct Parsed {
    checkpoint: Option<Checkpoint>,
    manifest: Option<Manifest>,
    /// The revision has the marker of a synchronizer or a command.
    is_own: bool,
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
        seen: Revision,
        checkpoint: Checkpoint,
        contact: Option<PrimaryContact>,
        local: impl IntoIterator<Item = Bytes>,
    ) -> Recorder {
        let (manifest_key, local) = (LogKeys::new(keys).manifest, local.into_iter().collect());
        let unwritten = Segment::default();
        Recorder { scope, keys: keys.clone(), manifest_key, seen, checkpoint, contact, local, unwritten }
    }

    /// The standby's revision up to which all events are recorded.
    pub fn seen(&self) -> Revision {
        self.seen
    }

    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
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
        (std::mem::take(&mut self.unwritten), Moment::of(&self.checkpoint))
    }

    /// Records a revision, unless it is already recorded. Returns false if earlier revisions are missing.
    ///
    /// # Errors
    /// The log cannot continue past this revision.
    pub fn observe(&mut self, revision: &StandbyRevision) -> Result<bool, GapReason> {
        if revision.after > self.seen {
            return Ok(false);
        }
        if revision.revision > self.seen {
            self.record(revision)?;
            self.seen = revision.revision;
        }
        Ok(true)
    }

    /// The standby's revision up to which the ledger of local keys was complete at the last checkpoint. The ledger lags, so pass a
    /// new recorder the revisions from there to its start through [`Recorder::track_local`].
    pub fn ledger_revision(&self) -> Revision {
        self.checkpoint.seen.min(self.seen)
    }

    /// Updates the local keys for a revision, without recording it.
    pub fn track_local(&mut self, StandbyRevision { events, .. }: &StandbyRevision) {
        let is_own = events.iter().any(|(event, _)| self.keys.marks_own_revision(event.key()));
        let mut listed = Vec::new();
        for (event, previous) in events {
            match event {
                _ if !self.scope.in_scope(event.key()) => {
                    listed.extend(self.keys.local_key(event.key()).filter(|_| matches!(event, Event::Put(_))));
                }
                // A key with a lease is never a copy.
                Event::Put(kv) if !is_own => {
                    if kv.create_revision == kv.mod_revision || previous.as_ref().is_some_and(|kv| kv.lease != 0) {
                        listed.push(kv.key.clone());
                    }
                }
                _ => _ = self.local.remove(event.key()),
            }
        }
        // The keys are copied, because a slice would keep the whole response in memory.
        self.local.extend(listed.iter().map(|key| Bytes::copy_from_slice(key)));
    }

    fn record(&mut self, revision: &StandbyRevision) -> Result<(), GapReason> {
        let parsed = self.parse(&revision.events)?;
        let mut commit = Commit::default();
        match (&parsed.checkpoint, &parsed.manifest) {
            (Some(checkpoint), Some(manifest)) => commit = self.applied(checkpoint, manifest, &parsed),
            (Some(checkpoint), None) if self.is_moved_by(checkpoint) && !parsed.objects.is_empty() => {
                return Err(GapReason::Unrecorded);
            }
            // A command has repaired or rewound these keys. The entries of the damage already have their values.
            (None, _) if parsed.is_own => {}
            _ => commit.entries = parsed.objects.iter().filter_map(|object| self.other(object, &parsed)).collect(),
        }
        self.track_local(revision);
        if let Some(checkpoint) = parsed.checkpoint {
            self.checkpoint = checkpoint;
        }
        if !commit.entries.is_empty() {
            self.unwritten.push(&commit);
        }
        Ok(())
    }

    fn parse(&mut self, events: &[(Event, Option<KeyValue>)]) -> Result<Parsed, GapReason> {
        let mut parsed = Parsed::default();
        for (event, previous) in events {
            let key = event.key();
            parsed.is_own |= self.keys.marks_own_revision(key);
            let object = match (self.keys.waiting_key(key), event) {
                (Some(key), _) => (key, Place::Waiting),
                _ if self.scope.in_scope(key) => (key.clone(), Place::Live),
                (None, Event::Put(kv)) => {
                    self.parse_state(kv, &mut parsed)?;
                    continue;
                }
                (None, Event::Delete { .. }) => continue,
            };
            let is_creation = matches!(event, Event::Put(kv) if kv.create_revision == kv.mod_revision);
            if previous.is_none() && !is_creation {
                return Err(GapReason::Compaction);
            }
            // A key with a lease is never a copy.
            let previous = previous.as_ref().filter(|kv| kv.lease == 0).map(|kv| kv.value.clone());
            parsed.objects.push((object.0, object.1, Write { previous, is_put: matches!(event, Event::Put(_)) }));
        }
        Ok(parsed)
    }

    fn parse_state(&mut self, kv: &KeyValue, parsed: &mut Parsed) -> Result<(), GapReason> {
        if kv.key == self.keys.checkpoint {
            let checkpoint = Checkpoint::decode(&kv.value).map_err(|_| GapReason::Unrecorded)?;
            if checkpoint.phase != Phase::Streaming && !checkpoint.is_rewinding() {
                return Err(GapReason::Copy);
            }
            parsed.checkpoint = Some(checkpoint);
            parsed.manifest = parsed.manifest.take().or_else(|| Manifest::from_checkpoint(&kv.value));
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

    /// The entries for a commit of the primary's changes.
    fn applied(&self, checkpoint: &Checkpoint, manifest: &Manifest, parsed: &Parsed) -> Commit {
        // The value of each key before its next change. While a value waits, the live object is not a copy.
        let mut values: HashMap<&Bytes, Option<Version>> = HashMap::default();
        for (key, place, write) in &parsed.objects {
            let is_waiting = *place == Place::Waiting;
            if let Some(value) = write.previous.clone()
                && (is_waiting || !(self.local.contains(key) || values.contains_key(key)))
            {
                values.insert(key, Some(Version { value, is_waiting }));
            }
        }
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
            let (key, revision, is_damaged) = (change.key.clone(), change.revision, change.is_damaged);
            Entry { key, kind: kind.into(), revision, previous, is_damaged }
        });
        // A new session has no time for the changes of its backlog, but an earlier leader's last contact precedes them.
        let first = manifest.changes.first().map_or(0, |change| change.revision);
        let contact_ms = self.contact.as_ref().filter(|contact| contact.revision < first).map(|contact| contact.at_ms);
        let after_ms = manifest.after_ms.max(contact_ms.unwrap_or(0));
        Commit { after_ms, at_ms: checkpoint.at_ms, entries: entries.collect() }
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
