use bytes::Bytes;
use common_text::UnixMs;
use common_text::style::Palette;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::fixture;
use etcd_sync_core::link::history::Witness;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::journal::{Command, Details, Place, Run, State, Step, StepOutcome, StepStatus};
use serde_json::json;

use super::*;
use crate::fixture::failover;
use crate::output::site::Site;
use crate::switch::plan::run_report;

const OLD: ClusterId = ClusterId(0xa1);
const NEW: ClusterId = ClusterId(0xb2);

fn kv(value: &'static str, create_revision: Revision, mod_revision: Revision) -> KeyValue {
    let key = Bytes::from_static(b"/registry/configmaps/apps/a");
    let value = Bytes::from_static(value.as_bytes());
    KeyValue { key, value, create_revision, mod_revision, lease: 0 }
}

fn promotion() -> Promotion {
    failover("2026-01-02-f3a9", OLD, PrimaryRevision(100), UnixMs(1_000))
}

fn checkpoint(primary: ClusterId) -> Checkpoint {
    Checkpoint {
        primary,
        revision: PrimaryRevision(100),
        writes: 3,
        witness: Witness::new(b"/registry/a", PrimaryRevision(99), Some(b"v"), true),
        scope: "s".into(),
        at_ms: UnixMs(1),
        ..fixture::checkpoint()
    }
}

fn rejoining() -> Rejoining {
    Rejoining {
        format: Rejoining::FORMAT,
        primary: NEW,
        from: StandbyRevision(140),
        file: "saved.jsonl".into(),
        saved: 3,
        at_ms: UnixMs(5),
        done: false,
    }
}

fn facts() -> Facts {
    Facts {
        old_cluster: OLD,
        new_cluster: NEW,
        old_revision: StandbyRevision(140),
        old_role: Role::Primary,
        new_role: Role::Primary,
        old_checkpoint: None,
        rejoining: None,
        promotion: Some((promotion(), PrimaryRevision(50))),
        new_checkpoint: Some(checkpoint(OLD)),
        witness_recognized: Some(true),
        keys_recognized: true,
        same_scope: true,
        accept_other_history: false,
        accept_other_cluster: false,
        old_is_empty: false,
    }
}

fn decide(facts: Facts) -> Result<StartingPoint, RejoinRefusal> {
    decide_start(&facts, "/etcd-sync/role", "/etcd-sync/promotion")
}

const DIVERGENCE: Divergence = Divergence { revision: StandbyRevision(100), offset: 0, promoted: PrimaryRevision(50) };

#[test]
fn divergence_revision_is_read_from_the_promotion_record() {
    for old_role in [Role::None, Role::Primary, Role::Demoted { token: "r".into() }] {
        assert_eq!(decide(Facts { old_role, ..facts() }), Ok(StartingPoint::Diverged(DIVERGENCE)));
    }
    // A compacted revision is no evidence of a different history.
    assert_eq!(decide(Facts { witness_recognized: None, ..facts() }), Ok(StartingPoint::Diverged(DIVERGENCE)));
}

#[test]
fn wrong_cluster_role_scope_or_link_is_refused() {
    let refused = |facts| decide(facts).unwrap_err();
    assert!(matches!(refused(Facts { new_cluster: OLD, ..facts() }), RejoinRefusal::SameCluster { .. }));
    for new_role in [Role::None, Role::Standby, Role::Demoted { token: "r".into() }] {
        assert!(matches!(refused(Facts { new_role, ..facts() }), RejoinRefusal::NotPromoted { .. }));
    }
    assert!(matches!(refused(Facts { promotion: None, ..facts() }), RejoinRefusal::NoPromotion { .. }));
    let unrelated = Facts { old_cluster: ClusterId(0xc3), keys_recognized: false, ..facts() };
    assert!(matches!(refused(unrelated), RejoinRefusal::OtherCluster { .. }));
    assert!(matches!(refused(Facts { same_scope: false, ..facts() }), RejoinRefusal::OtherScope));
    let unknown_role = Role::Other("PRIMARY".into());
    assert!(matches!(refused(Facts { old_role: unknown_role, ..facts() }), RejoinRefusal::UnknownRole { .. }));
    let standby_of_other_cluster =
        Facts { old_role: Role::Standby, old_checkpoint: Some(checkpoint(ClusterId(0xc3))), ..facts() };
    assert!(matches!(refused(standby_of_other_cluster), RejoinRefusal::OtherPrimary { .. }));
    assert!(matches!(refused(Facts { new_checkpoint: None, ..facts() }), RejoinRefusal::OtherLink));
}

