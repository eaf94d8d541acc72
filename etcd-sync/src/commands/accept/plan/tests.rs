use std::collections::HashSet;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::link::approval::{Evidence, GROUPS_MAX, Losses, Topic};
use etcd_sync_core::link::fixture::checkpoint;
use etcd_sync_core::link::history::Contradiction;
use etcd_sync_core::link::provenance::OriginBounds;
use etcd_sync_core::link::state::{Checkpoint, StateKeys};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content::Kinds;
use etcd_sync_model::recovery::approval::approval_txn;
use etcd_sync_model::recovery::losses::{LossClassifier, Replaced, Terminating, Versions};

use super::*;
use crate::fixture::{assert_fits_terminal, scope};
use crate::output::site::Site;

fn kv(name: &str, value: &'static str, revisions: (Revision, Revision)) -> KeyValue {
    let key = Bytes::from(format!("/registry/{name}"));
    let value = Bytes::from_static(value.as_bytes());
    KeyValue { key, value, create_revision: revisions.0, mod_revision: revisions.1, lease: 0 }
}

fn request_for(topic: Topic) -> ApprovalRequest {
    ApprovalRequest {
        format: ApprovalRequest::FORMAT,
        topic,
        evidence: Evidence::PrimaryRaft { contradiction: Contradiction::RevisionBack { now: 60, seen: 153 } },
        primary: ClusterId(0xc1),
        losses: None,
        asked_ms: UnixMs::ZERO,
        holder: "pod-a".into(),
    }
}

fn new_classifier<'a>(scope: &'a Scope, keyring: &'a Keyring, replaced: Replaced) -> LossClassifier<'a> {
    LossClassifier {
        scope,
        keyring,
        kinds: Kinds::default(),
        origin_bounds: OriginBounds {
            base: StandbyRevision(5),
            seen: StandbyRevision(50),
            last_write: StandbyRevision(60),
            session_start: StandbyRevision(90),
        },
        local: HashSet::from([Bytes::from_static(b"/registry/configmaps/apps/local")]),
        edited: HashSet::from([Bytes::from_static(b"/registry/configmaps/apps/edited")]),
        replaced,
        terminating: None,
    }
}

#[test]
fn only_synchronized_keys_count_as_deleted() {
    let scope = scope();
    let keyring = Keyring::default();
    let classifier = new_classifier(&scope, &keyring, Replaced::All);
    let lost = |name: &str, revisions| classifier.classify(&kv(name, "v", revisions), None);
    assert_eq!(lost("configmaps/apps/a", (10, 10)), Some(Loss::Deleted));
    assert_eq!(lost("configmaps/apps/local", (10, 10)), None);
    assert_eq!(lost("configmaps/apps/before-the-link", (4, 4)), None);
    assert_eq!(lost("configmaps/apps/after-the-daemon", (70, 70)), None);
    assert_eq!(lost("configmaps/apps/not-looked-at", (55, 55)), Some(Loss::Undecided));
    // A key that exists on both clusters counts as lost only if the values differ.
    let classify_pair = |standby: &'static str, primary: &'static str| {
        classifier
            .classify(&kv("configmaps/apps/a", standby, (10, 10)), Some(&kv("configmaps/apps/a", primary, (1, 900))))
    };
    assert_eq!((classify_pair("1", "1"), classify_pair("1", "2")), (None, Some(Loss::Replaced)));
}

#[test]
fn overwrite_by_newer_primary_value_is_not_counted_as_data_loss() {
    let scope = scope();
    let keyring = Keyring::default();
    let at = |revision| checkpoint_at(ClusterId(0xc1), revision);
    for (topic, unedited_only) in [(Topic::Deletions, true), (Topic::Unproved, false)] {
        let replaced = Replaced::of(&request_for(topic), &at(153));
        assert_eq!(replaced, Replaced::ByOlder { floor: PrimaryRevision(153), unedited_only });
        let classifier = new_classifier(&scope, &keyring, replaced);
        let lost = |name: &str, revision| {
            classifier.classify(&kv(name, "ours", (10, 10)), Some(&kv(name, "theirs", (1, revision))))
        };
        assert_eq!(lost("configmaps/apps/a", 154), None);
        assert_eq!(lost("configmaps/apps/a", 153), Some(Loss::Replaced));
        assert_eq!(lost("configmaps/apps/edited", 153), (!unedited_only).then_some(Loss::Replaced));
    }
    assert_eq!(Replaced::of(&request_for(Topic::OtherHistory), &at(153)), Replaced::All);
    assert_eq!(Replaced::of(&request_for(Topic::Deletions), &at(0)), Replaced::All);
    assert_eq!(Replaced::of(&request_for(Topic::Deletions), &checkpoint_at(ClusterId(0xc9), 153)), Replaced::All);
}

