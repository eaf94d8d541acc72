use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::fixture;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::journal::{Command, Details, Run, Step, StepOutcome};

use super::*;
use crate::commands::rejoin;
use crate::commands::rejoin::plan::{KeyClass, LocalKeys};
use crate::fixture::failover;

const A: ClusterId = ClusterId(0xa1);
const B: ClusterId = ClusterId(0xb2);
const DIVERGENCE: Divergence = Divergence { revision: StandbyRevision(50), offset: 0, promoted: PrimaryRevision(100) };

fn promotion(over: ClusterId, revision: Revision, at_ms: u64) -> Promotion {
    failover("r1", over, PrimaryRevision(revision), UnixMs(at_ms))
}

fn original() -> Cluster {
    let endpoints = vec!["https://a1:2379".to_owned(), "https://a2:2379".to_owned()];
    Cluster { endpoints, id: A, revision: 140, role: Role::None, promotion: None, checkpoint: None, rejoining: None }
}

/// A cluster promoted at its revision 50, after applying revision 100 of the original primary.
fn promoted() -> Cluster {
    Cluster {
        endpoints: vec!["https://b1:2379".to_owned()],
        id: B,
        role: Role::Primary,
        promotion: Some((promotion(A, 100, 1_000), StandbyRevision(50))),
        checkpoint: Some(Checkpoint { primary: A, revision: PrimaryRevision(100), ..fixture::checkpoint() }),
        ..original()
    }
}

fn rejoining() -> Rejoining {
    Rejoining {
        format: Rejoining::FORMAT,
        primary: A,
        from: StandbyRevision(60),
        file: String::new(),
        saved: 0,
        at_ms: UnixMs(1),
        done: false,
    }
}

fn decided(discarded: &Cluster, kept: &Cluster) -> Result<StartingPoint, DiscardRefusal> {
    decide(Facts { discarded, kept, is_own_demotion: false, same_scope: true })
}

fn plan(found: &[KeyClass]) -> DiscardPlan {
    let mut plan = DiscardPlan::new(rejoin::plan::RejoinPlan::new(
        "default",
        Default::default(),
        DIVERGENCE,
        promotion(A, 100, 1),
    ));
    found.iter().for_each(|found| plan.add(b"/a", *found, None, None));
    plan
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
        assert!(matches!(select_by_name(Some(name)), Err(DiscardRefusal::UnknownName { .. })), "{name}");
    }
    assert_eq!(select_by_name(None), Err(DiscardRefusal::NotNamed));
    // Through a tunnel, both clusters can have the same address, so an endpoint can be ambiguous.
    let tunnelled = Cluster { endpoints: standby.endpoints.clone(), ..original() };
    let ambiguous = select(Some("b1:2379"), Sides { primary: &tunnelled, standby: &standby });
    assert!(matches!(ambiguous, Err(DiscardRefusal::UnknownName { .. })));
}

#[test]
fn only_the_last_promotion_is_discarded_despite_clock_skew() {
    assert_eq!(decided(&promoted(), &original()), Ok(StartingPoint::Diverged(DIVERGENCE)));
    assert!(matches!(decided(&original(), &promoted()), Err(DiscardRefusal::NotPromoted { .. })));
    for at_ms in [1, 9_000] {
        let checkpoint = Some(Checkpoint { primary: B, revision: PrimaryRevision(20), ..fixture::checkpoint() });
        let promotion = Some((promotion(B, 20, at_ms), StandbyRevision(70)));
        let earlier = Cluster { role: Role::Primary, promotion, checkpoint, ..original() };
        assert_eq!(decided(&promoted(), &earlier), Ok(StartingPoint::Diverged(DIVERGENCE)));
        assert!(matches!(decided(&earlier, &promoted()), Err(DiscardRefusal::NotPromoted { .. })));
    }
}

