//! Decides whether a switchover or failover may proceed, needs a confirmation, or is refused.

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::findings::{Check, Finding, Level};
use etcd_sync_model::journal::{Details, StepOutcome};

use super::refusal::SwitchRefusal;
use super::{MissingKeys, MissingKeysRefusal};
use crate::checks::liveness::evidence::{Alive, LOSE_ITS_WRITES, SERVES_NOTHING};
use crate::checks::unchecked::{UncheckedReason, last_comparison};
use crate::output::site::Site;

/// Whether the operator must confirm at a prompt before the run starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    NotNeeded,
    Needed,
}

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

/// Refuses a failover during the first sync, and during a resync without `--accept-unchecked`.
pub fn check_phase(phase: Phase, accept_unchecked: bool) -> Result<(), SwitchRefusal> {
    match phase {
        Phase::FirstSync => Err(SwitchRefusal::FirstSync),
        Phase::Resync if !accept_unchecked => Err(SwitchRefusal::Resync),
        Phase::Resync | Phase::Streaming => Ok(()),
    }
}

/// Refuses a failover if the primary serves, or if it may serve and `--yes` rules out a prompt. `phrase` is the value
/// of `--despite-live-primary`.
pub fn check_primary_down(
    primary: Site,
    alive: Option<&Alive>,
    phrase: Option<&str>,
    yes: bool,
) -> Result<Confirmation, SwitchRefusal> {
    match alive {
        None => Ok(Confirmation::NotNeeded),
        Some(_) if phrase == Some(LOSE_ITS_WRITES) => Ok(Confirmation::NotNeeded),
        Some(alive) if alive.serves() => Err(SwitchRefusal::Alive { alive: alive.clone(), primary }),
        Some(_) if phrase == Some(SERVES_NOTHING) => Ok(Confirmation::NotNeeded),
        Some(alive) if yes => Err(SwitchRefusal::PerhapsAlive { alive: alive.clone() }),
        Some(_) => Ok(Confirmation::Needed),
    }
}

/// Refuses the promotion if the primary has returned. `accepted` means that the operator confirmed that the responding
/// primary serves no users.
pub fn check_primary_still_down(primary: Site, alive: Option<Alive>, accepted: bool) -> Result<(), SwitchRefusal> {
    match alive {
        Some(alive) if alive.serves() || !accepted => Err(SwitchRefusal::AliveAgain { alive, primary }),
        _ => Ok(()),
    }
}

/// Refuses the promotion unless the standby still streams and has applied the compared revision.
pub fn check_drained(checkpoint: &Checkpoint, compared: PrimaryRevision) -> Result<(), SwitchRefusal> {
    let drained = checkpoint.phase == Phase::Streaming && checkpoint.offset == 0 && checkpoint.revision >= compared;
    if drained { Ok(()) } else { Err(SwitchRefusal::ResyncStarted) }
}

/// Requires `--accept-unchecked` or a confirmation if missing keys cannot be ruled out. `--yes` rules out a prompt.
pub fn confirm_unchecked(
    unknown: Option<&UncheckedReason>,
    accepted: bool,
    yes: bool,
) -> Result<Confirmation, SwitchRefusal> {
    match unknown {
        Some(unknown) if !accepted && yes => Err(SwitchRefusal::Unchecked { unknown: unknown.clone() }),
        Some(_) if !accepted => Ok(Confirmation::Needed),
        _ => Ok(Confirmation::NotNeeded),
    }
}

/// Requires an approval for a failover with missing keys. `accepted` is the value of `--accept-missing`, and `checks`
/// is that of `--accept`.
pub fn confirm_missing(
    missing: &MissingKeys,
    accepted: Option<u64>,
    checks: &[String],
    yes: bool,
) -> Result<Confirmation, SwitchRefusal> {
    let reason_text = match accepted {
        Some(accepted) if accepted == missing.missed => return Ok(Confirmation::NotNeeded),
        Some(accepted) => MissingKeysRefusal::OtherNumber(accepted),
        None if checks.iter().any(|name| name == Check::Comparison.name()) => {
            MissingKeysRefusal::NotCovered(missing.missed)
        }
        None if yes => MissingKeysRefusal::NotAccepted,
        None => return Ok(Confirmation::Needed),
    };
    Err(SwitchRefusal::Missed { missing: Box::new(missing.clone()), why: reason_text })
}

