mod bursts;
mod restore;
mod standby;
mod time;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_model::recovery::families::Item;
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_model::recovery::order;
use serde_json::{Value, json};

use crate::fixture::scope;
use crate::write_back::Selection;

/// An object below `/registry/`, whose UID is its relative key. `fields` are added to it, or to its metadata.
fn object(relative: &str, fields: Value) -> KeyValue {
    let mut object =
        json!({"apiVersion": "v1", "kind": "Any", "metadata": {"name": relative.rsplit('/').next(), "uid": relative}});
    for (name, value) in fields.as_object().into_iter().flatten() {
        let parent =
            if ["spec", "status", "kind"].contains(&&name[..]) { &mut object } else { &mut object["metadata"] };
        parent[name] = value.clone();
    }
    key_value(&format!("/registry/{relative}").into(), &object.to_string().into())
}

fn plain(relative: &str) -> KeyValue {
    object(relative, json!({}))
}

/// An object whose owner is the Deployment under the key `owner`.
fn owned(relative: &str, owner: &str) -> KeyValue {
    let reference =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": owner.rsplit('/').next(), "uid": owner});
    object(relative, json!({"ownerReferences": [reference]}))
}

fn stages(values: &[KeyValue]) -> Vec<order::Stage> {
    let items: Vec<Item> = values.iter().map(|kv| Item::new(&scope(), &Keyring::none(), kv)).collect();
    order::stages(&scope(), &items, &Vec::from_iter(0..items.len()))
}

fn relative(key: &Bytes) -> &str {
    str::from_utf8(key).unwrap().trim_start_matches("/registry/")
}

#[test]
fn kind_can_be_given_as_a_kind_or_a_resource_with_or_without_its_group() {
    let matches = |kind: &str, key: &str| {
        Selection { kinds: vec![kind.to_owned()], ..Selection::default() }.matches(&scope(), &plain(key).key)
    };
    for kind in ["Deployment", "deployments", "deployments.apps", "deployment.apps", "deploy", "deployments.v1.apps"] {
        assert!(matches(kind, "deployments/shop/web"), "{kind}");
    }
    assert!(matches("Service", "services/specs/shop/web") && !matches("Service", "services/endpoints/shop/web"));
    assert!(matches("widgets.example.com", "example.com/widgets/shop/a"));
    assert!(!matches("widgets.example.com", "example.org/widgets/shop/a"));
}

#[test]
fn kind_can_be_a_short_name_from_a_crd() {
    let spec = json!({"group": "example.com", "names": {"kind": "Mouse", "plural": "mice", "shortNames": ["ms"]}});
    for (kind, expected) in [("ms", true), ("Mouse", true), ("ms.example.com", true), ("ms.example.org", false)] {
        let mut selection = Selection { kinds: vec![kind.to_owned()], ..Selection::default() };
        selection.learn_kind(&Keyring::none(), &object("crd", json!({"spec": spec})));
        assert_eq!(selection.matches(&scope(), b"/registry/example.com/mice/shop/a"), expected, "{kind}");
    }
}

#[test]
fn only_crds_that_may_have_another_name_for_a_kind_are_read() {
    let crds = ["mice.example.com", "widgets.example.com", "widgets.example.org"]
        .map(|name| plain(&format!("apiextensions.k8s.io/customresourcedefinitions/{name}")).key);
    for (kind, expected) in [("cm", 0), ("Secret", 0), ("Widget", 0), ("ms.example.com", 2), ("Mouse", 3)] {
        let selection = Selection { kinds: vec![kind.to_owned()], ..Selection::default() };
        assert_eq!(selection.crds_to_read(&scope(), &crds).len(), expected, "{kind}");
    }
}

#[test]
fn namespace_selects_its_own_object_but_no_namespace_with_a_longer_name() {
    let selection = Selection { namespaces: vec!["shop".to_owned()], ..Selection::default() };
    let keys = ["namespaces/shop", "secrets/shop/a", "secrets/shop-2/a", "clusterroles/shop"];
    assert_eq!(keys.map(|key| selection.matches(&scope(), &plain(key).key)), [true, true, false, false]);
}

#[test]
fn crds_and_namespaces_come_first_and_volumes_last() {
    let values = [
        plain("persistentvolumes/data"),
        owned("replicasets/shop/web-1", "deployments/shop/web"),
        plain("deployments/shop/web"),
        plain("persistentvolumeclaims/shop/data"),
        plain("serviceaccounts/shop/default"),
        plain("namespaces/shop"),
        plain("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"),
    ];
    let stages = stages(&values);
    let batches: Vec<Vec<usize>> = stages.into_iter().flat_map(|stage| stage.batches).collect();
    assert_eq!(batches[..2], [vec![6], vec![5, 4]]);
    assert_eq!(batches.concat()[3..], [3, 2, 1, 0]);
}

#[test]
fn custom_resources_wait_for_their_restored_crd_and_follow_the_configuration() {
    let values = [
        plain("example.com/widgets/shop/a"),
        plain("configmaps/shop/a"),
        plain("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"),
    ];
    let stages = stages(&values);
    let stages: Vec<_> = stages.into_iter().map(|stage| (stage.batches.concat(), !stage.delay.is_zero())).collect();
    assert_eq!(stages, [(vec![2], false), (vec![1], false), (vec![0], true)]);
}

#[test]
fn chain_through_a_restored_crd_waits_for_the_garbage_collectors_discovery() {
    let values = [
        plain("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"),
        plain("deployments/shop/web"),
        owned("example.com/widgets/shop/a", "deployments/shop/web"),
        owned("secrets/shop/a", "example.com/widgets/shop/a"),
    ];
    let crds = |values: &[KeyValue]| Vec::from_iter(stages(values).into_iter().flat_map(|stage| stage.crds));
    // An earlier call may have written the CRD, and the root too.
    for written in 0..=2 {
        assert_eq!(crds(&values[written..]), [values[0].key.clone()], "{written}");
    }
    assert!(crds(&values[..3]).is_empty());
    assert!(crds(&[plain("example.com/widgets/shop/a"), values[3].clone()]).is_empty());
}

#[test]
fn owner_of_a_namespace_comes_before_it() {
    let values = [
        plain("configmaps/shop/a"),
        owned("namespaces/shop", "example.com/tenants/acme"),
        plain("example.com/tenants/acme"),
        plain("apiextensions.k8s.io/customresourcedefinitions/tenants.example.com"),
    ];
    assert_eq!(Vec::from_iter(stages(&values).into_iter().flat_map(|stage| stage.batches.concat())), [3, 2, 1, 0]);
}
