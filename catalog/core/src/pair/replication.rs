//! Relates the synchronizer's checkpoint to the rows of its primary.

use common_text::UnixMs;
use etcd_sync_core::link::approval::{ApprovalRequest, Topic};
use etcd_sync_core::link::history::{self, HistoryComparison, HistoryRecord, KeyState, ObservedKeys};
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::{Checkpoint, Condition, Phase};
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::revision::PrimaryRevision;
use serde::Serialize;

use crate::feed::{Feed, LinkRecord, Source};
use crate::row::{Position, Row, StoredRow};

/// A checkpoint whose revision is comparable with those of a cluster's rows.
#[derive(Clone, Debug)]
pub struct Replication {
    /// The cluster that holds the checkpoint.
    pub standby: String,
    /// All changes in scope up to here have reached the standby, except those of `paused_kinds` and `too_large`.
    pub applied: Position,
    /// Whether the standby has been promoted, which ended the replication.
    pub promoted: bool,
    /// The reason why the synchronizer has paused.
    pub pause: Option<String>,
    /// The resources whose changes the checkpoint has skipped.
    pub paused_kinds: Paused,
    /// The keys whose values the standby's etcd has refused.
    pub too_large: Vec<String>,
    checkpoint: Checkpoint,
    history: Option<HistoryRecord>,
}

/// The reason why a cluster's unreplicated changes cannot be determined.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoVerdict {
    /// The catalog has no other cluster of the pair.
    #[error("the catalog has no standby for this cluster; start it with the --primary-* and --standby-* flags")]
    NoStandby,
    /// The rows are the standby's copies.
    #[error("the catalog has never read this cluster, and knows only the standby's copies")]
    Mirrored,
    /// The cluster is not the source of a link.
    #[error("nothing is replicated from this cluster to {0}; if that is or was the primary, name it instead")]
    NotReplicated(String),
    /// A part of the link's record is invalid.
    #[error("the synchronizer's record cannot be used: {0}")]
    BadRecord(String),
    /// A copy is under way.
    #[error("the checkpoint is not streaming but in a {}, so the standby matches no single revision", .0.name())]
    NotStreaming(Phase),
    /// The revisions are not comparable.
    #[error("the checkpoint may belong to another etcd history than the catalog's rows: {0}")]
    OtherHistory(String),
    /// The scopes differ.
    #[error(
        "the synchronizer's scope fingerprint is {checkpoint}, but the catalog's is {catalog}; start the catalog with \
         the synchronizer's rules and scope flags"
    )]
    OtherScope {
        /// The synchronizer's fingerprint.
        checkpoint: String,
        /// The catalog's fingerprint.
        catalog: String,
    },
}

/// How an object changed after the checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    /// The object was created, or deleted and created again.
    Created,
    /// The object was rewritten.
    Changed,
    /// The object was deleted.
    Deleted,
    /// The object was created and then deleted.
    Transient,
}

/// The other cluster of the pair; `None` for a cluster outside it.
pub fn partner<'a>(feed: &Feed, feeds: &'a [Feed]) -> Option<&'a Feed> {
    let others = feeds.iter().filter(|other| other.cluster != feed.cluster && other.source != Source::Kubernetes);
    // Choose the feed with the latest contact, because a renamed cluster's old feed remains until it is forgotten.
    others.max_by_key(|other| other.last_contact_ms).filter(|_| feed.source != Source::Kubernetes)
}

impl ChangeKind {
    /// The label shown in table output.
    pub fn name(self) -> &'static str {
        match self {
            ChangeKind::Created => "created",
            ChangeKind::Changed => "changed",
            ChangeKind::Deleted => "deleted",
            ChangeKind::Transient => "created, deleted",
        }
    }
}

