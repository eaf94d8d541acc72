//! Finds the deletions in the undo log, each from its first change to its last.

use std::collections::HashMap;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::{Commit, Entry, EntryKind, History, Moment, Unreadable};

use super::object;
use super::relations::{self, Group};

/// Deletions belong together if they are at most this far apart.
pub const PAUSE_MS: u64 = 10_000;

/// A change counts as late if it may have waited this long before it reached the standby.
const LATE_MS: u64 = 3_000;

pub struct Deletion {
    pub key: Bytes,
    /// The change that set the deletion timestamp, began a `helm uninstall`, or deleted the key.
    pub start: Moment,
    /// `None` while the object is terminating.
    pub end: Option<Moment>,
    /// The object is a Namespace, a CRD or an uninstalled release, so its deletion deletes others until it ends.
    pub cascades: bool,
    pub leads: Vec<Group>,
    pub memberships: Vec<Group>,
    /// The revision that created the key, or 0 if that precedes the log.
    pub created: PrimaryRevision,
    pub is_late: bool,
    /// The start is the edit of a Helm release's record.
    pub is_uninstallation: bool,
}

/// Whether a commit comes from a backlog or a resync, so that its time says little about its changes.
pub fn is_late(commit: &Commit) -> bool {
    commit.after_ms + LATE_MS < commit.at_ms
}

/// Whether [`find`] reads the value of an entry.
pub fn needs_value(scope: &Scope, entry: &Entry) -> bool {
    matches!(entry.kind(), EntryKind::Marked | EntryKind::Deleted) || relations::is_release_record(scope, &entry.key)
}

/// Returns the deletions, in the order of their starts.
pub fn find(history: &History, scope: &Scope, keyring: &Keyring) -> Result<Vec<Deletion>, Unreadable> {
    let mut finder = Finder {
        scope,
        keyring,
        found: Vec::new(),
        open: HashMap::new(),
        created: HashMap::new(),
        edits: HashMap::new(),
    };
    history.for_each_visible_commit(|commit| commit.changes().for_each(|entry| finder.add(entry, &commit)))?;
    // An upgrade ends with an edit of a pending record, so the last edit of a deployed one has begun an uninstallation.
    let unfinished = finder.edits.into_values().filter(|edit| edit.was_deployed);
    finder.found.extend(unfinished.map(|edit| edit.deletion));
    finder.found.sort_by_key(|deletion| deletion.start.revision);
    Ok(finder.found)
}

struct Finder<'a> {
    scope: &'a Scope,
    keyring: &'a Keyring,
    found: Vec<Deletion>,
    /// The indexes of the deletions that have not ended, by key.
    open: HashMap<Bytes, usize>,
    created: HashMap<Bytes, PrimaryRevision>,
    /// The last edit of each Helm release. The log has only replaced values, so the next change shows what it did.
    edits: HashMap<Group, Edit>,
}

struct Edit {
    /// The deletion, if this edit has begun one.
    deletion: Deletion,
    was_deployed: bool,
}

impl Finder<'_> {
    fn add(&mut self, entry: &Entry, commit: &Commit) {
        let at = Moment { revision: PrimaryRevision(entry.revision), at_ms: UnixMs(commit.at_ms) };
        if let Some(release) = relations::recorded_release(self.scope, &entry.key) {
            self.follow_release(release, entry, commit);
        }
        let kind = entry.kind();
        let mut index = self.open.remove(&entry.key);
        if index.is_none() && matches!(kind, EntryKind::Marked | EntryKind::Deleted) {
            index = Some(self.found.len());
            self.found.push(self.begin(entry, commit));
        }
        match (index, kind) {
            (Some(index), EntryKind::Marked) => _ = self.open.insert(self.found[index].key.clone(), index),
            (Some(index), _) => self.found[index].end = Some(at),
            (None, EntryKind::Created) => {
                _ = self.created.insert(Bytes::copy_from_slice(&entry.key), PrimaryRevision(entry.revision))
            }
            (None, _) => {}
        }
    }

    /// Remembers an edit of a release's record, or opens the deletion that the last edit has turned out to be.
    fn follow_release(&mut self, release: Group, entry: &Entry, commit: &Commit) {
        let previous = previous(entry);
        let header = object::header(self.scope, self.keyring, &entry.key, &previous.value).unwrap_or_default();
        if relations::is_uninstalled(self.scope, &entry.key, &header) {
            if let Some(Edit { deletion, .. }) =
                self.edits.remove(&release).filter(|edit| edit.deletion.key == entry.key)
            {
                self.open.insert(deletion.key.clone(), self.found.len());
                self.found.push(deletion);
            }
        } else if entry.kind() == EntryKind::Updated && !commit.is_resync {
            let deletion = Deletion { cascades: true, is_uninstallation: true, ..self.begin(entry, commit) };
            self.edits.insert(release, Edit { deletion, was_deployed: header.label("status") == Some("deployed") });
        }
    }

    fn begin(&self, entry: &Entry, commit: &Commit) -> Deletion {
        let Finder { scope, keyring, .. } = *self;
        let previous = previous(entry);
        let key = &previous.key;
        let header = object::header(scope, keyring, key, &previous.value);
        // A resync shows an uninstallation as the deletion of a deployed release.
        let status = header.as_ref().and_then(|header| header.label("status"));
        let is_release =
            relations::is_release_record(scope, key) && matches!(status, Some("deployed" | "uninstalling"));
        Deletion {
            key: key.clone(),
            start: Moment { revision: PrimaryRevision(entry.revision), at_ms: UnixMs(commit.at_ms) },
            end: None,
            cascades: is_release || object::is_container(scope, key),
            leads: relations::led_by(scope, key, header.as_ref()),
            memberships: relations::memberships(scope, keyring, &previous, header.as_ref()),
            created: self.created.get(key).copied().unwrap_or(PrimaryRevision::ZERO),
            is_late: is_late(commit),
            is_uninstallation: false,
        }
    }
}

/// The replaced value. Its key is copied, because a slice would keep the whole segment in memory.
fn previous(entry: &Entry) -> KeyValue {
    object::key_value(&Bytes::copy_from_slice(&entry.key), &entry.previous.clone().unwrap_or_default().value)
}
