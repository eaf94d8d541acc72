//! The tests of the shared rules, and the fixtures of both commands.

use bytes::Bytes;
use clap::{Args, FromArgMatches};
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::fixture;
use etcd_sync_core::link::history::{HistoryComparison, KeyConflict, Witness};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::journal::{Command, Details, Run, StepStatus};
use etcd_sync_model::snapshot::ClusterSnapshot;
use serde_json::json;

use super::*;
use crate::fixture::failover;
use crate::output::site::Site;
use crate::saved::backup::Backup;
use crate::switch::rejoin::{Changes, PairState};

pub const A: ClusterId = ClusterId(0xa1);
pub const B: ClusterId = ClusterId(0xb2);
pub const C: ClusterId = ClusterId(0xc3);

const DIVERGENCE: Divergence = Divergence { revision: StandbyRevision(100), offset: 0, promoted: PrimaryRevision(50) };
const DISCARDED: StartingPoint =
    StartingPoint::Diverged(Divergence { revision: StandbyRevision(50), offset: 0, promoted: PrimaryRevision(100) });

pub fn parse<T: Args + FromArgMatches>(flags: &[&str]) -> T {
    let command = T::augment_args(clap::Command::default()).no_binary_name(true);
    T::from_arg_matches(&command.try_get_matches_from(flags).unwrap()).unwrap()
}

pub fn original() -> Cluster {
    let endpoints = ["https://a1:2379", "https://a2:2379"].map(str::to_owned);
    let record = ClusterSnapshot { revision: StandbyRevision(140), ..ClusterSnapshot::default() };
    Cluster::new(&endpoints, Site::default(), A, record).unwrap()
}

/// A cluster promoted at its revision 50, after applying revision 100 of the original primary.
pub fn promoted() -> Cluster {
    promoted_over(Cluster { endpoints: vec!["https://b1:2379".to_owned()], id: B, ..original() }, A, 100, 50, 1_000)
}

pub fn promoted_over(cluster: Cluster, primary: ClusterId, copied: Revision, at: Revision, at_ms: u64) -> Cluster {
    let revision = PrimaryRevision(copied);
    Cluster {
        promotion: Some((failover("r1", primary, revision, UnixMs(at_ms)), StandbyRevision(at))),
        checkpoint: Some(Checkpoint { primary, revision, ..fixture::checkpoint() }),
        ..with_role(cluster, Role::Primary)
    }
}

/// Makes `cluster` the standby of `primary`.
pub fn follower(cluster: Cluster, primary: ClusterId) -> Cluster {
    let checkpoint = Some(Checkpoint { primary, revision: PrimaryRevision(100), ..fixture::checkpoint() });
    Cluster { checkpoint, promotion: None, ..with_role(cluster, Role::Standby) }
}

pub fn with_role(mut cluster: Cluster, role: Role) -> Cluster {
    let value = match &role {
        Role::None => None,
        Role::Standby => Some("standby".to_owned()),
        Role::Primary => Some("primary".to_owned()),
        Role::Demoted { token } => Some(format!("demoted:{token}")),
        Role::Other(other) => Some(other.clone()),
    };
    cluster.record.role_entry = value.map(|value| KeyValue { value: value.into(), ..kv("", 1, 50) });
    Cluster { role, ..cluster }
}

pub fn rejoining(primary: ClusterId) -> Rejoining {
    Rejoining {
        format: Rejoining::FORMAT,
        primary,
        from: StandbyRevision(140),
        file: "saved.jsonl".into(),
        saved: 3,
        at_ms: UnixMs(5),
        done: false,
    }
}

pub fn clusters(old: Cluster, new: Cluster) -> Clusters {
    Clusters { old, new, history: History::default(), same_scope: true, rules: Default::default(), read_ms: UnixMs(1) }
}

pub fn state(terms: Terms, clusters: Clusters) -> PairState {
    PairState {
        terms,
        clusters,
        run: Run::new("r2".into(), terms.command, "default", Vec::new()),
        is_resumed: false,
        other_run: None,
        runs: Vec::new(),
        is_dry_run: false,
        preflight: None,
        changes: None,
    }
}

