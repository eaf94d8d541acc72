//! Decides, without I/O, what a list of changes does to the stored rows and to the history.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::row::{Change, Ended, NewRow, Position, Row};

use crate::log::{Entry, PendingLogEntries};
use crate::record::stored_key;
use crate::retention::{Retention, differ_only_in_status};

/// The columns of an existing row that are needed to plan a write.
pub(super) struct RowMetadata {
    pub id: i64,
    pub position: Position,
    pub resource: GroupResource,
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub owner_uid: String,
    pub created_ms: i64,
    pub synced_ms: i64,
    pub object_bytes: i64,
    pub flagged: bool,
    pub waiting: bool,
    pub in_scope: Option<bool>,
    /// The object's JSON, loaded only if status-only changes must be detected for `--history-exclude`.
    pub object: Option<String>,
}

/// The effect of the changes of one key.
pub(super) struct Outcome<'a> {
    /// The row before the changes.
    pub stored: Option<&'a RowMetadata>,
    /// The object's version after the batch's changes.
    pub current: Option<Version<'a>>,
    /// Whether any change was a put, even one without effect.
    pub has_put: bool,
}

/// One version of an object.
#[derive(Clone, Copy)]
pub(super) enum Version<'a> {
    Stored(&'a RowMetadata),
    New { row: &'a NewRow, synced_ms: i64 },
}

/// The effect of a list of changes.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The outcome for each stored key, sorted so that writes touch fewer index pages.
    pub outcomes: BTreeMap<Cow<'a, str>, Outcome<'a>>,
    /// The versions that move to the history, oldest first.
    pub history: Vec<(Version<'a>, Ended)>,
    /// The replacements and deletions that are not recorded because the history is disabled.
    pub unrecorded_changes: Vec<Ended>,
    /// The versions that end without moving to the history. The change log keeps them briefly.
    pub omitted: Vec<Version<'a>>,
}

/// Parameters shared by all changes in a batch.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub cluster: &'a str,
    pub timeline: i64,
    pub now_ms: i64,
    pub retention: &'a Retention,
}

/// The key of the row that a change concerns.
pub(super) fn key_of(change: &Change) -> Cow<'_, str> {
    stored_key(match change {
        Change::Put(new) => &new.row.key,
        Change::Delete { key, .. } => key,
    })
}

/// Computes the row and history writes for `changes`, and records the changes in `log`. `rewrites` returns whether a
/// put of a key also replaces a row at the same position.
pub(super) fn plan<'a>(
    context: Context<'_>,
    changes: &'a [Change],
    existing_rows: &'a HashMap<String, RowMetadata>,
    log: &mut PendingLogEntries,
    rewrites: impl Fn(&str) -> bool,
) -> Plan<'a> {
    let Context { timeline, now_ms, retention, .. } = context;
    let mut plan = Plan::default();
    for change in changes {
        let key = key_of(change);
        let stored = existing_rows.get(&*key);
        let rewrite = rewrites(&key);
        let initial_outcome = Outcome { stored, current: stored.map(Version::Stored), has_put: false };
        let outcome = plan.outcomes.entry(key.clone()).or_insert(initial_outcome);
        let previous_history_len = plan.history.len();
        let (revision, next) = match change {
            Change::Put(new) => (new.row.revision, Some(&**new)),
            Change::Delete { revision, .. } => (*revision, None),
        };
        let position = Position { timeline, revision };
        outcome.has_put |= next.is_some();
        match (outcome.current, next) {
            (Some(old), _) if position < old.position(timeline) => continue,
            (Some(old), Some(row)) if position == old.position(timeline) => {
                if rewrite {
                    outcome.current = Some(Version::New { row, synced_ms: old.synced_ms() });
                    // Record a gap, because the log identifies versions by position and cannot describe a rewrite at
                    // the same position.
                    log.record_gap(Some(old.resource()));
                    log.record_gap(Some(&row.row.resource));
                }
                continue;
            }
            // `--history-exclude` does not apply to a row of an earlier timeline, because that row is the last record
            // of the object before the cluster was restored.
            (Some(old), _) if old.position(timeline).timeline < timeline || !is_omitted(retention, old, next) => {
                let deleted = next.is_none_or(|new| is_another_object(old, &new.row));
                let ended = Ended { position, time_ms: now_ms, deleted };
                if retention.has_history() {
                    plan.history.push((old, ended))
                } else {
                    plan.unrecorded_changes.push(ended)
                }
            }
            _ => {}
        }
        plan.omitted.extend(outcome.current.filter(|_| plan.history.len() == previous_history_len));
        record(log, &key, timeline, outcome.current, next.map(|new| &new.row));
        outcome.current = next.map(|row| Version::New { row, synced_ms: now_ms });
    }
    plan
}

