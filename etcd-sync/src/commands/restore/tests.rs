use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use clap::{Args, FromArgMatches};
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::reverted::{Marker, save_ops};
use etcd_sync_core::link::saved::{self, Reason};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_pair::saved::SavedValue;
use serde_json::json;

use super::decision::{ClusterFacts, Request, RestoreFacts, decide};
use super::flags::WriteBackArgs;
use super::report::{Command, RestoreReport, TargetName};
use super::saved::belong_on_primary;
use crate::fixture::scope;
use crate::output::{Answer, Answers, CommandReport, Decision, Next, Stop, Unconfirmed};
use crate::write_back::Selection;
use crate::write_back::plan::{Candidate, Options, Origin, State, WriteBackPlan};
use crate::write_back::source::Offer;

const RESTORE: Command = Command::Restore { without_primary: false };
const REWIND: Command = Command::Rewind { unproved_versions: None };

fn object(relative: &str, size: u32, status: &str) -> KeyValue {
    let metadata = json!({"name": relative.rsplit('/').next(), "uid": relative});
    let value = json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata, "spec": size, "status": status});
    key_value(&format!("/registry/{relative}").into(), &value.to_string().into())
}

/// A saved object of size 1. `live` is the size that it has in the cluster.
fn candidate(relative: &str, origin: Origin, live: Option<u32>) -> Candidate {
    let KeyValue { key, value, .. } = object(relative, 1, "");
    let current = live.map(|size| object(relative, size, ""));
    Candidate { key, earlier: Some(value.into()), current, origin, ..Candidate::default() }
}

/// The marker of an edit that a repair has reverted to size 2.
fn marker(relative: &str) -> Option<Marker> {
    let KeyValue { key, value, .. } = object(relative, 2, "old");
    let [_, marker] = save_ops(&StateKeys::new("default"), scope().profiles(), &key, Bytes::new(), &value);
    let Op::Put { value, .. } = marker else { panic!("the marker is put") };
    Marker::decode(&value)
}

fn edit(relative: &str, live: u32) -> Candidate {
    Candidate { marker: marker(relative), ..candidate(relative, Origin::OtherValue, Some(live)) }
}

fn select(candidates: Vec<Candidate>, is_standby: bool, takes_other_values: bool) -> WriteBackPlan {
    let options = Options {
        scope: &scope(),
        keyring: &Keyring::none(),
        selection: &Selection::default(),
        revert_edits: false,
        takes_other_values,
        is_standby,
        paused: &Paused::default(),
        now_ms: UnixMs::ZERO,
    };
    WriteBackPlan::of_candidates(options, candidates)
}

fn states(plan: &WriteBackPlan) -> Vec<State> {
    plan.items.iter().map(|item| item.state).collect()
}

fn on_primary(candidates: Vec<Candidate>, is_unchecked: bool) -> RestoreFacts {
    RestoreFacts {
        target: Arc::new(TargetName { role: "primary", label: "site-b".into(), endpoints: "b:2379".into() }),
        offer: Arc::default(),
        scope: Arc::new(scope()),
        selected: select(candidates, false, true),
        matches_nothing: false,
        cluster: ClusterFacts::Primary { objects: Box::default(), is_unchecked, stores_backup: false },
        space: None,
    }
}

/// Decides as the runner does, and gives the same answer to every question about a risk.
fn settle(command: Command, facts: &RestoreFacts, flags: &[&str], answer: &Answer) -> Decision<RestoreReport> {
    let matches =
        WriteBackArgs::augment_args(clap::Command::new("restore").no_binary_name(true)).get_matches_from(flags);
    let args = WriteBackArgs::from_arg_matches(&matches).unwrap();
    let request = Request { command, args: &args, link: "default", keyring: &Keyring::none() };
    let mut answers = Answers::default();
    loop {
        match decide(&request, facts, &answers) {
            Decision { next: Err(Stop::Ask(question)), .. } => answers.add(question, answer.clone()),
            decision => return decision,
        }
    }
}

fn refusal(decision: &Decision<RestoreReport>) -> Option<String> {
    if let Err(Stop::Error(error)) = &decision.next { Some(error.to_string()) } else { None }
}

#[test]
fn newest_value_with_a_known_place_chooses_the_cluster() {
    let value = |revision, reason: Option<Reason>, marker| SavedValue {
        kv: KeyValue { mod_revision: revision, ..object("configmaps/shop/a", 1, "") },
        entry: Bytes::new(),
        origin: reason.map(|reason| saved::Origin { run: "run".into(), reason }),
        marker,
    };
    let lost = value(5, Some(Reason::NotReplicated), None);
    for (other, expected) in [
        (value(1, Some(Reason::Pruned), None), true),
        (value(9, Some(Reason::Pruned), None), false),
        (value(9, Some(Reason::Approved), None), false),
        (value(9, None, marker("configmaps/shop/a")), false),
        (value(9, Some(Reason::Unproved), None), true),
        (value(9, None, None), true),
    ] {
        assert_eq!(belong_on_primary([&lost, &other].into_iter()), Some(expected), "{:?}", other.origin);
    }
    assert_eq!(belong_on_primary([&value(1, None, None)].into_iter()), None);
}

