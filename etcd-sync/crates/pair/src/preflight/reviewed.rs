//! Applies `--reviewed` to the findings.

use etcd_sync_model::findings::{Check, Finding, Level, Warning, WarningId};

/// Turns the warnings that an entry `CHECK[:ID][:SUBJECT]` selects into passes. Failures cannot be reviewed. An entry
/// that names no check causes a warning.
pub fn apply_reviews(findings: &mut Vec<Finding>, reviewed: &[String]) {
    for entry in reviewed {
        let (name, selector) = entry.split_once(':').unwrap_or((entry, ""));
        let Some(check) = Check::ALL.into_iter().find(|check| check.name() == name.trim()) else {
            let evidence = format!("--reviewed {entry} has no effect: no check has this name");
            let warning = WarningId::UnknownCheck.about(&[&entry]);
            let fix = "start the value with the name of a check, as `etcd-sync preflight` shows it";
            findings.push(Finding::warn(Check::Rules, warning, evidence, fix));
            continue;
        };
        let is_named = |finding: &Finding| {
            finding.check == check && finding.warning.as_ref().is_some_and(|warning| selects(selector.trim(), warning))
        };
        for finding in findings.iter_mut().filter(|finding| finding.level == Level::Warn && is_named(finding)) {
            *finding = Finding::pass(check, format!("reviewed: {}", finding.evidence));
        }
    }
}

/// Whether an entry of `--reviewed` selects a warning of this check.
pub fn is_reviewed(reviewed: &[String], check: Check, warning: &Warning) -> bool {
    reviewed.iter().any(|entry| {
        let (name, selector) = entry.split_once(':').unwrap_or((entry, ""));
        name.trim() == check.name() && selects(selector.trim(), warning)
    })
}

fn selects(selector: &str, warning: &Warning) -> bool {
    let (id, after_id) = selector.split_once(':').unwrap_or((selector, ""));
    let subject = if id.trim() == warning.id.name() { after_id.trim() } else { selector };
    subject.is_empty() || warning.subjects.iter().any(|candidate| has_words(candidate, subject))
}

/// Whether `text` contains `part` at word boundaries.
fn has_words(text: &str, part: &str) -> bool {
    let is_name_char = |character: char| character.is_alphanumeric() || matches!(character, '-' | '_');
    text.match_indices(part).any(|(at, _)| {
        let joins_before = part.starts_with(is_name_char) && text[..at].ends_with(is_name_char);
        let joins_after = part.ends_with(is_name_char) && text[at + part.len()..].starts_with(is_name_char);
        !joins_before && !joins_after
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn review_suppresses_only_the_matching_warning() {
        let mut findings = vec![
            Finding::warn(
                Check::Outside,
                WarningId::NoProfile.about(&[&"widgets"]),
                "widgets have no profile",
                "add one",
            ),
            Finding::warn(
                Check::Outside,
                WarningId::NoProfile.about(&[&"fancywidgets"]),
                "fancywidgets have no profile",
                "add one",
            ),
            Finding::fail(Check::Quota, "it is full", "make room"),
        ];
        apply_reviews(&mut findings, &["outside: widgets", "quota", "outsid"].map(str::to_owned));
        let levels: Vec<Level> = findings.iter().map(|finding| finding.level).collect();
        assert_eq!(levels, [Level::Pass, Level::Warn, Level::Fail, Level::Warn]);
    }

    #[test]
    fn selector_matches_warnings_by_id_or_subject() {
        let warning = WarningId::NoProfile.about(&[&"widgets.acme.io"]);
        for selector in ["", "no-profile", "acme.io", "no-profile:widgets.acme.io"] {
            assert!(selects(selector, &warning), "{selector}");
        }
        for selector in
            ["live-copies", "live-copies:widgets", "no-profile:gadgets", "acme.io have no profile", "no prof"]
        {
            assert!(!selects(selector, &warning), "{selector}");
        }
    }
}
