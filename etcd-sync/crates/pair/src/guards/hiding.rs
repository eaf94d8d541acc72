//! Prepares a cluster for live objects that begin to [wait](etcd_sync_model::hiding).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, prefix_end, successor};
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::guards::{Hiding, Readers};
use etcd_sync_core::link::holds::{Change, name as namespaced_name};
use etcd_sync_core::link::waiting::{VOLUMES, WaitUntil, is_entry_point, kind_of, may_wait_in_directory, value_waits};
use etcd_sync_core::object::attachment::with_inline_volume;
use etcd_sync_core::object::object_key::resource_of;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, CRDS, Kinds};
use etcd_sync_core::scope::definitions::Definitions;
use etcd_sync_model::access::{Access, BINDINGS, ROLES};
use etcd_sync_model::hiding::{HidingFacts, Programs, decide};
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::holds::commit_each;
use super::{GuardError, Guards, PAGE};
use crate::cluster::directories::first_keys;
use crate::cluster::read::{Scan, get_existing, get_objects};

/// Maximum number of resources that are searched for live copies.
const RESOURCES_MAX: usize = 10_000;
/// The time until every API server has closed the watches of a resource whose definition is gone. Each waits a second
/// for running requests: see `tearDown` in k8s.io/apiextensions-apiserver/pkg/apiserver.
const TEARDOWN_DELAY: Duration = Duration::from_secs(3);

