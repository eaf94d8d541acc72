//! Checks the planned objects against the primary's other objects. A direct write to etcd bypasses the API server, which
//! would otherwise validate them.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::waiting::volume_of;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::definition::version_name;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_model::compare::conflicts::Allocation;
use etcd_sync_model::recovery::activation::is_bound_elsewhere;
use etcd_sync_model::recovery::object::{self, SERVICES, resource};
use etcd_sync_model::recovery::relations::{self, Group};

use super::summary::{Outline, Sample};
use super::{Item, Section, State, WriteBackPlan};

/// The parts of the primary that a plan depends on.
#[derive(Clone, Debug, Default)]
pub struct PrimaryFacts {
    /// Those of [`WriteBackPlan::needed_keys`] that exist. Their values are not kept, because CRDs are large.
    pub objects: HashMap<Bytes, Outline>,
    /// The values of the volumes among them.
    pub volumes: HashMap<Bytes, KeyValue>,
    /// Values from each of [`WriteBackPlan::needed_ranges`]: all Services, and a sample of other resources.
    pub samples: Vec<Sample>,
    /// The keys that were in `objects` at an earlier reading. Those that are absent now were deleted since.
    pub seen_before: HashSet<Bytes>,
    /// The keys of the volumes whose claims are in one of [`WriteBackPlan::claims_of_terminating_namespaces`]. Their values are
    /// in `volumes`.
    pub released_volumes: Vec<Bytes>,
}

impl PrimaryFacts {
    pub fn add(&mut self, scope: &Scope, keyring: &Keyring, kv: &KeyValue) {
        // Slices would keep their whole response in memory.
        let key = Bytes::copy_from_slice(&kv.key);
        if object::directory(scope, &key) == object::VOLUMES {
            self.volumes.insert(key.clone(), object::key_value(&key, &Bytes::copy_from_slice(&kv.value)));
        }
        self.objects.insert(key, Outline::of(scope, keyring, kv));
    }

    fn headers(&self) -> impl Iterator<Item = (&Bytes, &Header)> {
        self.objects.iter().filter_map(|(key, outline)| Some((key, outline.header.as_ref()?)))
    }
}

/// The reason why nothing is restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteBackRefusal {
    #[error(
        "{key} is still being deleted, and its controller would delete the restored objects too. Wait until it is gone, \
         then run the command again"
    )]
    Terminating { key: String },
    #[error(
        "{key} is still being deleted, and the disks of its claims go with it. First protect them with the commands in \
         the plan. Then wait until it is gone, and run the command again"
    )]
    TerminatingWithDisks { key: String },
    #[error(
        "the earlier value of {key} cannot be decrypted ({why}). It would make its whole resource unreadable for the \
         primary's API server. Add its key to the primary's encryption configuration, and pass that file as \
         --encryption-config"
    )]
    Undecryptable { key: String, why: String },
    #[error(
        "no live value shows that the API servers can read {key} as it would be written. If they lack its key, or the \
         provider identity for an unencrypted value, the whole resource becomes unreadable. If that resource has no \
         object, create one with kubectl and run this command again. Otherwise check their encryption configuration, \
         then pass --allow-unproved-encryption"
    )]
    KeyNotInUse { key: String },
}

impl WriteBackPlan {
    /// The keys of the namespaces, CRDs, owners, volumes and claims that the planned objects refer to.
    pub fn needed_keys(&self, scope: &Scope, keyring: &Keyring, kinds: &Kinds) -> BTreeSet<Bytes> {
        let mut keys: BTreeSet<Bytes> = self.volumes_of_terminating_claims(scope, keyring).collect();
        for Item { earlier, .. } in self.planned() {
            keys.extend(object::containers(scope, &earlier.key));
            keys.extend(earlier.claim.clone().map(|(key, _)| key));
            let Some(header) = &earlier.outline.header else { continue };
            keys.extend(content::owners(header).iter().flat_map(|owner| kinds.keys_of(scope, owner, &earlier.key)));
            keys.extend(system_namespace(scope, &earlier.key));
            keys.extend(api_service(scope, &earlier.key, header));
            keys.extend(volume_of(scope, &earlier.key, header));
        }
        keys
    }

