//! Checks the planned objects against the primary's other objects. A direct write to etcd bypasses the API server, which
//! would otherwise validate them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_compare::conflicts::{Allocation, allocations};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::waiting::volume_of;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::readable::check_readable;

use super::{Item, Plan, Section, State};
use crate::activate::{is_bound_elsewhere, required_claim};
use crate::rewind::object::{self, SERVICES};

/// The parts of the primary that a plan depends on.
#[derive(Clone, Debug, Default)]
pub struct PrimaryFacts {
    /// The kinds that the primary's CRDs define.
    pub kinds: Kinds,
    /// The values of [`Plan::needed_keys`] that exist.
    pub objects: HashMap<Bytes, KeyValue>,
    /// Values from each of [`Plan::needed_ranges`]: all Services, and a sample of other resources.
    pub samples: Vec<KeyValue>,
    /// The keys that were in `objects` at an earlier reading. Those that are absent now were deleted since.
    pub seen_before: HashSet<Bytes>,
}

/// The reason why nothing is restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "{key} is still being deleted, and its controller would delete the restored objects too. Wait until it is gone, \
         then run the command again"
    )]
    Terminating { key: String },
    #[error(
        "the earlier value of {key} cannot be decrypted ({why}). It would make its whole resource unreadable for the \
         primary's API server. Add its key to the primary's encryption configuration, and pass that file as \
         --encryption-config"
    )]
    Undecryptable { key: String, why: String },
    #[error(
        "the primary's current values do not use the encryption key of the earlier value of {key}. If the primary's API \
         server has lost that key, the whole resource would become unreadable. Check its encryption configuration, then \
         pass --allow-unproved-encryption"
    )]
    KeyNotInUse { key: String },
}

impl Plan {
    /// The keys of the namespaces, CRDs, owners, volumes and claims that the planned objects refer to.
    pub fn needed_keys(&self, scope: &Scope, keyring: &Keyring, kinds: &Kinds) -> BTreeSet<Bytes> {
        let mut keys = BTreeSet::new();
        for Item { earlier, header, .. } in self.planned() {
            keys.extend(object::containers(scope, &earlier.key));
            keys.extend(required_claim(scope, keyring, earlier).ok().flatten().map(|(key, _)| key));
            let Some(header) = header else { continue };
            keys.extend(content::owners(header).iter().flat_map(|owner| kinds.keys_of(scope, owner, &earlier.key)));
            keys.extend(volume_of(scope, &earlier.key, header));
        }
        keys
    }

    /// The range of each planned resource, and whether all of its values are needed.
    pub fn needed_ranges(&self, scope: &Scope) -> Vec<(KeyRange, bool)> {
        let resources: BTreeSet<_> = self.planned().filter_map(|item| resource(scope, &item.earlier.key)).collect();
        let range =
            |(prefix, directory): (&str, &[u8])| KeyRange::prefix(&[prefix.as_bytes(), directory, b"/"].concat());
        resources.into_iter().map(|resource| (range(resource), resource.1 == SERVICES)).collect()
    }

    /// Refuses a plan that would harm the primary. `allow_unproved` accepts an encryption key that is not seen in use.
    pub fn refusal(
        &self,
        scope: &Scope,
        keyring: &Keyring,
        primary: &PrimaryFacts,
        allow_unproved: bool,
    ) -> Option<Refusal> {
        let is_terminating = |kv: &&KeyValue| {
            object::is_container(scope, &kv.key)
                && object::header(scope, keyring, &kv.key, &kv.value).is_some_and(|header| header.deleting)
        };
        let selected =
            self.items.iter().filter(|item| item.state == State::Terminating).filter_map(|item| item.current.as_ref());
        if let Some(key) = selected.chain(primary.objects.values()).filter(is_terminating).map(|kv| &kv.key).min() {
            return Some(Refusal::Terminating { key: printable(key) });
        }
        let mut in_use: BTreeMap<_, HashSet<&[u8]>> = BTreeMap::new();
        for kv in &primary.samples {
            in_use.entry(resource(scope, &kv.key)).or_default().insert(encryption_key(&kv.value));
        }
        self.planned().filter(|item| scope.split(&item.earlier.key).is_some()).find_map(|Item { earlier, .. }| {
            let key = printable(&earlier.key);
            let needed = encryption_key(&earlier.value);
            let is_unused = match in_use.get(&resource(scope, &earlier.key)) {
                Some(used) => !used.contains(needed),
                // The primary has no object of this resource, so only its other resources can show that it has the key.
                None => !needed.is_empty() && !in_use.values().any(|used| used.contains(needed)),
            };
            match check_readable(scope, keyring, earlier) {
                Err(why) => Some(Refusal::Undecryptable { key, why: why.to_string() }),
                Ok(()) => (is_unused && !allow_unproved).then_some(Refusal::KeyNotInUse { key }),
            }
        })
    }

    /// Skips a section, and with it the objects that need one of its objects.
    pub fn decline(&mut self, section: Section, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) {
        for item in self.items.iter_mut().filter(|item| item.is_planned() && item.section == Some(section)) {
            item.state = State::Declined;
        }
        self.check(scope, keyring, primary);
    }

