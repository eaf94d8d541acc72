//! Enumerates the facts of a promotion, and everything that an operator can accept.

use super::*;

fn all_risks() -> Vec<Risks> {
    let text = || "x".to_owned();
    let serving = [Alive::Etcd, Alive::RecordedEtcd(text()), Alive::Api(text()), Alive::Receiving, Alive::Observed];
    let alive = serving.into_iter().chain([Alive::Unknown(text()), Alive::Responding(text())]).map(Some).chain([None]);
    let reasons = [
        None,
        Some(UncheckedReason::NoComparison),
        Some(UncheckedReason::Unexamined(1)),
        Some(UncheckedReason::TooOld),
        Some(UncheckedReason::HistoryIncomplete),
    ];
    let mut all = Vec::new();
    for alive in alive {
        for phase in [Phase::FirstSync, Phase::Resync, Phase::Streaming] {
            for unchecked in &reasons {
                for (missed, repairable) in [(0, 0), (0, 2), (1, 0), (1, 2)] {
                    all.extend([0, 1].map(|mismatched| Risks {
                        alive: alive.clone(),
                        phase,
                        unchecked: unchecked.clone(),
                        missed,
                        repairable,
                        mismatched,
                    }));
                }
            }
        }
    }
    all
}

fn all_consents() -> Vec<Consent> {
    let mut all = Vec::new();
    for phrase in [None, Some("yes"), Some(SERVES_NOTHING), Some(LOSE_ITS_WRITES)] {
        for unchecked in [false, true] {
            for missed in [None, Some(1), Some(2), Some(3), Some(4)] {
                let despite = Despite::of_phrase(phrase);
                all.extend([None, Some(1), Some(2)].map(|mismatched| Consent {
                    despite,
                    unchecked,
                    missed,
                    mismatched,
                }));
            }
        }
    }
    all
}

fn promotions() -> impl Iterator<Item = (Risks, Consent)> {
    let combine = |risks: Risks| all_consents().into_iter().map(move |consent| (risks.clone(), consent));
    all_risks().into_iter().flat_map(combine).filter(|(risks, consent)| risks.decide(*consent).is_ok())
}

#[test]
fn no_promotion_makes_a_second_primary_unless_that_was_accepted() {
    for (risks, consent) in promotions() {
        let is_accepted = match &risks.alive {
            None => true,
            Some(Alive::Unknown(_) | Alive::Responding(_)) => consent.despite != Despite::Silence,
            Some(_) => consent.despite == Despite::Serving,
        };
        assert!(is_accepted, "{risks:?} {consent:?}");
    }
}

#[test]
fn no_promotion_has_a_loss_that_nobody_accepted() {
    for (risks, consent) in promotions() {
        let case = format!("{risks:?} {consent:?}");
        assert_ne!(risks.phase, Phase::FirstSync, "{case}");
        assert!(consent.unchecked || (risks.phase == Phase::Streaming && risks.unchecked.is_none()), "{case}");
        let at_stake = risks.missed + if risks.may_lose_repairable(consent) { risks.repairable } else { 0 };
        assert!(at_stake == 0 || consent.missed == Some(at_stake), "{case}");
        assert!(risks.mismatched == 0 || consent.mismatched == Some(risks.mismatched), "{case}");
    }
}

#[test]
fn only_an_unfinished_first_sync_is_a_dead_end() {
    for risks in all_risks() {
        let can_promote = all_consents().into_iter().any(|consent| risks.decide(consent).is_ok());
        assert_eq!(can_promote, risks.phase != Phase::FirstSync, "{risks:?}");
    }
}

#[test]
fn repairable_keys_need_no_consent() {
    assert_eq!(Risks { repairable: 2, ..Risks::of_primary(None) }.decide(Consent::default()), Ok(()));
}

#[test]
fn strongest_evidence_that_the_primary_is_up_wins() {
    let text = || "x".to_owned();
    let ranked = [
        Alive::Responding(text()),
        Alive::Unknown(text()),
        Alive::Observed,
        Alive::Receiving,
        Alive::Api(text()),
        Alive::Etcd,
    ];
    assert!(ranked.is_sorted());
}
