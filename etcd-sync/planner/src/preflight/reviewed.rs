//! Warnings that the operator has reviewed (`--reviewed`).

use super::{Check, Finding, Level};

/// Lets the warnings pass that an entry `CHECK` or `CHECK:TEXT` names. Failures stay. An entry that names no check gets a warning.
pub fn apply_reviews(findings: &mut Vec<Finding>, reviewed: &[String]) {
    for entry in reviewed {
        let (name, text) = entry.split_once(':').unwrap_or((entry, ""));
        let Some(check) = Check::ALL.into_iter().find(|check| check.name() == name.trim()) else {
            let evidence = format!("--reviewed {entry} has no effect: no check has this name");
            findings.push(Finding::warn(
                Check::Rules,
                evidence,
                "start the value with the name of a check, as `etcd-sync preflight` shows it",
            ));
            continue;
        };
        let is_named = |finding: &Finding| finding.check == check && has_words(&finding.evidence, text.trim());
        for finding in findings.iter_mut().filter(|finding| finding.level == Level::Warn && is_named(finding)) {
            *finding = Finding::pass(check, format!("reviewed: {}", finding.evidence));
        }
    }
}

/// Whether `text` contains `part`, and not as the start or the end of a longer name.
fn has_words(text: &str, part: &str) -> bool {
    let in_name = |character: char| character.is_alphanumeric() || matches!(character, '-' | '_');
    text.match_indices(part).any(|(at, _)| {
        let joins_before = part.starts_with(in_name) && text[..at].ends_with(in_name);
        let joins_after = part.ends_with(in_name) && text[at + part.len()..].starts_with(in_name);
        !joins_before && !joins_after
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_warning_passes() {
        let mut findings = vec![
            Finding::warn(Check::Outside, "widgets have no profile", "add one"),
            Finding::warn(Check::Outside, "fancywidgets have no profile", "add one"),
            Finding::fail(Check::Quota, "it is full", "make room"),
        ];
        apply_reviews(&mut findings, &["outside: widgets", "quota", "outsid"].map(str::to_owned));
        let levels: Vec<Level> = findings.iter().map(|finding| finding.level).collect();
        assert_eq!(levels, [Level::Pass, Level::Warn, Level::Fail, Level::Warn]);
    }
}
