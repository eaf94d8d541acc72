//! `etcd-sync rewind list`: the primary's recent changes, and the bursts of deletions among them.

use std::collections::VecDeque;

use common_text::{UnixMs, count, moment, wide_table};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::deletions::is_late;
use etcd_sync_undo_log::{Commit, Entry, EntryKind, Target, Unreadable};
use serde::Serialize;

use super::bursts::{self, Burst, Source};
use crate::output::text::{labelled, paragraph, resource_name};
use crate::write_back::Selection;

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// The newest rows, oldest first.
    pub changes: VecDeque<Row>,
    /// The number of older rows.
    pub omitted: u64,
    pub bursts: Vec<Burst>,
}

/// Consecutive changes of the same sort within one second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    /// The time at which the standby received the first change.
    pub at_ms: UnixMs,
    /// The changes come from a backlog, so the primary may have made them much earlier.
    pub late: bool,
    /// The revisions are those of an earlier primary, or from before a restore of this one.
    pub former_history: bool,
    pub first_revision: PrimaryRevision,
    pub last_revision: PrimaryRevision,
    pub change: &'static str,
    /// The resource, or the prefix of plain keys.
    pub resource: String,
    pub namespace: Option<String>,
    pub count: u64,
    pub first_key: String,
}

impl Listing {
    /// Adds the selected changes of a history after `since`, and keeps at most `limit` rows.
    pub fn add(
        &mut self,
        source: Source<'_>,
        selection: &Selection,
        since: Option<Target>,
        limit: usize,
    ) -> Result<(), Unreadable> {
        let scope = source.scope;
        let is_recent = |at_ms: UnixMs, revision: PrimaryRevision| match since {
            Some(Target::Time(since_ms)) => at_ms >= since_ms,
            Some(Target::Revision(since)) => revision > since && !source.is_former,
            None => true,
        };
        source.history.for_each_visible_commit(|commit| {
            let recent =
                commit.changes().filter(|entry| is_recent(UnixMs(commit.at_ms), PrimaryRevision(entry.revision)));
            for entry in recent.filter(|entry| selection.matches(scope, &entry.key)) {
                self.push(Row { former_history: source.is_former, ..Row::new(scope, &commit, entry) }, limit);
            }
        })?;
        self.bursts.extend(bursts::find(source)?.into_iter().filter(|burst| {
            is_recent(burst.until_ms, burst.restore_until.unwrap_or(PrimaryRevision::MAX))
                && burst.keys.iter().any(|key| selection.matches(scope, key))
        }));
        Ok(())
    }

    fn push(&mut self, row: Row, limit: usize) {
        let sort = |row: &Row| (row.at_ms.seconds(), row.change, row.resource.clone(), row.namespace.clone());
        match self.changes.back_mut().filter(|last| sort(last) == sort(&row)) {
            Some(last) => {
                last.count += 1;
                last.last_revision = row.last_revision;
            }
            None => self.changes.push_back(row),
        }
        if self.changes.len() > limit {
            self.changes.pop_front();
            self.omitted += 1;
        }
    }

    pub fn text(&self) -> String {
        if self.changes.is_empty() {
            return "The undo log has no such changes.\n".to_owned();
        }
        let mut text = String::new();
        if self.omitted > 0 {
            text += &format!("{} omitted (--limit 0 shows all).\n", count(self.omitted, "earlier row"));
        }
        let head = ["RECEIVED", "REVISION", "CHANGE", "KEYS"].map(str::to_owned);
        text += &wide_table(&Vec::from_iter(std::iter::once(head).chain(self.changes.iter().map(Row::cells))));
        if self.changes.iter().any(|row| row.late) {
            text += &labelled("* ", "The change comes from a backlog, and may be older. Name it by its revision.");
        }
        if self.changes.iter().any(|row| row.former_history) {
            text +=
                &paragraph("A revision in parentheses belongs to an earlier primary. Name that change by its time.");
        }
        if !self.bursts.is_empty() {
            text += "\nBursts of deletions\n";
            text.extend(self.bursts.iter().map(Burst::text));
        }
        text
    }
}

impl Row {
    fn new(scope: &Scope, commit: &Commit, entry: &Entry) -> Row {
        let namespace = scope.split(&entry.key).and_then(|(_, relative)| namespace_of(relative));
        Row {
            at_ms: UnixMs(commit.at_ms),
            late: is_late(commit),
            first_revision: PrimaryRevision(entry.revision),
            last_revision: PrimaryRevision(entry.revision),
            change: match entry.kind() {
                EntryKind::Created => "created",
                EntryKind::Marked => "marked",
                EntryKind::Deleted => "deleted",
                EntryKind::Updated | EntryKind::Foreign | EntryKind::Repaired => "changed",
            },
            resource: resource_name(scope, &entry.key),
            former_history: false,
            namespace: namespace.map(printable),
            count: 1,
            first_key: printable(&entry.key),
        }
    }

    fn cells(&self) -> [String; 4] {
        let more = if self.count > 1 { format!(" and {} more", self.count - 1) } else { String::new() };
        let time = format!("{}{}", moment(self.at_ms), if self.late { "*" } else { "" });
        let revision = self.first_revision;
        let revision = if self.former_history { format!("({revision})") } else { revision.to_string() };
        [time, revision, self.change.to_owned(), format!("{}{more}", self.first_key)]
    }
}
