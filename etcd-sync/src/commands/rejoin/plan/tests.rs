use common_text::UnixMs;
use common_text::style::Palette;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::reclaim::{Reclaim, StoredReclaim};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::compare::check::LISTED_KEYS_MAX;
use etcd_sync_model::journal::{Details, Place, Run, State, StepOutcome, StepStatus};
use etcd_sync_model::snapshot::Candidate;
use serde_json::json;

use super::*;
use crate::output::Answer;
use crate::switch::rejoin::plan::tests::{
    A, B, C, clusters, compared, follower, original, parse, promoted, promoted_over, state, with_role,
};
use crate::switch::rejoin::plan::{
    Change, ClassifiedKey, Cluster, CompactedRange, FinalComparison, History, KeyClass, Origin, PairRefusal,
    RejoinResult, Terms, recovered_outcome,
};

const DIVERGENCE: Divergence = Divergence { revision: StandbyRevision(100), offset: 0, promoted: PrimaryRevision(50) };

fn rejoining() -> Rejoining {
    crate::switch::rejoin::plan::tests::rejoining(B)
}

fn facts(old: Cluster, new: Cluster) -> RejoinFacts {
    let new = after_manual_switch(&old, new);
    RejoinFacts {
        state: compared(state(Terms::REJOIN, clusters(old, new)), &[KeyClass::OnlyOld]),
        is_as_configured: true,
        old_is_empty: false,
        guards: GuardStatus::default(),
        last_check: None,
        writes: WritesOfBoth::default(),
        locks: Locks::default(),
    }
}

fn start(old: Cluster, new: Cluster) -> Result<StartingPoint, RejoinRefusal> {
    facts(old, new).start(&parse(&[]))
}

/// Decides with `answer` to each question about a risk. Returns the planned steps, or the refusal.
fn decided(facts: &RejoinFacts, flags: &[&str], answer: &Answer) -> Result<Vec<Step>, String> {
    let mut answers = Answers::default();
    loop {
        let Decision { plan, next, .. } = facts.decide(&parse(flags), &answers).map_err(|error| error.to_string())?;
        match next {
            Err(Stop::Ask(question)) => answers.add(question, answer.clone()),
            Err(Stop::Error(error)) => return Err(error.to_string()),
            Ok(_) => return Ok(plan.work.iter().flat_map(|(_, run)| &run.plan).map(|planned| planned.step).collect()),
        }
    }
}

#[test]
fn divergence_revision_is_read_from_the_promotion_record() {
    for role in [Role::None, Role::Primary, Role::Demoted { token: "r".into() }] {
        assert_eq!(start(with_role(original(), role), promoted()), Ok(StartingPoint::Diverged(DIVERGENCE)));
    }
}

#[test]
fn wrong_cluster_role_scope_or_link_is_refused() {
    use RejoinRefusal::*;
    let refused = |new| start(original(), new).unwrap_err();
    assert!(matches!(refused(Cluster { id: A, ..promoted() }), SameCluster { .. }));
    for role in [Role::None, Role::Standby, Role::Demoted { token: "r".into() }] {
        assert!(matches!(refused(with_role(follower(promoted(), C), role)), NotPromoted { .. }));
    }
    assert_eq!(refused(Cluster { promotion: None, ..promoted() }), NoPromotion);
    assert!(matches!(refused(Cluster { checkpoint: None, ..promoted() }), Pair(PairRefusal::OtherLink(_))));
    let refused = |old| start(old, promoted()).unwrap_err();
    assert!(matches!(refused(Cluster { id: C, ..original() }), OtherCluster { .. }));
    assert!(matches!(refused(with_role(original(), Role::Other("PRIMARY".into()))), UnknownRole { .. }));
    assert!(matches!(refused(follower(original(), C)), Pair(PairRefusal::OtherPrimary { .. })));
    let mut other_scope = facts(original(), promoted());
    other_scope.state.clusters.same_scope = false;
    assert!(matches!(other_scope.start(&parse(&[])), Err(Pair(PairRefusal::OtherScope(_)))));
}

