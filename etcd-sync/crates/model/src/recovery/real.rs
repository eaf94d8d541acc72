//! Identifies the objects that stand for something outside the cluster, such as a machine, a disk or a load balancer.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::profile::Class;

use super::object::{self, CLAIMS, SERVICES, VOLUMES};
use crate::compare::conflicts::is_load_balancer;

/// Whether an object stands for a resource outside the cluster. A Service that cannot be decrypted may.
pub fn is_real(scope: &Scope, keyring: &Keyring, key: &[u8], value: &Bytes) -> bool {
    let directory = object::directory(scope, key);
    let profiles = scope.profiles();
    match profiles.class(directory) {
        _ if directory == CLAIMS || directory == VOLUMES => true,
        _ if directory == SERVICES => keyring.decrypt(key, value).map_or(true, |plain| is_load_balancer(&plain)),
        Some(Class::ActsOutside | Class::Wait) => !profiles.is_removable(directory),
        Some(Class::Local | Class::Inert) | None => false,
    }
}

/// Whether the `earlier` value removes a real object, or returns it to a state without its resource or its binding.
pub fn destroys(scope: &Scope, keyring: &Keyring, present: &KeyValue, earlier: Option<&Bytes>) -> bool {
    if !is_real(scope, keyring, &present.key, &present.value) {
        return false;
    }
    let Some(earlier) = earlier.filter(|earlier| is_real(scope, keyring, &present.key, earlier)) else { return true };
    let header = |value| object::header(scope, keyring, &present.key, value);
    header(&present.value).zip(header(earlier)).is_none_or(|(now, earlier)| {
        now.uid != earlier.uid || (!now.bound_to.is_empty() && now.bound_to != earlier.bound_to)
    })
}
