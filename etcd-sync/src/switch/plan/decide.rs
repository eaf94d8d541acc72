//! The rules of a switch about the standby's role and the preflight's findings.

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::{Check, Finding, Level, check_names};
use etcd_sync_model::journal::{Details, StepOutcome};

use super::refusal::SwitchRefusal;

/// Refuses to promote a cluster that is not a standby. `promoted_by` is the run of the recorded promotion.
pub fn check_role(role: &Role, promoted_by: Option<&str>) -> Result<(), SwitchRefusal> {
    match role {
        Role::Standby => Ok(()),
        Role::None => Err(SwitchRefusal::NeverSynchronized),
        Role::Primary => Err(SwitchRefusal::IsPrimary { run: promoted_by.map(str::to_owned) }),
        Role::Demoted { token } => Err(SwitchRefusal::IsDemoted { run: token.clone() }),
        Role::Other(found) => Err(SwitchRefusal::UnknownRole { found: found.clone() }),
    }
}

/// Refuses the promotion unless the standby still streams and has applied the compared revision.
pub fn check_drained(checkpoint: &Checkpoint, compared: PrimaryRevision) -> Result<(), SwitchRefusal> {
    let drained = checkpoint.phase == Phase::Streaming && checkpoint.offset == 0 && checkpoint.revision >= compared;
    if drained { Ok(()) } else { Err(SwitchRefusal::ResyncStarted) }
}

/// Refuses the run if a check failed that `accepted` does not name. Missed keys and different values have their own flags.
pub fn check_findings(findings: &[Finding], accepted: &[String]) -> Result<(), SwitchRefusal> {
    if let Some(unknown) = accepted.iter().find(|name| Check::ALL.iter().all(|check| check.name() != *name)) {
        let known: Vec<&str> = Check::ALL.iter().map(|check| check.name()).collect();
        return Err(SwitchRefusal::UnknownCheck { name: unknown.clone(), known: known.join(", ") });
    }
    let failed = findings.iter().filter(|finding| finding.level == Level::Fail && !is_compared(finding));
    // `--accept` cannot override the check `role`, which reports a wrong role or history.
    let failed = check_names(failed.filter(|finding| finding.check == Check::Role || !finding.check.is_in(accepted)));
    if failed.is_empty() { Ok(()) } else { Err(SwitchRefusal::Preflight { failed }) }
}

fn is_compared(finding: &Finding) -> bool {
    matches!(finding.check, Check::Comparison | Check::Values)
}

/// Like [`check_findings`], but also refuses missing keys and different values. The caller removes the findings that
/// `--accept-mismatched` covers.
pub fn check_switchover_findings(findings: &[Finding], accepted: &[String]) -> Result<(), SwitchRefusal> {
    if let Some(finding) = findings.iter().find(|finding| finding.level == Level::Fail && is_compared(finding)) {
        return Err(SwitchRefusal::Comparison { finding: finding.text() });
    }
    check_findings(findings, accepted)
}

/// The outcome of the step `preflight`. `findings` is `None` if an earlier attempt ran the checks.
pub fn preflight_outcome(findings: Option<&[Finding]>) -> StepOutcome {
    let Some(findings) = findings else {
        return StepOutcome::skipped(Details::EarlierAttempt, "checked when the run started");
    };
    let findings_at_level = |level| findings.iter().filter(move |finding| finding.level == level);
    let is_skipped = |finding: &&Finding| finding.is_expected_in_failover && finding.level == Level::Warn;
    let names_at_level = |level| {
        let names = check_names(findings_at_level(level).filter(|finding| !is_skipped(finding)));
        Vec::from_iter(names.into_iter().map(str::to_owned))
    };
    let passed = findings_at_level(Level::Pass).count() as u64;
    let warnings = names_at_level(Level::Warn);
    let accepted = names_at_level(Level::Fail);
    let not_needed = findings.iter().filter(is_skipped).count() as u64;
    let mut parts = vec![format!("{passed} passed")];
    for (names, label) in [(&warnings, "warnings"), (&accepted, "failed and accepted")] {
        parts.extend((!names.is_empty()).then(|| format!("{label}: {}", names.join(", "))));
    }
    parts.extend((not_needed > 0).then(|| format!("{not_needed} not needed for a failover")));
    let message = parts.join("; ");
    let details = Details::Checked { passed, warnings, accepted, not_needed };
    if parts.len() == 1 { StepOutcome::done(details, message) } else { StepOutcome::warned(details, message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(check: Check, level: Level) -> Finding {
        Finding::new(check, level, "seen", None)
    }

    #[test]
    fn only_a_standby_may_be_promoted() {
        assert_eq!(check_role(&Role::Standby, None), Ok(()));
        assert_eq!(check_role(&Role::None, None), Err(SwitchRefusal::NeverSynchronized));
        let primary = check_role(&Role::Primary, Some("r1")).unwrap_err().to_string();
        assert!(primary.contains("(run r1)"), "{primary}");
        assert_eq!(
            check_role(&Role::Demoted { token: "r1".into() }, None),
            Err(SwitchRefusal::IsDemoted { run: "r1".into() })
        );
        assert!(matches!(check_role(&Role::Other("x".into()), None), Err(SwitchRefusal::UnknownRole { .. })));
    }

    #[test]
    fn failed_checks_must_be_accepted_by_name() {
        let findings = [finding(Check::Lag, Level::Fail), finding(Check::Comparison, Level::Fail)];
        let text = check_findings(&findings, &[]).unwrap_err().to_string();
        assert!(text.contains("Fix the cause first. To accept the risk, pass --accept"), "{text}");
        assert_eq!(check_findings(&findings, &[Check::Lag.name().to_owned()]), Ok(()));
        assert!(matches!(check_findings(&findings, &["nothing".into()]), Err(SwitchRefusal::UnknownCheck { .. })));
        let role = [finding(Check::Role, Level::Fail)];
        let text = check_findings(&role, &[Check::Role.name().to_owned()]).unwrap_err().to_string();
        assert!(!text.contains("--accept"), "{text}");
        let text = check_switchover_findings(&findings, &[]).unwrap_err().to_string();
        assert!(text.starts_with("the preflight failed (check)"), "{text}");
    }

    #[test]
    fn preflight_outcome_reports_warnings_and_accepted_failures() {
        assert_eq!(preflight_outcome(None).name(), "skipped");
        let outcome = |levels: &[Level]| {
            preflight_outcome(Some(&levels.iter().map(|level| finding(Check::Lag, *level)).collect::<Vec<_>>()))
        };
        let details = Details::Checked { passed: 1, warnings: vec![], accepted: vec![], not_needed: 0 };
        assert_eq!(outcome(&[Level::Pass]), StepOutcome::done(details, "1 passed"));
        assert_eq!(outcome(&[Level::Pass, Level::Warn]).name(), "warned");
        assert!(outcome(&[Level::Warn, Level::Fail]).message().contains("failed and accepted"));
        let silent = Finding { is_expected_in_failover: true, ..finding(Check::Role, Level::Warn) };
        let details = Details::Checked { passed: 0, warnings: vec!["lag".into()], accepted: vec![], not_needed: 1 };
        let expected = "0 passed; warnings: lag; 1 not needed for a failover";
        assert_eq!(
            preflight_outcome(Some(&[finding(Check::Lag, Level::Warn), silent])),
            StepOutcome::warned(details, expected)
        );
    }
}
