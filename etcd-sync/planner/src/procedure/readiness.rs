//! The preflight result that a failover or a switchover shows before it asks for confirmation.

use common_text::style::{Palette, width};
use common_text::{WIDTH, wrap};
use etcd_sync_state::findings::{Check, Finding, Level};
use etcd_sync_state::journal::Command;

use super::verdict::{Verdict, effective_level};

/// The indentation of a finding's text.
const INDENT: &str = "                     ";

/// The maximum number of extra bytes to cut, so that a truncated warning ends at a clause boundary.
const EXTRA_CUT_BYTES_MAX: usize = 16;

/// Renders the overall result, followed by the findings.
pub fn readiness_text(command: Command, findings: &[Finding], accepted: &[String], palette: Palette) -> String {
    let verdict = Verdict::of(findings, accepted).text(palette);
    let purpose = if command == Command::Failover { " --for failover" } else { "" };
    wrap(&format!("{verdict} Full report: `etcd-sync preflight{purpose}`"), "", "")
        + &findings_text(command, findings, accepted, palette)
}

/// Renders the comparison and all failures. Warnings take one line each in a failover, and include their remedy in a
/// switchover. A failover omits a comparison that passed, because READY already means that no key is missing.
///
/// A failure of a check in `accepted` counts as a warning. Findings that only say that the primary is down are omitted.
pub(super) fn findings_text(command: Command, findings: &[Finding], accepted: &[String], palette: Palette) -> String {
    let mut in_full = String::new();
    let mut warnings = String::new();
    for finding in findings.iter().filter(|finding| !finding.is_expected_in_failover) {
        let level = effective_level(finding, accepted);
        let name = finding.check.name();
        let label = if level == Level::Fail { "FAIL" } else { level.name() };
        let head = format!("{}  {name:13}  ", palette.paint(level.tone(), label));
        let is_in_full = command == Command::Switchover && level == Level::Warn;
        let is_implied = command == Command::Failover && level == Level::Pass;
        if is_in_full || level == Level::Fail || (finding.check == Check::Comparison && !is_implied) {
            in_full += &wrap(&finding.evidence, &head, INDENT);
            in_full.extend(finding.fix.iter().map(|fix| wrap(&format!("-> {fix}"), INDENT, INDENT)));
        } else if level == Level::Warn {
            warnings += &one_line(&finding.evidence, &head);
        }
    }
    in_full + &warnings
}

/// Truncates a text to fit after `head`: at the end of a clause if one is near, or else at the end of a word.
fn one_line(text: &str, head: &str) -> String {
    let line = format!("{head}{}", text.split_whitespace().collect::<Vec<_>>().join(" "));
    if width(&line) <= WIDTH {
        return line + "\n";
    }
    let escapes = head.chars().count() - width(head);
    let start: String = line.chars().take(WIDTH - 1 + escapes).collect();
    let clause = [": ", "; ", ". ", ", "].into_iter().filter_map(|mark| start.rfind(mark)).max();
    let word = start.rfind(' ').filter(|end| *end > head.len());
    match clause.filter(|end| start.len() - end <= EXTRA_CUT_BYTES_MAX).or(word) {
        Some(end) => format!("{} …\n", &start[..end]),
        None => format!("{start}…\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(check: Check, level: Level, evidence: &str) -> Finding {
        Finding::new(check, level, evidence, (level > Level::Pass).then(|| "fix it".to_owned()))
    }

    #[test]
    fn each_warning_is_shown_in_one_line() {
        let long = "the Machines of the standby cannot be checked, because the address of its API server is not set";
        let findings = [
            finding(Check::Comparison, Level::Pass, "no key is missing"),
            Finding { is_expected_in_failover: true, ..finding(Check::Lag, Level::Warn, "the primary is down") },
            finding(Check::Role, Level::Pass, "standby"),
            finding(Check::Revisions, Level::Warn, "the standby's revision is lower"),
            finding(Check::Machines, Level::Warn, long),
            finding(Check::Outside, Level::Warn, &"é".repeat(100)),
        ];
        let expected = [
            "READY. Full report: `etcd-sync preflight --for failover`",
            "warn  revisions      the standby's revision is lower",
            "warn  machines       the Machines of the standby cannot be checked …",
            &format!("warn  outside        {}…", "é".repeat(58)),
        ];
        let text = readiness_text(Command::Failover, &findings, &[], Palette::PLAIN);
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
    }

    #[test]
    fn failed_check_accepted_by_the_operator_is_shown_as_a_warning() {
        let text = |check: Check, accepted: &[String]| {
            readiness_text(Command::Switchover, &[finding(check, Level::Fail, "broken")], accepted, Palette::PLAIN)
        };
        let failed = "NOT READY. FAILED: lag. Full report: `etcd-sync preflight`\nFAIL  lag            broken\n";
        assert_eq!(text(Check::Lag, &[]), format!("{failed}{INDENT}-> fix it\n"));
        let accepted = "READY. Full report: `etcd-sync preflight`\nwarn  lag            broken\n";
        assert_eq!(text(Check::Lag, &["lag".into()]), format!("{accepted}{INDENT}-> fix it\n"));
        assert!(text(Check::Comparison, &["check".into()]).starts_with("READY, BUT UNCHECKED."));
    }
}
