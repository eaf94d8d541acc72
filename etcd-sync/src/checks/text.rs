//! The preflight result that a failover or a switchover shows before it asks for confirmation.

use common_text::style::Palette;
use common_text::wrap;
use etcd_sync_model::findings::{Check, Finding, Level};
use etcd_sync_model::journal::Command;

use super::verdict::{Verdict, effective_level};
use crate::output::text::paragraph;

/// The indentation of a finding's further lines.
const INDENT: &str = "      ";

/// Renders the overall result, followed by the findings.
pub fn readiness_text(command: Command, findings: &[Finding], accepted: &[String], palette: Palette) -> String {
    let verdict = Verdict::of(findings, accepted).text(palette);
    let purpose = if command == Command::Failover { " --for failover" } else { "" };
    paragraph(&format!("{verdict} Full report: `etcd-sync preflight{purpose}`"))
        + &findings_text(command, findings, accepted, palette)
}

/// Renders the comparison and the failures, and then the warnings, each with its remedy. A failover omits a comparison
/// that passed, because READY already means that no key is missed. It also omits the warning about revisions, which
/// becomes a task at the end of the run.
///
/// A failure of a check in `accepted` counts as a warning. Findings that only say that the primary is down are omitted.
pub fn findings_text(command: Command, findings: &[Finding], accepted: &[String], palette: Palette) -> String {
    let mut failures = String::new();
    let mut warnings = String::new();
    let mut last_warning_fix = None;
    for finding in findings.iter().filter(|finding| !finding.is_expected_in_failover) {
        let level = effective_level(finding, accepted);
        let name = finding.check.name();
        let label = if level == Level::Fail { "FAIL" } else { level.name() };
        let head = format!("{}  {name}: ", palette.paint(level.tone(), label));
        let fix = match &finding.fix {
            Some(fix) if level == Level::Warn && last_warning_fix == Some(fix) => " -> as above".to_owned(),
            Some(fix) => format!(" -> {fix}"),
            None => String::new(),
        };
        let text = wrap(&format!("{}{fix}", finding.evidence), &head, INDENT);
        let is_implied = command == Command::Failover && level == Level::Pass;
        if level == Level::Fail || (finding.check == Check::Comparison && !is_implied) {
            failures += &text;
        } else if level == Level::Warn && !(command == Command::Failover && finding.check == Check::Revisions) {
            warnings += &text;
            last_warning_fix = finding.fix.as_ref();
        }
    }
    failures + &warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(check: Check, level: Level, evidence: &str) -> Finding {
        Finding::new(check, level, evidence, (level > Level::Pass).then(|| "fix it".to_owned()))
    }

    #[test]
    fn each_warning_is_shown_whole_with_its_remedy() {
        let long = "the Machines of the standby cannot be checked, because the address of its API server is not set";
        let findings = [
            finding(Check::Comparison, Level::Pass, "no key is missed"),
            Finding { is_expected_in_failover: true, ..finding(Check::Lag, Level::Warn, "the primary is down") },
            finding(Check::Role, Level::Pass, "standby"),
            finding(Check::Revisions, Level::Warn, "the standby's revision is lower"),
            finding(Check::Clocks, Level::Warn, "a clock is off"),
            finding(Check::Machines, Level::Warn, long),
        ];
        let expected = [
            "READY. Full report: `etcd-sync preflight --for failover`",
            "warn  clocks: a clock is off -> fix it",
            "warn  machines: the Machines of the standby cannot be checked, because the",
            "      address of its API server is not set -> as above",
        ];
        let text = readiness_text(Command::Failover, &findings, &[], Palette::PLAIN);
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn failed_check_accepted_by_the_operator_is_shown_as_a_warning() {
        let text = |check: Check, accepted: &[String]| {
            readiness_text(Command::Switchover, &[finding(check, Level::Fail, "broken")], accepted, Palette::PLAIN)
        };
        let failed = "NOT READY. FAILED: lag. Full report: `etcd-sync preflight`\nFAIL  lag: broken -> fix it\n";
        assert_eq!(text(Check::Lag, &[]), failed);
        let accepted = "READY. Full report: `etcd-sync preflight`\nwarn  lag: broken -> fix it\n";
        assert_eq!(text(Check::Lag, &["lag".into()]), accepted);
        assert!(text(Check::Comparison, &["check".into()]).starts_with("READY, BUT UNCHECKED."));
    }
}
