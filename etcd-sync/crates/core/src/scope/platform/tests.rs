use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::etcd::kv::{Event, KeyValue, Revision};
use crate::object::encryption::Keyring;
use crate::scope::ScopeConfig;
use crate::scope::content::{self, Kinds};

const CLUSTER: &str = "cluster.x-k8s.io/clusters";
const MACHINE: &str = "cluster.x-k8s.io/machines";
const INFRASTRUCTURE: &str = "infrastructure.cluster.x-k8s.io/dcsclusters";
const HOST: &str = "elemental.cattle.io/machineinventories";
const SET: &str = "addons.cluster.x-k8s.io/clusterresourcesets";
const CONFIG_MAP: &str = "configmaps";
const SECRET: &str = "secrets";

fn scope_with(rules: &[&str]) -> Scope {
    let rules = rules.iter().map(|rule| (*rule).to_owned()).collect();
    Scope::new(&ScopeConfig { workload_clusters: true, rules, ..ScopeConfig::default() }).unwrap()
}

fn stored(directory: &str, name: &str, mut object: Value, revision: Revision) -> KeyValue {
    object["apiVersion"] = json!("v1");
    object["kind"] = json!(match directory {
        SECRET => "Secret",
        CONFIG_MAP => "ConfigMap",
        _ => "Object",
    });
    object["metadata"]["name"] = json!(name);
    object["metadata"]["uid"] = json!(format!("{directory}/{name}"));
    let key = format!("/registry/{directory}/cpaas-system/{name}").into();
    KeyValue { key, value: object.to_string().into(), create_revision: 1, mod_revision: revision, lease: 0 }
}

fn labelled(cluster: &str) -> Value {
    json!({"metadata": {"labels": {"cluster.x-k8s.io/cluster-name": cluster}}})
}

fn owned_by(directory: &str, name: &str) -> Value {
    let owner = json!({"apiVersion": "cluster.x-k8s.io/v1", "kind": "Machine", "name": name, "uid": format!("{directory}/{name}")});
    json!({"metadata": {"ownerReferences": [owner]}})
}

fn read(scope: &Scope, stored: &KeyValue) -> PlatformObject {
    PlatformObject::read(scope, &Keyring::none(), stored).unwrap()
}

fn is_copied(scope: &Scope, objects: &PlatformObjects, stored: &KeyValue) -> bool {
    let kinds = Kinds::with_platform(objects.clone());
    scope.in_scope(&stored.key) && !content::is_filtered(scope, &kinds, &Keyring::none(), stored)
}