/// Adds a comparison that has found one key of each class in `found`.
pub fn compared(state: PairState, found: &[KeyClass]) -> PairState {
    let changes = Changes {
        differences: differences(found),
        backup: Backup::new(state.terms.saved_by, "default", None, false),
        unusable_backup: None,
        ending_pods: Default::default(),
        readers: Default::default(),
        saved_space: None,
        space: None,
    };
    PairState { changes: Some(changes), ..state }
}

fn differences(found: &[KeyClass]) -> Differences {
    let mut differences = Differences::new(DIVERGENCE, promoted().promotion.unwrap().0, StandbyRevision(140));
    found.iter().for_each(|&class| differences.add(&ClassifiedKey { class, ..ClassifiedKey::default() }, 0));
    differences
}

fn history(original: &Cluster, is_found: Option<bool>, recorded: &HistoryComparison, has_keys: bool) -> History {
    let witness = Witness::new(b"/registry/a", PrimaryRevision(99), Some(b"v"), true).unwrap();
    History::of(original, &promoted().promotion.unwrap().0, is_found.map(|found| (&witness, found)), recorded, has_keys)
}

fn discard(discarded: Cluster, kept: Cluster) -> Result<StartingPoint, PairRefusal> {
    start_of_discard(&clusters(discarded, kept), &[])
}

fn kv(value: &'static str, create_revision: Revision, mod_revision: Revision) -> KeyValue {
    let key = Bytes::from_static(b"/registry/configmaps/apps/a");
    let value = Bytes::from_static(value.as_bytes());
    KeyValue { key, value, create_revision, mod_revision, lease: 0 }
}

#[test]
fn only_the_last_promotion_is_discarded_despite_clock_skew() {
    assert_eq!(discard(promoted(), original()), Ok(DISCARDED));
    assert!(matches!(discard(original(), promoted()), Err(PairRefusal::NotPromoted { .. })));
    for at_ms in [1, 9_000] {
        let earlier = promoted_over(original(), B, 20, 70, at_ms);
        assert_eq!(discard(promoted(), earlier.clone()), Ok(DISCARDED));
        assert!(matches!(discard(earlier, promoted()), Err(PairRefusal::NotPromoted { .. })));
    }
    // Only the role key was changed.
    assert_eq!(
        discard(Cluster { promotion: None, ..promoted() }.with_unrecorded_promotion(), original()),
        Ok(DISCARDED)
    );
}

#[test]
fn discard_is_refused_if_the_kept_cluster_has_the_wrong_role_or_scope() {
    let kept = |role| with_role(original(), role);
    assert!(matches!(discard(promoted(), kept(Role::Standby)), Err(PairRefusal::KeptIsStandby { .. })));
    assert!(matches!(discard(promoted(), kept(Role::Other("x".into()))), Err(PairRefusal::UnknownRole { .. })));
    let demoted = clusters(promoted(), kept(Role::Demoted { token: "r1".into() }));
    assert!(matches!(start_of_discard(&demoted, &[]), Err(PairRefusal::KeptWasReplaced { .. })));
    let own = [Run::new("r1".into(), Command::Switchover, "default", Vec::new())];
    assert_eq!(start_of_discard(&demoted, &own), Ok(DISCARDED));
    let other_scope = Clusters { same_scope: false, ..demoted };
    assert!(matches!(start_of_discard(&other_scope, &own), Err(PairRefusal::OtherScope(_))));
}

#[test]
fn discard_after_role_change_resumes_if_unfinished_and_is_otherwise_a_no_op() {
    let standby = |done| Cluster { rejoining: Some(Rejoining { done, ..rejoining(A) }), ..follower(promoted(), A) };
    assert_eq!(discard(standby(false), original()), Ok(StartingPoint::RoleChanged(rejoining(A))));
    assert_eq!(discard(standby(true), original()), Ok(StartingPoint::Standby(Phase::Streaming)));
    assert!(matches!(discard(standby(true), Cluster { id: C, ..original() }), Err(PairRefusal::OtherPrimary { .. })));
}