#[test]
fn restored_or_rebuilt_old_primary_needs_its_flag_unless_it_is_empty() {
    let from_nothing = Ok(StartingPoint::Diverged(Divergence { revision: StandbyRevision::ZERO, ..DIVERGENCE }));
    for (id, has_recorded_keys) in [(A, true), (A, false), (C, true), (C, false)] {
        let mut other = facts(Cluster { id, ..original() }, promoted());
        other.state.clusters.history = History { difference: Some("x".into()), has_witness: false, has_recorded_keys };
        let accepted = other.start(&parse(&["--accept-other-history"]));
        if id == C && !has_recorded_keys {
            assert!(matches!(accepted, Err(RejoinRefusal::OtherCluster { .. })));
        } else {
            assert!(matches!(other.start(&parse(&[])), Err(RejoinRefusal::OtherHistory { .. })));
            assert_eq!(accepted, from_nothing);
        }
        assert_eq!(other.start(&parse(&["--accept-other-cluster"])), from_nothing);
        assert_eq!(RejoinFacts { old_is_empty: true, ..other }.start(&parse(&[])), from_nothing);
    }
}

#[test]
fn old_primary_counts_as_possibly_serving_unless_it_has_handed_over() {
    let may_be_live = |old, found: &Differences, is_loser_named| {
        json!(PlanView::new(&facts(old, promoted()), found, is_loser_named).json())["oldPrimaryMayBeLive"] == true
    };
    assert!(may_be_live(original(), &plan(), false) && !may_be_live(original(), &plan(), true));
    assert!(!may_be_live(with_role(original(), Role::Demoted { token: "r".into() }), &plan(), false));
    assert!(!may_be_live(with_role(original(), Role::Standby), &plan(), false));
    assert!(!may_be_live(original(), &empty_plan(), false));
}

#[test]
fn repeated_rejoin_resumes_if_interrupted_and_is_a_no_op_if_finished() {
    let standby = |rejoining| start(Cluster { rejoining, ..follower(original(), B) }, promoted());
    assert_eq!(standby(None), Ok(StartingPoint::Standby(Phase::Streaming)));
    assert_eq!(standby(Some(rejoining())), Ok(StartingPoint::RoleChanged(rejoining())));
    assert_eq!(standby(Some(Rejoining { done: true, ..rejoining() })), Ok(StartingPoint::Standby(Phase::Streaming)));
    // Another link has already changed the role. This link must still rejoin, unless it is new.
    let second = with_role(original(), Role::Standby);
    assert_eq!(start(second.clone(), promoted()), Ok(StartingPoint::Diverged(DIVERGENCE)));
    assert_eq!(start(second, Cluster { checkpoint: None, ..promoted() }), Ok(StartingPoint::Standby(Phase::FirstSync)));
    // The record of a past rejoin is ignored.
    let earlier = Cluster { rejoining: Some(rejoining()), ..original() };
    assert_eq!(start(earlier, promoted()), Ok(StartingPoint::Diverged(DIVERGENCE)));
}

#[test]
fn cluster_that_was_promoted_last_is_not_demoted_even_if_it_is_named() {
    let first = promoted_over(original(), B, 10, 50, 1);
    let second = promoted_over(promoted(), A, 60, 90, 1);
    for is_loser_named in [false, true] {
        assert_eq!(check_order(&first, &second, is_loser_named), Ok(()));
        assert_eq!(check_order(&second, &first, is_loser_named), Err(RejoinRefusal::PromotedLast));
    }
}

