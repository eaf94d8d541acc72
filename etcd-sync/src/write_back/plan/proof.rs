//! Uses the primary's present values as proof that its API servers can read an earlier one.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::recovery::object::{self, resource};

use super::{Item, Section, WriteBackPlan};
use crate::write_back::decodable::StoredType;

const SECRETS: &[u8] = b"secrets";

/// The encryption of a value. A key's name proves nothing, because many clusters call theirs `key1`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Encryption {
    None,
    /// The number of the configured key that decrypts the value.
    Key(usize),
    UnknownKey,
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

impl WriteBackPlan {
    /// The planned objects whose encryption none of the primary's `samples` has.
    pub(super) fn with_unproved_encryption(
        &self,
        scope: &Scope,
        keyring: &Keyring,
        samples: &[KeyValue],
    ) -> Vec<&Item> {
        let mut in_use: BTreeMap<_, HashSet<Encryption>> = BTreeMap::new();
        for kv in samples {
            in_use.entry(resource(scope, &kv.key)).or_default().insert(Encryption::of(keyring, kv));
        }
        let has_unknown_key = in_use.values().any(|used| used.contains(&Encryption::UnknownKey));
        // A cluster that encrypts anything encrypts its Secrets, so they show whether the configuration is its own.
        let has_secrets = in_use.keys().flatten().any(|(_, directory)| *directory == SECRETS);
        // A cluster that encrypts more than these two usual resources may encrypt every one.
        let encrypts_broadly = in_use.iter().any(|(resource, used)| {
            resource.is_some_and(|(_, directory)| directory != SECRETS && directory != b"configmaps")
                && used.iter().any(|encryption| *encryption != Encryption::None)
        });
        let is_proved = |item: &Item| {
            let planned = resource(scope, &item.earlier.key);
            let may_be_encrypted = encrypts_broadly || planned.is_some_and(|(_, directory)| directory == SECRETS);
            let is_encrypted_again = item.snapshot.is_some_and(|value| value.is_encrypted_again);
            match (Encryption::of(keyring, &item.earlier), in_use.get(&planned)) {
                (Encryption::UnknownKey, _) => false,
                // A missing or wrong --encryption-config must not turn encrypted values into plain ones.
                (Encryption::None, _) if is_encrypted_again && has_unknown_key => false,
                (needed, Some(used)) => used.contains(&needed),
                // API servers that encrypt a resource read its plain values only with the provider `identity`.
                (Encryption::None, None) => !may_be_encrypted && (!is_encrypted_again || has_secrets),
                // Other resources show that the primary has the key. Since a snapshot, this one may have got another.
                (needed, None) => {
                    (item.snapshot.is_none() || is_encrypted_again)
                        && in_use.values().any(|used| used.contains(&needed))
                }
            }
        };
        self.planned().filter(|item| scope.split(&item.earlier.key).is_some() && !is_proved(item)).collect()
    }

    /// Asks for a confirmation of a snapshot's objects, unless their version is stable, in a CRD, or among the `samples`.
    /// An object whose CRD lacks its version is already skipped.
    pub(super) fn check_versions<'k>(
        &mut self,
        scope: &Scope,
        keyring: &Keyring,
        samples: &[KeyValue],
        present: impl Iterator<Item = &'k Bytes>,
    ) {
        if !self.planned().any(|item| item.snapshot.is_some()) {
            return;
        }
        let in_use: HashSet<StoredType> = samples.iter().filter_map(|kv| StoredType::of(keyring, kv)).collect();
        let known = present.cloned().chain(self.planned().map(|item| item.earlier.key.clone()));
        let definitions: HashSet<Bytes> = known.filter(|key| object::is_crd(scope, key)).collect();
        for item in self.items.iter_mut().filter(|item| item.is_planned() && item.header.is_some()) {
            let Some(stored) = StoredType::of(keyring, &item.earlier) else { continue };
            let is_defined = object::containers(scope, &item.earlier.key).any(|key| definitions.contains(&key));
            let is_proved = in_use.contains(&stored) || (!stored.is_cbor && (is_defined || stored.is_stable()));
            if !is_proved && !item.sections.contains(&Section::UnprovedVersions) {
                item.sections.push(Section::UnprovedVersions);
            }
        }
    }
}
