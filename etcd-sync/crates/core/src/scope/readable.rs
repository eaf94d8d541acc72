//! Whether the standby's API server can read a value of the primary.

use crate::etcd::kv::KeyValue;
use crate::object::encryption::{Keyring, Undecryptable};
use crate::object::object_key::ObjectKey;
use crate::object::{self, Header};
use crate::scope::Scope;
use crate::scope::directory::keys_omit_group;

/// Checks that the API server can decrypt a value with the providers configured for its resource.
pub fn check_readable(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> Result<(), Undecryptable> {
    let plaintext = keyring.decrypt(&kv.key, &kv.value)?;
    let name = scope.object_key(&kv.key);
    name.zip(object::header(&plaintext).ok()).map_or(Ok(()), |(name, header)| check_entry(keyring, &name, &header, kv))
}

/// Like [`check_readable`], for a value that is already decrypted and decoded.
///
/// # Errors
/// The resource's providers do not include the one that encrypted the value.
pub fn check_entry(
    keyring: &Keyring,
    name: &ObjectKey<'_>,
    header: &Header,
    kv: &KeyValue,
) -> Result<(), Undecryptable> {
    let group = header.api_version.split_once('/').map_or("", |(group, _)| group);
    // Skip the resources of aggregated API servers. Such a server has its own encryption configuration, and its etcd
    // keys may not contain the resource name.
    if name.group.is_none() && !keys_omit_group(group) {
        return Ok(());
    }
    keyring.check_entry(name.resource, group, &kv.key, &kv.value)
}