/// Refuses the run if a check failed that `accepted` does not name. [`confirm_missing`] handles missing keys.
pub fn check_findings(findings: &[Finding], accepted: &[String]) -> Result<(), SwitchRefusal> {
    if let Some(unknown) = accepted.iter().find(|name| Check::ALL.iter().all(|check| check.name() != *name)) {
        let known: Vec<&str> = Check::ALL.iter().map(|check| check.name()).collect();
        return Err(SwitchRefusal::UnknownCheck { name: unknown.clone(), known: known.join(", ") });
    }
    let failed = findings.iter().filter(|finding| finding.level == Level::Fail && finding.check != Check::Comparison);
    let mut failed: Vec<&'static str> = failed.map(|finding| finding.check.name()).collect();
    // `--accept` cannot override the check `role`, which reports a wrong role or history.
    failed.retain(|name| *name == Check::Role.name() || !accepted.iter().any(|accepted| accepted == name));
    failed.dedup();
    let acceptable = !failed.contains(&Check::Role.name());
    if failed.is_empty() { Ok(()) } else { Err(SwitchRefusal::Preflight { failed, acceptable }) }
}

/// Whether `accepted`, the number given with `--accept-mismatched`, is the number of values that differ.
pub fn accepts_mismatched(compared: &Compared, accepted: Option<u64>) -> bool {
    last_comparison(compared).is_some_and(|comparison| accepted == Some(comparison.mismatched))
}

/// Like [`check_findings`]. If values differ, the refusal quotes that finding, because its text tells the operator
/// about `--accept-mismatched`.
pub fn check_failover_findings(findings: &[Finding], accepted: &[String]) -> Result<(), SwitchRefusal> {
    let values = findings.iter().find(|finding| finding.check == Check::Values && finding.level == Level::Fail);
    match (check_findings(findings, accepted), values) {
        (Err(SwitchRefusal::Preflight { failed, .. }), Some(finding)) if failed.contains(&Check::Values.name()) => {
            Err(SwitchRefusal::Comparison { finding: finding.text() })
        }
        (decision, _) => decision,
    }
}