/// A deletion mark counts as a deletion, because the standby's controllers act on it.
#[test]
fn terminating_namespace_or_crd_counts_its_objects_as_lost() {
    const MARKED: &str =
        r#"{"kind":"Namespace","apiVersion":"v1","metadata":{"name":"n","deletionTimestamp":"2026-01-01T00:00:00Z"}}"#;
    const PLAIN: &str = r#"{"kind":"Namespace","apiVersion":"v1","metadata":{"name":"n"}}"#;
    let scope = scope();
    let keyring = Keyring::default();
    let mut classifier = LossClassifier {
        terminating: Some(Terminating::default()),
        ..new_classifier(&scope, &keyring, Replaced::ByOlder { floor: PrimaryRevision(9), unedited_only: true })
    };
    for (name, value) in [
        ("namespaces/going", MARKED),
        ("namespaces/stays", PLAIN),
        ("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com", MARKED),
    ] {
        classifier.learn(Versions { waiting: None, live: None, primary: Some(&kv(name, value, (1, 1))) });
    }
    let lost = |name: &str, primary: &'static str| {
        classifier.classify(&kv(name, PLAIN, (10, 10)), Some(&kv(name, primary, (1, 900)))).is_some()
    };
    for name in ["namespaces/going", "configmaps/going/a", "example.com/widgets/stays/a", "configmaps/going/local"] {
        assert!(lost(name, PLAIN), "{name}");
    }
    for name in ["namespaces/stays", "configmaps/stays/a", "example.com/gadgets/stays/a"] {
        assert!(!lost(name, PLAIN), "{name}");
    }
    assert!(lost("configmaps/stays/a", MARKED));
}

#[test]
fn loss_table_includes_the_counts_reported_by_the_synchronizer() {
    let mut plan = plan(Topic::Brake);
    let mut losses = Losses::default();
    losses.add_deletion(&scope(), b"/registry/configmaps/apps/a");
    losses.add_deletion(&scope(), b"/registry/secrets/other/a");
    plan.request.losses = Some(losses.clone());
    let text = plan.text(9, &Site::default());
    for row in [
        "   DELETED  REPLACED  REPORTED  RESOURCE    NAMESPACE\n",
        "         2         0         1  configmaps  apps\n",
        "         0         0         1  secrets     other\n",
    ] {
        assert!(text.contains(row), "{text}");
    }
    let nothing_now = AcceptPlan::new("default", plan.request.clone(), UnixMs(1));
    let text = nothing_now.text(9, &Site::default());
    assert!(text.contains("secrets     other") && !text.contains("First keys"), "{text}");
}

fn checkpoint_at(primary: ClusterId, revision: Revision) -> Checkpoint {
    Checkpoint { primary, revision: PrimaryRevision(revision), ..checkpoint() }
}

fn plan(topic: Topic) -> AcceptPlan {
    let mut plan = AcceptPlan::new("default", request_for(topic), UnixMs(60_000));
    for (name, loss) in [
        ("configmaps/apps/a", Loss::Deleted),
        ("configmaps/apps/b", Loss::Undecided),
        ("namespaces/apps", Loss::Deleted),
        ("secrets/apps/a", Loss::Replaced),
    ] {
        plan.add(&scope(), &kv(name, "value", (1, 1)), loss, 2);
    }
    plan
}

#[test]
fn report_shows_evidence_losses_and_warning() {
    let text = plan(Topic::OtherHistory).text(2, &Site::default());
    let expected = "\
Pair default is paused: the primary's history has diverged from the history that
this standby copied; the primary was probably restored from a backup.
Evidence: its revision went back from 153 to 60.
Approval requested by pod-a at 1970-01-01T00:00:00Z, 1m ago.

Both clusters were compared just now. This standby would lose:
  3 keys (deleted)
  1 value (replaced by the primary's)
Of the deleted keys, 1 may have been created on the standby. The resync checks
the standby's history and keeps such keys.

   DELETED  REPLACED  RESOURCE    NAMESPACE
         2         0  configmaps  apps
         1         0  namespaces  -
  … and 1 more (--limit 0 shows all)

First keys:
  deleted   /registry/configmaps/apps/a
  deleted   /registry/configmaps/apps/b
  … and 2 more (--limit 0 shows all)

The approval can be used once, within 1h. It applies to this primary's current
history and to any number of keys in these resources and namespaces.

If this standby has the newer data, do not approve. `etcd-sync status` shows how
to promote it instead.
";
    assert_eq!(text, expected);
    assert_eq!(plan(Topic::OtherHistory).confirmation(), "4");
}

#[test]
fn report_fits_the_terminal_width_for_every_approval_reason() {
    for topic in Topic::ALL {
        let text = plan(topic).text(9, &Site::default());
        assert_fits_terminal(&text);
        assert_eq!(serde_json::to_value(topic).unwrap(), topic.name());
        assert_eq!(AcceptPlan::new("default", request_for(topic), UnixMs(1)).confirmation(), topic.name());
    }
}

#[test]
fn approval_covers_resources_from_both_the_comparison_and_the_request() {
    let mut plan = plan(Topic::Deletions);
    let mut losses = Losses::default();
    losses.add_deletion(&scope(), b"/registry/secrets/other/a");
    plan.request.losses = Some(losses);
    let approval = plan.approval(None, None, "me");
    for covered in ["configmaps/apps/z", "namespaces/other", "secrets/apps/a", "secrets/other/z"] {
        assert!(approval.covers(&scope(), format!("/registry/{covered}").as_bytes()), "{covered}");
    }
    assert!(!approval.covers(&scope(), b"/registry/configmaps/other/a"));
    assert!(approval.earlier.is_empty() && approval.is_valid(ClusterId(0xc1), UnixMs(60_000)));
}

#[test]
fn approval_widens_to_all_namespaces_if_there_are_too_many_groups() {
    let mut plan = plan(Topic::Deletions);
    for i in 0..GROUPS_MAX {
        plan.add(&scope(), &kv(&format!("configmaps/n{i}/a"), "v", (1, 1)), Loss::Deleted, 0);
    }
    let covered = plan.approval(None, None, "me").groups;
    assert_eq!(covered.len(), 3, "{covered:?}");
    let approval = plan.approval(None, None, "me");
    assert!(approval.covers(&scope(), b"/registry/configmaps/elsewhere/a"));
    assert!(!approval.covers(&scope(), b"/registry/services/specs/apps/a"));
    let words = plan.text(1, &Site::default()).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.replace('\n', " ").contains("covers these resources in all namespaces"), "{words}");
}

