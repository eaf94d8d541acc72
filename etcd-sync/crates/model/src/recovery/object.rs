//! A key and its value, decoded as far as the plans need.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::foreign;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::object_key::{ObjectKey, resource_of};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, CRDS, NAMESPACES};

pub const SERVICES: &[u8] = b"services/specs";
pub const CLAIMS: &[u8] = b"persistentvolumeclaims";
pub const VOLUMES: &[u8] = b"persistentvolumes";

/// The header of a value. `None` for a plain key, and for an object that cannot be decrypted or decoded.
pub fn header(scope: &Scope, keyring: &Keyring, key: &[u8], value: &Bytes) -> Option<Header> {
    scope.split(key).and_then(|_| foreign::header(keyring, key, value))
}

/// A value that is not stored, and therefore has no revisions.
pub fn key_value(key: &Bytes, value: &Bytes) -> KeyValue {
    KeyValue { key: key.clone(), value: value.clone(), create_revision: 0, mod_revision: 0, lease: 0 }
}

/// The resource directory of an object's key, or an empty one for any other key.
pub fn directory<'a>(scope: &Scope, key: &'a [u8]) -> &'a [u8] {
    relative(scope, key).and_then(resource_of).unwrap_or_default()
}

pub fn name<'a>(scope: &Scope, key: &'a [u8]) -> Option<ObjectKey<'a>> {
    ObjectKey::parse(relative(scope, key)?)
}

pub fn is_namespace(scope: &Scope, key: &[u8]) -> bool {
    relative(scope, key).is_some_and(|relative| relative.starts_with(NAMESPACES.as_bytes()))
}

pub fn is_crd(scope: &Scope, key: &[u8]) -> bool {
    content::crd_name(scope, key).is_some()
}

/// Whether the deletion of this object deletes others with it.
pub fn is_container(scope: &Scope, key: &[u8]) -> bool {
    is_namespace(scope, key) || is_crd(scope, key)
}

/// The keys of an object's Namespace and of its CRD. An aggregated API has a group but no CRD, so that key may not exist.
pub fn containers(scope: &Scope, key: &[u8]) -> impl Iterator<Item = Bytes> + use<> {
    let crd = scope.split(key).zip(name(scope, key).filter(|name| name.group.is_some()));
    let crd = crd.map(|((prefix, _), name)| Bytes::from(format!("{prefix}{CRDS}{}", name.resource_name())));
    namespace_key(scope, key).into_iter().chain(crd)
}

/// The key of an object's Namespace. OpenShift's own API servers use those of kube-apiserver.
pub fn namespace_key(scope: &Scope, key: &[u8]) -> Option<Bytes> {
    let own = content::namespace_key(scope, key)?;
    // A key such as `oauth/clients/NAME` only looks as if it had a namespace.
    if key.starts_with(b"/openshift.io/oauth/") {
        return None;
    }
    let shared = own.strip_prefix(b"/openshift.io/").map(|relative| [b"/kubernetes.io/", relative].concat());
    Some(shared.filter(|shared| scope.split(shared).is_some()).map_or(own, Bytes::from))
}

pub fn owner_uids(header: Option<&Header>) -> impl Iterator<Item = String> + use<> {
    header.map(content::owners).unwrap_or_default().into_iter().map(|owner| owner.uid)
}

pub fn have_same_owners(one: Option<&Header>, other: Option<&Header>) -> bool {
    owner_uids(one).eq(owner_uids(other))
}

fn relative<'a>(scope: &Scope, key: &'a [u8]) -> Option<&'a [u8]> {
    scope.split(key).map(|(prefix, _)| &key[prefix.len()..])
}

/// The Kubernetes prefix and the resource directory of an object's key.
pub fn resource<'a>(scope: &'a Scope, key: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    Some((scope.split(key)?.0, directory(scope, key))).filter(|(_, directory)| !directory.is_empty())
}
