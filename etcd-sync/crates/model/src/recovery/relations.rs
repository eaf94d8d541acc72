//! The objects that are deleted together, and must therefore return together.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::waiting::volume_of;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;

use super::object::{self, VOLUMES};
use crate::fields::{ANNOTATIONS, Fields, RECLAIM_POLICY};

/// The start of the names of Helm's Secrets or ConfigMaps. They record a release, and grant no access.
const RELEASE_RECORD: &str = "sh.helm.release.v1.";

/// A group of objects with a leading one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Group {
    /// The contents of the Namespace or CRD with this key.
    Contents(Bytes),
    /// The dependents of the object with this UID.
    Dependents(String),
    /// The volume with this key, which its claim leads.
    Volume(Bytes),
    /// The objects of a Helm release, which its records lead.
    Release { namespace: String, name: String },
}

/// The groups that an object brings along.
pub fn led_by(scope: &Scope, key: &Bytes, header: Option<&Header>) -> Vec<Group> {
    let contents = object::is_container(scope, key).then(|| Group::Contents(key.clone()));
    let dependents = header.map(|header| Group::Dependents(header.uid.clone()));
    let volume = header.and_then(|header| volume_of(scope, key, header)).map(Group::Volume);
    [contents, dependents, volume, recorded_release(scope, key)].into_iter().flatten().collect()
}

/// The groups to which an object belongs. A volume follows its claim only if its disk outlives it.
pub fn memberships(scope: &Scope, keyring: &Keyring, kv: &KeyValue, header: Option<&Header>) -> Vec<Group> {
    let release = header.filter(|header| header.label("app.kubernetes.io/managed-by").is_some()).and_then(|_| {
        let fields = Fields::of(keyring, kv)?;
        let namespace = fields.entry(ANNOTATIONS, "meta.helm.sh/release-namespace")?;
        Some(Group::Release { namespace, name: fields.entry(ANNOTATIONS, "meta.helm.sh/release-name")? })
    });
    let volume = is_retained_volume(scope, keyring, kv).then(|| Group::Volume(kv.key.clone()));
    let containers = object::containers(scope, &kv.key).map(Group::Contents);
    containers.chain(object::owner_uids(header).map(Group::Dependents)).chain(volume).chain(release).collect()
}

pub fn is_retained_volume(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> bool {
    object::directory(scope, &kv.key) == VOLUMES
        && Fields::of(keyring, kv).is_some_and(|volume| volume.text(RECLAIM_POLICY) == "Retain")
}

/// Whether Helm records a revision of a release under this key.
pub fn is_release_record(scope: &Scope, key: &[u8]) -> bool {
    recorded_release(scope, key).is_some()
}

/// Whether `helm uninstall` has begun or ended with this record. It is Helm's form of a deletion timestamp.
pub fn is_uninstalled(scope: &Scope, key: &[u8], header: &Header) -> bool {
    is_release_record(scope, key) && matches!(header.label("status"), Some("uninstalling" | "uninstalled"))
}

pub fn recorded_release(scope: &Scope, key: &[u8]) -> Option<Group> {
    let record = object::name(scope, key).filter(|name| matches!(name.resource, "secrets" | "configmaps"))?;
    let (name, _revision) = record.name.strip_prefix(RELEASE_RECORD)?.rsplit_once(".v")?;
    Some(Group::Release { namespace: record.namespace?.to_owned(), name: name.to_owned() })
}