/// Like [`check_findings`], but also refuses missing keys and different values. The caller removes the findings that
/// `--accept-mismatched` covers.
pub fn check_switchover_findings(findings: &[Finding], accepted: &[String]) -> Result<(), SwitchRefusal> {
    let is_compared = |finding: &&Finding| matches!(finding.check, Check::Comparison | Check::Values);
    if let Some(finding) = findings.iter().filter(is_compared).find(|finding| finding.level == Level::Fail) {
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
        let mut names: Vec<String> = findings_at_level(level)
            .filter(|finding| !is_skipped(finding))
            .map(|finding| finding.check.name().to_owned())
            .collect();
        names.dedup();
        names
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
    use common_text::UnixMs;
    use etcd_sync_model::findings::comparison::{Comparison, LastComparison};

    use super::*;
    use crate::checks::unchecked::unchecked_reason;

    fn finding(check: Check, level: Level) -> Finding {
        Finding::new(check, level, "seen", None)
    }

    fn missing(missed: u64) -> MissingKeys {
        MissingKeys { missed, missed_keys: vec!["/a".into()], seen_ms: None, doomed: Vec::new(), unreadable: 0 }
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
    fn first_sync_blocks_promotion_and_resync_needs_a_flag() {
        for accepted in [false, true] {
            assert_eq!(check_phase(Phase::FirstSync, accepted), Err(SwitchRefusal::FirstSync));
            assert_eq!(check_phase(Phase::Streaming, accepted), Ok(()));
        }
        assert_eq!(
            (check_phase(Phase::Resync, false), check_phase(Phase::Resync, true)),
            (Err(SwitchRefusal::Resync), Ok(()))
        );
    }

    fn site() -> Site {
        Site::new(Some("site-a"))
    }

    #[test]
    fn failover_confirmation_phrase_depends_on_whether_the_primary_accepts_writes() {
        let refused =
            |alive: &Alive, phrase, yes| check_primary_down(site(), Some(alive), phrase, yes).unwrap_err().to_string();
        assert_eq!(check_primary_down(site(), None, None, true), Ok(Confirmation::NotNeeded));
        for serves in [Alive::Etcd, Alive::Api("x".into()), Alive::Receiving] {
            assert_eq!(
                check_primary_down(site(), Some(&serves), Some(LOSE_ITS_WRITES), true),
                Ok(Confirmation::NotNeeded)
            );
            let text = refused(&serves, Some(SERVES_NOTHING), false);
            assert!(
                text.contains("etcd-sync switchover`, or stop site-a") && text.contains("\"lose its writes\""),
                "{text}"
            );
        }
        for perhaps in [Alive::Unknown("x".into()), Alive::Responding("x".into())] {
            assert_eq!(check_primary_down(site(), Some(&perhaps), None, false), Ok(Confirmation::Needed));
            assert_eq!(
                check_primary_down(site(), Some(&perhaps), Some(SERVES_NOTHING), true),
                Ok(Confirmation::NotNeeded)
            );
            assert!(refused(&perhaps, None, true).contains("\"it serves nothing\""));
        }
    }

    #[test]
    fn serving_primary_blocks_promotion_despite_earlier_confirmation() {
        let unknown = || Some(Alive::Unknown("x".into()));
        assert_eq!(
            (check_primary_still_down(site(), None, false), check_primary_still_down(site(), unknown(), true)),
            (Ok(()), Ok(()))
        );
        for (alive, accepted) in [(unknown(), false), (Some(Alive::Receiving), true), (Some(Alive::Etcd), true)] {
            let text = check_primary_still_down(site(), alive, accepted).unwrap_err().to_string();
            assert!(text.contains("Stop site-a") && text.contains("journal --abandon"), "{text}");
        }
    }

    #[test]
    fn failover_needs_confirmation_if_last_comparison_is_old_or_incomplete() {
        let last = |comparison| Compared::Failed { why: "gone".into(), last: LastComparison::Available(comparison) };
        let ended = |ended_ms| Comparison { ended_ms: Some(ended_ms), ..Comparison::default() };
        assert_eq!(
            unchecked_reason(&Compared::Failed { why: "gone".into(), last: LastComparison::NoMonitor }, None),
            Some(UncheckedReason::NoComparison)
        );
        assert_eq!(
            unchecked_reason(&last(Comparison { unproved: 3, ..ended(UnixMs::ZERO) }), None),
            Some(UncheckedReason::Unexamined(3))
        );
        assert_eq!(
            (
                unchecked_reason(&last(ended(UnixMs(1))), None),
                unchecked_reason(&last(ended(UnixMs(1))), Some(UnixMs(900_001)))
            ),
            (None, None)
        );
        assert_eq!(unchecked_reason(&last(ended(UnixMs(1))), Some(UnixMs(900_002))), Some(UncheckedReason::TooOld));
        assert_eq!(unchecked_reason(&Compared::Now(Comparison::default()), Some(UnixMs::MAX)), None);
        assert_eq!(confirm_unchecked(None, false, true), Ok(Confirmation::NotNeeded));
        assert_eq!(confirm_unchecked(Some(&UncheckedReason::TooOld), true, true), Ok(Confirmation::NotNeeded));
        assert_eq!(confirm_unchecked(Some(&UncheckedReason::TooOld), false, false), Ok(Confirmation::Needed));
        assert!(matches!(
            confirm_unchecked(Some(&UncheckedReason::TooOld), false, true),
            Err(SwitchRefusal::Unchecked { .. })
        ));
    }

    #[test]
    fn accept_missing_must_equal_the_number_of_missing_keys() {
        let accept = ["check".to_owned()];
        assert_eq!(confirm_missing(&missing(3), Some(3), &[], true), Ok(Confirmation::NotNeeded));
        assert_eq!(confirm_missing(&missing(3), None, &[], false), Ok(Confirmation::Needed));
        for (accepted, checks, yes, expected) in [
            (Some(2), &[][..], false, "keys missed: 3, but --accept-missing is 2"),
            (None, &accept[..], false, "keys missed: 3. --accept does not cover missed keys; pass --accept-missing 3"),
            (None, &[][..], true, "keys missed: 3"),
        ] {
            assert_eq!(confirm_missing(&missing(3), accepted, checks, yes).unwrap_err().to_string(), expected);
        }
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