#[test]
fn restored_old_primary_needs_approval_and_has_no_known_divergence_revision() {
    let restored = Facts { old_cluster: ClusterId(0xc3), ..facts() };
    for other in [
        Facts { old_revision: StandbyRevision(99), ..facts() },
        Facts { witness_recognized: Some(false), ..facts() },
        restored,
    ] {
        assert!(matches!(decide(other.clone()), Err(RejoinRefusal::OtherHistory { .. })));
        let start = decide(Facts { accept_other_history: true, ..other });
        assert_eq!(start, Ok(StartingPoint::Diverged(Divergence { revision: StandbyRevision::ZERO, ..DIVERGENCE })));
    }
}

#[test]
fn a_rebuilt_old_primary_rejoins_if_it_is_empty_or_accepted() {
    let rebuilt = Facts {
        old_cluster: ClusterId(0xc3),
        old_revision: StandbyRevision(1),
        old_role: Role::None,
        keys_recognized: false,
        ..facts()
    };
    let from_nothing = Ok(StartingPoint::Diverged(Divergence { revision: StandbyRevision::ZERO, ..DIVERGENCE }));
    assert_eq!(decide(Facts { old_is_empty: true, ..rebuilt.clone() }), from_nothing);
    assert_eq!(decide(Facts { old_is_empty: true, old_cluster: OLD, ..rebuilt.clone() }), from_nothing);
    assert_eq!(decide(Facts { accept_other_cluster: true, ..rebuilt.clone() }), from_nothing);
    assert!(matches!(decide(Facts { accept_other_history: true, ..rebuilt }), Err(RejoinRefusal::OtherCluster { .. })));
}

#[test]
fn old_primary_counts_as_possibly_serving_unless_demoted_or_already_standby() {
    assert!(plan().may_be_live());
    assert!(!RejoinPlan { has_handed_over: true, ..plan() }.may_be_live());
    assert!(!RejoinPlan::new("default", Default::default(), DIVERGENCE, promotion()).may_be_live());
}

#[test]
fn repeated_rejoin_resumes_if_interrupted_and_is_a_no_op_if_finished() {
    let standby = Facts { old_role: Role::Standby, old_checkpoint: Some(checkpoint(NEW)), ..facts() };
    assert_eq!(decide(standby.clone()), Ok(StartingPoint::Standby(Phase::Streaming)));
    let begun = Facts { rejoining: Some(rejoining()), ..standby.clone() };
    assert_eq!(decide(begun), Ok(StartingPoint::RoleChanged(rejoining())));
    let done = Rejoining { done: true, ..rejoining() };
    assert_eq!(decide(Facts { rejoining: Some(done), ..standby }), Ok(StartingPoint::Standby(Phase::Streaming)));
    // Another link has already changed the role. This link must still rejoin, unless it is new.
    let second = Facts { old_role: Role::Standby, ..facts() };
    assert_eq!(decide(second.clone()), Ok(StartingPoint::Diverged(DIVERGENCE)));
    assert_eq!(decide(Facts { new_checkpoint: None, ..second }), Ok(StartingPoint::Standby(Phase::FirstSync)));
    // The record of a past rejoin is ignored.
    assert_eq!(decide(Facts { rejoining: Some(rejoining()), ..facts() }), Ok(StartingPoint::Diverged(DIVERGENCE)));
}

