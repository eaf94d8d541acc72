//! Uses the primary's present values as proof that its API servers can read an earlier one.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object::{self, resource};

use super::summary::{Encryption, Sample};
use super::{Item, Section, WriteBackPlan};
use crate::write_back::decodable::StoredType;

const SECRETS: &[u8] = b"secrets";

impl WriteBackPlan {
    /// Whether no further samples could change the result of a check, because these show the encryption of every planned
    /// object in its own resource. The checks of a snapshot's objects depend on all samples.
    pub fn is_proved_by(&self, scope: &Scope, samples: &[Sample]) -> bool {
        let known = samples.iter().filter(|sample| sample.encryption != Encryption::UnknownKey);
        let in_use: HashSet<_> = known.map(|sample| (resource(scope, &sample.key), sample.encryption)).collect();
        self.planned().filter(|item| scope.split(&item.earlier.key).is_some()).all(|item| {
            item.snapshot.is_none()
                && in_use.contains(&(resource(scope, &item.earlier.key), item.earlier.sample.encryption))
        })
    }

    /// The planned objects whose encryption none of the primary's `samples` has.
    pub(super) fn with_unproved_encryption(&self, scope: &Scope, samples: &[Sample]) -> Vec<&Item> {
        let mut in_use: BTreeMap<_, HashSet<Encryption>> = BTreeMap::new();
        for sample in samples {
            in_use.entry(resource(scope, &sample.key)).or_default().insert(sample.encryption);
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
            match (item.earlier.sample.encryption, in_use.get(&planned)) {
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
        samples: &[Sample],
        present: impl Iterator<Item = &'k Bytes>,
    ) {
        if !self.planned().any(|item| item.snapshot.is_some()) {
            return;
        }
        let in_use: HashSet<&StoredType> = samples.iter().filter_map(|sample| sample.stored_type.as_ref()).collect();
        let known = present.cloned().chain(self.planned().map(|item| item.earlier.key.clone()));
        let definitions: HashSet<Bytes> = known.filter(|key| object::is_crd(scope, key)).collect();
        for item in self.items.iter_mut().filter(|item| item.is_planned() && item.header().is_some()) {
            let Some(stored) = &item.earlier.sample.stored_type else { continue };
            let is_defined = object::containers(scope, &item.earlier.key).any(|key| definitions.contains(&key));
            let is_proved = in_use.contains(stored) || (!stored.is_cbor && (is_defined || stored.is_stable()));
            if !is_proved && !item.sections.contains(&Section::UnprovedVersions) {
                item.sections.push(Section::UnprovedVersions);
            }
        }
    }
}
