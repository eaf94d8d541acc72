use std::time::Duration;

use etcd_sync_core::object::Owner;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::ScopeConfig;
use etcd_sync_model::saved::Location;
use serde_json::json;

use super::*;
use crate::commands::prune::flags::Origin;

const NOW: i64 = 1_000_000;

fn scope() -> Scope {
    Scope::new(&ScopeConfig { plain_prefixes: vec!["plain/".into()], ..ScopeConfig::default() }).unwrap()
}

fn kv(key: &str) -> KeyValue {
    let key = Bytes::copy_from_slice(key.as_bytes());
    KeyValue { key, value: Bytes::from_static(b"hunter2"), create_revision: 1, mod_revision: 7, lease: 0 }
}

fn object(key: &str, kind: &str, uid: &str, owners: &[&str], age_s: Option<i64>) -> Candidate {
    let header = Header {
        kind: kind.into(),
        uid: uid.into(),
        owners: owners.iter().map(|&uid| Owner { uid: uid.into(), ..Owner::default() }).collect(),
        created: age_s.map(|age| NOW - age),
        ..Header::default()
    };
    Candidate::new(&kv(key), SurplusReason::Local, Some(header))
}

fn leftover(key: &str) -> Candidate {
    Candidate::new(&kv(key), SurplusReason::Leftover, None)
}

fn plan(candidates: Vec<Candidate>, selection: Selection) -> PrunePlan {
    let surplus = candidates.len() as u64;
    let at = PlannedAt {
        link: "default".into(),
        primary_revision: PrimaryRevision(5),
        standby_revision: StandbyRevision(9),
        surplus,
        now_s: NOW,
    };
    PrunePlan::new(candidates, &selection, &scope(), at)
}

fn keys(plan: &PrunePlan) -> Vec<String> {
    plan.keys.iter().map(|row| printable(&row.candidate.key)).collect()
}

fn bytes(texts: &[&str]) -> Vec<Bytes> {
    texts.iter().map(|text| Bytes::copy_from_slice(text.as_bytes())).collect()
}

fn sample_candidates() -> Vec<Candidate> {
    vec![
        object("/registry/configmaps/apps/old", "ConfigMap", "1", &[], Some(300_000)),
        object("/registry/configmaps/apps/young", "ConfigMap", "2", &[], Some(10)),
        object("/registry/configmaps/shop/a", "ConfigMap", "3", &[], Some(3_600)),
        object("/registry/namespaces/shop", "Namespace", "4", &[], Some(3_700)),
        leftover("/registry/secrets/apps/encrypted"),
        leftover("plain/x"),
    ]
}

#[test]
fn empty_selection_matches_every_surplus_key() {
    assert_eq!(plan(sample_candidates(), Selection::default()).selected, 6);
}

#[test]
fn key_is_pruned_only_if_it_matches_every_filter() {
    for (selection, expected) in [
        (
            Selection { namespace: vec!["shop".into()], ..Selection::default() },
            vec!["/registry/configmaps/shop/a", "/registry/namespaces/shop"],
        ),
        (
            Selection {
                namespace: vec!["shop".into(), "apps".into()],
                below: bytes(&["/registry/configmaps/", "/registry/secrets/"]),
                older_than: Some(Duration::from_secs(60)),
                ..Selection::default()
            },
            vec!["/registry/configmaps/apps/old", "/registry/configmaps/shop/a"],
        ),
        (
            Selection {
                key: bytes(&["plain/x", "/registry/configmaps/apps/old"]),
                origin: Origin::Leftover,
                ..Selection::default()
            },
            vec!["plain/x"],
        ),
        (Selection { origin: Origin::Local, below: bytes(&["plain/"]), ..Selection::default() }, vec![]),
        // A namespace must match exactly.
        (Selection { namespace: vec!["sho".into()], ..Selection::default() }, vec![]),
    ] {
        assert_eq!(keys(&plan(sample_candidates(), selection.clone())), expected, "{selection:?}");
    }
}

#[test]
fn keys_of_unknown_age_are_counted_but_not_selected() {
    let plan =
        plan(sample_candidates(), Selection { older_than: Some(Duration::from_secs(1)), ..Selection::default() });
    assert_eq!((plan.selected, plan.age_unknown), (4, 2));
}

#[test]
fn a_key_out_of_scope_is_never_selected() {
    let out =
        ["/registry/configmaps/kube-system/a", "/registry/minions/n", "/etcd-sync/default/role", "compact_rev_key"];
    let candidates = out.iter().map(|key| leftover(key)).collect();
    assert_eq!(plan(candidates, Selection { key: bytes(&out), ..Selection::default() }).selected, 0);
}

#[test]
fn requested_keys_that_are_not_surplus_are_reported() {
    let keys = bytes(&["plain/x", "/registry/configmaps/apps/mirrored"]);
    let plan = plan(sample_candidates(), Selection { key: keys, ..Selection::default() });
    assert_eq!(plan.not_surplus, ["/registry/configmaps/apps/mirrored"]);
}