#[test]
fn keys_are_classified_by_value_and_revision() {
    let classify_pair = |old: KeyValue, new: KeyValue| {
        let pair =
            Pair { old: Some(&old), new: Some(&new), old_filtered: false, new_filtered: false, new_is_local: false };
        classify_key(pair, &DIVERGENCE)
    };
    let unreplicated = |change, replaced, both| KeyClass::Unreplicated { change, replaced, both };
    assert_eq!(classify_pair(kv("a", 5, 90), kv("a", 5, 20)), KeyClass::Same { later: false });
    assert_eq!(classify_pair(kv("a", 5, 120), kv("a", 5, 20)), KeyClass::Same { later: true });
    assert_eq!(classify_pair(kv("a", 5, 101), kv("b", 5, 20)), unreplicated(Change::Changed, true, false));
    assert_eq!(classify_pair(kv("a", 5, 101), kv("b", 5, 60)), unreplicated(Change::Changed, true, true));
    assert_eq!(classify_pair(kv("a", 101, 101), kv("b", 55, 60)), unreplicated(Change::Created, true, true));
    assert_eq!(classify_pair(kv("a", 5, 100), kv("b", 5, 60)), KeyClass::Replaced);

    let old_only = |old: KeyValue, old_filtered| {
        let pair = Pair { old: Some(&old), new: None, old_filtered, new_filtered: false, new_is_local: false };
        classify_key(pair, &DIVERGENCE)
    };
    assert_eq!(old_only(kv("a", 101, 102), false), unreplicated(Change::Created, false, false));
    assert_eq!(old_only(kv("a", 5, 102), false), unreplicated(Change::Changed, false, true));
    assert_eq!(old_only(kv("a", 5, 90), false), KeyClass::OnlyOld);
    assert_eq!(old_only(kv("a", 101, 102), true), KeyClass::KeptLocal);

    let new_only = |new: KeyValue, new_is_local, new_filtered| {
        classify_key(Pair { old: None, new: Some(&new), old_filtered: false, new_filtered, new_is_local }, &DIVERGENCE)
    };
    assert_eq!(new_only(kv("a", 50, 70), false, false), KeyClass::DeletedHere);
    assert_eq!(new_only(kv("a", 51, 70), false, false), KeyClass::New);
    assert_eq!(new_only(kv("a", 40, 70), true, false), KeyClass::New);
    assert_eq!(new_only(kv("a", 40, 70), false, true), KeyClass::Ignored);
}

#[test]
fn values_filtered_on_the_new_primary_are_not_compared() {
    let old = kv("a", 5, 101);
    let new = kv("b", 5, 60);
    let pair =
        |old_filtered| Pair { old: Some(&old), new: Some(&new), old_filtered, new_filtered: true, new_is_local: false };
    assert_eq!(classify_key(pair(true), &DIVERGENCE), KeyClass::KeptLocal);
    assert!(classify_key(pair(false), &DIVERGENCE).is_lost());
}

#[test]
fn partly_applied_revision_counts_as_after_the_divergence() {
    let divergence = Divergence { offset: 3, ..DIVERGENCE };
    assert!(divergence.is_later(&kv("a", 5, 100)) && !divergence.is_later(&kv("a", 5, 99)));
    assert!(!DIVERGENCE.is_later(&kv("a", 5, 100)));
}

fn plan() -> RejoinPlan {
    let mut plan = RejoinPlan::new("default", [OLD, NEW], DIVERGENCE, promotion());
    plan.compared_revision = StandbyRevision(140);
    plan.now_ms = UnixMs(11_522_000);
    plan.endpoints = ["https://10.0.0.10:2379", "https://10.1.0.10:2379"].map(str::to_owned);
    let written = |change, replaced, both| KeyClass::Unreplicated { change, replaced, both };
    let mut add = |name: &str, found, revision, origin| {
        plan.add(format!("/registry/configmaps/team-a/{name}").as_bytes(), found, revision, origin);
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
        display_names: DisplayNames::REJOIN,
        standby: Site::default(),
        file: Some("/backup/etcd-sync-rejoin-default-20260102T030405.678Z.jsonl".into()),
        saved: 9,
        later_file: Some("/backup/etcd-sync-rejoin-default-20260102T030405.678Z.jsonl.later".into()),
        is_later_file_ephemeral: false,
        later_saved: 2,
        later_deleted: 1,
        compacted_range: Some((StandbyRevision(140), StandbyRevision(180))),
        role_changed: true,
        revision: PrimaryRevision(77),
        final_comparison: Some(FinalComparison::Complete { revision: PrimaryRevision(77), compared: 3_201 }),
        synchronizer: false,
    }
}

#[test]
fn plan_and_result_match_the_golden_file() {
    let differs = FinalComparison::Differs { revision: PrimaryRevision(78), missed: 2, mismatched: 1 };
    let text = format!(
        "{}---\n{}---\n{}---\n{}",
        plan().text(Some(100), Palette::PLAIN),
        RejoinPlan { divergence: Divergence { offset: 3, ..DIVERGENCE }, ..plan() }.text(None, Palette::PLAIN),
        outcome().text(Palette::PLAIN) + &outcome().status_text(None, false),
        RejoinResult { final_comparison: Some(differs), synchronizer: true, ..RejoinResult::default() }
            .status_text(None, false)
    );
    assert_eq!(text, include_str!("golden.txt"), "\n{text}");
    for line in text.lines().filter(|line| !line.contains("/registry/") && !line.contains(".jsonl")) {
        assert!(line.chars().count() <= 80, "{line}");
    }
}

