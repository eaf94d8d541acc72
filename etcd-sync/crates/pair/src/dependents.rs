//! Finds the objects that the standby's garbage collector would delete because of a command, and that have no copy.
//!
//! Few objects lack a copy. So the search lists the keys, reads only those objects, and follows their owner references.

use std::collections::{BTreeSet, HashSet};
use std::slice::from_ref;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_model::recovery::dependents::{ObjectId, Ownership};
use futures_util::TryStreamExt;
use tracing::info;

use crate::cluster::read::{Scan, get_existing};
use crate::guards::Guards;
use crate::pair::Pair;
use crate::record::ledgers::{entries_at, local_keys};
use crate::record::snapshot::read_snapshot;
use crate::saved::write::{SaveError, save_for_run};

/// The keys in one request.
const PAGE: i64 = 5_000;

/// Large directories whose objects controllers make again.
const SKIPPED: [&str; 3] = ["events/", "leases/", "pods/"];

#[derive(Debug, thiserror::Error)]
pub enum DependentsError {
    #[error("the dependents of the affected objects cannot be read")]
    Read(#[from] Error),
    #[error(transparent)]
    Save(#[from] SaveError),
}

/// The keys whose live objects a command takes from the standby.
#[derive(Debug, Default)]
pub struct Removal {
    /// The object is deleted, or begins to wait.
    pub removed: HashSet<Bytes>,
    /// The key gets the primary's value. Its object disappears if that has another UID.
    pub replaced: HashSet<Bytes>,
    /// These keys were copied, but the primary no longer has them.
    pub surplus: HashSet<Bytes>,
    /// The cluster was just demoted, and the pods end that the rules of the search's scope block.
    pub ends_pods: bool,
}

impl Removal {
    fn affects_objects(&self, scope: &Scope) -> bool {
        self.ends_pods || self.removed.iter().chain(&self.replaced).any(|key| scope.object_key(key).is_some())
    }
}

/// The effect of replacing objects with others of the same name.
#[derive(Debug, Default)]
pub struct Orphans {
    /// The objects that the garbage collector deletes.
    pub dependents: Vec<ObjectId>,
    /// The keys of the replaced objects that own, at any depth, one of those with a finalizer.
    pub owners: Vec<Bytes>,
}

/// The search in the standby of `pair`.
#[derive(Clone, Copy)]
pub struct Dependents<'a> {
    pub pair: &'a Pair,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
}

impl Dependents<'_> {
    /// The values of the dependents that the primary lacks.
    pub async fn without_copy(self, removal: &Removal) -> Result<Vec<KeyValue>, DependentsError> {
        if !removal.affects_objects(self.scope) {
            return Ok(Vec::new());
        }
        // The copies are in the cluster that has been the standby.
        let etcd = if removal.ends_pods { &self.pair.primary } else { &self.pair.standby };
        let record = read_snapshot(etcd, &self.pair.keys).await?;
        let local = local_keys(etcd, &self.pair.keys).await?;
        let bounds = record.origin_bounds(record.checkpoint.known().as_ref(), self.scope);
        let is_copy = |kv: &KeyValue| {
            !removal.surplus.contains(&kv.key)
                && self.scope.decide_kv(kv) == Decision::InScope
                && bounds.origin(local.contains(&kv.key), kv) == Origin::Synchronized
        };
        if !removal.ends_pods {
            return self.without_copy_except(removal, is_copy).await;
        }
        let copied = |kv: KeyValue| is_copy(&kv).then(|| Bytes::copy_from_slice(&kv.key));
        let mut copies: HashSet<Bytes> = self.list(etcd).filter_map(copied).await?;
        // The promotion has made the waiting copies live.
        let promoted = record.promoted_at().map_or(0, |revision| revision.get());
        match entries_at(etcd, &self.pair.keys.waiting_prefix, promoted).await {
            Err(Error::Compacted { .. }) => {}
            waited => copies.extend(waited?),
        }
        self.without_copy_except(removal, |kv| copies.contains(&kv.key)).await
    }

    /// Like [`Dependents::without_copy`]. `has_copy` selects, without their values, objects that are known to have one.
    pub async fn without_copy_except(
        self,
        removal: &Removal,
        has_copy: impl Fn(&KeyValue) -> bool,
    ) -> Result<Vec<KeyValue>, DependentsError> {
        let (ownership, replaced, mut removed) = Box::pin(self.read_ownership(removal, has_copy)).await?;
        removed.extend(self.lacking_on_primary(replaced).await?.into_iter().map(|object| object.uid));
        self.read(self.lacking_on_primary(ownership.collected(&removed)).await?).await
    }

    /// Saves these dependents in the standby for `run`, while its role is as in `role`.
    pub async fn save(self, removal: &Removal, role: &Compare, run: &str) -> Result<(), DependentsError> {
        let dependents = self.without_copy(removal).await?;
        if dependents.is_empty() {
            return Ok(());
        }
        let values = Vec::from_iter(dependents.iter().map(|kv| (kv, Reason::Dependent)));
        save_for_run(self.pair, role, run, &values).await?;
        info!(values = values.len(), "saved the objects that the garbage collector will delete with their owners");
        Ok(())
    }