    /// Skips the items whose keys have changed after the plan. Their dependents and volumes refer to the earlier UIDs, so
    /// those are skipped too.
    pub fn skip_changed(&mut self, changed: &[usize], scope: &Scope, keyring: &Keyring) {
        let mut skipped: Vec<(usize, State)> = changed.iter().map(|&index| (index, State::ChangedAfterPlan)).collect();
        let mut gone = HashSet::new();
        while !skipped.is_empty() {
            for (index, state) in skipped {
                let item = &mut self.items[index];
                gone.extend(item.header.as_ref().filter(|_| item.current.is_none()).map(|header| header.uid.clone()));
                item.state = state;
            }
            let consequence = |item: &Item| match required_claim(scope, keyring, &item.earlier) {
                Ok(Some((_, claim))) if gone.contains(&claim.uid) => Some(State::ClaimGone),
                _ => (item.has_owners() && object::owner_uids(item.header.as_ref()).all(|uid| gone.contains(&uid)))
                    .then_some(State::OwnerGone),
            };
            let planned = self.items.iter().enumerate().filter(|(_, item)| item.is_planned());
            skipped = planned.filter_map(|(index, item)| Some((index, consequence(item)?))).collect();
        }
    }

    /// Skips the objects that would be deleted again, collide with another one, or destroy a volume.
    pub fn check(&mut self, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) {
        self.check_addresses(scope, keyring, primary);
        let header = |kv: &KeyValue| object::header(scope, keyring, &kv.key, &kv.value);
        let present: Vec<Header> =
            primary.objects.values().filter_map(header).filter(|header| !header.deleting).collect();
        // Repeat, because a skipped object can be the owner of others.
        loop {
            let planned = self.planned().filter_map(|item| item.header.as_ref());
            let uids: HashSet<String> = present.iter().chain(planned).map(|header| header.uid.clone()).collect();
            let skipped: HashSet<Bytes> =
                self.items.iter().filter(|item| !item.is_planned()).map(|item| item.earlier.key.clone()).collect();
            // A container in scope that is no item did not exist then either, as the CRD of an aggregated API.
            let is_gone = |key: &Bytes| {
                !primary.objects.contains_key(key)
                    && (skipped.contains(key)
                        || primary.seen_before.contains(key)
                        || (object::is_namespace(scope, key) && !scope.in_scope(key)))
            };
            let mut has_skipped = false;
            for item in self.items.iter_mut().filter(|item| item.is_planned()) {
                if let Some((state, because_of)) = missing_reference(item, scope, keyring, &uids, is_gone) {
                    (item.state, item.because_of, has_skipped) = (state, because_of, true);
                }
            }
            if !has_skipped {
                break;
            }
        }
        for item in self.items.iter_mut().filter(|item| item.state == State::ToRestore) {
            let volume = item.header.as_ref().and_then(|header| volume_of(scope, &item.earlier.key, header));
            let is_usable = |volume: &KeyValue| {
                !is_bound_elsewhere(scope, keyring, volume, &item.earlier.key)
                    && header(volume).is_some_and(|header| !header.deleting)
            };
            item.lacks_volume = volume.is_some_and(|volume| !primary.objects.get(&volume).is_some_and(is_usable));
        }
    }

    /// Skips the Services whose cluster IP or node port belongs to another Service now.
    fn check_addresses(&mut self, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) {
        let used = |kv: &KeyValue| -> Vec<Allocation> {
            let plain =
                (object::directory(scope, &kv.key) == SERVICES).then(|| keyring.decrypt(&kv.key, &kv.value).ok());
            plain.flatten().and_then(|plain| allocations(&plain)).unwrap_or_default()
        };
        let users: HashMap<Allocation, &Bytes> =
            primary.samples.iter().flat_map(|kv| used(kv).into_iter().map(|one| (one, &kv.key))).collect();
        for item in self.items.iter_mut().filter(|item| item.is_planned()) {
            let wanted = used(&item.earlier);
            if let Some(&user) = wanted.iter().filter_map(|one| users.get(one)).find(|user| ***user != item.earlier.key)
            {
                (item.state, item.because_of) = (State::AddressInUse, Some(user.clone()));
            }
        }
    }
}

/// The reason why an object cannot exist with only these `uids` on the primary. `is_gone` tests a namespace or CRD.
fn missing_reference(
    item: &Item,
    scope: &Scope,
    keyring: &Keyring,
    uids: &HashSet<String>,
    is_gone: impl Fn(&Bytes) -> bool,
) -> Option<(State, Option<Bytes>)> {
    let key = &item.earlier.key;
    if let Some(container) = object::containers(scope, key).find(is_gone) {
        return Some((State::ContainerGone, Some(container)));
    }
    if item.has_owners() && !object::owner_uids(item.header.as_ref()).any(|uid| uids.contains(&uid)) {
        return Some((State::OwnerGone, None));
    }
    let (claim_key, claim) = required_claim(scope, keyring, &item.earlier).ok().flatten()?;
    (!uids.contains(&claim.uid)).then_some((State::ClaimGone, Some(claim_key)))
}

/// The Kubernetes prefix and the resource directory of an object's key.
fn resource<'a>(scope: &'a Scope, key: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    Some((scope.split(key)?.0, object::directory(scope, key))).filter(|(_, directory)| !directory.is_empty())
}

/// The provider and key name at the start of an encrypted value, as in `k8s:enc:aescbc:v1:key1`. Empty for plaintext.
fn encryption_key(value: &[u8]) -> &[u8] {
    const FIELDS: usize = 5;
    let end = value.iter().enumerate().filter(|(_, byte)| **byte == b':').nth(FIELDS - 1).map(|(index, _)| index);
    &value[..end.filter(|_| value.starts_with(b"k8s:enc:")).unwrap_or(0)]
}
