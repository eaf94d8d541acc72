//! The overall result of the checks before a switch. READY means that none of them makes the switch refuse.

use std::collections::HashSet;

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, count};
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::damage::DamageScan;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId, check_names};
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

impl Verdict {
    /// A failure of a check in `accepted` counts as a warning.
    pub fn of(findings: &[Finding], accepted: &[String]) -> Verdict {
        let relevant = || findings.iter().filter(|finding| !finding.is_expected_in_failover);
        let failed = check_names(relevant().filter(|finding| effective_level(finding, accepted) == Level::Fail));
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

/// Adds a finding for each reason why a failover would refuse although the preflight's `findings` do not show it.
/// `contact_ms` is the synchronizer's last contact with the primary. `history` is the standby's, or the reason why it was
/// not searched. A rewind gives the `settled` keys their values.
pub fn add_failover_findings(
    mut findings: Vec<Finding>,
    compared: &Compared,
    contact_ms: Option<UnixMs>,
    history: Result<&DamageScan, &str>,
    settled: &HashSet<String>,
) -> Vec<Finding> {
    let check = Check::Comparison;
    let unchecked = |id: WarningId, reason: UncheckedReason| {
        Finding::warn(check, id.about(&[]), reason.to_string(), "to accept the risk, pass --accept-unchecked")
    };
    let lost = history.map(DamageScan::lost_keys).unwrap_or_default();
    let comparison = compared.newest().map(|comparison| comparison.after_recovery(&lost, settled));
    let left = comparison.as_ref().map_or(0, |after| after.mismatched);
    if compared.newest().is_some_and(|before| before.mismatched > left) {
        findings.retain(|finding| finding.check != Check::Values);
        let evidence = format!("different on the standby, and not rewritten by the failover: {}", count(left, "value"));
        let fix = format!("to keep them, pass --accept-mismatched {left}");
        findings.extend((left > 0).then(|| Finding::fail(Check::Values, evidence, fix)));
    }
    if !lost.is_empty() {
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
        Ok(DamageScan { is_complete: true, .. }) => {}
        Ok(_) => findings.push(unchecked(WarningId::HistoryCompacted, UncheckedReason::HistoryIncomplete)),
        Err(why) => findings.push(Finding::warn(
            check,
            WarningId::HistoryUnknown.about(&[&why]),
            format!("the standby's history was not searched for deleted keys: {why}"),
            "the failover searches it before it changes anything",
        )),
    }
    findings.sort_by_key(|finding| finding.check);
    findings
}

pub fn effective_level(finding: &Finding, accepted: &[String]) -> Level {
    match finding.level {
        Level::Fail if finding.check.is_in(accepted) => Level::Warn,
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
    use etcd_sync_core::etcd::kv::KeyValue;
    use etcd_sync_core::link::foreign::DamageKind;
    use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
    use etcd_sync_model::damage::Damaged;
    use etcd_sync_model::findings::comparison::{Comparison, LastComparison};

    use super::*;

    fn history(lost: &[&'static str], is_complete: bool) -> DamageScan {
        let deleted = |key: &&'static str| Damaged {
            before: KeyValue { key: (*key).into(), value: "v".into(), create_revision: 1, mod_revision: 1, lease: 0 },
            damage_kind: DamageKind::Deleted,
            current_revision: StandbyRevision::ZERO,
            edit: None,
            finished: None,
            existed_at: PrimaryRevision::ZERO,
        };
        DamageScan { damaged: lost.iter().map(deleted).collect(), is_complete }
    }

    /// The verdict for a monitor's result from time 0.
    fn verdict(findings: Vec<Finding>, contact_ms: u64, history: Result<&DamageScan, &str>) -> Verdict {
        let last = LastComparison::Available(Comparison { ended_ms: Some(UnixMs::ZERO), ..Comparison::default() });
        let compared = Compared::Failed { why: "down".into(), last };
        Verdict::of(
            &add_failover_findings(findings, &compared, Some(UnixMs(contact_ms)), history, &HashSet::new()),
            &[],
        )
    }

    #[test]
    fn failover_is_ready_only_if_it_needs_no_flag() {
        assert_eq!(verdict(vec![], 0, Ok(&history(&[], true))), Verdict::Ready);
        assert_eq!(verdict(vec![], 3_600_000, Ok(&history(&[], true))), Verdict::Unchecked);
        assert_eq!(verdict(vec![], 0, Ok(&history(&[], false))), Verdict::Unchecked);
        assert_eq!(verdict(vec![], 0, Err("too long")), Verdict::Unchecked);
    }

    #[test]
    fn failover_is_ready_if_it_repairs_every_missed_key() {
        let missed_keys = vec!["/a".to_owned(), "/b".to_owned()];
        let compared = Compared::Now(Comparison { missed: 2, missed_keys, ..Comparison::default() });
        let verdict = |lost: &[&'static str]| {
            let findings = vec![Finding::fail(Check::Comparison, "2 keys are missed", "do not switch")];
            Verdict::of(
                &add_failover_findings(findings, &compared, None, Ok(&history(lost, true)), &HashSet::new()),
                &[],
            )
        };
        assert_eq!(verdict(&["/a", "/b"]), Verdict::Ready);
        assert_eq!(verdict(&["/a", "/c"]), Verdict::NotReady(vec!["check"]));
    }

    #[test]
    fn values_that_the_failover_rewrites_need_no_flag() {
        let mismatched_keys = vec!["/a".to_owned(), "/b".to_owned()];
        let compared = Compared::Now(Comparison { mismatched: 2, mismatched_keys, ..Comparison::default() });
        let fix = |settled: &str| {
            let findings = vec![Finding::fail(Check::Values, "2 values", "pass --accept-mismatched 2")];
            let settled = HashSet::from([settled.to_owned()]);
            let findings = add_failover_findings(findings, &compared, None, Ok(&history(&["/a"], true)), &settled);
            findings.into_iter().find_map(|finding| finding.fix)
        };
        assert_eq!(fix("/b"), None);
        assert!(fix("/c").unwrap().ends_with("--accept-mismatched 1"));
    }

    #[test]
    fn surplus_keys_leave_nothing_unchecked() {
        let surplus = Finding::warn(Check::Comparison, WarningId::SurplusKeys.about(&[]), "1 key", "prune it");
        assert_eq!(verdict(vec![surplus], 0, Ok(&history(&[], true))), Verdict::Ready);
    }
}