    /// Like [`Dependents::without_copy`], for a primary that may be down. `has_copy` decides by the key.
    pub async fn without_known_copy(
        self,
        removed: HashSet<Bytes>,
        has_copy: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<KeyValue>, DependentsError> {
        let removal = Removal { removed, ..Removal::default() };
        let (ownership, _, removed) = Box::pin(self.read_ownership(&removal, |kv| has_copy(&kv.key))).await?;
        let mut collected = ownership.collected(&removed);
        collected.retain(|object| !has_copy(&object.key));
        self.read(collected).await
    }

    /// Finds the orphans if the standby's objects under these keys are replaced.
    pub async fn of_replaced(self, keys: &BTreeSet<Bytes>) -> Result<Orphans, Error> {
        let removal = Removal { replaced: keys.iter().cloned().collect(), ..Removal::default() };
        let (ownership, replaced, _) = Box::pin(self.read_ownership(&removal, |_| false)).await?;
        let dependents = ownership.clone().collected(&replaced.iter().map(|object| object.uid.clone()).collect());
        let with_finalizers = Vec::from_iter(dependents.iter().filter(|object| object.has_finalizers).cloned());
        let ancestors = ownership.ancestors(&with_finalizers);
        let owners = replaced.into_iter().filter(|object| ancestors.contains(&object.uid)).map(|object| object.key);
        Ok(Orphans { dependents, owners: owners.collect() })
    }

    /// Reads the objects that may have no copy, also those out of scope, and their owners at any depth. It omits the ones
    /// that describe the processes of one cluster. Also returns the replaced objects among them, and the UIDs of the
    /// removed ones.
    async fn read_ownership(
        self,
        removal: &Removal,
        has_copy: impl Fn(&KeyValue) -> bool,
    ) -> Result<(Ownership, Vec<ObjectId>, HashSet<String>), Error> {
        let Dependents { pair, scope, encryption } = self;
        if !removal.affects_objects(scope) {
            return Ok(Default::default());
        }
        let mut keys = Vec::new();
        let mut unread = Vec::new();
        let mut pages = self.list(&pair.standby);
        while let Some(page) = pages.next().await? {
            for kv in page.kvs.iter().filter(|kv| !scope.is_transient(&kv.key)) {
                let list = if has_copy(kv) || removal.removed.contains(&kv.key) { &mut unread } else { &mut keys };
                list.push(Bytes::copy_from_slice(&kv.key));
            }
        }
        let mut ownership = Ownership::default();
        let mut removed = HashSet::new();
        // Few Pods own anything, so only those are read.
        let mut owning_pods = BTreeSet::new();
        let mut replaced = Vec::new();
        while !keys.is_empty() {
            // An owner is cluster-scoped, or in the namespace of its dependent. Its kind does not always give its key.
            let mut owners: HashSet<(Option<String>, String)> = HashSet::new();
            let mut values = pair.standby.get_many(keys, 0);
            while let Some(found) = values.try_next().await? {
                encryption.unwrap_keys(found.as_slice()).await;
                let Some(kv) = found else { continue };
                let Some(header) = content::header(&encryption.keyring, &kv) else { continue };
                if removal.removed.contains(&kv.key) {
                    removed.insert(header.uid);
                } else if content::cluster_specific_reason(scope.profiles(), &header).is_none() {
                    ownership.add(&kv.key, &header);
                    replaced.extend(removal.replaced.contains(&kv.key).then(|| ObjectId::new(&kv.key, &header)));
                    let namespace = scope.object_key(&kv.key).and_then(|object| object.namespace);
                    for owner in content::owners(&header) {
                        if removal.ends_pods && owner.kind == "Pod" {
                            owning_pods.extend(Kinds::default().keys_of(scope, &owner, &kv.key));
                        }
                        owners.extend([(None, owner.name.clone()), (namespace.map(str::to_owned), owner.name)]);
                    }
                }
            }
            let is_owner = |it: ObjectKey| owners.contains(&(it.namespace.map(str::to_owned), it.name.to_owned()));
            keys = unread.extract_if(.., |key| scope.object_key(key).is_some_and(is_owner)).collect();
        }
        let pods = Guards::new(&pair.standby, &pair.keys, encryption, scope).pods(scope);
        removed.extend(pods.unwanted_uids(Vec::from_iter(owning_pods)).await?);
        Ok((ownership, replaced, removed))
    }

    /// Lists the keys of a cluster's objects.
    fn list(self, etcd: &Etcd) -> Scan<'_> {
        let skipped = SKIPPED.map(|directory| self.scope.ranges_below(directory)).concat();
        let ranges = Vec::from_iter(self.scope.ranges_below("").iter().flat_map(|range| range.without(&skipped)));
        Scan::keys(etcd, ranges, PAGE)
    }

    /// Keeps the objects whose key the primary lacks, or has with another UID.
    async fn lacking_on_primary(self, objects: Vec<ObjectId>) -> Result<Vec<ObjectId>, Error> {
        let keys = Vec::from_iter(objects.iter().map(|object| object.key.clone()));
        let mut values = self.pair.primary.get_many(keys, 0);
        let mut lacking = Vec::new();
        for object in objects {
            let mut uid = None;
            if let Some(kv) = values.try_next().await?.flatten() {
                self.encryption.unwrap_keys(from_ref(&kv)).await;
                uid = content::header(&self.encryption.keyring, &kv).map(|header| header.uid);
            }
            if uid.as_ref() != Some(&object.uid) {
                lacking.push(object);
            }
        }
        Ok(lacking)
    }

    async fn read(self, objects: Vec<ObjectId>) -> Result<Vec<KeyValue>, DependentsError> {
        Ok(get_existing(&self.pair.standby, objects.into_iter().map(|object| object.key).collect(), 0).await?)
    }
}