#[test]
fn plan_shows_keys_and_warnings_but_no_values() {
    let mut candidates = sample_candidates();
    candidates.push(object("/registry/replicasets/apps/web-1", "ReplicaSet", "rs", &["d"], Some(7_300)));
    candidates.push(object("/registry/deployments/apps/web", "Deployment", "d", &[], Some(7_300)));
    candidates.push(object("/registry/configmaps/apps/of-web", "ConfigMap", "c", &["d"], None));
    let namespaces = vec!["apps".into(), "shop".into()];
    let key_prefixes =
        bytes(&["/registry/deployments/", "/registry/namespaces/", "/registry/replicasets/", "/registry/secrets/"]);
    let plan = plan(candidates, Selection { namespace: namespaces, below: key_prefixes, ..Selection::default() });
    assert_eq!(
        plan.text(usize::MAX),
        "4 of 9 surplus keys of pair default are selected, to be saved and deleted from the standby:
  ORIGIN    KIND        NAMESPACE  AGE      KEY
  local     Namespace   shop       61m      /registry/namespaces/shop
  leftover  secrets     apps       unknown  /registry/secrets/apps/encrypted
  local     Deployment  apps       2h       /registry/deployments/apps/web
  local     ReplicaSet  apps       2h       /registry/replicasets/apps/web-1
local: created on the standby, not by the synchronizer.
leftover: replicated earlier and since deleted on the primary, or of unknown origin.
Warning: Owners: after they are deleted, the standby's garbage collector deletes all their dependents, selected or not.
  /registry/deployments/apps/web  (owns 1 of the selected keys, and 1 unselected surplus key)
Warning: Namespaces: deleting only the Namespace key leaves its contents in etcd forever, including objects that are \
out of scope. Use `kubectl delete namespace` on the standby to delete both.
  /registry/namespaces/shop  (contains 1 unselected surplus key)
"
    );
    assert!(plan.text(2).contains("  … and 2 more (--limit 0 shows all)\n"));
    let json = json!(plan);
    assert_eq!(
        (&json["selected"], &json["keys"][2]["kind"], &json["keys"][2]["ageSeconds"]),
        (&4.into(), &"Deployment".into(), &7_300.into())
    );
    assert_eq!((&json["warnings"][0]["kind"], &json["warnings"][1]["kind"]), (&"owner".into(), &"namespace".into()));
    assert!(!json.to_string().contains("hunter2") && !format!("{plan:?}").contains("hunter2"));
    let nothing = super::tests::plan(Vec::new(), Selection::default());
    assert_eq!(nothing.text(10), "0 of 0 surplus keys of pair default are selected.\n");
}

#[test]
fn crds_claims_and_finalizers_cause_warnings() {
    let crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io";
    let header = Header {
        kind: "CustomResourceDefinition".into(),
        finalizers: vec!["customresourcecleanup.apiextensions.k8s.io".into()],
        ..Header::default()
    };
    let candidate = Candidate::new(&kv(crd), SurplusReason::Local, Some(header));
    let claim = leftover("/registry/persistentvolumeclaims/apps/data");
    let kinds: Vec<WarningKind> =
        plan(vec![candidate, claim], Selection::default()).warnings.iter().map(|w| w.kind).collect();
    assert_eq!(kinds, [WarningKind::Definition, WarningKind::Claim, WarningKind::Finalizers]);
}

#[test]
fn delete_txn_has_fencing_and_revision_compares() {
    let keys = StateKeys::new("default");
    let key = Bytes::from_static(b"/registry/configmaps/apps/a");
    let txn = deletion_txn(&keys, &key, 7);
    assert_eq!(txn.compares, [is_standby(&keys), Compare::ModRevision { key: key.clone(), revision: 7 }]);
    assert_eq!(txn.success, [Op::Delete { key: key.clone() }, Op::Delete { key: keys.local_entry(&key) }]);
    let role =
        |role: &'static [u8]| Some(KeyValue { value: Bytes::from_static(role), ..kv("/etcd-sync/default/role") });
    let reply = |gets| TxnReply { succeeded: false, revision: 8, gets };
    assert_eq!(
        PruneResult::from_reply(&TxnReply { succeeded: true, revision: 8, gets: vec![] }),
        Ok(PruneResult::Deleted)
    );
    assert_eq!(PruneResult::from_reply(&reply(vec![role(b"standby"), Some(kv("/a"))])), Ok(PruneResult::Changed));
    assert_eq!(PruneResult::from_reply(&reply(vec![role(b"standby"), None])), Ok(PruneResult::Gone));
    assert_eq!(
        PruneResult::from_reply(&reply(vec![role(b"primary"), None])),
        Err(NotStandby { found: "\"primary\"".into() })
    );
    assert!(PruneResult::from_reply(&reply(vec![])).is_err());
}

#[test]
fn outcome_lists_keys_that_were_not_deleted() {
    let mut outcome = PruneTally::default();
    outcome.add(b"/a", PruneResult::Deleted);
    outcome.add(b"/b", PruneResult::Gone);
    assert!(outcome.is_complete());
    outcome.add(b"/c\xff", PruneResult::Changed);
    assert!(!outcome.is_complete());
    outcome.saved_in = Some(Location::File("saved.jsonl".into()));
    assert_eq!(
        outcome.text(),
        "Deleted: 1 (saved in saved.jsonl)\nAlready deleted by the garbage collector or another client: 1\n\
         Not deleted: 1\n  /c\\xff  (changed since the plan: check it, and prune again if it is still to be deleted)\n\
         To restore them: etcd-sync restore saved.jsonl\n"
    );
    assert_eq!(json!(outcome)["notDeleted"], serde_json::json!([{ "key": "/c\\xff", "reason": "changed" }]));
}
