//! The facts that a plan takes from a value, so that the value need not stay in memory.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::readable::check_readable;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::compare::conflicts::{Allocation, allocations};
use etcd_sync_model::recovery::activation::required_claim;
use etcd_sync_model::recovery::families;
use etcd_sync_model::recovery::object::{self, SERVICES};
use etcd_sync_undo_log::Blob;

use crate::write_back::decodable::StoredType;
use crate::write_back::hazard::Definition;

/// The earlier value of an item.
#[derive(Debug)]
pub struct Earlier {
    pub key: Bytes,
    pub value: Blob,
    pub order: families::Item,
    pub(super) outline: Outline,
    pub(super) sample: Sample,
    /// The key and the UID of the claim that a volume needs.
    pub(super) claim: Option<(Bytes, String)>,
    /// The reason why the API server could not decrypt the value.
    pub(super) unreadable: Option<String>,
}

/// The parts of an object that other objects refer to.
#[derive(Clone, Debug)]
pub struct Outline {
    pub(super) header: Option<Header>,
    pub(super) definition: Option<Definition>,
}

/// The form in which a value is stored, and the addresses that it takes.
#[derive(Clone, Debug)]
pub struct Sample {
    pub(super) key: Bytes,
    pub(super) encryption: Encryption,
    pub(super) stored_type: Option<StoredType>,
    pub(super) allocations: Vec<Allocation>,
}

/// The encryption of a value. A key's name proves nothing, because many clusters call theirs `key1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Encryption {
    None,
    /// The number of the configured key that decrypts the value.
    Key(usize),
    UnknownKey,
}

impl Earlier {
    /// `value` holds the value of `kv`.
    pub(super) fn new(scope: &Scope, keyring: &Keyring, kv: &KeyValue, value: Blob) -> Earlier {
        let unreadable = scope.split(&kv.key).and_then(|_| check_readable(scope, keyring, kv).err());
        Earlier {
            key: kv.key.clone(),
            value,
            order: families::Item::new(scope, keyring, kv),
            outline: Outline::of(scope, keyring, kv),
            sample: Sample::of(scope, keyring, kv),
            claim: required_claim(scope, keyring, kv).ok().flatten().map(|(key, claim)| (key, claim.uid)),
            unreadable: unreadable.map(|why| why.to_string()),
        }
    }

    /// The size of the key and the value.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.size()
    }
}

impl Outline {
    pub(super) fn of(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> Outline {
        Outline {
            header: object::header(scope, keyring, &kv.key, &kv.value),
            definition: object::is_crd(scope, &kv.key).then(|| Definition::of(keyring, kv)).flatten(),
        }
    }
}

impl Sample {
    pub fn of(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> Sample {
        let is_service = object::directory(scope, &kv.key) == SERVICES;
        let service = is_service.then(|| keyring.decrypt(&kv.key, &kv.value).ok()).flatten();
        Sample {
            // A slice would keep its whole response in memory.
            key: Bytes::copy_from_slice(&kv.key),
            encryption: Encryption::of(keyring, kv),
            stored_type: StoredType::of(keyring, kv),
            allocations: service.and_then(|plain| allocations(&plain)).unwrap_or_default(),
        }
    }
}

impl Encryption {
    fn of(keyring: &Keyring, kv: &KeyValue) -> Encryption {
        if Keyring::encrypted_by(&kv.value).is_none() {
            return Encryption::None;
        }
        // With a wrong key, AES-CBC can still yield a valid padding.
        let used = keyring.key_use(&kv.key, &kv.value).filter(|_| content::header(keyring, kv).is_some());
        used.map_or(Encryption::UnknownKey, |used| Encryption::Key(used.number))
    }
}