#[test]
fn reclaimed_cluster_is_demoted_only_if_it_is_named() {
    let reclaimed = |run: &str, revision| Cluster {
        reclaim: Some(StoredReclaim { reclaim: Reclaim::new(run, "ada", UnixMs(1)), revision }),
        ..promoted_over(original(), B, 10, 50, 1)
    };
    let new = promoted_over(promoted(), A, 60, 90, 1);
    for old in [reclaimed("r1", 61), reclaimed("abandoned", 61)] {
        assert_eq!(check_order(&old, &new, false), Err(RejoinRefusal::PromotedLast));
        assert_eq!(check_order(&old, &new, true), Ok(()));
        assert_eq!(
            [old.address(), new.address()].map(|name| is_promoted_loser(name, &old, &new)),
            [Ok(false), Ok(true)]
        );
        let refusal = decided(&facts(old, new.clone()), &[], &Answer::Yes).unwrap_err();
        assert!(refusal.contains("--loser https://a1:2379 or --loser https://b1:2379"), "{refusal}");
    }
    // The promoted cluster had copied the revision of this reclaim, so its promotion is the later event.
    let old = reclaimed("earlier", 55);
    assert_eq!(check_order(&old, &new, false), Ok(()));
    assert!(matches!(is_promoted_loser(new.address(), &old, &new), Err(RejoinRefusal::WrongLoser { .. })));
}

/// The new primary after a switch by hand. It has its guards still.
fn switched_by_hand() -> RejoinFacts {
    let guards = GuardStatus { has_pod_block: true, ..GuardStatus::default() };
    RejoinFacts { guards, ..facts(original(), follower(promoted(), A)) }
}

fn with_promotion() -> Result<Vec<Step>, String> {
    Ok([&[Step::Promote, Step::Activate], Command::Rejoin.steps()].concat())
}

#[test]
fn promotion_after_a_switch_by_hand_is_planned_and_yes_does_not_confirm_it() {
    let facts = switched_by_hand();
    assert!(decided(&facts, &["--yes"], &Answer::Unattended).unwrap_err().contains("Pass --already-switched"));
    assert_eq!(decided(&facts, &["--yes", "--already-switched"], &Answer::Unattended), with_promotion());
    assert_eq!(decided(&facts, &[], &Answer::Yes), with_promotion());
    assert_eq!(decided(&facts, &["--dry-run"], &Answer::DryRun), with_promotion());
}

#[test]
fn promotion_after_a_switch_by_hand_needs_a_flag_for_each_risk_of_a_failover() {
    for phase in [Phase::FirstSync, Phase::Resync, Phase::Streaming] {
        for missed in [0, 3] {
            let mut facts = switched_by_hand();
            facts.state.clusters.new.checkpoint.as_mut().unwrap().phase = phase;
            facts.last_check = Some(Comparison { missed, ..Comparison::default() });
            for (flags, accepts_resync, accepted) in [
                (&[][..], false, 0),
                (&["--accept-unchecked"], true, 0),
                (&["--accept-missing=2"], false, 2),
                (&["--accept-missing=3"], false, 3),
                (&["--accept-missing=3", "--accept-unchecked"], true, 3),
            ] {
                let decision =
                    decided(&facts, &[&["--yes", "--already-switched"], flags].concat(), &Answer::Unattended);
                let is_copied = phase == Phase::Streaming || (phase == Phase::Resync && accepts_resync);
                let is_allowed = is_copied && (missed == 0 || missed == accepted);
                assert_eq!(decision.is_ok(), is_allowed, "{phase:?} {missed} {flags:?}: {decision:?}");
            }
        }
    }
}

