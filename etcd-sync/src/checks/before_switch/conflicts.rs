//! Reports conflicts between the primary's objects and the standby's own.

use common_text::count;
use etcd_sync_model::compare::conflicts::{Example, Group};
use etcd_sync_model::findings::{Check, Checked, Finding, Level, Purpose, Report, WarningId};
use etcd_sync_model::read_error::ReadError;

use super::SwitchObservation;
use super::wording::RETRY;
use crate::checks::sources::conflicts::ConflictsFact;

/// The number of examples shown for harmless conflicts, and for all conflicts before a failover, whose output must be
/// short.
const FEW_EXAMPLES: usize = 5;

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let is_failover = seen.purpose == Purpose::Failover;
    let conflicts = report.require_or(&seen.comparison.conflicts, |report, cause| {
        let fix = match cause.why {
            _ if is_failover => "to list the conflicts, run `etcd-sync preflight --for failover` again",
            ReadError::TimedOut(_) => "use a longer --timeout, or run `etcd-sync plan`",
            _ => RETRY,
        };
        let outcome = cause.outcome();
        report.warn(WarningId::SearchFailed.about(&[&outcome]), format!("the search for conflicts {outcome}"), fix);
    })?;
    report.add(findings_for_report(conflicts, if is_failover { FEW_EXAMPLES } else { ConflictsFact::EXAMPLES }));
    Ok(())
}

fn findings_for_report(ConflictsFact { report, is_from_copies }: &ConflictsFact, warnings_max: usize) -> Vec<Finding> {
    let both = |group| {
        [findings_for_group(group, Level::Warn, warnings_max), findings_for_group(group, Level::Pass, FEW_EXAMPLES)]
    };
    let mut findings: Vec<Finding> = report.groups.iter().flat_map(both).flatten().collect();
    let mut notes = Vec::new();
    if findings.is_empty() {
        notes.push("No conflicts were found.");
    }
    if *is_from_copies {
        notes.push("Only the standby's data was searched.");
    }
    notes.extend(report.not_looked_into.iter().map(String::as_str));
    findings.extend((!notes.is_empty()).then(|| Finding::pass(Check::Conflicts, as_phrase(&notes.join(" ")))));
    findings
}

/// The findings of one level, with at most `named_max` examples.
fn findings_for_group(group: &Group, level: Level, named_max: usize) -> Vec<Finding> {
    let label = group.kind.id();
    let name = group.kind.name();
    let is_harmless = level == Level::Pass;
    let finding = |warning, evidence: String, fix: &str| {
        if is_harmless {
            Finding::pass(Check::Conflicts, evidence)
        } else {
            Finding::warn(Check::Conflicts, warning, evidence, as_phrase(fix))
        }
    };
    let describe = |Example { key, standby_keys, detail, .. }: &Example| {
        let warning = WarningId::Conflict.about(&[&label, detail, key, &standby_keys.join(", ")]);
        let detail = if detail.is_empty() { String::new() } else { format!(" ({detail})") };
        let others = if standby_keys.is_empty() { String::new() } else { format!(" ({})", standby_keys.join(", ")) };
        finding(warning, format!("{label}{detail}: {key}: {name}{others}"), group.what_to_do)
    };
    let examples = group.examples.iter().filter(|example| example.is_harmless == is_harmless).take(named_max);
    let mut findings: Vec<Finding> = examples.map(describe).collect();
    let total = if is_harmless { group.harmless } else { group.count - group.harmless };
    let more = total.saturating_sub(findings.len() as u64);
    if more > 0 {
        let evidence = format!("{label}: {} of this kind", count(more, "more conflict"));
        findings.push(finding(
            WarningId::Conflict.about(&[&label]),
            evidence,
            "List them with `etcd-sync plan --limit 0`.",
        ));
    }
    findings
}

/// Formats a sentence as a part of a finding: lower-case start, no final period.
fn as_phrase(sentence: &str) -> String {
    let mut phrase = sentence.trim_end_matches('.').to_owned();
    if let Some(first) = phrase.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    phrase
}

#[cfg(test)]
mod tests {
    use etcd_sync_model::compare::conflicts::{ConflictReport, Kind};
    use etcd_sync_model::findings::worst;
    use etcd_sync_pair::preflight::apply_reviews;

    use super::*;

    fn findings(kind: Kind, count: u64, keys: &[&str]) -> Vec<Finding> {
        let example = |key: &&str| Example {
            key: (*key).into(),
            standby_keys: vec!["/own".into()],
            detail: "7".into(),
            is_harmless: kind.is_harmless(),
        };
        let will_happen = kind.effect();
        let what_to_do = kind.remedy();
        let harmless = if kind.is_harmless() { count } else { 0 };
        let group =
            Group { kind, count, harmless, will_happen, what_to_do, examples: keys.iter().map(example).collect() };
        findings_for_report(
            &ConflictsFact {
                report: ConflictReport { groups: vec![group], ..ConflictReport::default() },
                is_from_copies: false,
            },
            FEW_EXAMPLES,
        )
    }

    #[test]
    fn every_conflict_kind_is_reported_without_failing() {
        for kind in Kind::ALL {
            let [finding] = &findings(kind, 1, &["/copy"])[..] else { panic!("{kind:?} needs exactly one finding") };
            assert_eq!(finding.evidence, format!("{} (7): /copy: {} (/own)", kind.id(), kind.name()));
            assert_ne!(finding.level, Level::Fail, "{kind:?}");
            assert_eq!(finding.fix.is_some(), finding.level == Level::Warn, "{kind:?}");
        }
    }

    #[test]
    fn reviewing_one_conflict_does_not_suppress_other_warnings() {
        let reviewed = |count, keys: &[&str], entry: &str| {
            let mut findings = findings(Kind::NodePort, count, keys);
            apply_reviews(&mut findings, &[entry.to_owned()]);
            worst(&findings)
        };
        assert_eq!(reviewed(1, &["/web"], "conflicts:/web"), Level::Pass);
        assert_eq!(reviewed(2, &["/web", "/api"], "conflicts:/web"), Level::Warn);
        assert_eq!(reviewed(9, &["/web"], "conflicts:/web"), Level::Warn);
        assert_eq!(reviewed(9, &["/web"], "conflicts:node-port"), Level::Pass);
    }

    #[test]
    fn partial_conflict_search_reports_what_was_not_checked() {
        let report = ConflictReport { groups: vec![], not_looked_into: vec!["Owners were not checked.".into()] };
        let expected = "no conflicts were found. Only the standby's data was searched. Owners were not checked";
        assert_eq!(
            findings_for_report(&ConflictsFact { report, is_from_copies: true }, FEW_EXAMPLES)[0].evidence,
            expected
        );
    }
}