#[test]
fn only_the_objects_of_workload_clusters_are_copied() {
    use Membership::{Global, Shared, Unknown, Workload};
    let credentials = json!({"spec": {"credentialSecretRef": {"name": "credentials"}}});
    let of_shop = json!({"spec": {
        "credentialSecretRef": {"name": "credentials"},
        "encryptionProviderConfigRef": {"name": "keys"},
        "files": [{"contentFrom": {"secret": {"name": "audit-policy"}}}, {"secretName": "global-registry-auth"}],
        "machineInventories": ["host-1"],
        "nodeRef": {"kind": "Node", "name": "dex.tls"},
        "identityRef": {"namespace": "other", "name": "elsewhere"},
    }});
    let of_platform = json!({"metadata": {"labels": {"cpaas.io/cluster-name": "global"}}});
    let credential = |name| json!({"metadata": {"labels": {"platform.tkestack.io/clustercredential": name}}});
    let cases = [
        (CLUSTER, "global", json!({}), Global),
        (INFRASTRUCTURE, "global", credentials, Global),
        (MACHINE, "odd", json!({"spec": {"clusterName": "global", "hostRef": {"name": "host-2"}}}), Global),
        (HOST, "host-2", json!({}), Global),
        (SECRET, "plan-2", owned_by(HOST, "host-2"), Global),
        (SECRET, "global-ca", json!({}), Global),
        (SECRET, "shop-etcd", of_platform, Global),
        (SECRET, "credentials", json!({}), Shared),
        (SECRET, "global-registry-auth", json!({}), Shared),
        (CLUSTER, "shop", json!({}), Workload),
        (INFRASTRUCTURE, "shop", of_shop, Workload),
        (MACHINE, "worker", labelled("later"), Workload),
        (SECRET, "bootstrap", owned_by(MACHINE, "worker"), Workload),
        (SECRET, "token", labelled("shop"), Workload),
        (SECRET, "keys", json!({}), Workload),
        (SECRET, "audit-policy", json!({}), Workload),
        (SECRET, "shop-ca", json!({}), Workload),
        (HOST, "shop-spare", json!({}), Workload),
        (HOST, "host-1", json!({"status": {"plan": {"secretRef": {"name": "plan-1"}}}}), Workload),
        (SECRET, "plan-1", json!({}), Workload),
        (SET, "shop-addons", json!({"spec": {"resources": [{"kind": "ConfigMap", "name": "cni"}]}}), Workload),
        (CONFIG_MAP, "cni", json!({}), Workload),
        (CONFIG_MAP, "csi", owned_by(SET, "shop-addons"), Workload),
        (SECRET, "tke-cluster-imported", json!({}), Workload),
        (SECRET, "other-name", credential("cc-x7k2"), Workload),
        (SECRET, "tke-cluster-own", credential("cc-global"), Global),
        (CONFIG_MAP, "shop-settings", json!({}), Unknown),
        (HOST, "shopping", json!({}), Unknown),
        (HOST, "audit-policy", json!({}), Unknown),
        (SECRET, "shop-notes", json!({}), Unknown),
        (SECRET, "dex.tls", json!({}), Unknown),
        (SECRET, "elsewhere", json!({}), Unknown),
    ];
    let scope = scope_with(&[]);
    let cases = cases.map(|(directory, name, object, expected)| (stored(directory, name, object, 1), expected));
    let objects = PlatformObjects::new(cases.iter().map(|(stored, _)| read(&scope, stored)));
    for (stored, expected) in &cases {
        assert_eq!(objects.membership_of_key(&stored.key), *expected, "{:?}", stored.key);
        assert_eq!(is_copied(&scope, &objects, stored), *expected == Workload, "{:?}", stored.key);
    }
}

#[test]
fn some_keys_stay_out_whatever_their_values_say() {
    let scope = scope_with(&[]);
    for (directory, name) in [
        (MACHINE, "global-a"),
        (SECRET, "etcd-sync-encryption"),
        (SECRET, "sh.helm.release.v1.shop.v1"),
        ("elemental.cattle.io/seedimages", "shop-image"),
        ("configmaps", "etcd-sync"),
        ("serviceaccounts", "shop"),
        (SECRET, "tke-cluster-global"),
        ("monitoring.coreos.com/prometheusrules", "cpaas-node-rules"),
        ("monitoring.coreos.com/prometheusrules", "etcd-sync"),
    ] {
        assert!(!scope.in_scope(&stored(directory, name, labelled("shop"), 1).key), "{name}");
    }
    assert!(!scope.in_scope(b"/registry/cluster.x-k8s.io/machines/default/shop"));
}

#[test]
fn rules_come_first_and_an_unreadable_value_is_not_copied() {
    let scope = scope_with(&["exclude secrets name=private", "include secrets namespace=cpaas-system name=agent"]);
    let objects = PlatformObjects::default();
    assert!(!is_copied(&scope, &objects, &stored(SECRET, "private", labelled("shop"), 1)));
    assert!(is_copied(&scope, &objects, &stored(SECRET, "agent", json!({}), 1)));
    let readable = stored(SECRET, "token", labelled("shop"), 1);
    assert!(is_copied(&scope, &objects, &readable));
    assert!(!is_copied(&scope, &objects, &KeyValue { value: "k8s:enc:aescbc:v1:key1:secret".into(), ..readable }));
}

#[test]
fn secret_that_the_standbys_global_uses_is_not_replaced() {
    let scope = scope_with(&[]);
    let secret = stored(SECRET, "account", json!({}), 1);
    let used_by = |cluster| {
        let cluster = stored(CLUSTER, cluster, json!({"spec": {"secretName": "account"}}), 1);
        PlatformObjects::new([read(&scope, &cluster), read(&scope, &secret)])
    };
    assert!(is_copied(&scope, &used_by("shop").beside(&used_by("shop")), &secret));
    assert!(!is_copied(&scope, &used_by("shop").beside(&used_by("global")), &secret));
}