    /// The ranges of the planned resources: those that are needed whole, and those of which a sample is enough.
    pub fn needed_ranges(&self, scope: &Scope) -> (Vec<KeyRange>, Vec<KeyRange>) {
        let resources: BTreeSet<_> = self.planned().filter_map(|item| resource(scope, &item.earlier.key)).collect();
        let range =
            |(prefix, directory): (&str, &[u8])| KeyRange::prefix(&[prefix.as_bytes(), directory, b"/"].concat());
        let (services, others): (Vec<_>, Vec<_>) = resources.into_iter().partition(|resource| resource.1 == SERVICES);
        (services.into_iter().map(range).collect(), others.into_iter().map(range).collect())
    }

    /// The ranges of the claims that go with a namespace for which the plan must wait, whether they are selected or not.
    pub fn claims_of_terminating_namespaces(
        &self,
        scope: &Scope,
        keyring: &Keyring,
        primary: &PrimaryFacts,
    ) -> Vec<KeyRange> {
        let namespaces = self.terminating_containers(scope, keyring, primary);
        let claims = namespaces.iter().filter(|key| object::is_namespace(scope, key)).filter_map(|key| {
            Some(format!("{}persistentvolumeclaims/{}/", scope.split(key)?.0, object::name(scope, key)?.name))
        });
        claims.map(|prefix| KeyRange::prefix(prefix.as_bytes())).collect()
    }

    fn terminating_containers(&self, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) -> BTreeSet<Bytes> {
        let selected =
            self.items.iter().filter(|item| item.state == State::Terminating).filter_map(|item| item.current.as_ref());
        let selected = selected.filter(|kv| content::header(keyring, kv).is_some_and(|header| header.deleting));
        let needed = primary.headers().filter(|(_, header)| header.deleting).map(|(key, _)| key);
        selected.map(|kv| &kv.key).chain(needed).filter(|key| object::is_container(scope, key)).cloned().collect()
    }

    /// Refuses a plan that would harm the primary. `allow_unproved` accepts an encryption key that is not seen in use.
    pub fn refusal(
        &self,
        scope: &Scope,
        keyring: &Keyring,
        primary: &PrimaryFacts,
        allow_unproved: bool,
    ) -> Option<WriteBackRefusal> {
        if let Some(key) = self.terminating_containers(scope, keyring, primary).first() {
            let key = printable(key);
            return Some(if self.endangered_volumes.is_empty() {
                WriteBackRefusal::Terminating { key }
            } else {
                WriteBackRefusal::TerminatingWithDisks { key }
            });
        }
        let undecryptable = self.planned().find_map(|Item { earlier, .. }| {
            let why = earlier.unreadable.clone()?;
            Some(WriteBackRefusal::Undecryptable { key: printable(&earlier.key), why })
        });
        undecryptable.or_else(|| {
            let unproved = self.with_unproved_encryption(scope, &primary.samples);
            unproved
                .first()
                .filter(|_| !allow_unproved)
                .map(|item| WriteBackRefusal::KeyNotInUse { key: printable(&item.earlier.key) })
        })
    }

    /// Skips a section, and with it the objects that need one of its objects.
    pub fn decline(&mut self, section: Section, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) {
        for item in self.items.iter_mut().filter(|item| item.is_planned() && item.sections.contains(&section)) {
            item.state = State::Declined;
        }
        self.check(scope, keyring, primary);
    }

    /// Skips the items whose keys have changed after the plan. Their dependents and volumes refer to the earlier UIDs, so
    /// those are skipped too, as are the objects that were checked against a changed CRD.
    pub fn skip_changed(&mut self, changed: &[usize], scope: &Scope) {
        let mut skipped: Vec<(usize, State)> = changed.iter().map(|&index| (index, State::ChangedAfterPlan)).collect();
        let mut gone = HashSet::new();
        let keys = changed.iter().map(|&index| self.items[index].earlier.key.clone());
        let changed_crds: HashSet<Bytes> = keys.filter(|key| object::is_crd(scope, key)).collect();
        while !skipped.is_empty() {
            for (index, state) in skipped {
                let item = &mut self.items[index];
                gone.extend(item.header().filter(|_| item.current.is_none()).map(|header| header.uid.clone()));
                item.state = state;
            }
            let consequence = |item: &Item| match &item.earlier.claim {
                Some((_, uid)) if gone.contains(uid) => Some(State::ClaimGone),
                _ if object::containers(scope, &item.earlier.key).any(|key| changed_crds.contains(&key)) => {
                    Some(State::ChangedAfterPlan)
                }
                _ => (item.has_owners() && object::owner_uids(item.header()).all(|uid| gone.contains(&uid)))
                    .then_some(State::OwnerGone),
            };
            let planned = self.items.iter().enumerate().filter(|(_, item)| item.is_planned());
            skipped = planned.filter_map(|(index, item)| Some((index, consequence(item)?))).collect();
        }
    }