#[test]
fn standby_gets_only_absent_keys_that_are_in_scope_and_do_not_act() {
    let other = |relative, live| candidate(relative, Origin::OtherValue, live);
    let cases = [
        (other("configmaps/kube-system/a", None), State::OutOfScope),
        (other("configmaps/shop/absent", None), State::ToRestore),
        (other("configmaps/shop/copied", None), State::OnPrimary),
        (other("configmaps/shop/differs", Some(2)), State::Differs),
        (edit("configmaps/shop/edited", 2), State::AwaitsPromotion),
        (other("configmaps/shop/same", Some(1)), State::Same),
        (other("persistentvolumes/data", None), State::Waits),
        (other("secrets/shop/a", None), State::ToRestore),
    ];
    let (candidates, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let mut plan = select(candidates, true, true);
    plan.skip_on_primary(&HashSet::from(["/registry/configmaps/shop/copied".into()]));
    assert_eq!(states(&plan), expected);
    assert!(plan.items.iter().all(|item| item.sections.is_empty()));
}

#[test]
fn primary_gets_lost_writes_and_unchanged_edits_but_other_values_only_on_request() {
    let candidates = vec![
        candidate("configmaps/shop/a", Origin::LostWrite, None),
        candidate("configmaps/shop/b", Origin::LostWrite, Some(1)),
        candidate("configmaps/shop/c", Origin::LostWrite, Some(2)),
        edit("configmaps/shop/d", 2),
        edit("configmaps/shop/e", 3),
        candidate("configmaps/shop/f", Origin::OtherValue, None),
    ];
    let always = [State::ToRestore, State::Same, State::Edited, State::ToRevert];
    for (takes_other_values, others) in [(false, [State::NotLost; 2]), (true, [State::Differs, State::ToRestore])] {
        assert_eq!(states(&select(candidates.clone(), false, takes_other_values)), [&always[..], &others].concat());
    }
    let plan = select(vec![edit("configmaps/shop/d", 2)], false, false);
    let is_repeated = |size| plan.items[0].is_reverted_to(&scope(), &object("configmaps/shop/d", size, "newer"));
    assert!(is_repeated(2) && !is_repeated(3));
}

#[test]
fn yes_accepts_no_risk_in_either_command() {
    let risks = ["--other-values=restore", "--credentials=restore", "--jobs=restore", "--accept-unchecked"];
    let candidates = vec![
        candidate("configmaps/shop/a", Origin::OtherValue, None),
        candidate("jobs/shop/a", Origin::LostWrite, None),
        candidate("rolebindings/shop/a", Origin::LostWrite, None),
    ];
    let facts = on_primary(candidates, true);
    for command in [RESTORE, REWIND] {
        for given in 0..1 << risks.len() {
            let mut flags = vec!["--yes"];
            flags.extend((0..risks.len()).filter(|bit| given & 1 << bit != 0).map(|bit| risks[bit]));
            let decision = settle(command, &facts, &flags, &Answer::Unattended);
            match risks.iter().find(|risk| !flags.contains(risk)) {
                Some(missing) => assert!(refusal(&decision).is_some_and(|text| text.contains(missing)), "{flags:?}"),
                None => assert!(matches!(decision.next, Ok(Next::Confirm(question)) if question.expected == "3")),
            }
        }
        assert!(matches!(settle(command, &facts, &[], &Answer::Yes).next, Ok(Next::Confirm(_))));
        assert!(matches!(settle(command, &facts, &["--dry-run"], &Answer::DryRun).next, Ok(Next::Confirm(_))));
        let declined = settle(command, &facts, &[], &Answer::No(Unconfirmed::OtherAnswer { expected: String::new() }));
        assert!(matches!(declined.next, Ok(Next::Nothing)) && states(&declined.plan.chosen) == [State::Declined; 3]);
    }
}

#[test]
fn reverted_edits_need_no_flag_while_the_old_primary_is_down() {
    let facts = on_primary(vec![edit("rolebindings/shop/a", 2)], true);
    let decision = settle(RESTORE, &facts, &["--yes"], &Answer::Unattended);
    assert_eq!(refusal(&decision), None);
    assert!(decision.text[0].starts_with("RESTORE on the primary site-b"), "{:?}", decision.text);
    let document = decision.plan.json();
    assert_eq!(document["targetRole"], "primary");
    assert_eq!(document["plan"], json!([{"state": "reverted", "count": 1, "keys": ["/registry/rolebindings/shop/a"]}]));
}

#[test]
fn value_that_stays_different_is_no_success_of_restore() {
    let facts = on_primary(vec![candidate("configmaps/shop/a", Origin::LostWrite, Some(2))], false);
    let is_complete = |command| settle(command, &facts, &[], &Answer::Yes).plan.is_complete();
    assert!(!is_complete(RESTORE) && is_complete(REWIND));
}

#[test]
fn file_of_another_pair_and_a_cluster_that_is_no_standby_are_refused() {
    let mut facts = on_primary(vec![candidate("configmaps/shop/a", Origin::LostWrite, None)], false);
    facts.offer = Arc::new(Offer { is_foreign_file: true, ..Offer::default() });
    let refused = |facts: &RestoreFacts, flags: &[&str]| refusal(&settle(RESTORE, facts, flags, &Answer::Unattended));
    assert!(refused(&facts, &["--yes"]).is_some_and(|text| text.contains("--accept-other-cluster")));
    assert_eq!(refused(&facts, &["--yes", "--accept-other-cluster"]), None);
    facts.cluster = ClusterFacts::Standby { record: Box::default(), primary: Ok((ClusterId(1), HashSet::new())) };
    assert!(refused(&facts, &["--yes", "--accept-other-cluster"]).is_some_and(|text| text.contains("no role at all")));
}
