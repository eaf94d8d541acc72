//! The top of the dashboard: the verdict and the next steps of `etcd-sync status`, and the result of `/check`. No I/O.

mod notices;
#[cfg(test)]
mod tests;

use std::time::Duration;

use common_text::style::Palette;
use common_text::{UnixMs, age, count, moment};
use etcd_sync_core::link::side::Side;
use etcd_sync_model::situation::{AdviceReport, Installation, Situation};
use serde::Serialize;

use self::notices::Notice;
use crate::history::History;
use crate::view::{CheckResult, Observed, PossibleLoss, Tone, summarize};

/// A result is out of date after two check intervals and this time.
const RESULT_GRACE: Duration = Duration::from_secs(30);

/// The data of the event `verdict`. The page shows it as it is.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict<'a> {
    tone: Tone,
    title: String,
    /// The most important one is first.
    lines: Vec<String>,
    situation: Option<&'a AdviceReport>,
    notices: Vec<Notice>,
    /// The newest comparison that has completed.
    completed: Option<&'a CheckResult>,
    /// The newest comparison, if it has failed.
    failed: Option<&'a CheckResult>,
    /// The end of the newest comparison of all values.
    values_ms: Option<UnixMs>,
}

/// Everything that a verdict depends on.
#[derive(Clone, Copy)]
pub struct VerdictInput<'a> {
    pub observed: &'a Observed,
    pub history: &'a History,
    pub installation: &'a Installation,
    pub check_interval: Duration,
    pub now_ms: UnixMs,
}

impl<'a> VerdictInput<'a> {
    pub fn verdict(self) -> Verdict<'a> {
        let (tone, title) = self.headline();
        Verdict {
            tone,
            title,
            lines: self.cluster_lines().into_iter().chain(self.check_lines()).collect(),
            situation: self.observed.advice.as_ref(),
            notices: notices::all(self.observed, self.installation, self.now_ms),
            completed: self.history.latest().map(|(result, _)| result),
            failed: self.history.failure(),
            values_ms: self.history.latest_deep().map(|(result, _)| result.ended_ms()),
        }
    }

    fn situation(self) -> Option<Situation> {
        self.observed.advice.as_ref().map(|advice| advice.situation)
    }

    fn headline(self) -> (Tone, String) {
        let Some(advice) = &self.observed.advice else {
            return (Tone::Unknown, "The state of the pair is not known".to_owned());
        };
        if !advice.protected {
            return (Tone::Bad, format!("Not protected: {}", advice.title()));
        }
        if !advice.situation.is_replicating() {
            // This monitor's comparisons are about the other direction.
            return (Tone::Notice, format!("Protected: {}", advice.title()));
        }
        let tone = match self.history.current().map(|report| summarize(report).0) {
            // The advice relies on the stored result, which follows only with the next comparison of keys.
            Some(Tone::Bad) => return (Tone::Bad, "Not consistent".to_owned()),
            Some(tone) if self.history.failure().is_none() && self.overdue().is_none() => tone,
            _ => Tone::Warn,
        };
        (tone, "Protected".to_owned())
    }

    /// The age of the newest result, if another one should have replaced it.
    fn overdue(self) -> Option<Duration> {
        let (result, _) = self.history.latest()?;
        Some(self.now_ms.since(result.ended_ms())).filter(|age| *age > 2 * self.check_interval + RESULT_GRACE)
    }

    /// The possible loss of a failover, and the errors of the clusters.
    fn cluster_lines(self) -> Vec<String> {
        let Observed { primary, standby, loss, .. } = self.observed;
        let loss = loss.filter(|_| matches!(self.situation(), Some(Situation::PrimaryDown(_))));
        let errors = [(Side::Primary, &primary.error), (Side::Standby, &standby.error)].into_iter();
        let errors = errors.filter_map(|(side, error)| {
            Some(format!("Cannot use {}: {}", self.installation.label(side), error.as_ref()?))
        });
        loss.map(|loss| self.loss_line(loss)).into_iter().chain(errors).collect()
    }

    fn loss_line(self, PossibleLoss { after_revision, after_ms, known_revisions }: PossibleLoss) -> String {
        let after = after_ms.map_or_else(|| format!("revision {after_revision}"), moment);
        let known = match known_revisions {
            Some(newer @ 1..) => format!("The primary had at least {}.", count(newer, "newer revision")),
            _ if self.history.current().is_some_and(|report| !report.complete()) => {
                "The last check also found differences.".to_owned()
            }
            Some(0) => "None are known.".to_owned(),
            None => "Their number is not known.".to_owned(),
        };
        format!("Writes after {after} may be lost. {known}")
    }

    /// The result of `/check`. It counts the same differences that the page lists.
    fn check_lines(self) -> Vec<String> {
        let failure = self.history.failure();
        let mut lines = Vec::from_iter(failure.filter(|_| !self.explains_failure()).map(|result| result.title.clone()));
        let Some(report) = self.history.current() else {
            lines.push("No check has completed yet.".to_owned());
            return lines;
        };
        let is_past = failure.is_some() || !self.observed.can_compare() || self.overdue().is_some();
        lines.push(format!("{}{}", if is_past { "Last completed check: " } else { "" }, summarize(report).1));
        lines.extend(report.caveats(Palette::PLAIN).lines().map(str::to_owned));
        if let Some((_, deep)) = self.history.latest_deep().filter(|(_, deep)| deep.unproved > report.unproved) {
            lines.push(format!("The last comparison of values left {} unchecked.", count(deep.unproved, "difference")));
        }
        if let Some(overdue) = self.overdue().filter(|_| failure.is_none()) {
            lines.push(format!("No check has completed for {}. Press Check now.", age(overdue)));
        }
        lines
    }

    /// Whether a failed comparison is only a consequence of the state. Its error could then advise a wrong step.
    fn explains_failure(self) -> bool {
        let allows_comparison = |situation: Situation| match situation {
            Situation::Stalled | Situation::SynchronizerStopped(_) => true,
            Situation::Paused | Situation::ApprovalPending(_) => true,
            _ => situation.is_replicating(),
        };
        !self.observed.can_compare() || !self.situation().is_none_or(allows_comparison)
    }
}