    /// Skips the objects that would be deleted again, collide with another one, or destroy a volume.
    pub fn check(&mut self, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) {
        self.check_addresses(primary);
        // Repeat, because a skipped object can be the owner of others.
        while self.check_references(scope, primary) {}
        self.check_volumes(scope, keyring, primary);
        self.check_versions(scope, &primary.samples, primary.headers().map(|(key, _)| key));
    }

    /// Returns whether it has skipped an object.
    fn check_references(&mut self, scope: &Scope, primary: &PrimaryFacts) -> bool {
        let outlook = Outlook::new(self, scope, primary);
        let planned = self.items.iter().enumerate().filter(|(_, item)| item.is_planned());
        let skipped: Vec<_> = planned.filter_map(|(index, item)| Some((index, outlook.obstacle(item)?))).collect();
        for (index, (state, because_of)) in &skipped {
            self.items[*index].state = *state;
            self.items[*index].because_of.clone_from(because_of);
        }
        !skipped.is_empty()
    }

    /// Finds the claims whose disks are gone, and the disks that are about to go.
    fn check_volumes(&mut self, scope: &Scope, keyring: &Keyring, primary: &PrimaryFacts) {
        let is_retained = |volume: &KeyValue| relations::is_retained_volume(scope, keyring, volume);
        let released = self.volumes_of_terminating_claims(scope, keyring).chain(primary.released_volumes.clone());
        let in_use = released.filter_map(|key| primary.volumes.get(&key));
        let names = in_use.filter(|volume| !is_retained(volume)).filter_map(|volume| object::name(scope, &volume.key));
        self.endangered_volumes = names.map(|volume| printable(volume.name.as_bytes())).collect();
        let returning: HashSet<Group> = self.planned().flat_map(|item| item.memberships.clone()).collect();
        for item in self.items.iter_mut().filter(|item| item.state == State::ToRestore) {
            let volume = item.header().and_then(|header| volume_of(scope, &item.earlier.key, header));
            let is_usable = |volume: &KeyValue| {
                !is_bound_elsewhere(scope, keyring, volume, &item.earlier.key)
                    && content::header(keyring, volume).is_some_and(|header| !header.deleting)
            };
            item.lacks_volume = volume.is_some_and(|volume| {
                !primary.volumes.get(&volume).is_some_and(is_usable) && !returning.contains(&Group::Volume(volume))
            });
        }
    }

    fn volumes_of_terminating_claims(&self, scope: &Scope, keyring: &Keyring) -> impl Iterator<Item = Bytes> {
        let present = self.items.iter().filter_map(|item| item.current.as_ref());
        present.filter(|kv| object::directory(scope, &kv.key) == object::CLAIMS).filter_map(|claim| {
            volume_of(scope, &claim.key, &content::header(keyring, claim).filter(|header| header.deleting)?)
        })
    }

    /// Skips the Services whose cluster IP or node port belongs to another Service now.
    fn check_addresses(&mut self, primary: &PrimaryFacts) {
        let mut users: HashMap<Allocation, Bytes> = HashMap::new();
        for sample in &primary.samples {
            users.extend(sample.allocations.iter().map(|one| (*one, sample.key.clone())));
        }
        for item in self.items.iter_mut().filter(|item| item.is_planned()) {
            let wanted = &item.earlier.sample.allocations;
            match wanted.iter().filter_map(|one| users.get(one)).find(|user| **user != item.earlier.key) {
                Some(user) => {
                    item.state = State::AddressInUse;
                    item.because_of = Some(user.clone());
                }
                // Saved values are from different times, so they can collide with each other.
                None => users.extend(wanted.iter().map(|one| (*one, item.earlier.key.clone()))),
            }
        }
    }
}

/// The primary as it will be after the planned writes.
struct Outlook<'a> {
    scope: &'a Scope,
    objects: HashMap<&'a Bytes, &'a Outline>,
    /// The UIDs of the objects that are not being deleted.
    uids: HashSet<String>,
    /// The UIDs of the objects that get their earlier values.
    returning: HashSet<&'a str>,
    /// The keys that are known to have existed.
    former: HashSet<&'a Bytes>,
}