#[test]
fn approval_keeps_earlier_valid_approvals() {
    let first = plan(Topic::OtherPrimary).approval(None, None, "me");
    let second = plan(Topic::EmptyPrimary);
    let topics = |approval: Approval| approval.earlier.into_iter().map(|previous| previous.topic).collect::<Vec<_>>();
    let approval = second.approval(None, Some(&first), "me");
    assert_eq!(topics(approval.clone()), [Topic::OtherPrimary]);
    assert_eq!(topics(plan(Topic::Deletions).approval(None, Some(&approval), "me")).len(), 2);
    assert_eq!(topics(plan(Topic::OtherPrimary).approval(None, Some(&approval), "me")), [Topic::EmptyPrimary]);
    for other in [Approval { primary: ClusterId(0xc9), ..first.clone() }, Approval { given_ms: UnixMs::ZERO, ..first }]
    {
        let later = AcceptPlan { now_ms: UnixMs(3_600_000), ..plan(Topic::EmptyPrimary) };
        assert!(topics(later.approval(None, Some(&other), "me")).is_empty());
    }
}

#[test]
fn only_the_second_approval_of_a_first_sync_allows_unsaved_edits() {
    let leases = Evidence::LeasedKeys { prefixes: vec!["/app/".into()] };
    let mut plan = AcceptPlan { standby_revision: StandbyRevision(7), ..plan(Topic::Deletions) };
    plan.request.evidence = leases.clone();
    let first = plan.approval(None, None, "me");
    assert_eq!(first.standby_revision, Some(StandbyRevision(7)));
    plan.request.evidence = Evidence::EditedAfterApproval;
    let second = plan.approval(None, Some(&first), "me");
    assert_eq!(second.standby_revision, Some(StandbyRevision(7)));
    assert!(!first.allows_unsaved_edits() && second.allows_unsaved_edits());
    assert!(second.matches(Topic::Deletions, &leases));
    assert!(plan.text(1, &Site::default()).contains("Values that clients write after this approval"));
}

#[test]
fn approval_is_refused_if_the_request_or_role_changed() {
    let keys = StateKeys::new("default");
    let plan = plan(Topic::Deletions);
    let role = kv("role", "standby", (1, 1));
    let reply = |role: Option<&KeyValue>, request: Option<&ApprovalRequest>| TxnReply {
        succeeded: false,
        revision: 9,
        gets: vec![
            role.cloned(),
            request.map(|request| KeyValue { value: request.encode(), ..kv("question", "", (7, 8)) }),
            Some(kv("checkpoint", "", (1, 1))),
        ],
    };
    let outcome = |reply| txn_outcome(&reply, &plan.request);
    let again = ApprovalRequest { holder: "pod-b".into(), asked_ms: UnixMs(7), ..plan.request.clone() };
    assert_eq!(
        outcome(reply(Some(&role), Some(&again))),
        Ok(TxnOutcome::RequestedAgain { revision: 8, has_role: true })
    );
    let other = ApprovalRequest { evidence: Evidence::DeletionLimit, ..again };
    assert_eq!(outcome(reply(Some(&role), Some(&other))), Err(AcceptRefusal::RequestChanged));
    assert_eq!(outcome(reply(Some(&role), None)), Err(AcceptRefusal::Withdrawn));
    let promoted = outcome(reply(Some(&kv("role", "primary", (1, 1))), None));
    assert!(matches!(promoted, Err(AcceptRefusal::Role(_))), "{promoted:?}");
    assert!(check_role(None, false).is_ok() && check_role(None, true).is_err());
    let approval = plan.approval(None, None, "me");
    assert_eq!(approval_txn(&keys, true, 8, approval.encode()).compares.len(), 2);
    assert_eq!(approval_txn(&keys, false, 8, approval.encode()).compares.len(), 3);
}