#[test]
fn discard_needs_a_flag_if_primary_was_restored_and_is_refused_if_rebuilt() {
    let check = |history: &History, found: &[KeyClass], accept| {
        let clusters = Clusters { history: history.clone(), ..clusters(promoted(), original()) };
        check_kept(&clusters, &differences(found), accept)
    };
    let none = &HistoryComparison::Unknown;
    let shared = [KeyClass::Same { later: false }];
    let unrelated = [KeyClass::OnlyOld, KeyClass::New];
    for same in [history(&original(), None, none, true), history(&original(), Some(true), none, false)] {
        assert_eq!(check(&same, &unrelated, false), Ok(()));
        assert!(matches!(check(&same, &[KeyClass::OnlyOld], true), Err(PairRefusal::KeptIsEmpty { .. })));
    }

    // A compacted revision is no evidence of a different history.
    let unknown = history(&original(), None, none, false);
    assert_eq!(check(&unknown, &shared, false), Ok(()));
    assert!(matches!(check(&unknown, &unrelated, false), Err(PairRefusal::OtherHistory { .. })));

    let mut older = original();
    older.record.revision = StandbyRevision(99);
    let conflict = HistoryComparison::Different(KeyConflict::Changed { key: "/a".into(), found: 7, recorded: 90 });
    for other in [
        history(&older, None, none, false),
        history(&Cluster { id: C, ..original() }, None, none, false),
        history(&original(), Some(false), none, false),
        history(&original(), None, &conflict, false),
    ] {
        assert!(matches!(check(&other, &shared, false), Err(PairRefusal::OtherHistory { .. })));
        assert_eq!(check(&other, &shared, true), Ok(()));
        assert!(matches!(check(&other, &unrelated, true), Err(PairRefusal::KeptWasRebuilt { .. })));
    }
}

