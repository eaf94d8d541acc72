//! How far back the undo log reaches, for `status`, the dashboard and refusals.

use std::fmt;
use std::time::Duration;

use common_text::{UnixMs, age, moment};
use serde::Serialize;

use crate::head::{Gap, Head};
use crate::moment::Moment;
use crate::span::GapReason;

/// The moments that a command can reach now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reach {
    /// Whether the link has an undo log.
    pub enabled: bool,
    /// The earliest moment for `failover --to`. `None` if there is none.
    pub earliest: Option<Moment>,
    /// The earliest moment for `rewind restore`, if it precedes a gap.
    pub oldest: Option<Moment>,
    /// The interruption that limits the reach, if any.
    pub gap: Option<Gap>,
    /// The resources whose changes are not recorded, because they are paused.
    pub paused_kinds: Vec<String>,
    /// See [`Head::full_ms`].
    pub full_ms: Option<UnixMs>,
    pub window_ms: u64,
    pub bytes: u64,
    pub limit_bytes: u64,
}

impl Reach {
    /// `interruption` is a gap that the leader has not recorded yet.
    pub fn new(head: &Head, interruption: Option<GapReason>, now_ms: UnixMs) -> Reach {
        let Head { span, gap, full_ms, window_ms, limit_bytes, .. } = *head;
        let ended = head.ended.iter().find(|ended| !ended.has_expired(now_ms)).map(|ended| ended.span);
        let oldest = ended.or(span.filter(|_| interruption.is_some())).map(|span| span.earliest);
        let bytes = head.total_bytes();
        let limits_reach = |gap: &Gap| span.is_none() || now_ms.ms_since(gap.at_ms) < window_ms;
        let gap = interruption.map(|reason| Gap { reason, at_ms: now_ms }).or(gap.filter(limits_reach));
        let earliest = span.filter(|_| interruption.is_none()).map(|span| span.earliest);
        Reach { enabled: true, earliest, oldest, gap, paused_kinds: Vec::new(), full_ms, window_ms, bytes, limit_bytes }
    }

    /// The warning for a log that its size limit has shortened.
    pub fn warning(&self) -> Option<String> {
        Some(format!(
            "the undo log reached its size limit at {}, so it covers less than --rewind-window ({}). Raise \
             --rewind-max-bytes or the standby's quota, or compact the standby more often",
            moment(self.full_ms?),
            age(Duration::from_millis(self.window_ms))
        ))
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let except = match &self.paused_kinds[..] {
            [] => String::new(),
            kinds => format!(", except for the paused {}", kinds.join(", ")),
        };
        match (self.earliest, self.oldest, self.gap) {
            _ if !self.enabled => write!(f, "off: this pair has no undo log. Set --rewind-window to start one"),
            (Some(earliest), Some(oldest), _) => {
                write!(f, "back to {earliest}{except}; for `rewind restore`, back to {oldest}")
            }
            (Some(earliest), None, None) => write!(f, "back to {earliest}{except}"),
            (Some(earliest), None, Some(gap)) => write!(f, "back to {earliest}{except}; before that, {}", gap.reason),
            (None, Some(oldest), None) => write!(f, "back to {oldest}{except}, only for `rewind restore`"),
            (None, Some(oldest), Some(gap)) => {
                write!(f, "back to {oldest}{except}, only for `rewind restore`, because {}", gap.reason)
            }
            (None, None, Some(gap)) => write!(f, "no earlier moment can be reached, because {}", gap.reason),
            (None, None, None) => write!(f, "no earlier moment can be reached, because recording has not begun"),
        }
    }
}
