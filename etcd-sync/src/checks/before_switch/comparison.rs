//! Checks that the standby has all keys and values of the primary.

use common_text::{count, first};
use etcd_sync_core::link::too_large;
use etcd_sync_model::findings::comparison::{Compared, Comparison, LastComparison, MACHINES};
use etcd_sync_model::findings::{Check, Checked, Finding, Level, Purpose, Report, WarningId};
use etcd_sync_model::verdict::when;

use super::SwitchObservation;
use super::wording::RETRY;

/// Maximum number of keys listed in one finding. The JSON report has all of them.
const NAMED_MAX: usize = 5;

/// Also has the findings of the check `values`. The monitor's last comparison never passes without a warning.
pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    match &seen.comparison.compared {
        Compared::Now(comparison) => report.add(findings_of(comparison, "", seen)),
        Compared::Failed { why, last: LastComparison::Available(comparison) } => {
            let ended =
                comparison.ended_ms.map_or_else(String::new, |ended| format!(", {}", when(ended, seen.contact_ms)));
            let prefix = format!("in the monitor's last comparison{ended}: ");
            let found = findings_of(comparison, &prefix, seen);
            // Before a failover, no newer comparison is possible, so all findings are shown.
            let is_shown = |finding: &Finding| finding.level == Level::Fail || seen.purpose == Purpose::Failover;
            report.add(found.into_iter().filter(is_shown));
            let warning = WarningId::LastComparisonUsed.about(&[&why, &ended, &summary(comparison)]);
            let evidence = format!("the clusters cannot be compared now ({why}); {prefix}{}", summary(comparison));
            let fix = "later writes to the primary were not compared. See the check `lag`";
            report.expected_in_failover(Level::Fail, warning, evidence, fix);
        }
        Compared::Failed { why, last } => {
            let monitor_error = if let LastComparison::Unavailable(why) = last { why.as_str() } else { "" };
            let monitor = match last {
                LastComparison::Unavailable(why) => format!(". The monitor has no result either ({why})"),
                _ => String::new(),
            };
            // In a failover, the primary is expected to be down, so the error is omitted.
            let is_gone = seen.purpose == Purpose::Failover && seen.is_primary_down;
            let error = if is_gone { "" } else { why.as_str() };
            let why = if is_gone { String::new() } else { format!(" ({why})") };
            let fix = match last {
                LastComparison::NoMonitor if is_gone => {
                    "pass --monitor URL to see the keys that were missed at the last comparison"
                }
                LastComparison::NoMonitor => {
                    "fix the cause. If the primary is down, pass --monitor URL to see the keys that were missed at \
                     the last comparison"
                }
                _ => RETRY,
            };
            let evidence = format!("it is not known whether keys are missed{why}{monitor}");
            let warning = WarningId::NotCompared.about(&[&error, &monitor_error]);
            report.fail_unless_failover(warning, evidence, fix);
        }
    }
    Ok(())
}

fn findings_of(comparison: &Comparison, prefix: &str, seen: &SwitchObservation) -> Vec<Finding> {
    let mut findings = Vec::new();
    if comparison.missed > 0 {
        let keys = first(&comparison.missed_keys, comparison.missed, NAMED_MAX);
        let is_or_are = if comparison.missed == 1 { "is" } else { "are" };
        let evidence = format!(
            "{prefix}{} of the primary {is_or_are} missed on the standby: {keys}",
            count(comparison.missed, "key")
        );
        findings.push(Finding::fail(Check::Comparison, evidence, missed_keys_remedy(comparison, seen)));
    }
    if comparison.unproved > 0 {
        let was_or_were = if comparison.unproved == 1 { "was" } else { "were" };
        let evidence = format!("{prefix}{} {was_or_were} not examined", count(comparison.unproved, "difference"));
        findings.push(Finding::fail(Check::Comparison, evidence, "run `etcd-sync check` with a longer --timeout"));
    }
    if let Compared::Now(Comparison { mismatched: 0, .. }) = &seen.comparison.compared {
        findings.push(Finding::pass(Check::Values, "all values match the primary's, apart from status fields"));
    }
    if comparison.mismatched > 0 {
        let keys = first(&comparison.mismatched_keys, comparison.mismatched, NAMED_MAX);
        let evidence = format!("{prefix}different on the standby: {} ({keys})", count(comparison.mismatched, "value"));
        findings.push(Finding::fail(
            Check::Values,
            evidence,
            seen.remedy(format!(
                "a switch keeps the standby's values. Review them with `etcd-sync check --deep`. To keep them, pass \
                 --accept-mismatched {}",
                comparison.mismatched
            )),
        ));
    }
    if comparison.surplus > 0 {
        let keys = first(&comparison.surplus_keys, comparison.surplus, NAMED_MAX);
        let evidence = format!("{prefix}only the standby has {}: {keys}", count(comparison.surplus, "key"));
        let ended = comparison.ended_ms.map(|ended| when(ended, seen.contact_ms)).unwrap_or_default();
        let fix = "these keys will be live after the switch. Remove any that you do not want with `etcd-sync prune`";
        let warning = WarningId::SurplusKeys.about(&[&ended, &count(comparison.surplus, "key"), &keys]);
        findings.push(Finding::warn(Check::Comparison, warning, evidence, seen.remedy(fix)));
    }
    if comparison.missed + comparison.unproved == 0 {
        findings.insert(0, Finding::pass(Check::Comparison, format!("{prefix}{}", summary(comparison))));
    }
    findings
}

fn summary(comparison: &Comparison) -> String {
    let Comparison { keys, revision, missed, .. } = comparison;
    match missed {
        0 => format!("no key is missed ({} compared at the primary's revision {revision})", count(*keys, "key")),
        _ => format!("{} missed at the primary's revision {revision}", count(*missed, "key")),
    }
}

fn missed_keys_remedy(comparison: &Comparison, seen: &SwitchObservation) -> String {
    let mut fix =
        String::from("do not switch: the garbage collector would delete the dependents of the missed objects. ");
    if comparison.missed_keys.iter().any(|key| key.contains(MACHINES)) {
        fix.push_str("MACHINES ARE AMONG THEM: their virtual machines would be destroyed. ");
    }
    if let Some((key, bytes)) = &comparison.too_large {
        fix.push_str(&format!(
            "{key} is {} ({bytes} bytes). To fix this, {}. ",
            too_large::REASON,
            too_large::remedy(*bytes)
        ));
        if comparison.missed == 1 {
            return fix.trim_end_matches(". ").to_owned();
        }
        fix.push_str("For the other keys: ");
    }
    if let (Compared::Now(_), Some(remedy)) = (&seen.comparison.compared, seen.situation.remedy()) {
        return format!("{fix}To get them, {remedy}");
    }
    fix.push_str(match (&seen.comparison.compared, comparison.synchronizer) {
        (Compared::Failed { .. }, _) => "Check whether the primary can be recovered",
        (_, true) => {
            "The synchronizer repairs them within seconds. If it does not, restart it (kubectl delete pod \
             --all-namespaces --selector app=etcd-sync, or systemctl restart etcd-sync)"
        }
        (_, false) => "No synchronizer is running. To repair them, start it",
    });
    fix
}
