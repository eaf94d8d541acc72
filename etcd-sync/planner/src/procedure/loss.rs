//! The standby's replication position, which determines the writes that a failover may lose.

use std::time::Duration;

use common_text::{count, moment, span, wrap};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_undo_log::Moment;
use serde::{Deserialize, Serialize};

/// Timestamps more recent than this are shown without a date.
const RECENT_MS: u64 = 12 * 60 * 60 * 1000;

/// The standby's position. Only writes that the primary acknowledged after it can be lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// The last revision of the primary that was applied.
    pub applied_revision: Revision,
    /// If not 0, only this many changes of `applied_revision` were applied.
    pub offset: u64,
    /// The replication phase. During a copy, the standby matches no single revision of the primary.
    #[serde(default = "streaming", skip_serializing_if = "is_streaming")]
    pub phase: Phase,
    /// The time of the checkpoint, in Unix milliseconds.
    pub applied_ms: u64,
    /// The last contact with the primary, if the synchronizer recorded one.
    pub seen: Option<PrimaryContact>,
    /// The primary's revision as the monitor or the command saw it, if that is newer than
    /// the synchronizer's last contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<PrimaryContact>,
    /// `applied_revision` is the target of a rewind. [`super::Run::set_account`] derives this stored field from the plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rewound: bool,
    /// The time at which the position was read, in Unix milliseconds.
    pub now_ms: u64,
}

impl Loss {
    pub fn new(checkpoint: &Checkpoint, seen: Option<PrimaryContact>, now_ms: u64) -> Loss {
        let Checkpoint { revision, offset, phase, at_ms, .. } = *checkpoint;
        Loss {
            applied_revision: revision,
            offset,
            phase,
            applied_ms: at_ms,
            seen,
            compared: None,
            is_rewound: false,
            now_ms,
        }
    }

    /// Moves the position back to the target of a rewind, which drops all later writes.
    pub fn rewind_to(&mut self, target: Moment) {
        self.applied_revision = target.revision;
        self.offset = 0;
        self.applied_ms = target.at_ms;
    }

    /// Adds a revision of the primary that the monitor or the command has seen.
    pub fn observe_primary(&mut self, compared: PrimaryContact) {
        let known =
            self.newest_observation().map_or(self.applied_revision, |seen| seen.revision.max(self.applied_revision));
        if compared.revision > known {
            self.compared = Some(compared);
        }
    }

    /// The observation with the highest revision of the primary.
    fn newest_observation(&self) -> Option<&PrimaryContact> {
        self.seen.iter().chain(&self.compared).max_by_key(|seen| seen.revision)
    }

    /// The number of revisions that the standby is known to lack. `None` if no contact with the primary is recorded.
    pub fn revisions_behind(&self) -> Option<u64> {
        let seen = self.newest_observation()?;
        Some((seen.revision - self.applied_revision).max(0) as u64 + u64::from(self.offset > 0))
    }

    /// Whether the standby is consistent with one revision, and a contact with the primary is recorded.
    pub(super) fn is_bounded(&self) -> bool {
        self.phase == Phase::Streaming && self.newest_observation().is_some()
    }

    fn ago(&self, at_ms: u64) -> String {
        span(Duration::from_millis(self.now_ms.saturating_sub(at_ms)))
    }

    /// The times of the checkpoint and the contacts. `observer` labels the contact that is not the synchronizer's.
    pub(super) fn evidence(&self, observer: &str) -> String {
        let at = |at_ms| format!("{}, {} ago", moment(at_ms), self.ago(at_ms));
        let contact = |seen: &PrimaryContact| format!("revision {} at {}", seen.revision, at(seen.at_ms));
        let mut text = row("Last checkpoint", &at(self.applied_ms));
        text += &row("Last contact", &self.seen.as_ref().map_or_else(|| "none recorded".to_owned(), contact));
        if let Some(compared) = &self.compared {
            text += &row(observer, &contact(compared));
        }
        text
    }

    /// Describes which writes may be lost.
    pub(super) fn writes_at_risk(&self) -> String {
        let revision = self.applied_revision;
        if self.is_rewound {
            return format!(
                "The rewind drops the writes after revision {revision}. It saves the newest values that reached the standby."
            );
        }
        if revision == 0 {
            return "Any write that was not copied yet may be lost.".to_owned();
        }
        let is_streaming = self.phase == Phase::Streaming;
        let writes = match (self.newest_observation(), self.offset) {
            // Name a time only if the standby has every revision that the primary had at that time. Otherwise, earlier
            // writes may be lost too.
            (Some(seen), 0) if is_streaming && seen.revision <= revision => {
                format!("Writes after {}", self.format_time(seen.at_ms))
            }
            (_, 0) => format!("Writes after revision {revision}"),
            _ => format!("The rest of revision {revision} and later writes"),
        };
        let caveat = if is_streaming { "" } else { ", unless they were already copied" };
        format!("{writes} may be lost{caveat}.")
    }

    /// Describes how far ahead the primary was. `None` if no lag is known.
    pub(super) fn primary_lead_text(&self) -> Option<String> {
        let known = self.revisions_behind().filter(|known| *known > 0 && self.applied_revision > 0)?;
        Some(format!(
            "The primary was {} ahead at {}.",
            count(known, "revision"),
            self.format_time(self.newest_observation()?.at_ms)
        ))
    }

    /// The time of day, or the full date for a moment that is not recent.
    fn format_time(&self, at_ms: u64) -> String {
        let moment = moment(at_ms);
        match moment.split_once('T') {
            Some((_, time)) if self.now_ms.abs_diff(at_ms) < RECENT_MS => time.replace('Z', " UTC"),
            _ => moment,
        }
    }

    /// Describes how much of the primary's history the standby has applied.
    pub(super) fn applied(&self) -> String {
        let revision = self.applied_revision;
        let bound = if self.offset == 0 { "up to" } else { "before" };
        let applied_text = format!("The standby has everything {bound} revision {revision}");
        let reason_text = match self.phase {
            Phase::Streaming if self.offset == 0 => {
                return format!("{applied_text} (checkpoint {} ago).", self.ago(self.applied_ms));
            }
            Phase::Streaming => {
                return format!(
                    "{applied_text}, and only the first {} of that revision.",
                    count(self.offset, "change")
                );
            }
            Phase::FirstSync => "The first sync never finished",
            Phase::Resync => "A resync was in progress",
        };
        match revision {
            0 => format!("{reason_text}, so the standby is not consistent with any revision of the primary."),
            _ => format!(
                "{applied_text}, and some later writes. {reason_text}, so it is not consistent with any single revision."
            ),
        }
    }
}

fn row(name: &str, text: &str) -> String {
    wrap(text, &format!("  {name:16}  "), "                    ")
}

fn streaming() -> Phase {
    Phase::Streaming
}

fn is_streaming(phase: &Phase) -> bool {
    *phase == Phase::Streaming
}