/// Adds a change to the log. If the key now holds a different object, a deletion and a creation are logged.
fn record(log: &mut PendingLogEntries, key: &str, timeline: i64, old: Option<Version<'_>>, new: Option<&Row>) {
    let (resource, continues) = match (old, new) {
        (Some(old), Some(new)) => (&new.resource, *old.resource() == new.resource && !is_another_object(old, new)),
        (Some(old), None) => (old.resource(), true),
        (None, Some(new)) => (&new.resource, true),
        (None, None) => return,
    };
    if !continues {
        record(log, key, timeline, old, None);
        return record(log, key, timeline, None, new);
    }
    let bytes = old.map_or(0, Version::object_bytes) + new.map_or(0, |new| new.object.0.len() as i64);
    let old = old.map(|old| old.position(timeline)).map(|position| (position.timeline, position.revision));
    log.record(resource, Entry(key.to_owned(), old, new.map(|new| (timeline, new.revision))), bytes);
}

impl RowMetadata {
    /// Whether a row has the same values in all indexed columns.
    pub fn has_same_indexed_columns(&self, row: &Row) -> bool {
        (&self.resource, &self.namespace, &self.name) == (&row.resource, &row.namespace, &row.name)
            && (&self.uid, &self.owner_uid, self.created_ms) == (&row.uid, &row.owner_uid, row.created_ms)
            && self.waiting == row.waiting
    }
}

impl<'a> Version<'a> {
    fn resource(self) -> &'a GroupResource {
        match self {
            Version::Stored(existing) => &existing.resource,
            Version::New { row, .. } => &row.row.resource,
        }
    }

    fn object_bytes(self) -> i64 {
        match self {
            Version::Stored(existing) => existing.object_bytes,
            Version::New { row, .. } => row.row.object.0.len() as i64,
        }
    }

    fn position(self, timeline: i64) -> Position {
        match self {
            Version::Stored(existing) => existing.position,
            Version::New { row, .. } => Position { timeline, revision: row.row.revision },
        }
    }

    fn synced_ms(self) -> i64 {
        match self {
            Version::Stored(existing) => existing.synced_ms,
            Version::New { synced_ms, .. } => synced_ms,
        }
    }
}

/// Whether the object was deleted and created again, although the feed saw no deletion.
fn is_another_object(old: Version<'_>, new: &Row) -> bool {
    let uid = match old {
        Version::Stored(existing) => &existing.uid,
        Version::New { row, .. } => &row.row.uid,
    };
    !uid.is_empty() && !new.uid.is_empty() && *uid != new.uid
}

/// Whether `--history-exclude` omits a version. It never omits the deletion of a replicated object, which `unreplicated` needs.
fn is_omitted(retention: &Retention, old: Version<'_>, next: Option<&NewRow>) -> bool {
    let (resource, in_scope, object) = match old {
        Version::Stored(existing) => (&existing.resource, existing.in_scope, existing.object.as_ref()),
        Version::New { row, .. } => (&row.row.resource, row.row.in_scope, Some(&row.row.object.0)),
    };
    if next.is_none() && in_scope == Some(true) {
        return false;
    }
    let only_status = || object.zip(next).is_some_and(|(old, new)| differ_only_in_status(old, &new.row.object.0));
    retention.omits(resource) || retention.omits_status(resource) && only_status()
}