#[test]
fn discard_is_refused_if_the_kept_cluster_has_the_wrong_role_or_scope() {
    let kept = |role| Cluster { role, ..original() };
    assert!(matches!(decided(&promoted(), &kept(Role::Standby)), Err(DiscardRefusal::KeptIsStandby { .. })));
    assert!(matches!(decided(&promoted(), &kept(Role::Other("x".into()))), Err(DiscardRefusal::UnknownRole { .. })));
    let demoted = kept(Role::Demoted { token: "r1".into() });
    assert!(matches!(decided(&promoted(), &demoted), Err(DiscardRefusal::KeptWasReplaced { .. })));
    let own = Facts { discarded: &promoted(), kept: &demoted, is_own_demotion: true, same_scope: true };
    assert_eq!(decide(own), Ok(StartingPoint::Diverged(DIVERGENCE)));
    assert_eq!(decide(Facts { same_scope: false, ..own }), Err(DiscardRefusal::OtherScope));
}

#[test]
fn discard_after_role_change_resumes_if_unfinished_and_is_otherwise_a_no_op() {
    let standby = |rejoining| Cluster { role: Role::Standby, promotion: None, rejoining, ..promoted() };
    assert_eq!(decided(&standby(Some(rejoining())), &original()), Ok(StartingPoint::RoleChanged(rejoining())));
    let finished = standby(Some(Rejoining { done: true, ..rejoining() }));
    assert_eq!(decided(&finished, &original()), Ok(StartingPoint::Standby(Phase::Streaming)));
    assert!(matches!(
        decided(&finished, &Cluster { id: ClusterId(0xc3), ..original() }),
        Err(DiscardRefusal::OtherPrimary { .. })
    ));
}

#[test]
fn discard_needs_a_flag_if_primary_was_restored_and_is_refused_if_rebuilt() {
    let history = |kept: &Cluster, witness, has_recorded_keys| {
        classify_history(kept, &promotion(A, 100, 1), witness, &HistoryComparison::Unknown, has_recorded_keys)
    };
    let check = |history: &History, found: &[KeyClass], accept| check_kept(history, &plan(found).differences, accept);
    let shared = [KeyClass::Same { later: false }];
    let unrelated = [KeyClass::OnlyOld, KeyClass::New];
    let same = history(&original(), None, true);
    assert_eq!(check(&same, &unrelated, false), Ok(()));
    assert!(matches!(check(&same, &[KeyClass::OnlyOld], true), Err(DiscardRefusal::KeptIsEmpty { .. })));

    let unknown = history(&original(), None, false);
    assert_eq!(check(&unknown, &shared, false), Ok(()));
    assert!(matches!(check(&unknown, &unrelated, false), Err(DiscardRefusal::OtherHistory { .. })));

    let older = Cluster { revision: 99, ..original() };
    let other_id = Cluster { id: ClusterId(0xc3), ..original() };
    for other in
        [history(&older, None, false), history(&other_id, None, false), history(&original(), Some(false), false)]
    {
        assert!(matches!(check(&other, &shared, false), Err(DiscardRefusal::OtherHistory { .. })));
        assert_eq!(check(&other, &shared, true), Ok(()));
        assert!(matches!(check(&other, &unrelated, true), Err(DiscardRefusal::KeptWasRebuilt { .. })));
    }
}

#[test]
fn keys_created_after_promotion_are_not_kept_as_standby_local_keys() {
    let local = LocalKeys {
        ledger: [Bytes::from("listed")].into(),
        base: StandbyRevision::ZERO,
        last_write: StandbyRevision(40),
        promoted_at: StandbyRevision(50),
    };
    let contains = |key: &'static str, create_revision| {
        local.contains(&KeyValue { key: key.into(), value: Bytes::new(), create_revision, mod_revision: 60, lease: 0 })
    };
    assert!(contains("listed", 10) && contains("unlisted", 45));
    assert!(!contains("listed", 51) && !contains("unlisted", 51) && !contains("unlisted", 40));
}

#[test]
fn discard_interrupted_before_the_role_change_repeats_earlier_steps() {
    let mut run = Run::new("r2".into(), Command::Discard, "default", plan(&[]).steps("file", None));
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