#[test]
fn result_has_the_documented_fields() {
    let proof = Some(FinalComparison::Complete { revision: PrimaryRevision(7), compared: 3 });
    let expected = json!({
        "savedIn": null, "saved": 0, "laterSavedIn": null, "laterSaved": 0, "laterDeleted": 0, "untold": null,
        "roleChanged": false, "revision": 0, "synchronizer": false,
        "proof": { "complete": true, "revision": 7, "compared": 3 },
    });
    assert_eq!(json!(RejoinResult { proof, ..RejoinResult::default() }), expected);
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
fn keys_are_classified_by_value_and_revision() {
    let classify_pair = |old: KeyValue, new: KeyValue| {
        let pair =
            KeyPair { old: Some(&old), new: Some(&new), old_filtered: false, new_filtered: false, new_is_local: false };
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
        let pair = KeyPair { old: Some(&old), new: None, old_filtered, new_filtered: false, new_is_local: false };
        classify_key(pair, &DIVERGENCE)
    };
    assert_eq!(old_only(kv("a", 101, 102), false), unreplicated(Change::Created, false, false));
    assert_eq!(old_only(kv("a", 5, 102), false), unreplicated(Change::Changed, false, true));
    assert_eq!(old_only(kv("a", 5, 90), false), KeyClass::OnlyOld);
    assert_eq!(old_only(kv("a", 101, 102), true), KeyClass::KeptLocal);

    let new_only = |new: KeyValue, new_is_local, new_filtered| {
        classify_key(
            KeyPair { old: None, new: Some(&new), old_filtered: false, new_filtered, new_is_local },
            &DIVERGENCE,
        )
    };
    assert_eq!(new_only(kv("a", 50, 70), false, false), KeyClass::DeletedHere);
    assert_eq!(new_only(kv("a", 51, 70), false, false), KeyClass::New);
    assert_eq!(new_only(kv("a", 40, 70), true, false), KeyClass::New);
    assert_eq!(new_only(kv("a", 40, 70), false, true), KeyClass::Ignored);
}

#[test]
fn activation_is_no_write_of_the_new_primary() {
    let waited = kv("a", 20, 30);
    let class = |old: Option<KeyValue>, live| {
        let new = DIVERGENCE.before_activation(live, Some(&waited));
        let pair = KeyPair {
            old: old.as_ref(),
            new: Some(&new),
            old_filtered: false,
            new_filtered: false,
            new_is_local: false,
        };
        classify_key(pair, &DIVERGENCE)
    };
    let changed = |both| KeyClass::Unreplicated { change: Change::Changed, replaced: true, both };
    assert_eq!(class(None, kv("a", 52, 52)), KeyClass::DeletedHere);
    assert_eq!(class(Some(kv("b", 5, 101)), kv("a", 52, 52)), changed(false));
    assert_eq!(class(Some(kv("b", 5, 101)), kv("c", 52, 60)), changed(true));
}

#[test]
fn value_from_before_the_divergence_is_saved_as_older_by_both_commands() {
    let written = KeyClass::Unreplicated { change: Change::Created, replaced: false, both: false };
    for (class, expected) in [
        (KeyClass::Replaced, [Reason::Older; 2]),
        (KeyClass::OnlyOld, [Reason::Older; 2]),
        (KeyClass::Dependent, [Reason::Dependent; 2]),
        (written, [Reason::NotReplicated, Reason::Discarded]),
    ] {
        let one = ClassifiedKey { class, ..ClassifiedKey::default() };
        assert_eq!([false, true].map(|is_discard| one.reason_to_save(&DIVERGENCE, is_discard)), expected);
    }
}

#[test]
fn equal_key_is_read_again_if_either_revision_differs() {
    let mut baseline = Baseline::new(Default::default(), Default::default());
    let old = kv("a", 5, 90);
    let found = |class| ClassifiedKey { class, old: Some(old.clone()), is_hidden: true, ..ClassifiedKey::default() };
    baseline.record(&found(KeyClass::Same { later: false }), Some(20));
    let is_hidden =
        |old, new| baseline.unchanged(&kv("", 5, old), &kv("", 5, new), &DIVERGENCE).map(|one| one.is_hidden);
    assert_eq!(is_hidden(90, 20), Some(true));
    // A restore makes revisions decrease.
    assert_eq!([is_hidden(91, 20), is_hidden(89, 20), is_hidden(90, 21), is_hidden(90, 19)], [None; 4]);
    assert!(baseline.has_copy(&old));
    baseline.record(&found(KeyClass::OnlyOld), None);
    assert!(!baseline.has_copy(&old));
}

#[test]
fn waiting_entry_is_known_to_be_equal_only_if_it_has_the_compared_value() {
    let mut baseline = Baseline::new(Default::default(), Default::default());
    let new = kv("a", 5, 20);
    baseline.record(&ClassifiedKey::of_old(KeyClass::Same { later: false }, kv("a", 5, 90)), Some(20));
    baseline.record_waiting(&new.key, &kv("b", 150, 150));
    baseline.record_waiting(b"/registry/other", &kv("a", 150, 150));
    assert!(!baseline.is_equal(&new, 150));
    baseline.record_waiting(&new.key, &kv("a", 150, 151));
    assert!(baseline.is_equal(&new, 151));
    assert!(!baseline.is_equal(&new, 152) && !baseline.is_equal(&kv("a", 5, 21), 151));
}

#[test]
fn values_filtered_on_the_new_primary_are_not_compared() {
    let old = kv("a", 5, 101);
    let new = kv("b", 5, 60);
    let pair = |old_filtered| KeyPair {
        old: Some(&old),
        new: Some(&new),
        old_filtered,
        new_filtered: true,
        new_is_local: false,
    };
    assert_eq!(classify_key(pair(true), &DIVERGENCE), KeyClass::KeptLocal);
    assert!(classify_key(pair(false), &DIVERGENCE).is_lost());
}

#[test]
fn partly_applied_revision_counts_as_after_the_divergence() {
    let divergence = Divergence { offset: 3, ..DIVERGENCE };
    assert!(divergence.is_later(&kv("a", 5, 100)) && !divergence.is_later(&kv("a", 5, 99)));
    assert!(!DIVERGENCE.is_later(&kv("a", 5, 100)));
}

#[test]
fn compaction_and_differences_are_journaled_as_warnings() {
    let compacted = RejoinResult {
        compacted: Some(CompactedRange { from: StandbyRevision(5), to: StandbyRevision(9) }),
        ..RejoinResult::default()
    };
    let converged = compacted.converge_outcome(Terms::REJOIN);
    assert_eq!(converged.status, StepStatus::Warned);
    assert!(converged.message.contains("between revisions 5 and 9"));
    assert!(matches!(
        converged.details,
        Details::Converged { compacted: Some((StandbyRevision(5), StandbyRevision(9))), .. }
    ));
    let differs = FinalComparison::Differs { revision: PrimaryRevision(7), missed: 1, mismatched: 2 };
    let compared = differs.step_outcome(Terms::REJOIN);
    assert_eq!(compared.status, StepStatus::Warned);
    assert!(compared.message.contains("1 key missed and 2 values different"));
    assert_eq!(compared.details, Details::Different { revision: PrimaryRevision(7), missed: 1, mismatched: 2 });
}
