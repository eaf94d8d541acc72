//! Test objects with owners, and a model of the garbage collector, which deletes objects whose owners are all absent.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::object::{self, Header};
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Scope};

use crate::model::Model;

/// Number of ownership trees. Each has an owner, dependents that sort before and after it, and their dependents.
pub const FAMILIES: u64 = 6;
pub const CHILDREN: u64 = 3;

pub fn owner_key(family: u64) -> Bytes {
    format!("/registry/acme.io/widgets/apps/{family}").into()
}

/// The namespace of most keys, and its owner. Both always exist on the primary.
pub const NAMESPACE: &str = "/registry/namespaces/apps";
pub const TENANT: &str = "/registry/zoo.io/tenants/t";

/// The namespace and its owner, as keys and values.
pub fn owned_namespace() -> [(Bytes, Bytes); 2] {
    let tenant = serde_json::json!({ "apiVersion": "zoo.io/v1", "kind": "Tenant", "metadata": { "name": "t", "uid": "tenant" } });
    let owner = serde_json::json!([{ "apiVersion": "zoo.io/v1", "kind": "Tenant", "name": "t", "uid": "tenant" }]);
    let metadata = serde_json::json!({ "name": "apps", "uid": "apps", "ownerReferences": owner });
    let namespace = serde_json::json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata });
    [(TENANT, tenant), (NAMESPACE, namespace)].map(|(key, value)| (key.into(), value.to_string().into()))
}

/// The key of a dependent. Even and odd ones belong to different resources, to vary the sort order.
pub fn child_key(family: u64, child: u64) -> Bytes {
    match child % 2 {
        0 => format!("/registry/configmaps/apps/of-{family}-{child}"),
        _ => format!("/registry/zoo.io/parts/apps/of-{family}-{child}"),
    }
    .into()
}

pub fn grandchild_key(family: u64, child: u64) -> Bytes {
    format!("/registry/acme.io/bolts/apps/of-{family}-{child}").into()
}

/// Number of Job names that the controllers of both clusters use.
pub const JOBS: u64 = 4;

pub fn job_key(name: u64) -> Bytes {
    format!("/registry/jobs/apps/{name}").into()
}

pub fn is_job(key: &Bytes) -> bool {
    key.starts_with(b"/registry/jobs/")
}

/// An object in JSON. `serial` makes the value unique, and `owner` is (kind, name, UID).
pub fn value(kind: &str, name: &str, uid: &str, owner: Option<(&str, &str, &str)>, serial: u64) -> Bytes {
    let owners = owner.map(|(kind, name, uid)| {
        serde_json::json!([{ "apiVersion": api_version(kind), "kind": kind, "name": name, "uid": uid }])
    });
    let metadata = serde_json::json!({ "name": name, "namespace": "apps", "uid": uid, "ownerReferences": owners });
    serde_json::json!({ "apiVersion": api_version(kind), "kind": kind, "metadata": metadata, "serial": serial })
        .to_string()
        .into()
}

/// Adds a deletion mark or changes a label.
pub fn edited(value: &[u8], marked: bool, serial: u64) -> Bytes {
    let mut object: serde_json::Value = serde_json::from_slice(value).expect("an object is JSON");
    if marked {
        object["metadata"]["deletionTimestamp"] = "2026-01-02T03:04:05Z".into()
    } else {
        object["metadata"]["labels"] = serde_json::json!({ "edit": serial.to_string() })
    }
    object.to_string().into()
}

/// A PersistentVolumeClaim in JSON.
pub fn claim(name: &str, bound: bool, serial: u64) -> Bytes {
    let (volume, annotations) = if bound {
        ("pv", serde_json::json!({ "pv.kubernetes.io/bind-completed": "yes" }))
    } else {
        ("", serde_json::json!({}))
    };
    let metadata = serde_json::json!({ "name": name, "uid": format!("{CLAIM}{name}"), "annotations": annotations });
    serde_json::json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": { "volumeName": volume }, "serial": serial })
        .to_string()
        .into()
}

/// UID prefix of claims.
pub const CLAIM: &str = "claim-";

/// Key and value of a ConfigMap that a claim owns.
pub fn claim_dependent(claim: &str, serial: u64) -> (Bytes, Bytes) {
    let name = format!("of-claim-{claim}");
    let owner = ("PersistentVolumeClaim", claim, &format!("{CLAIM}{claim}")[..]);
    let value = value("ConfigMap", &name, &format!("uid-{name}"), Some(owner), serial);
    (format!("/registry/configmaps/apps/{name}").into(), value)
}

/// The name of the claim that an object belongs to.
pub fn claim_of(value: &[u8]) -> Option<String> {
    uid_and_owners(value)?.1.iter().find_map(|owner| owner.strip_prefix(CLAIM).map(str::to_owned))
}

pub fn child_kind(child: u64) -> &'static str {
    if child.is_multiple_of(2) { "ConfigMap" } else { "Part" }
}

fn api_version(kind: &str) -> &'static str {
    match kind {
        "Part" => "zoo.io/v1",
        "Widget" | "Bolt" => "acme.io/v1",
        _ => "v1",
    }
}

thread_local! {
    /// A cache, because decoding the same values repeatedly would take half of the checks' time.
    static HEADERS: RefCell<HashMap<Vec<u8>, Option<Rc<Header>>>> = RefCell::default();
}

const HEADERS_MAX: usize = 10_000;

/// Decodes an object's header. Returns `None` for other values.
fn header(value: &[u8]) -> Option<Rc<Header>> {
    if !value.starts_with(b"{") {
        return None;
    }
    HEADERS.with_borrow_mut(|cache| {
        if let Some(header) = cache.get(value) {
            return header.clone();
        }
        if cache.len() >= HEADERS_MAX {
            cache.clear();
        }
        let header = object::header(value).ok().map(Rc::new);
        cache.insert(value.to_vec(), header.clone());
        header
    })
}

/// An object's UID and the UIDs of its owners.
pub fn uid_and_owners(value: &[u8]) -> Option<(String, Vec<String>)> {
    let header = header(value)?;
    Some((header.uid.clone(), header.owners.iter().map(|owner| owner.uid.clone()).collect()))
}

/// Whether a value's content takes it out of scope.
pub fn is_filtered(scope: &Scope, kv: &KeyValue) -> bool {
    let Some(header) = header(&kv.value) else { return false };
    content::decide(scope, &Kinds::default(), &kv.key, &header) != Decision::InScope
}

/// All UIDs in a cluster.
pub fn uids(model: &Model) -> HashSet<String> {
    let all = KeyRange::prefix(b"/registry/");
    model.range(&all, Revision::MAX).filter_map(|kv| Some(header(&kv.value)?.uid.clone())).collect()
}

/// The keys that a garbage collector would delete.
pub fn orphans(model: &Model) -> Vec<Bytes> {
    let present = uids(model);
    let all = KeyRange::prefix(b"/registry/");
    let is_orphan = |kv: &&KeyValue| {
        header(&kv.value).is_some_and(|header| {
            !header.owners.is_empty() && !header.owners.iter().any(|owner| present.contains(&owner.uid))
        })
    };
    model.range(&all, Revision::MAX).filter(is_orphan).map(|kv| kv.key.clone()).collect()
}
