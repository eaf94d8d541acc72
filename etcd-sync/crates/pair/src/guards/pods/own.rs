//! Tells the standby's own workloads from copies. A copy has the UID of the primary's object.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::pods::{UnwantedPod, is_in_blocked_namespace};
use etcd_sync_core::object::{Header, Owner};
use etcd_sync_core::scope::content::ALL_WORKLOADS;
use etcd_sync_core::scope::content::{self, Kinds};
use futures_util::TryStreamExt;

use super::{KEYS_AT_ONCE, Pods};
use crate::cluster::read::Scan;

/// The levels of owners that are searched for a copy, as from a Job to its CronJob and to an operator's resource.
const OWNER_LEVELS: usize = 3;
/// The objects whose headers are compared at once.
const HEADERS_AT_ONCE: usize = 1_000;

/// An object's header on the standby and on the primary. `None` if it cannot be read.
type Headers = (Option<Header>, Option<Header>);

impl Pods<'_> {
    /// The keys of the blocked Namespaces in which pods would end that belong to no copy of an object on `primary`.
    /// A new pair passes no primary: equal UIDs would not show which cluster has the copies.
    pub(in crate::guards) async fn with_own_pods(&self, primary: Option<&Etcd>) -> Result<BTreeSet<Bytes>, Error> {
        let mut found = BTreeSet::new();
        let mut batches = self.all_unwanted();
        while let Some(batch) = batches.try_next().await? {
            // The operator has excluded these namespaces, and may rely on whatever runs there.
            let is_excluded =
                |key: &Bytes| self.scope.origins().left_behind.contains_key(&*String::from_utf8_lossy(key));
            let of_copies = match primary {
                Some(primary) => self.belonging_to_copies(primary, &batch).await?,
                None => HashSet::new(),
            };
            for (index, pod) in batch.iter().enumerate() {
                let namespace = content::namespace_key(self.scope, pod.key());
                found.extend(namespace.filter(|key| is_excluded(key) || !of_copies.contains(&index)));
            }
        }
        Ok(found)
    }

    /// The keys of the blocked Namespaces in which a copy would replace another workload.
    pub(in crate::guards) async fn with_replaced_workloads(&self, primary: &Etcd) -> Result<BTreeSet<Bytes>, Error> {
        let scope = self.scope;
        let with_namespace = |KeyValue { key, .. }| {
            let is_replaceable =
                scope.in_scope(&key) && !scope.is_deferred(&key) && is_in_blocked_namespace(scope, &key);
            content::namespace_key(scope, &key).filter(|_| is_replaceable).map(|namespace| (namespace, key))
        };
        let ranges = ALL_WORKLOADS.map(|directory| scope.ranges_below(directory)).concat();
        let mut workloads: Vec<(Bytes, Bytes)> =
            Scan::keys(self.etcd, ranges, KEYS_AT_ONCE).filter_map(with_namespace).await?;
        // In a namespace that is a copy already, another UID only shows a recent change on the primary.
        let namespaces = BTreeSet::from_iter(workloads.iter().map(|(namespace, _)| namespace.clone()));
        let copied = self.on_both(primary, Vec::from_iter(namespaces), is_same_object).await?;
        workloads.retain(|(namespace, _)| !copied.contains(namespace));
        let keys = workloads.iter().map(|(_, key)| key.clone()).collect();
        let replaced = self.on_both(primary, keys, |headers| !is_same_object(headers)).await?;
        Ok(workloads.into_iter().filter(|(_, key)| replaced.contains(key)).map(|(namespace, _)| namespace).collect())
    }

    /// Selects the keys that both clusters have, and whose headers match.
    pub(in crate::guards) async fn on_both(
        &self,
        primary: &Etcd,
        keys: Vec<Bytes>,
        matches: fn(&Headers) -> bool,
    ) -> Result<HashSet<Bytes>, Error> {
        let mut found = HashSet::new();
        for some in keys.chunks(HEADERS_AT_ONCE) {
            let (own, mut other) = tokio::try_join!(self.headers(self.etcd, some), self.headers(primary, some))?;
            for (key, header) in own {
                if other.remove(&key).is_some_and(|other| matches(&(header, other))) {
                    found.insert(key);
                }
            }
        }
        Ok(found)
    }

    /// The positions of the pods that have a copy among their owners.
    async fn belonging_to_copies(&self, primary: &Etcd, pods: &[UnwantedPod]) -> Result<HashSet<usize>, Error> {
        let owners_of = |index: usize, key: &[u8], header: &Header| -> Vec<(usize, Bytes, String)> {
            let with_keys = |owner: &Owner| {
                let keys = Kinds::default().keys_of(self.scope, owner, key);
                Vec::from_iter(keys.into_iter().map(|key| (index, key, owner.uid.clone())))
            };
            header.owners.iter().flat_map(with_keys).collect()
        };
        let mut owners = Vec::new();
        for (index, pod) in pods.iter().enumerate() {
            owners.extend(pod.header().map(|header| owners_of(index, pod.key(), header)).unwrap_or_default());
        }
        let mut found = HashSet::new();
        for _ in 0..OWNER_LEVELS {
            let keys = Vec::from_iter(BTreeSet::from_iter(owners.iter().map(|(_, key, _)| key.clone())));
            let (own, other) = tokio::try_join!(self.headers(self.etcd, &keys), self.headers(primary, &keys))?;
            for (index, key, uid) in std::mem::take(&mut owners) {
                if other.get(&key).and_then(Option::as_ref).is_some_and(|header| header.uid == uid) {
                    found.insert(index);
                } else if let Some(Some(header)) = own.get(&key) {
                    owners.extend(owners_of(index, &key, header));
                }
            }
        }
        Ok(found)
    }

    /// The headers of the keys that exist.
    async fn headers(&self, etcd: &Etcd, keys: &[Bytes]) -> Result<HashMap<Bytes, Option<Header>>, Error> {
        let header = |kv: &KeyValue| (Bytes::copy_from_slice(&kv.key), content::header(&self.encryption.keyring, kv));
        let mut headers = HashMap::new();
        let mut batches = self.objects(etcd, keys.to_vec());
        while let Some(batch) = batches.try_next().await? {
            headers.extend(batch.iter().map(header));
        }
        Ok(headers)
    }
}

/// Whether the standby's object is known to be a copy.
pub(in crate::guards) fn is_same_object(headers: &Headers) -> bool {
    matches!(headers, (Some(own), Some(other)) if own.uid == other.uid)
}

/// Whether the objects are the same, or that is unknown.
pub(in crate::guards) fn may_be_same_object(headers: &Headers) -> bool {
    is_same_object(headers) || headers.0.is_none() || headers.1.is_none()
}
