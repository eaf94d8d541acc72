//! Enumerates the answers to the questions about a promotion.

use etcd_sync_core::link::state::Phase;
use etcd_sync_model::promotion::{Alive, UncheckedReason};

use super::*;

/// Decides as the runner does, and gives the `script`'s answers in turn. Also returns the words that were typed.
fn run(risks: &Risks, flags: Consent, script: &[Answer]) -> (Result<Consent, Unaccepted>, Vec<String>) {
    let mut answers = Answers::default();
    let mut script = script.iter();
    let mut typed = Vec::new();
    loop {
        match obtain_consent(risks, flags, &answers, &mut Vec::new(), |_| String::new()) {
            Ok(decided) => return (decided, typed),
            Err(Stop::Ask(question)) => {
                let answer = script.next().expect("there are at most four questions");
                typed.extend((*answer == Answer::Yes).then(|| question.expected.clone()));
                answers.add(question, answer.clone());
            }
            Err(Stop::Error(error)) => panic!("{error}"),
        }
    }
}

fn all_risks() -> Vec<Risks> {
    let mut all = Vec::new();
    for alive in [None, Some(Alive::Responding("x".into())), Some(Alive::Observed)] {
        for phase in [Phase::FirstSync, Phase::Resync, Phase::Streaming] {
            for unchecked in [None, Some(UncheckedReason::TooOld)] {
                all.extend([(0, 0), (0, 2), (3, 0), (3, 2)].map(|(missed, mismatched)| Risks {
                    alive: alive.clone(),
                    phase,
                    unchecked: unchecked.clone(),
                    missed,
                    repairable: 1,
                    mismatched,
                }));
            }
        }
    }
    all
}

#[test]
fn without_flags_each_risk_needs_its_own_typed_answer() {
    let choices = [Answer::Yes, Answer::No(Unconfirmed::NoTerminal), Answer::Unattended];
    for risks in all_risks() {
        let needed = [
            risks.alive.as_ref().map(|_| SERVES_NOTHING),
            risks.unchecked.as_ref().map(|_| "unchecked"),
            (risks.missed > 0).then_some("3"),
            (risks.mismatched > 0).then_some("2"),
        ];
        let needed = Vec::from_iter(needed.into_iter().flatten());
        let can_be_answered = risks.phase == Phase::Streaming && risks.alive != Some(Alive::Observed);
        for number in 0..81 {
            let script = [number % 3, number / 3 % 3, number / 9 % 3, number / 27].map(|index| choices[index].clone());
            let (decided, typed) = run(&risks, Consent::default(), &script);
            assert_eq!(decided.is_ok(), can_be_answered && typed == needed, "{risks:?} {script:?}");
        }
    }
}

#[test]
fn dry_run_stops_at_a_known_loss() {
    let script = [Answer::DryRun, Answer::DryRun, Answer::DryRun, Answer::DryRun];
    for risks in all_risks().into_iter().filter(|risks| risks.phase == Phase::Streaming) {
        let expected = risks.missed + risks.mismatched == 0 && risks.alive != Some(Alive::Observed);
        assert_eq!(run(&risks, Consent::default(), &script).0.is_ok(), expected, "{risks:?}");
    }
}

#[test]
fn following_each_refusal_ends_with_a_promotion() {
    let unattended = [Answer::Unattended];
    for risks in all_risks().into_iter().filter(|risks| risks.phase != Phase::FirstSync) {
        let mut flags = Consent::default();
        for _ in 0..4 {
            let Err(refusal) = run(&risks, flags, &unattended).0 else { break };
            let text = refusal.text(&Site::default());
            if let Some((_, phrase)) = text.split_once("--despite-live-primary ") {
                flags.despite = Despite::of_phrase(Some(phrase.trim_matches('"')));
            }
            flags.unchecked |= text.ends_with("--accept-unchecked");
            let number_after = |words: &str| text.split_once(words).and_then(|(_, number)| number.parse::<u64>().ok());
            flags.missed = flags.missed.or(number_after("keys missed: "));
            flags.mismatched = number_after("--accept-mismatched ");
        }
        assert_eq!(run(&risks, flags, &unattended).0, Ok(flags), "{risks:?}");
    }
}
