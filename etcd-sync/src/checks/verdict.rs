//! The overall result of the checks before a switch. READY means that none of them makes the switch refuse.

use std::collections::HashSet;

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, count};
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::damage::DamageScan;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};
use etcd_sync_model::promotion::{Risks, UncheckedReason};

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
        /// The keys that other clients deleted, replaced or marked for deletion. A failover repairs them.
        lost: HashSet<String>,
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
    pub fn of(scan: &DamageScan) -> HistoryCheck {
        HistoryCheck::Read { lost: scan.lost_keys(), is_complete: scan.is_complete }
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
    let mut comparison = compared.newest().cloned();
    if let HistoryCheck::Read { lost, .. } = history
        && !lost.is_empty()
    {
        comparison = comparison.map(|comparison| comparison.after_recovery(lost, &HashSet::new()));
        if comparison.as_ref().is_some_and(|comparison| comparison.missed == 0) {
            findings.retain(|finding| finding.check != check || finding.level != Level::Fail);
        }
        let keys = count(lost.len() as u64, "key");
        findings.push(Finding::pass(check, format!("the failover repairs {keys} from the standby's history")));
    }
    if let Some(reason) = Risks::of_standby(Phase::Streaming, comparison.as_ref(), contact_ms, true).unchecked
        && !findings.iter().any(leaves_keys_unchecked)
    {
        findings.push(unchecked(WarningId::NoUsableComparison, reason));
    }
    match history {
        HistoryCheck::Read { is_complete: true, .. } => {}
        HistoryCheck::Read { .. } => {
            findings.push(unchecked(WarningId::HistoryCompacted, UncheckedReason::HistoryIncomplete));
        }
        HistoryCheck::Unread(why) => findings.push(Finding::warn(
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

    fn history(lost: &[&str], is_complete: bool) -> HistoryCheck {
        HistoryCheck::Read { lost: lost.iter().map(|key| (*key).to_owned()).collect(), is_complete }
    }

    /// The verdict for a monitor's result from time 0.
    fn verdict(findings: Vec<Finding>, contact_ms: u64, history: &HistoryCheck) -> Verdict {
        let last = LastComparison::Available(Comparison { ended_ms: Some(UnixMs::ZERO), ..Comparison::default() });
        let compared = Compared::Failed { why: "down".into(), last };
        Verdict::of(&add_failover_findings(findings, &compared, Some(UnixMs(contact_ms)), history), &[])
    }

    #[test]
    fn failover_is_ready_only_if_it_needs_no_flag() {
        assert_eq!(verdict(vec![], 0, &history(&[], true)), Verdict::Ready);
        assert_eq!(verdict(vec![], 3_600_000, &history(&[], true)), Verdict::Unchecked);
        assert_eq!(verdict(vec![], 0, &history(&[], false)), Verdict::Unchecked);
        assert_eq!(verdict(vec![], 0, &HistoryCheck::Unread("too long".into())), Verdict::Unchecked);
    }

    #[test]
    fn failover_is_ready_if_it_repairs_every_missed_key() {
        let missed_keys = vec!["/a".to_owned(), "/b".to_owned()];
        let compared = Compared::Now(Comparison { missed: 2, missed_keys, ..Comparison::default() });
        let verdict = |lost| {
            let findings = vec![Finding::fail(Check::Comparison, "2 keys are missed", "do not switch")];
            Verdict::of(&add_failover_findings(findings, &compared, None, &history(lost, true)), &[])
        };
        assert_eq!(verdict(&["/a", "/b"]), Verdict::Ready);
        assert_eq!(verdict(&["/a", "/c"]), Verdict::NotReady(vec!["check"]));
    }

    #[test]
    fn surplus_keys_leave_nothing_unchecked() {
        let surplus = Finding::warn(Check::Comparison, WarningId::SurplusKeys.about(&[]), "1 key", "prune it");
        assert_eq!(verdict(vec![surplus], 0, &history(&[], true)), Verdict::Ready);
    }
}