impl Replication {
    /// Finds the checkpoint for a cluster. It stays in the other cluster after a failover, until this one rejoins.
    pub fn find(feed: &Feed, feeds: &[Feed]) -> Result<Replication, NoVerdict> {
        let standby = partner(feed, feeds).ok_or(NoVerdict::NoStandby)?;
        if feed.source == Source::Mirror {
            return Err(NoVerdict::Mirrored);
        }
        let not_replicated = || NoVerdict::NotReplicated(standby.cluster.clone());
        let record = standby.link.as_ref().ok_or_else(not_replicated)?;
        let checkpoint = read(record, "checkpoint", Checkpoint::decode)?.ok_or_else(not_replicated)?;
        if feed.link.as_ref().is_some_and(|own| was_standby_since(own, checkpoint.at_ms)) {
            return Err(not_replicated());
        }
        if checkpoint.phase != Phase::Streaming {
            return Err(NoVerdict::NotStreaming(checkpoint.phase));
        }
        check_history(feed, &checkpoint, read(record, "question", ApprovalRequest::decode)?)?;
        if checkpoint.scope != feed.scope_fingerprint {
            return Err(NoVerdict::OtherScope {
                checkpoint: checkpoint.scope,
                catalog: feed.scope_fingerprint.clone(),
            });
        }
        let edited_prefix = format!("{}/edited/", record.link);
        let too_large = record.entries.iter().filter(|(_, value)| TooLarge::decode(value.as_bytes()).is_some());
        Ok(Replication {
            standby: standby.cluster.clone(),
            applied: Position { timeline: feed.position.timeline, revision: checkpoint.applied().get() },
            promoted: record.role() != Role::Standby,
            pause: read(record, "condition", Condition::decode)?.map(|condition| condition.paused),
            paused_kinds: read(record, "paused-kinds", serde_json::from_slice)?.unwrap_or_default(),
            too_large: too_large.filter_map(|(key, _)| Some(key.strip_prefix(&edited_prefix)?.to_owned())).collect(),
            history: read(record, "history", HistoryRecord::decode)?.filter(|seen| seen.primary == checkpoint.primary),
            checkpoint,
        })
    }

    /// The keys whose rows [`Replication::check_evidence`] needs.
    pub fn evidence_keys(&self) -> impl Iterator<Item = &str> {
        let witness = self.checkpoint.witness.iter().map(|witness| witness.key.as_str());
        witness.chain(self.history.iter().flat_map(HistoryRecord::keys))
    }

    /// Fails if the rows contradict the synchronizer's recorded changes, for example because etcd was restored before
    /// the feed started.
    pub fn check_evidence(&self, feed: &Feed, rows: &[Row]) -> Result<(), NoVerdict> {
        let has_reached = |revision| feed.fill.is_none() && feed.position.revision >= revision;
        if let Some(witness) = self.checkpoint.witness.as_ref().filter(|witness| has_reached(witness.revision.get()))
            && rows.iter().any(|row| row.key == witness.key && PrimaryRevision(row.revision) < witness.revision)
        {
            let key = &witness.key;
            let revision = witness.revision;
            return Err(NoVerdict::OtherHistory(format!("{key} lacks the replicated change of revision {revision}")));
        }
        let Some(record) = self.history.as_ref().filter(|record| has_reached(record.revision.get())) else {
            return Ok(());
        };
        // Rows have no hash of the raw value, so only their revisions can contradict the record.
        let hash = |row: &Row| record.changed.iter().find(|entry| entry.key == row.key).map(|entry| entry.hash.clone());
        let key_state_of = |row: &Row| KeyState {
            create_revision: row.create_revision,
            mod_revision: row.revision,
            hash: hash(row).unwrap_or_default(),
        };
        let observed_keys: ObservedKeys = rows.iter().map(|row| (row.key.clone(), Some(key_state_of(row)))).collect();
        match history::compare_with_record(record, &observed_keys) {
            HistoryComparison::Different(conflict) => Err(NoVerdict::OtherHistory(conflict.to_string())),
            HistoryComparison::Same { .. } | HistoryComparison::Unknown => Ok(()),
        }
    }

