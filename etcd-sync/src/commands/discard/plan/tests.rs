use common_text::UnixMs;
use etcd_sync_model::journal::{Details, StepOutcome};

use super::*;
use crate::fixture::scope;
use crate::output::Refused;
use crate::switch::rejoin::plan::tests::{A, clusters, compared, original, parse, promoted, rejoining, state};
use crate::switch::rejoin::plan::{KeyClass, PairRefusal, Terms};

fn facts(found: &[KeyClass]) -> DiscardFacts {
    let state = compared(state(Terms::DISCARD, clusters(promoted(), original())), found);
    DiscardFacts { state, tally: Tally::new(scope()), abandoned_runs: Vec::new(), other_links: Vec::new() }
}

#[test]
fn discard_is_planned_only_if_the_kept_cluster_has_data() {
    let args = parse::<DiscardArgs>(&[]);
    let Decision { plan, text, next } = facts(&[KeyClass::Same { later: false }, KeyClass::OnlyOld]).decide(&args);
    assert!(matches!(next, Ok(Next::Confirm(question)) if question.expected == "discard"));
    assert!(text.concat().contains("1  to delete"), "{text:?}");
    let (_, run) = plan.work.unwrap();
    assert_eq!(Vec::from_iter(run.plan.iter().map(|planned| planned.step)), Command::Discard.steps());

    let Err(Stop::Error(error)) = facts(&[KeyClass::OnlyOld]).decide(&args).next else { panic!("not refused") };
    let refusal = error.downcast_ref::<Refused>().and_then(Refused::as_ref);
    assert!(matches!(refusal, Some(PairRefusal::KeptIsEmpty { .. })), "{error}");
}

#[test]
fn cluster_to_discard_is_selected_by_endpoint_or_id() {
    let primary = original();
    let standby = promoted();
    let select_by_name = |name| select(name, Sides { primary: &primary, standby: &standby });
    for name in ["https://b1:2379", "b1:2379", "https://B1:2379/", "b2", "178"] {
        assert_eq!(select_by_name(Some(name)), Ok(Side::Standby), "{name}");
    }
    assert_eq!(select_by_name(Some("https://a1:2379, https://a2:2379")), Ok(Side::Primary));
    for name in ["b1", "a1:2379,b1:2379", ","] {
        assert!(matches!(select_by_name(Some(name)), Err(NameRefusal::UnknownName { .. })), "{name}");
    }
    assert_eq!(select_by_name(None), Err(NameRefusal::NotNamed));
    // Through a tunnel, both clusters can have the same address, so an endpoint can be ambiguous.
    let tunnelled = Cluster { endpoints: standby.endpoints.clone(), ..original() };
    let ambiguous = select(Some("b1:2379"), Sides { primary: &tunnelled, standby: &standby });
    assert!(matches!(ambiguous, Err(NameRefusal::UnknownName { .. })));
}

#[test]
fn discard_interrupted_before_the_role_change_repeats_earlier_steps() {
    let mut run = Run::new("r2".into(), Command::Discard, "default", remaining_steps(&rejoining(A)));
    for (taken, next) in [(3, Step::StopWriters), (4, Step::ClearDemotion)] {
        run.attempt("ada", UnixMs::ZERO);
        for step in &Command::Discard.steps()[..taken] {
            run.begin(*step, UnixMs::ZERO);
            run.end(StepOutcome::done(Details::MessageOnly, String::new()), UnixMs::ZERO);
        }
        let mut resumed = run.clone();
        resumed.attempt("ada", UnixMs::ZERO);
        assert_eq!(resumed.next(), Some(next));
    }
    assert_eq!(Run::decode(&run.encode()).as_ref(), Ok(&run));
}