#[test]
fn rejoin_output_ends_with_a_single_status_and_the_next_step() {
    let run = Run::new("r1".into(), Command::Rejoin, "default", plan().steps("f"));
    let good = RejoinResult { compacted_range: None, ..outcome() };
    let differs = Some(FinalComparison::Differs { revision: PrimaryRevision(78), missed: 2, mismatched: 1 });
    for (done, failed, status, next) in [
        (good.clone(), false, "is complete (run r1).", "only while a synchronizer runs"),
        (RejoinResult { synchronizer: true, ..good.clone() }, false, "is complete", "already running"),
        (outcome(), false, "ended with a warning", "Read the warning"),
        (RejoinResult { final_comparison: differs, ..good.clone() }, false, "ended with differences", "check --deep"),
        (RejoinResult::default(), true, "stopped at find-divergence (run r1).", "same command again"),
        (good, true, "stopped", "same command again"),
    ] {
        let text = done.text(Palette::PLAIN) + &done.status_text(Some(&run), failed);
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
    let json = json!(plan.json());
    assert_eq!(json["unreplicated"]["count"], 5);
    assert_eq!(json["unreplicated"]["keys"][0]["change"], "created");
    assert_eq!(json["onlyHere"]["keys"][1]["origin"], "missed");
    assert_eq!(json["toSave"], 9);
}

#[test]
fn key_lists_are_truncated_but_counts_are_complete() {
    let mut plan = plan();
    for _ in 0..etcd_sync_model::compare::check::LISTED_KEYS_MAX {
        plan.add(b"/registry/configmaps/a/b", KeyClass::DeletedHere, 1, Origin::Unknown);
    }
    assert_eq!(plan.deleted_here.first.len(), etcd_sync_model::compare::check::LISTED_KEYS_MAX);
    assert_eq!(plan.deleted_here.count, etcd_sync_model::compare::check::LISTED_KEYS_MAX as u64 + 1);
}

#[test]
fn journal_of_an_interrupted_rejoin_matches_the_golden_file() {
    let plan = plan();
    let mut run =
        Run::new("20260102T030405Z-f3a9".into(), Command::Rejoin, "default", plan.steps("/safe/rejoin.jsonl"));
    let mut done = RejoinResult {
        file: Some("/safe/rejoin.jsonl".into()),
        saved: 9,
        later_file: Some("/safe/rejoin.jsonl.later".into()),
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
    take(&mut run, Step::FindDivergence, Some(plan.divergence_outcome()));
    take(&mut run, Step::Save, Some(done.save_outcome()));
    // The process is killed after the role change.
    take(&mut run, Step::TakeRole, None);
    run.attempt("ada@bastion", UnixMs(60_000));
    take(&mut run, Step::TakeRole, recovered_outcome(&rejoining(), Step::TakeRole));
    take(&mut run, Step::Converge, Some(done.converge_outcome()));
    // The process is killed again.
    take(&mut run, Step::Prove, None);
    run.attempt("ada@bastion", UnixMs(120_000));
    assert_eq!(run.next(), Some(Step::Converge), "the copy goes on until it is proved");
    done.later_file = None;
    done.later_deleted = 0;
    take(&mut run, Step::Converge, Some(done.converge_outcome()));
    take(&mut run, Step::Prove, Some(proof.step_outcome(DisplayNames::REJOIN)));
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
    assert_eq!(steps, plan().steps("f").into_iter().map(|planned| planned.step).collect::<Vec<_>>());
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

#[test]
fn compaction_and_differences_are_journaled_as_warnings() {
    let compacted =
        RejoinResult { compacted_range: Some((StandbyRevision(5), StandbyRevision(9))), ..RejoinResult::default() };
    let converged = compacted.converge_outcome();
    assert_eq!(converged.status, StepStatus::Warned);
    assert!(converged.message.contains("between revisions 5 and 9"));
    assert!(matches!(
        converged.details,
        Details::Converged { compacted: Some((StandbyRevision(5), StandbyRevision(9))), .. }
    ));
    let differs = FinalComparison::Differs { revision: PrimaryRevision(7), missed: 1, mismatched: 2 };
    let compared = differs.step_outcome(DisplayNames::REJOIN);
    assert_eq!(compared.status, StepStatus::Warned);
    assert!(compared.message.contains("1 key missed and 2 values different"));
    assert_eq!(compared.details, Details::Different { revision: PrimaryRevision(7), missed: 1, mismatched: 2 });
}
