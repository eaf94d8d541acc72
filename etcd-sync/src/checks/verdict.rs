//! The overall result of the checks before a switch. READY means that none of them makes the switch refuse.

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, count};
use etcd_sync_model::damage::Damaged;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};

use super::unchecked::{UncheckedReason, unchecked_reason};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Ready,
    /// Missing keys cannot be ruled out.
    Unchecked,
    /// The standby can be promoted, but it has no API server.
    NotServing,
    /// These checks failed.
    NotReady(Vec<&'static str>),
}

/// The result of searching the standby's history for other clients' changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryCheck {
    Read {
        /// The number of keys that other clients deleted, replaced or marked for deletion.
        lost: u64,
        is_complete: bool,
    },
    /// The history was not read, for this reason.
    Unread(String),
}

impl Verdict {
    /// A failure of a check in `accepted` counts as a warning.
    pub fn of(findings: &[Finding], accepted: &[String]) -> Verdict {
        let relevant = || findings.iter().filter(|finding| !finding.is_expected_in_failover);
        let failures = relevant().filter(|finding| effective_level(finding, accepted) == Level::Fail);
        let mut failed: Vec<&str> = failures.map(|finding| finding.check.name()).collect();
        failed.dedup();
        if !failed.is_empty() {
            Verdict::NotReady(failed)
        } else if relevant().any(lacks_api_server) {
            Verdict::NotServing
        } else if relevant().any(leaves_keys_unchecked) {
            Verdict::Unchecked
        } else {
            Verdict::Ready
        }
    }

    /// The name in JSON.
    pub fn name(&self) -> &'static str {
        match self {
            Verdict::Ready => "ready",
            Verdict::Unchecked => "unchecked",
            Verdict::NotServing => "not-serving",
            Verdict::NotReady(_) => "not-ready",
        }
    }

    pub fn text(&self, palette: Palette) -> String {
        match self {
            Verdict::Ready => palette.paint(Tone::Good, "READY") + ".",
            Verdict::Unchecked => palette.paint(Tone::Warning, "READY, BUT UNCHECKED") + ".",
            Verdict::NotServing => palette.paint(Tone::Bad, "POSSIBLE, BUT NOTHING WILL SERVE") + ".",
            Verdict::NotReady(failed) => {
                format!("{}. FAILED: {}.", palette.paint(Tone::Bad, "NOT READY"), failed.join(", "))
            }
        }
    }
}

impl HistoryCheck {
    pub fn of(damaged: &[Damaged], is_complete: bool) -> HistoryCheck {
        HistoryCheck::Read { lost: damaged.iter().filter(|one| one.is_lost()).count() as u64, is_complete }
    }
}

/// Adds a finding for each reason why a failover would refuse although the preflight's `findings` do not show it.
/// `contact_ms` is the synchronizer's last contact with the primary.
pub fn add_failover_findings(
    mut findings: Vec<Finding>,
    compared: &Compared,
    contact_ms: Option<UnixMs>,
    history: &HistoryCheck,
) -> Vec<Finding> {
    let check = Check::Comparison;
    let unchecked = |id: WarningId, reason: UncheckedReason| {
        Finding::warn(check, id.about(&[]), reason.to_string(), "to accept the risk, pass --accept-unchecked")
    };
    let has_failed = findings.iter().any(|finding| finding.check == check && finding.level == Level::Fail);
    if let Some(reason) = unchecked_reason(compared, contact_ms)
        && !findings.iter().any(leaves_keys_unchecked)
    {
        findings.push(unchecked(WarningId::NoUsableComparison, reason));
    }
    match *history {
        HistoryCheck::Read { lost, is_complete } => {
            if !is_complete {
                findings.push(unchecked(WarningId::HistoryCompacted, UncheckedReason::HistoryIncomplete));
            }
            if lost > 0 && !has_failed {
                let evidence = format!("other clients deleted or replaced {} on the standby", count(lost, "key"));
                findings.push(Finding::fail(check, evidence, "run `etcd-sync repair`"));
            }
        }
        HistoryCheck::Unread(ref why) => findings.push(Finding::warn(
            check,
            WarningId::HistoryUnknown.about(&[why]),
            format!("the standby's history was not searched for deleted keys: {why}"),
            "the failover searches it before it changes anything",
        )),
    }
    findings.sort_by_key(|finding| finding.check);
    findings
}

pub fn effective_level(finding: &Finding, accepted: &[String]) -> Level {
    match finding.level {
        Level::Fail if accepted.iter().any(|name| name == finding.check.name()) => Level::Warn,
        level => level,
    }
}

fn lacks_api_server(finding: &Finding) -> bool {
    finding.warning.as_ref().is_some_and(|warning| warning.id == WarningId::NoApiServer)
}

/// Surplus keys are no such finding, because they were compared and block no switch.
fn leaves_keys_unchecked(finding: &Finding) -> bool {
    let is_surplus = finding.warning.as_ref().is_some_and(|warning| warning.id == WarningId::SurplusKeys);
    finding.check == Check::Comparison && finding.level > Level::Pass && !finding.is_expected_in_failover && !is_surplus
}

#[cfg(test)]
mod tests {
    use etcd_sync_model::findings::comparison::{Comparison, LastComparison};

    use super::*;

    const CLEAN: HistoryCheck = HistoryCheck::Read { lost: 0, is_complete: true };

    /// The verdict for a monitor's result from time 0.
    fn verdict(findings: Vec<Finding>, contact_ms: u64, history: &HistoryCheck) -> Verdict {
        let last = LastComparison::Available(Comparison { ended_ms: Some(UnixMs::ZERO), ..Comparison::default() });
        let compared = Compared::Failed { why: "down".into(), last };
        Verdict::of(&add_failover_findings(findings, &compared, Some(UnixMs(contact_ms)), history), &[])
    }

    #[test]
    fn failover_is_ready_only_if_it_needs_no_flag() {
        assert_eq!(verdict(vec![], 0, &CLEAN), Verdict::Ready);
        assert_eq!(verdict(vec![], 3_600_000, &CLEAN), Verdict::Unchecked);
        assert_eq!(verdict(vec![], 0, &HistoryCheck::Read { lost: 0, is_complete: false }), Verdict::Unchecked);
        assert_eq!(verdict(vec![], 0, &HistoryCheck::Unread("too long".into())), Verdict::Unchecked);
        let deleted = HistoryCheck::Read { lost: 1, is_complete: true };
        assert_eq!(verdict(vec![], 0, &deleted), Verdict::NotReady(vec!["check"]));
    }

    #[test]
    fn surplus_keys_leave_nothing_unchecked() {
        let surplus = Finding::warn(Check::Comparison, WarningId::SurplusKeys.about(&[]), "1 key", "prune it");
        assert_eq!(verdict(vec![surplus], 0, &CLEAN), Verdict::Ready);
    }
}