impl<'a> Outlook<'a> {
    fn new(plan: &'a WriteBackPlan, scope: &'a Scope, primary: &'a PrimaryFacts) -> Outlook<'a> {
        let present = primary.headers().map(|(_, header)| header);
        let planned = plan.planned().filter_map(|item| Some(item.header()?.uid.clone()));
        let written = plan.planned().map(|item| (&item.earlier.key, &item.earlier.outline));
        let returning = plan.items.iter().filter(|item| item.state <= State::Reverted);
        Outlook {
            returning: returning.filter_map(|item| Some(item.header()?.uid.as_str())).collect(),
            scope,
            objects: primary.objects.iter().chain(written).collect(),
            uids: present.filter(|header| !header.deleting).map(|header| header.uid.clone()).chain(planned).collect(),
            former: plan.items.iter().map(|item| &item.earlier.key).chain(&primary.seen_before).collect(),
        }
    }

    /// The reason why an object cannot exist there, with the key of the object that it needs.
    fn obstacle(&self, item: &Item) -> Option<(State, Option<Bytes>)> {
        let Outlook { scope, uids, .. } = self;
        let key = &item.earlier.key;
        for container in object::containers(scope, key) {
            let state = match self.objects.get(&container).zip(item.header()) {
                Some((crd, header)) if object::is_crd(scope, &container) => {
                    crd.definition.as_ref().and_then(|definition| definition.check(header)).map(State::Unsafe)
                }
                _ => self.is_gone(&container, item).then_some(State::ContainerGone),
            };
            if let Some(state) = state {
                return Some((state, Some(container)));
            }
        }
        if item.has_owners() && !object::owner_uids(item.header()).any(|uid| uids.contains(&uid)) {
            return Some((State::OwnerGone, None));
        }
        if self.is_pruned(item) {
            return Some((State::Pruned, None));
        }
        let (claim_key, claim_uid) = item.earlier.claim.clone()?;
        // The volume controller also destroys a provisioned volume whose claim has got another one.
        let bound_to = self.header(&claim_key).and_then(|header| volume_of(scope, &claim_key, header));
        let is_released = !uids.contains(&claim_uid) || bound_to.is_some_and(|volume| volume != key);
        is_released.then_some((State::ClaimGone, Some(claim_key)))
    }

    /// Whether a live workload has moved on from a snapshot's object. Such a ReplicaSet would start old code.
    fn is_pruned(&self, item: &Item) -> bool {
        let directory = object::directory(self.scope, &item.earlier.key);
        item.snapshot.is_some()
            && item.state == State::ToRestore
            && matches!(directory, b"replicasets" | b"controllerrevisions" | b"jobs")
            && item.has_owners()
            && !object::owner_uids(item.header()).any(|uid| self.returning.contains(uid.as_str()))
    }

    /// Whether an item needs a Namespace or CRD that is absent.
    fn is_gone(&self, container: &Bytes, item: &Item) -> bool {
        let scope = self.scope;
        let has_api_server = system_namespace(scope, container).is_some_and(|key| self.objects.contains_key(&key));
        let is_needed = || {
            if object::is_namespace(scope, container) {
                return has_api_server || !scope.in_scope(container);
            }
            // Built-in and aggregated APIs have no CRD.
            let service = item.header().and_then(|header| api_service(scope, &item.earlier.key, header));
            has_api_server && service.is_some_and(|key| self.header(&key).is_none_or(|found| found.bound_to.is_empty()))
        };
        !self.objects.contains_key(container) && (self.former.contains(container) || is_needed())
    }

    fn header(&self, key: &Bytes) -> Option<&Header> {
        self.objects.get(key)?.header.as_ref()
    }
}

/// The key of `kube-system`, which exists below every prefix that kube-apiserver uses.
fn system_namespace(scope: &Scope, key: &[u8]) -> Option<Bytes> {
    Some(content::kube_system_key(scope.split(key)?.0))
}

/// The key of the APIService of an object that is not built in.
fn api_service(scope: &Scope, key: &[u8], header: &Header) -> Option<Bytes> {
    let group = object::name(scope, key)?.group?;
    let name = format!("{}.{group}", version_name(&header.api_version));
    let prefix = scope.split(key)?.0;
    let is_built_in = matches!(group, "apiextensions.k8s.io" | "apiregistration.k8s.io");
    (!is_built_in).then(|| format!("{prefix}apiregistration.k8s.io/apiservices/{name}").into())
}
