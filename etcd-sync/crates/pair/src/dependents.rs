//! Finds the objects that the standby's garbage collector would delete because of a command, and that have no copy.

use std::collections::{BTreeSet, HashSet};
use std::slice::from_ref;

use crate::saved::write::SaveError;
use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_model::recovery::dependents::{ObjectId, Ownership};
use futures_util::TryStreamExt;
use tracing::info;

use crate::cluster::read::{Scan, get_existing};
use crate::guards::Guards;
use crate::pair::Pair;
use crate::saved::write::save_for_run;

/// The objects in one request.
const PAGE: i64 = 500;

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
    /// The pods end that the rules of the search's scope block.
    pub ends_pods: bool,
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
        let search = async {
            let lacking = self.lacking_on_primary(self.collected(removal).await?).await?;
            read(&self.pair.standby, lacking).await
        };
        Ok(Box::pin(search).await?)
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
        let search = async {
            let mut collected = self.collected(&Removal { removed, ..Removal::default() }).await?;
            collected.retain(|object| !has_copy(&object.key));
            read(&self.pair.standby, collected).await
        };
        Ok(Box::pin(search).await?)
    }

    /// Finds the orphans if the standby's objects under these keys are replaced.
    pub async fn of_replaced(self, keys: &BTreeSet<Bytes>) -> Result<Orphans, Error> {
        let removal = Removal { replaced: keys.iter().cloned().collect(), ..Removal::default() };
        let (ownership, replaced, _) = Box::pin(self.read_ownership(&removal)).await?;
        let dependents = ownership.clone().collected(&replaced.iter().map(|object| object.uid.clone()).collect());
        let with_finalizers = Vec::from_iter(dependents.iter().filter(|object| object.has_finalizers).cloned());
        let ancestors = ownership.ancestors(&with_finalizers);
        let owners = replaced.into_iter().filter(|object| ancestors.contains(&object.uid)).map(|object| object.key);
        Ok(Orphans { dependents, owners: owners.collect() })
    }

    async fn collected(self, removal: &Removal) -> Result<Vec<ObjectId>, Error> {
        let (ownership, replaced, mut removed) = self.read_ownership(removal).await?;
        removed.extend(self.lacking_on_primary(replaced).await?.into_iter().map(|object| object.uid));
        Ok(ownership.collected(&removed))
    }

    /// Reads all objects, also those out of scope. It omits the ones that describe the processes of one cluster. Also
    /// returns the replaced objects, and the UIDs of the removed ones.
    async fn read_ownership(self, removal: &Removal) -> Result<(Ownership, Vec<ObjectId>, HashSet<String>), Error> {
        let Dependents { pair, scope, encryption } = self;
        let is_object = |key: &Bytes| scope.object_key(key).is_some();
        if !removal.ends_pods && !removal.removed.iter().chain(&removal.replaced).any(is_object) {
            return Ok(Default::default());
        }
        let skipped = SKIPPED.map(|directory| scope.ranges_below(directory)).concat();
        let ranges = Vec::from_iter(scope.ranges_below("").iter().flat_map(|range| range.without(&skipped)));
        let mut ownership = Ownership::default();
        let mut removed = HashSet::new();
        // Few Pods own anything, so only those are read.
        let mut owning_pods = BTreeSet::new();
        let mut replaced = Vec::new();
        let mut pages = Scan::objects(&pair.standby, encryption, ranges, PAGE);
        while let Some(page) = pages.next().await? {
            for kv in page.kvs.iter().filter(|kv| !scope.is_transient(&kv.key)) {
                let Some(header) = content::header(&encryption.keyring, kv) else { continue };
                if removal.removed.contains(&kv.key) {
                    removed.insert(header.uid);
                } else if content::cluster_specific_reason(scope.profiles(), &header).is_none() {
                    ownership.add(&kv.key, &header);
                    for pod in header.owners.iter().filter(|owner| removal.ends_pods && owner.kind == "Pod") {
                        owning_pods.extend(Kinds::default().keys_of(scope, pod, &kv.key));
                    }
                    replaced.extend(removal.replaced.contains(&kv.key).then(|| ObjectId::new(&kv.key, &header)));
                }
            }
        }
        let pods = Guards::new(&pair.standby, &pair.keys, encryption, scope).pods(scope);
        removed.extend(pods.unwanted_uids(Vec::from_iter(owning_pods)).await?);
        Ok((ownership, replaced, removed))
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
}

async fn read(etcd: &Etcd, objects: Vec<ObjectId>) -> Result<Vec<KeyValue>, Error> {
    get_existing(etcd, objects.into_iter().map(|object| object.key).collect(), 0).await
}
