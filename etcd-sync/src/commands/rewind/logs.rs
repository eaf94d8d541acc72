//! The undo logs of a pair: the standby's, and the one that a promoted cluster keeps for a while.

use std::time::Duration;

use anyhow::{Context, Result};
use common_etcd::Etcd;
use etcd_sync_config::Config;
use etcd_sync_core::link::approval::{ApprovalRequest, Topic};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::undo_log::{AllSpans, LogError, Segments, load_all};
use etcd_sync_undo_log::{Ending, Entry, History, Moment, Reach, Target, Unreachable, Unreadable};

use super::flags::HistoryArgs;
use crate::output::refuse;
use crate::write_back::moment::{When, revision_text};
use crate::write_back::undo_log::{self, OtherScope};

/// The time that the second cluster has for its first answer. After a failover, it may be gone.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

const LONG_HISTORY_NOTE: &str = "The last changes before the promotion are only in the history of the promoted cluster, \
    and are omitted. That history may be long, and etcd blocks all writes while it loads it. To read it anyway, pass \
    --accept-long-history.";

pub(super) struct Logs {
    /// Oldest first.
    pub histories: Vec<StoredHistory>,
    /// The link's record in the first cluster.
    pub record: ClusterSnapshot,
    reach: Reach,
    pub notes: Vec<String>,
    segments: Vec<Segments>,
}

/// A history, with the state of the cluster that has recorded it.
pub(super) struct StoredHistory {
    pub history: History,
    pub record: ClusterSnapshot,
    pub reach: Reach,
    /// That cluster has recorded no other history since.
    pub is_last: bool,
}

impl Logs {
    /// Reads the log of `first`, and that of `second` if the pair has switched. [`Logs::load_values`] must follow.
    pub(super) async fn read(config: &Config, first: &Etcd, second: Option<&Etcd>, args: HistoryArgs) -> Result<Logs> {
        let spans = read_one(config, first, args).await?;
        if spans.record.checkpoint.get()?.is_some_and(|checkpoint| !config.accepts_scope(&checkpoint.scope)) {
            return refuse(OtherScope);
        }
        let mut logs = Logs {
            histories: Vec::new(),
            record: spans.record.clone(),
            reach: spans.reach.clone(),
            notes: Vec::new(),
            segments: Vec::new(),
        };
        logs.add(spans);
        if let Some(second) = second
            && (!is_standby(&logs.record) || logs.record.rejoin.exists())
        {
            match read_within(ANSWER_TIMEOUT, second.identity()).await {
                Ok(_) => logs.add(read_one(config, second, args).await?),
                Err(_) => logs.notes.push("The other cluster does not answer, so its undo log is not included.".into()),
            }
        }
        logs.histories.sort_by_key(|stored| (stored.is_current(), stored.history.last().log.earliest.at_ms));
        Ok(logs)
    }

    /// Reads the values of the needed entries. Those of other entries may stay empty. Call it only once.
    pub(super) async fn load_values(&mut self, is_needed: impl Fn(&Entry) -> bool) -> Result<()> {
        for segments in &mut self.segments {
            segments.load_values(&is_needed).await.or_else(unreadable)?;
        }
        Ok(())
    }

    fn add(&mut self, AllSpans { histories, record, reach, segments }: AllSpans) {
        self.segments.push(segments);
        if histories.iter().any(|history| history.last().ending == Some(Ending::Unread)) {
            self.notes.push(LONG_HISTORY_NOTE.to_owned());
        }
        let count = histories.len();
        for (index, history) in histories.into_iter().enumerate() {
            let is_last = index + 1 == count;
            self.histories.push(StoredHistory { history, record: record.clone(), reach: reach.clone(), is_last });
        }
    }

    /// The history to which a revision refers. Refuses if nothing is recorded.
    pub(super) fn newest(&self) -> Result<&StoredHistory> {
        self.histories.last().map_or_else(|| refuse(LogError::Unavailable(Box::new(self.reach.clone()))), Ok)
    }

    pub(super) fn earliest(&self) -> Moment {
        let starts = self.histories.iter().map(|stored| stored.history.earliest());
        starts.min_by_key(|moment| moment.at_ms).unwrap_or_default()
    }

    /// Converts the operator's words, and finds the history that they refer to.
    pub(super) fn find(&self, when: &When) -> Result<(&StoredHistory, Target)> {
        let newest = self.newest()?;
        let asked = undo_log::target(when, self.earliest())?;
        let at_ms = match (asked, when.history_ms()) {
            (Target::Time(at_ms), _) | (_, Some(at_ms)) => at_ms,
            (Target::Revision(_), None) => return Ok((newest, asked)),
        };
        // After a switch and back, one history continues after the other.
        let started =
            self.histories.iter().filter_map(|stored| Some((stored.history.span_start_before(at_ms)?, stored)));
        match started.max_by_key(|(start_ms, _)| *start_ms) {
            Some((_, stored)) => Ok((stored, asked)),
            None if self.histories.len() == 1 && when.history_ms().is_none() => Ok((newest, asked)),
            None => refuse(format!("{when} is before the undo log begins. `etcd-sync rewind list` shows the moments")),
        }
    }

    /// Says how to name the same revision of a former history, if there is one.
    pub(super) fn other_meaning(&self, stored: &StoredHistory, asked: Target) -> Option<String> {
        let Target::Revision(revision) = asked else { return None };
        let mut former = self.histories.iter().rev().skip(1).filter(|other| !std::ptr::eq(*other, stored));
        let other = former.find(|other| other.history.resolve(asked).is_ok())?;
        Some(format!("If you mean that revision of an earlier primary, pass --to {}.", other.name(revision)))
    }

    /// Refuses a moment of `stored`.
    pub(super) fn refuse<T>(&self, stored: &StoredHistory, asked: Target, error: Unreachable) -> Result<T> {
        if !std::ptr::eq(stored, self.newest()?) {
            let example = stored.name(stored.history.last().log.latest);
            return refuse(format!("{error}. A revision of this earlier primary needs a time, as in --to {example}"));
        }
        match self.other_meaning(stored, asked) {
            Some(hint) => refuse(format!("{error}. {}", hint.trim_end_matches('.'))),
            None => refuse(error),
        }
    }
}

impl StoredHistory {
    /// Whether the history is that of a standby's present primary.
    pub(super) fn is_current(&self) -> bool {
        self.is_last && is_standby(&self.record) && self.history.last().may_continue()
    }

    fn name(&self, revision: PrimaryRevision) -> String {
        revision_text(revision, Some(self.history.last().log.earliest.at_ms))
    }

    pub(super) fn brake(&self) -> Option<ApprovalRequest> {
        brake(&self.record).filter(|_| self.is_current())
    }
}

/// The pending approval request, if it is the brake's.
pub(super) fn brake(record: &ClusterSnapshot) -> Option<ApprovalRequest> {
    record.approval_request.known().filter(|request| request.topic == Topic::Brake && is_standby(record))
}

pub(super) fn is_standby(record: &ClusterSnapshot) -> bool {
    record.role() == Role::Standby
}

async fn read_one(config: &Config, etcd: &Etcd, args: HistoryArgs) -> Result<AllSpans> {
    let keys = StateKeys::new(&config.link);
    Box::pin(load_all(etcd, &keys, &config.scope, args.accept_long_history)).await.or_else(unreadable)
}

fn unreadable<T>(error: LogError) -> Result<T> {
    match error {
        LogError::Unreadable(Unreadable::Damaged) => refuse(error),
        _ => Err(error).context("the undo log cannot be read"),
    }
}