#[test]
fn known_copy_needs_no_label() {
    let scope = scope_with(&[]);
    assert!(is_copied(&scope, &PlatformObjects::for_copies(), &stored(SECRET, "account", json!({}), 1)));
    assert!(!is_copied(&scope, &PlatformObjects::for_copies(), &stored(SECRET, "account", labelled("global"), 1)));
}

#[test]
fn the_setting_changes_the_fingerprint() {
    assert_ne!(scope_with(&[]).fingerprint(), Scope::new(&ScopeConfig::default()).unwrap().fingerprint());
}

const KEYS: [(&str, &str); 8] = [
    (CLUSTER, "global"),
    (CLUSTER, "shop"),
    (MACHINE, "global-a"),
    (MACHINE, "shop-a"),
    (MACHINE, "b"),
    (HOST, "c"),
    (SECRET, "d"),
    (SECRET, "shop-ca"),
];

/// A label, an owner and a reference. Owners and references are positions in [`KEYS`].
type Facts = (Option<&'static str>, Option<usize>, Option<usize>);

fn facts() -> impl Strategy<Value = Facts> {
    let other = || proptest::option::of(0..KEYS.len());
    (proptest::option::weighted(0.3, prop_oneof![Just("global"), Just("shop")]), other(), other())
}

fn object_with((label, owner, reference): Facts) -> Value {
    let mut object = owner.map_or(json!({}), |index| owned_by(KEYS[index].0, KEYS[index].1));
    object["metadata"]["labels"] = label.map_or(json!({}), |cluster| labelled(cluster)["metadata"]["labels"].clone());
    object["spec"] = reference.map_or(json!({}), |index| json!({"otherRef": {"name": KEYS[index].1}}));
    object
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The synchronizer follows changes, and the preflight reads all objects at once.
    #[test]
    fn changes_give_the_result_of_a_fresh_read_and_never_copy_global(
        changes in proptest::collection::vec((0..KEYS.len(), proptest::option::weighted(0.8, facts())), 1..30),
    ) {
        let scope = scope_with(&[]);
        let mut followed = PlatformObjects::default();
        let mut values = std::collections::BTreeMap::new();
        let mut announced: std::collections::BTreeSet<Bytes> = Default::default();
        for (revision, (index, facts)) in (1..).zip(changes) {
            let (directory, name) = KEYS[index];
            let value = stored(directory, name, object_with(facts.unwrap_or_default()), revision);
            let event = match facts {
                Some(_) => Event::Put(value.clone()),
                None => Event::Delete { key: value.key.clone(), revision },
            };
            let mut touched = followed.apply(&scope, &Keyring::none(), &event);
            touched.push(value.key.clone());
            values.remove(&index);
            values.extend(facts.map(|facts| (index, (value, facts))));
            for key in touched {
                announced.remove(&key);
                announced.extend(Some(key).filter(|key| followed.membership_of_key(key) == Membership::Workload));
            }

            let fresh = PlatformObjects::new(values.values().map(|(value, _)| read(&scope, value)));
            prop_assert_eq!(&followed, &fresh);
            let is_global = |index: &usize| fresh.membership_of_key(&values[index].0.key) == Membership::Global;
            for (index, (value, (label, owner, _))) in &values {
                let is_workload = fresh.membership_of_key(&value.key) == Membership::Workload;
                prop_assert_eq!(announced.contains(&value.key), is_workload);
                let has_global_owner = owner.filter(|owner| values.contains_key(owner)).as_ref().is_some_and(is_global);
                let inherits = label.is_none() && KEYS[*index].0 != CLUSTER && has_global_owner;
                let is_of_global = *label == Some("global") || KEYS[*index].1.starts_with("global") || inherits;
                prop_assert!(!(is_of_global && is_copied(&scope, &fresh, value)), "{:?}", value.key);
            }
        }
    }
}