impl Guards<'_> {
    /// The live keys in scope that would wait if they were copies. Unbound claims do not count, because the stream moves
    /// them.
    pub async fn may_wait(&self, scope: &Scope) -> Result<Vec<KeyValue>, Error> {
        self.may_wait_among(scope, self.of_waiting_kinds(scope).await?).await
    }

    async fn may_wait_among(&self, scope: &Scope, mut found: Vec<KeyValue>) -> Result<Vec<KeyValue>, Error> {
        let Guards { etcd, encryption, .. } = self;
        let until = |key: &[u8]| kind_of(scope, key).filter(|until| *until != WaitUntil::Bound);
        found.retain(|kv| scope.in_scope(&kv.key) && until(&kv.key).is_some());
        let by_value = found.extract_if(.., |kv| until(&kv.key) == Some(WaitUntil::BackendRuns)).map(|kv| kv.key);
        let values = get_objects(etcd, encryption, by_value.collect()).await?;
        found.extend(values.into_iter().filter(|kv| value_waits(scope, &encryption.keyring, kv)));
        Ok(found)
    }

    /// The live CRDs in scope whose copied objects wait. They have no values.
    pub(super) async fn served_definitions(&self, scope: &Scope) -> Result<Vec<KeyValue>, Error> {
        let is_wanted = |kv: &KeyValue| scope.in_scope(&kv.key) && scope.defines_waiting_objects(&kv.key);
        Scan::keys(self.etcd, scope.ranges_below(CRDS), PAGE).filter_map(|kv| is_wanted(&kv).then_some(kv)).await
    }

    /// Reads the facts that decide which of the primary's CRDs wait.
    pub(super) async fn definitions(&self, scope: &Scope) -> Result<Definitions, Error> {
        let name = |key: &[u8]| content::crd_name(scope, key).map(str::to_owned);
        let entries = Vec::from_iter(scope.ranges_below(CRDS).iter().map(|range| self.keys.waiting_range(range)));
        let (served, waiting, programs) = tokio::try_join!(
            Scan::keys(self.etcd, scope.ranges_below(CRDS), PAGE).filter_map(|kv| name(&kv.key)),
            Scan::keys(self.etcd, entries, PAGE).filter_map(|entry| name(&self.keys.waiting_key(&entry.key)?)),
            self.programs(scope),
        )?;
        Ok(programs.definitions(scope, served, waiting))
    }

    /// The programs that would miss objects, now or later, if this cluster became a standby. `local` are its own keys.
    pub async fn readers(&self, scope: &Scope, local: &HashSet<Bytes>) -> Result<Readers, Error> {
        let copies = |found: Vec<KeyValue>| found.into_iter().map(|kv| kv.key).filter(|key| !local.contains(key));
        let (mut live, definitions) = tokio::try_join!(self.of_waiting_kinds(scope), self.served_definitions(scope))?;
        // No reader is named for the other built-in resources.
        let is_custom = |key: &[u8]| scope.object_key(key).is_some_and(|object| object.group.is_some());
        live.retain(|kv| is_custom(&kv.key) || is_entry_point(scope, &kv.key));
        let objects = copies(self.may_wait_among(scope, live.clone()).await?);
        let mut objects = self.etcd.get_many(objects, 0);
        let mut hidden = Vec::new();
        while let Some(mut found) = objects.try_next().await? {
            self.encryption.unwrap_keys(found.as_slice()).await;
            found.take_if(|kv| content::is_filtered(scope, &Kinds::default(), &self.encryption.keyring, kv));
            hidden.extend(found.map(|kv| Bytes::copy_from_slice(&kv.key)));
        }
        let facts = self.hiding_facts(scope, &live, hidden, copies(definitions).collect()).await?;
        Ok(decide(scope, HidingFacts { names_all_readers: true, ..facts }).readers)
    }

    /// Decides what must precede the waiting of the live objects in `hidden`. The CRDs in `served` may wait too.
    pub async fn plan_hiding(&self, scope: &Scope, hidden: Vec<Bytes>, served: Vec<Bytes>) -> Result<Hiding, Error> {
        if hidden.is_empty() && served.is_empty() {
            return Ok(Hiding::default());
        }
        Ok(decide(scope, self.hiding_facts(scope, &self.of_waiting_kinds(scope).await?, hidden, served).await?))
    }

    async fn hiding_facts(
        &self,
        scope: &Scope,
        live: &[KeyValue],
        hidden: Vec<Bytes>,
        served: Vec<Bytes>,
    ) -> Result<HidingFacts, Error> {
        let Guards { etcd, encryption, .. } = self;
        let definition_of = |key: &Bytes| {
            let resource = scope.object_key(key).filter(|object| object.group.is_some())?.resource_name();
            Some(Bytes::from(format!("{}{CRDS}{resource}", scope.split(key)?.0)))
        };
        let definitions = BTreeSet::from_iter(hidden.iter().filter_map(definition_of).chain(served));
        let (definitions, programs) =
            tokio::try_join!(get_objects(etcd, encryption, Vec::from_iter(definitions)), self.programs(scope))?;
        let with_name = |kv: &KeyValue| {
            let is_copy =
                scope.in_scope(&kv.key) && !content::is_filtered(scope, &Kinds::default(), &encryption.keyring, kv);
            let key = (is_copy && scope.defines_waiting_objects(&kv.key)).then(|| kv.key.clone());
            Some((content::crd_name(scope, &kv.key)?.to_owned(), key))
        };
        let is_hidden = HashSet::<_>::from_iter(&hidden);
        let staying = live.iter().filter(|kv| !is_hidden.contains(&kv.key)).filter_map(|kv| scope.object_key(&kv.key));
        let in_use = staying.filter(|object| object.group.is_some()).map(|object| object.resource_name()).collect();
        let definitions = definitions.iter().filter_map(with_name).collect();
        Ok(HidingFacts { hidden, in_use, definitions, programs, names_all_readers: false })
    }

    async fn programs(&self, scope: &Scope) -> Result<Programs, Error> {
        let accounts = Scan::keys(self.etcd, scope.ranges_below("serviceaccounts/"), PAGE);
        let (access, accounts) = tokio::try_join!(
            read_access(self.etcd, scope, self.encryption),
            accounts.map(|account| namespaced_name(&account.key)),
        )?;
        Ok(Programs { access, accounts })
    }

    /// Makes the definitions wait, and frees the attachments from the volumes. The objects may wait when this returns.
    pub async fn begin_hiding(&self, scope: &Scope, hiding: &Hiding, fence: &[Compare]) -> Result<(), GuardError> {
        let mut changes = self.inline_volumes(scope, &hiding.keys).await?;
        for KeyValue { key, value, mod_revision, .. } in get_existing(self.etcd, hiding.definitions.clone(), 0).await? {
            let entry = Op::Put { key: self.keys.waiting_entry(&key), value, lease: 0 };
            let mut change = Change::if_unchanged(mod_revision, Op::Delete { key });
            change.ops.push(entry);
            changes.push(change);
        }
        if !commit_each(self.etcd, fence, changes).await? {
            return Err(GuardError::Contended);
        }
        if !hiding.definitions.is_empty() && self.pods(scope).has_api_server().await? {
            sleep(TEARDOWN_DELAY).await;
        }
        Ok(())
    }

    /// The writes after which an attacher can detach these volumes without their PersistentVolumes.
    async fn inline_volumes(&self, scope: &Scope, hidden: &[Bytes]) -> Result<Vec<Change>, Error> {
        let is_volume = |key: &&Bytes| kind_of(scope, key) == Some(WaitUntil::Promotion);
        let hidden: HashSet<&Bytes> = hidden.iter().filter(is_volume).collect();
        if hidden.is_empty() {
            return Ok(Vec::new());
        }
        let Guards { etcd, encryption, .. } = self;
        let keyring = &encryption.keyring;
        let with_volume = |attachment: KeyValue| {
            let (prefix, _) = scope.split(&attachment.key)?;
            let volume = Bytes::from(format!("{prefix}{VOLUMES}{}", content::header(keyring, &attachment)?.bound_to));
            hidden.contains(&volume).then_some((volume, attachment))
        };
        let attachments = Scan::objects(etcd, encryption, scope.ranges_below("volumeattachments/"), PAGE);
        let attachments: Vec<(Bytes, KeyValue)> = attachments.filter_map(with_volume).await?;
        let volumes = get_objects(etcd, encryption, attachments.iter().map(|(key, _)| key.clone()).collect()).await?;
        let volumes: HashMap<Bytes, Bytes> = volumes.into_iter().map(|kv| (kv.key, kv.value)).collect();
        let inline = |(volume, KeyValue { key, value, mod_revision, .. }): (Bytes, KeyValue)| {
            let volume = keyring.decrypt(&volume, volumes.get(&volume)?).ok()?;
            let inlined = with_inline_volume(&keyring.decrypt(&key, &value).ok()?, &volume)?;
            let value = keyring.encrypt_like((&key, &value), &key, &inlined)?;
            Some(Change::if_unchanged(mod_revision, Op::Put { key, value, lease: 0 }))
        };
        Ok(attachments.into_iter().filter_map(inline).collect())
    }

    /// The keys of all live objects, in scope or not, of the resources whose copies may wait.
    async fn of_waiting_kinds(&self, scope: &Scope) -> Result<Vec<KeyValue>, Error> {
        let directory = |key: &[u8]| {
            let (prefix, relative) = scope.split(key)?;
            Some([prefix.as_bytes(), resource_of(relative)?, b"/"].concat())
        };
        let end_of = |key: &[u8]| directory(key).map_or_else(|| successor(key), |directory| prefix_end(&directory));
        let mut ranges = scope.scanned_ranges();
        ranges.retain(|range| scope.split(&range.start).is_some());
        let firsts = first_keys(self.etcd, ranges, end_of, RESOURCES_MAX).await?;
        let mut scans = Vec::new();
        for directory in firsts.iter().filter_map(|first| directory(first)) {
            if may_wait_in_directory(scope, &directory) {
                scans.push(Scan::keys(self.etcd, [KeyRange::prefix(&directory)], PAGE).map::<_, Vec<_>>(|kv| kv));
            }
        }
        Ok(try_join_all(scans).await?.concat())
    }
}

/// Reads the permissions of a cluster's service accounts.
pub async fn read_access(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<Access, Error> {
    let objects = |directories: [&str; 2]| {
        Scan::objects(etcd, encryption, directories.map(|directory| scope.ranges_below(directory)).concat(), PAGE)
    };
    let mut access = Access::default();
    let mut bindings = objects(BINDINGS);
    while let Some(page) = bindings.next().await? {
        page.kvs.iter().for_each(|binding| access.add_binding(scope, &encryption.keyring, binding));
    }
    let mut roles = objects(ROLES);
    while let Some(page) = roles.next().await? {
        page.kvs.iter().for_each(|role| access.add_role(&encryption.keyring, role));
    }
    Ok(access)
}
