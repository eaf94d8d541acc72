//! Renders findings for a terminal of 80 columns.

use std::collections::BTreeSet;

use common_text::style::{Palette, Tone};
use common_text::{count, wrap};
use etcd_sync_model::findings::{Check, Finding, Level, check_names, worst};

use super::text::paragraph;

/// The width of the level and check columns.
const INDENT: &str = "                     ";

/// Lists the findings with their remedies, followed by a summary.
pub fn text(findings: &[Finding], palette: Palette) -> String {
    format!("{}\n{}", rows(findings, palette), summary(findings, palette))
}

/// Lists the findings that need action, and counts the checks that have passed. [`summary`] follows it.
pub fn open_rows(findings: &[Finding], palette: Palette) -> String {
    let open = Vec::from_iter(findings.iter().filter(|finding| finding.level != Level::Pass).cloned());
    let is_clear = |check: &Check| open.iter().all(|finding| finding.check != *check);
    let passed: BTreeSet<Check> = findings.iter().map(|finding| finding.check).filter(is_clear).collect();
    rows(&open, palette) + &format!("{} passed (--verbose lists them).\n", count(passed.len() as u64, "check"))
}

pub fn rows(findings: &[Finding], palette: Palette) -> String {
    let mut text = String::new();
    for finding in findings {
        let level = match finding.level {
            Level::Fail => "FAIL",
            other => other.name(),
        };
        let head = format!("{}  {:13}  ", palette.paint(finding.level.tone(), level), finding.check.name());
        text += &wrap(&finding.evidence, &head, INDENT);
        if let Some(fix) = &finding.fix {
            text += &wrap(&format!("-> {fix}"), INDENT, INDENT);
        }
    }
    text
}

/// The verdict, with the names of the checks that did not pass.
pub fn summary(findings: &[Finding], palette: Palette) -> String {
    let names_at_level = |level: Level| check_names(findings.iter().filter(|finding| finding.level == level));
    let failed = names_at_level(Level::Fail);
    let mut warned = names_at_level(Level::Warn);
    warned.retain(|name| !failed.contains(name));
    let mut text = String::new();
    match worst(findings) {
        Level::Pass => text += &format!("{}.\n", palette.paint(Tone::Good, "Everything passed")),
        Level::Warn => text += &paragraph(&format!("Nothing failed. Warnings: {}.", warned.join(", "))),
        Level::Fail => {
            let label = palette.paint(Tone::Bad, "FAILED");
            text += &paragraph(&format!("{label}: {}. Fix this before you continue.", failed.join(", ")));
            if !warned.is_empty() {
                text += &paragraph(&format!("Warnings: {}.", warned.join(", ")));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use common_text::WIDTH;
    use etcd_sync_model::findings::{Check, WarningId};

    use super::*;

    #[test]
    fn findings_wrap_at_the_terminal_width() {
        let key = format!("/registry/configmaps/team-a/{}", "x".repeat(80));
        let findings = [
            Finding::pass(Check::Role, "the standby is the standby"),
            Finding::warn(
                Check::Headroom,
                WarningId::LowHeadroom.about(&[]),
                "the primary's history reaches only 12 seconds back, which is less than the minute asked for",
                "look at the lag",
            ),
            Finding::fail(Check::Comparison, format!("1 key is missed: {key}"), "do not switch"),
        ];
        let text = text(&findings, Palette::PLAIN);
        let expected = format!(
            "\
pass  role           the standby is the standby
warn  headroom       the primary's history reaches only 12 seconds back, which
                     is less than the minute asked for
                     -> look at the lag
FAIL  check          1 key is missed:
                     {key}
                     -> do not switch

FAILED: check. Fix this before you continue.
Warnings: headroom.
"
        );
        assert_eq!(text, expected);
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH || line.contains(&key)));
    }

    #[test]
    fn last_line_summarizes_the_findings() {
        assert!(text(&[Finding::pass(Check::Role, "x")], Palette::PLAIN).ends_with("\nEverything passed.\n"));
        assert!(
            text(&[Finding::warn(Check::Role, WarningId::PrimaryDown.about(&[]), "x", "y")], Palette::PLAIN)
                .ends_with("Nothing failed. Warnings: role.\n")
        );
    }
}