#[test]
fn nothing_is_promoted_for_a_rejoin_that_would_be_refused() {
    type Obstacle = fn(&mut RejoinFacts);
    let obstacles: [(Obstacle, &str); 6] = [
        (|facts| facts.state.clusters.same_scope = false, "the scope differs"),
        (|facts| facts.state.clusters.history.difference = Some("x".into()), "--accept-other-history"),
        (|facts| facts.state.preflight = Some("another encryption key".into()), "another encryption key"),
        (|facts| facts.state.clusters.old = follower(original(), B), "was not promoted"),
        (|facts| facts.state.clusters.new.record.open_run = promoted().record.role_entry, "is not finished"),
        (|facts| facts.state.clusters.new.record.candidates.push(leader()), "still writes to it"),
    ];
    for (add, expected) in obstacles {
        let mut facts = switched_by_hand();
        add(&mut facts);
        let refusal = decided(&facts, &["--already-switched"], &Answer::Yes).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn only_a_renewed_lease_of_the_old_primary_stops_a_rejoin() {
    let decide = |is_renewed| {
        let locks = Locks { keys: LeasedKeys::of([&"/db/leader".into()]), is_renewed };
        decided(&RejoinFacts { locks, ..switched_by_hand() }, &["--already-switched"], &Answer::Yes)
    };
    assert_eq!(decide(false), with_promotion());
    let refusal = decide(true).unwrap_err();
    assert!(refusal.contains("/db/leader") && refusal.contains("--reviewed locks"), "{refusal}");
}

fn leader() -> Candidate {
    Candidate { key: "leader".into(), holder: "pod".into(), epoch: StandbyRevision(1) }
}

#[test]
fn promotion_is_refused_if_a_synchronizer_has_run_since_the_plan() {
    let planned = switched_by_hand().state.clusters.new;
    let last = planned.checkpoint.clone().unwrap();
    let mut record = planned.record.clone();
    assert_eq!(check_still_switched(&planned, &record, &last), Ok(()));
    let moved = Checkpoint { revision: PrimaryRevision(101), ..last.clone() };
    assert_eq!(check_still_switched(&planned, &record, &moved), Err(RejoinRefusal::CheckpointMoved));
    record.candidates.push(leader());
    assert!(matches!(check_still_switched(&planned, &record, &last), Err(RejoinRefusal::StillSynchronized { .. })));
}

#[test]
fn run_that_was_interrupted_after_its_promotion_continues_with_the_activation() {
    let mut facts = switched_by_hand();
    let new = &mut facts.state.clusters.new;
    *new = with_role(new.clone(), Role::Primary);
    assert!(matches!(facts.start(&parse(&[])), Err(RejoinRefusal::PodBlockLeft { .. })));
    facts.state.is_resumed = true;
    facts.state.run.attempt("ada", UnixMs::ZERO);
    facts.state.run.begin(Step::Promote, UnixMs::ZERO);
    assert_eq!(decided(&facts, &["--yes"], &Answer::Unattended), with_promotion());
}

fn empty_plan() -> Differences {
    Differences::new(DIVERGENCE, promoted().promotion.unwrap().0, StandbyRevision(140))
}

fn displayed() -> RejoinFacts {
    let at = |endpoint: &str, cluster| Cluster { endpoints: vec![endpoint.to_owned()], ..cluster };
    let mut facts = facts(at("https://10.0.0.10:2379", original()), at("https://10.1.0.10:2379", promoted()));
    facts.state.clusters.read_ms = UnixMs(11_522_000);
    facts
}

fn planned(file: &str) -> Vec<PlannedStep> {
    steps(&displayed().state.clusters, &plan(), file)
}

fn closing_text(done: &RejoinResult, run: Option<&Run>, has_failed: bool) -> String {
    let report = Report { run: run.cloned(), has_failed, ..displayed().state.report() };
    done.text(Terms::REJOIN, Palette::PLAIN) + &report.status_text(done)
}

fn plan() -> Differences {
    let mut plan = empty_plan();
    let written = |change, replaced, both| KeyClass::Unreplicated { change, replaced, both };
    let mut add = |name: &str, class, revision, origin| {
        let key = format!("/registry/configmaps/team-a/{name}").into();
        plan.add(&ClassifiedKey { class, key, revision, origin, ..ClassifiedKey::default() }, 0);
    };
    add("made", written(Change::Created, false, false), 120, Origin::Unknown);
    add("made-twice", written(Change::Created, true, true), 121, Origin::Unknown);
    add("changed", written(Change::Changed, true, false), 122, Origin::Unknown);
    add("changed-twice", written(Change::Changed, true, true), 123, Origin::Unknown);
    add("deleted-there", written(Change::Changed, false, true), 124, Origin::Unknown);
    add("deleted", KeyClass::DeletedHere, 40, Origin::Unknown);
    add("gone", KeyClass::OnlyOld, 80, Origin::DeletedThere);
    add("missed", KeyClass::OnlyOld, 81, Origin::Missed);
    add("who-knows", KeyClass::OnlyOld, 82, Origin::Unknown);
    for found in [
        KeyClass::Replaced,
        KeyClass::New,
        KeyClass::Same { later: false },
        KeyClass::Same { later: true },
        KeyClass::KeptLocal,
    ] {
        add("other", found, 1, Origin::Unknown);
    }
    plan
}

fn outcome() -> RejoinResult {
    RejoinResult {
        saved_in: Some("/backup/etcd-sync-rejoin-default-20260102T030405.678Z.jsonl".into()),
        saved: 9,
        later_saved_in: Some("/backup/etcd-sync-rejoin-default-20260102T030405.678Z.jsonl.later".into()),
        is_later_file_ephemeral: false,
        later_saved: 2,
        later_deleted: 1,
        compacted: Some(CompactedRange { from: StandbyRevision(140), to: StandbyRevision(180) }),
        role_changed: true,
        revision: PrimaryRevision(77),
        proof: Some(FinalComparison::Complete { revision: PrimaryRevision(77), compared: 3_201 }),
        synchronizer: false,
    }
}

#[test]
fn plan_and_result_match_the_golden_file() {
    let differs = FinalComparison::Differs { revision: PrimaryRevision(78), missed: 2, mismatched: 1 };
    let shown = |plan: &Differences, limit| PlanView::new(&displayed(), plan, false).text(limit, Palette::PLAIN);
    let text = format!(
        "{}---\n{}---\n{}---\n{}",
        shown(&plan(), Some(100)),
        shown(&Differences { divergence: Divergence { offset: 3, ..DIVERGENCE }, ..plan() }, None),
        closing_text(&outcome(), None, false),
        closing_text(
            &RejoinResult { proof: Some(differs), synchronizer: true, ..RejoinResult::default() },
            None,
            false
        )
    );
    assert_eq!(text, include_str!("golden.txt"), "\n{text}");
    for line in text.lines().filter(|line| !line.contains("/registry/") && !line.contains(".jsonl")) {
        assert!(line.chars().count() <= 80, "{line}");
    }
}

#[test]
fn rejoin_output_ends_with_a_single_status_and_the_next_step() {
    let run = Run::new("r1".into(), Command::Rejoin, "default", planned("f"));
    let good = RejoinResult { compacted: None, ..outcome() };
    let differs = Some(FinalComparison::Differs { revision: PrimaryRevision(78), missed: 2, mismatched: 1 });
    for (done, failed, status, next) in [
        (good.clone(), false, "is complete (run r1).", "only while a synchronizer runs"),
        (RejoinResult { synchronizer: true, ..good.clone() }, false, "is complete", "already running"),
        (outcome(), false, "ended with a warning", "Read the warning"),
        (RejoinResult { proof: differs, ..good.clone() }, false, "ended with differences", "check --deep"),
        (RejoinResult::default(), true, "stopped at find-divergence (run r1).", "same command again"),
        (good, true, "stopped", "same command again"),
    ] {
        let text = closing_text(&done, Some(&run), failed);
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let (before, after) = words.split_once(" Next: ").unwrap();
        assert!(before.contains(&format!("The rejoin {status}")) && after.contains(next), "{text}");
        assert_eq!(words.matches("The rejoin").count(), 1, "{text}");
        assert_eq!(words.to_lowercase().contains("complete"), status.starts_with("is complete"), "{text}");
    }
}

#[test]
fn plan_totals_match_the_classified_keys() {
    let plan = plan();
    assert_eq!((plan.to_save(), plan.deletions(), plan.overwrites(), plan.creations()), (9, 5, 4, 2));
    let json = json!(PlanView::new(&displayed(), &plan, false).json());
    assert_eq!(json["unreplicated"]["count"], 5);
    assert_eq!(json["unreplicated"]["keys"][0]["change"], "created");
    assert_eq!(json["onlyHere"]["keys"][1]["origin"], "missed");
    assert_eq!(json["toSave"], 9);
}

#[test]
fn key_lists_are_truncated_but_counts_are_complete() {
    let mut plan = plan();
    for _ in 0..LISTED_KEYS_MAX {
        plan.add(&ClassifiedKey { class: KeyClass::DeletedHere, ..ClassifiedKey::default() }, 0);
    }
    assert_eq!(plan.deleted_here.first.len(), LISTED_KEYS_MAX);
    assert_eq!(plan.deleted_here.count, LISTED_KEYS_MAX as u64 + 1);
}

#[test]
fn journal_of_an_interrupted_rejoin_matches_the_golden_file() {
    let plan = plan();
    let mut run = Run::new("20260102T030405Z-f3a9".into(), Command::Rejoin, "default", planned("/safe/rejoin.jsonl"));
    let mut done = RejoinResult {
        saved_in: Some("/safe/rejoin.jsonl".into()),
        saved: 9,
        later_saved_in: Some("/safe/rejoin.jsonl.later".into()),
        later_saved: 1,
        later_deleted: 2,
        revision: PrimaryRevision(210),
        ..RejoinResult::default()
    };
    let proof = FinalComparison::Complete { revision: PrimaryRevision(211), compared: 40 };
    let mut at_ms = 0;
    let mut take = |run: &mut Run, step: Step, outcome: Option<StepOutcome>| {
        run.begin(step, UnixMs(at_ms));
        at_ms += 1_500;
        outcome.into_iter().for_each(|outcome| run.end(outcome, UnixMs(at_ms)));
    };
    run.attempt("ada@bastion", UnixMs::ZERO);
    take(&mut run, Step::FindDivergence, Some(divergence_outcome(&plan)));
    take(&mut run, Step::Save, Some(done.save_outcome()));
    // The process is killed after the role change.
    take(&mut run, Step::TakeRole, None);
    run.attempt("ada@bastion", UnixMs(60_000));
    take(&mut run, Step::TakeRole, recovered_outcome(&rejoining(), Step::TakeRole));
    take(&mut run, Step::Converge, Some(done.converge_outcome(Terms::REJOIN)));
    // The process is killed again.
    take(&mut run, Step::Prove, None);
    run.attempt("ada@bastion", UnixMs(120_000));
    assert_eq!(run.next(), Some(Step::Converge), "the copy goes on until it is proved");
    done.later_saved_in = None;
    done.later_deleted = 0;
    take(&mut run, Step::Converge, Some(done.converge_outcome(Terms::REJOIN)));
    take(&mut run, Step::Prove, Some(proof.step_outcome(Terms::REJOIN)));
    assert_eq!(run.state, State::Completed);
    let text = format!("{}\n{}", run_report::plan_text(&run), run_report::text(&run, Palette::PLAIN));
    assert_eq!(text, include_str!("journal.txt"), "\n{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
}

#[test]
fn resumed_rejoin_reconstructs_unrecorded_step_results_up_to_the_role_change() {
    let rejoining = rejoining();
    let steps: Vec<Step> = remaining_steps(&rejoining).into_iter().map(|planned| planned.step).collect();
    assert_eq!(steps, Command::Rejoin.steps());
    assert_eq!(steps, planned("f").into_iter().map(|planned| planned.step).collect::<Vec<_>>());
    let settled: Vec<Step> = steps.into_iter().filter(|step| recovered_outcome(&rejoining, *step).is_some()).collect();
    assert_eq!(settled, [Step::FindDivergence, Step::Save, Step::TakeRole]);
    let saved = Details::Saved { values: 3, place: Place::File { path: "saved.jsonl".into() } };
    assert_eq!(
        recovered_outcome(&rejoining, Step::Save),
        Some(StepOutcome::done(saved, "3 values saved in saved.jsonl"))
    );
    let nothing = Rejoining { saved: 0, file: String::new(), ..rejoining };
    assert_eq!(recovered_outcome(&nothing, Step::Save).unwrap().status, StepStatus::Skipped);
}
