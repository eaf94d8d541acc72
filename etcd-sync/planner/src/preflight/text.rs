//! Findings for people, on a terminal of 80 columns.

use common_text::{count, wrap};

use super::{Check, Finding, Level, worst};

/// Where the text begins: behind the level and the name of the check.
const INDENT: &str = "                     ";

/// The findings one below the other, in their order, each with its remedy; the last line sums up.
pub fn text(findings: &[Finding]) -> String {
    rows(findings.iter()) + &summary(findings)
}

/// The same for somebody in a hurry: the verdict, what the last comparison found, and what is at `least` so bad. What only says that the
/// primary is silent is skipped, and what fails of the checks `accepted` is a warning. `whole` is the command that shows all.
pub fn brief(findings: &[Finding], least: Level, accepted: &[String], whole: &str) -> String {
    let is_accepted = |finding: &Finding| accepted.iter().any(|name| name == finding.check.name());
    let told = findings.iter().filter(|finding| !finding.is_silence).cloned().map(|finding| match finding.level {
        Level::Fail if is_accepted(&finding) => Finding { level: Level::Warn, ..finding },
        _ => finding,
    });
    let told: Vec<Finding> = told.collect();
    let is_shown = |finding: &&Finding| finding.level >= least || finding.check == Check::Comparison;
    let shown: Vec<&Finding> = told.iter().filter(is_shown).collect();
    let unchecked = told.iter().any(|finding| finding.check == Check::Comparison && finding.level > Level::Pass);
    let ready = match worst(&told) {
        Level::Fail => "NOT READY",
        _ if unchecked => "READY, BUT UNCHECKED",
        _ => "READY",
    };
    let others = count((findings.len() - shown.len()) as u64, "other finding");
    let verdict = format!("{ready}. {} `{whole}` shows {others}.", summary(&told).trim().replace('\n', " "));
    wrap(&verdict, "", "") + &rows(shown.into_iter())
}

fn rows<'a>(findings: impl Iterator<Item = &'a Finding>) -> String {
    let mut text = String::new();
    for finding in findings {
        let level = match finding.level {
            Level::Fail => "FAIL",
            other => other.name(),
        };
        let head = format!("{level}  {:13}  ", finding.check.name());
        text += &wrap(&finding.evidence, &head, INDENT);
        if let Some(fix) = &finding.fix {
            text += &wrap(&format!("-> {fix}"), INDENT, INDENT);
        }
    }
    text
}

fn summary(findings: &[Finding]) -> String {
    let named = |level: Level| {
        let mut names: Vec<&str> =
            findings.iter().filter(|finding| finding.level == level).map(|finding| finding.check.name()).collect();
        names.dedup();
        names
    };
    let (failed, mut warned) = (named(Level::Fail), named(Level::Warn));
    warned.retain(|name| !failed.contains(name));
    let mut text = String::from("\n");
    match worst(findings) {
        Level::Pass => text.push_str("Everything passed.\n"),
        Level::Warn => text += &wrap(&format!("Nothing failed. Read before you go on: {}.", warned.join(", ")), "", ""),
        Level::Fail => {
            text += &wrap(&format!("FAILED: {}. Do not go on before that is fixed.", failed.join(", ")), "", "");
            if !warned.is_empty() {
                text += &wrap(&format!("Also read: {}.", warned.join(", ")), "", "");
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use common_text::WIDTH;

    use super::*;

    #[test]
    fn lines_end_before_the_terminal_does() {
        let key = format!("/registry/configmaps/team-a/{}", "x".repeat(80));
        let findings = [
            Finding::pass(Check::Role, "the standby is the standby"),
            Finding::warn(
                Check::Headroom,
                "the primary's history reaches only 12 seconds back, which is less than the minute asked for",
                "look at the lag",
            ),
            Finding::fail(Check::Comparison, format!("1 key is missed: {key}"), "do not switch"),
        ];
        let text = text(&findings);
        let expected = format!(
            "\
pass  role           the standby is the standby
warn  headroom       the primary's history reaches only 12 seconds back, which
                     is less than the minute asked for
                     -> look at the lag
FAIL  check          1 key is missed:
                     {key}
                     -> do not switch

FAILED: check. Do not go on before that is fixed.
Also read: headroom.
"
        );
        assert_eq!(text, expected);
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH || line.contains(&key)));
    }

    #[test]
    fn the_verdict_comes_first_and_silence_is_skipped() {
        let silent = Finding { is_silence: true, ..Finding::warn(Check::Lag, "it cannot be measured: refused", "x") };
        let findings = [
            Finding::pass(Check::Comparison, "nothing is missed"),
            silent,
            Finding::pass(Check::Role, "the standby is the standby"),
            Finding::warn(Check::Clocks, "they differ", "use NTP"),
        ];
        let expected = "\
READY. Nothing failed. Read before you go on: clocks. `etcd-sync preflight`
shows 3 other findings.
pass  check          nothing is missed
";
        assert_eq!(brief(&findings, Level::Fail, &[], "etcd-sync preflight"), expected);
        let failed = [Finding::fail(Check::Comparison, "1 key is missed", "do not switch")];
        assert!(brief(&failed, Level::Warn, &[], "x").starts_with("NOT READY. FAILED: check."));
        assert!(brief(&failed, Level::Warn, &["check".to_owned()], "x").starts_with("READY, BUT UNCHECKED. Nothing"));
    }

    #[test]
    fn the_last_line_sums_up() {
        assert!(text(&[Finding::pass(Check::Role, "x")]).ends_with("\nEverything passed.\n"));
        assert!(text(&[Finding::warn(Check::Role, "x", "y")]).ends_with("Read before you go on: role.\n"));
    }
}