    /// The reasons why the rows may lack changes between the checkpoint and the feed's last contact. The object history
    /// is complete from `horizon` on.
    pub fn gaps(&self, feed: &Feed, horizon: Position) -> Vec<String> {
        let applied = self.applied.revision;
        let known = feed.position.revision;
        let mut gaps = Vec::new();
        if feed.fill.is_some() {
            gaps.push("the catalog has not finished reading the cluster".to_owned());
        }
        if known < applied {
            gaps.push(format!("the catalog has only revision {known}, which is behind the checkpoint"));
        }
        // Before a fill, an object can be created, replicated and deleted without a trace in the history.
        let horizon = horizon.max(Position { timeline: feed.position.timeline, revision: feed.watched_from });
        if known > applied && horizon > self.applied {
            gaps.push(format!(
                "the object history is complete only from revision {}, so earlier deletions are unknown",
                horizon.revision
            ));
        }
        // Events expire with etcd leases, so they are never in scope.
        let excluded = feed.excluded_resources.iter().filter(|resource| known > applied && *resource != "events");
        gaps.extend(excluded.map(|resource| format!("the catalog does not store {resource}")));
        gaps
    }

    /// Whether the standby lacks changes from before the checkpoint.
    pub fn skips_changes(&self) -> bool {
        !self.paused_kinds.is_empty() || !self.too_large.is_empty()
    }

    /// Whether the standby may lack a row's changes from before the checkpoint.
    pub fn may_have_skipped(&self, row: &Row) -> bool {
        self.too_large.contains(&row.key) || self.paused_kinds.0.contains_key(&row.resource.to_string())
    }

    /// Classifies a current row, or the last version of a deleted one. `None`: it is replicated, or not in scope.
    pub fn change(&self, stored: &StoredRow) -> Option<ChangeKind> {
        let kind = match (stored.ended.is_some(), stored.row.create_revision > self.applied.revision) {
            (false, true) => ChangeKind::Created,
            (false, false) => ChangeKind::Changed,
            (true, false) => ChangeKind::Deleted,
            (true, true) => ChangeKind::Transient,
        };
        let write_position = Position { timeline: stored.timeline, revision: stored.row.revision };
        let is_later = stored.ended.map_or(write_position, |ended| ended.position) > self.applied;
        (is_later && stored.row.in_scope != Some(false) && !stored.row.waiting).then_some(kind)
    }
}

fn read<'a, T, E: ToString>(
    record: &'a LinkRecord,
    name: &str,
    decode: impl FnOnce(&'a [u8]) -> Result<T, E>,
) -> Result<Option<T>, NoVerdict> {
    let value = record.entries.get(&format!("{}/{name}", record.link));
    value.map(|value| decode(value.as_bytes()).map_err(|error| NoVerdict::BadRecord(error.to_string()))).transpose()
}

/// Whether a cluster is a standby, or was promoted after `time_ms`. If so, a checkpoint from that time in the other
/// cluster is obsolete.
fn was_standby_since(record: &LinkRecord, time_ms: UnixMs) -> bool {
    let promotion = record.entries.get("promotion").and_then(|value| Promotion::decode(value.as_bytes()).ok());
    record.role() == Role::Standby || promotion.is_some_and(|promotion| promotion.at_ms > time_ms)
}

fn check_history(feed: &Feed, checkpoint: &Checkpoint, request: Option<ApprovalRequest>) -> Result<(), NoVerdict> {
    let indicates_divergence = |request: &ApprovalRequest| {
        matches!(request.topic, Topic::OtherPrimary | Topic::OtherHistory | Topic::StandbyRestored)
    };
    let evidence = if checkpoint.primary.to_string() != feed.etcd_cluster_id {
        format!("its etcd cluster ID is {}, and the catalog's is {}", checkpoint.primary, feed.etcd_cluster_id)
    } else if let Some(request) = request.filter(indicates_divergence) {
        request.evidence.to_string()
    } else if feed.timeline_start.is_some_and(|start| {
        checkpoint.applied() < PrimaryRevision(start.revision) || checkpoint.at_ms.signed() < start.time_ms
    }) {
        format!("it is older than timeline {} ({})", feed.position.timeline, feed.timeline_reason)
    } else {
        return Ok(());
    };
    Err(NoVerdict::OtherHistory(evidence))
}

#[cfg(test)]
mod tests;
