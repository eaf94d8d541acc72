//! Finds orphans of deleted namespaces on the standby. The primary's deletion of a namespace can arrive before the
//! standby's controller has emptied it, and its pods and Leases then stay forever.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::object::object_key::{namespace_of, resource_of};
use etcd_sync_core::scope::content::{NAMESPACES, kube_system_key, namespace_key};
use etcd_sync_core::scope::{Decision, Reason, Scope};
use etcd_sync_model::compare::check::{Difference, SurplusReason, Suspect};

use crate::cluster::read::Scan;

const PAGE: i64 = 5_000;

#[derive(Debug, Default)]
pub struct Namespaces {
    keys: HashSet<Bytes>,
    /// The directories of cluster-local resources that have keys, such as `/registry/pods/`.
    local_resources: BTreeSet<Vec<u8>>,
}

impl Namespaces {
    pub async fn read(standby: &Etcd, scope: &Scope) -> Result<Namespaces, Error> {
        let keys = Scan::keys(standby, scope.ranges_below(NAMESPACES), PAGE).map(|kv| kv.key).await?;
        Ok(Namespaces { keys, ..Namespaces::default() })
    }

    pub fn add(&mut self, key: Bytes) {
        self.keys.insert(key);
    }

    /// Removes a namespace, and returns the cluster-local keys that remain in it at `revision`.
    pub async fn remove(
        &mut self,
        standby: &Etcd,
        scope: &Scope,
        key: &Bytes,
        revision: Revision,
    ) -> Result<Vec<Bytes>, Error> {
        self.keys.remove(key);
        let name = scope.split(key).and_then(|(_, relative)| namespace_of(relative)).unwrap_or_default();
        let ranges = self.local_resources.iter().map(|directory| KeyRange::prefix(&[directory, name, b"/"].concat()));
        let mut pages = Scan::keys(standby, Vec::from_iter(ranges), PAGE).at(revision);
        let mut left = Vec::new();
        while let Some(page) = pages.next().await? {
            left.extend(self.orphans(scope, &page.kvs).into_iter().map(|orphan| orphan.key));
        }
        Ok(left)
    }

    /// The key of an object's namespace, if that namespace is in scope and absent.
    pub fn missing_namespace_of(&self, scope: &Scope, key: &[u8]) -> Option<Bytes> {
        let namespace = namespace_key(scope, key).filter(|key| !self.keys.contains(key) && scope.in_scope(key))?;
        // If kube-system is absent too, this prefix stores no namespaces at all, so none counts as missing.
        let kube_system = kube_system_key(scope.split(key)?.0);
        self.keys.contains(&kube_system).then_some(namespace)
    }

    /// Whether a key is cluster-local and has no lease that would expire it. Its resource is remembered for
    /// [`Namespaces::remove`].
    pub fn track_cluster_local(&mut self, scope: &Scope, kv: &KeyValue) -> bool {
        let is_local = kv.lease == 0 && matches!(scope.decide(&kv.key), Decision::Out(Reason::ClusterLocal { .. }));
        if is_local && let Some((prefix, relative)) = scope.split(&kv.key) {
            self.local_resources
                .extend(resource_of(relative).map(|resource| [prefix.as_bytes(), resource, b"/"].concat()));
        }
        is_local
    }

    /// The cluster-local keys whose namespace is absent from the standby.
    pub fn orphans(&mut self, scope: &Scope, standby: &[KeyValue]) -> Vec<Suspect> {
        let orphans = standby
            .iter()
            .filter(|kv| self.track_cluster_local(scope, kv) && self.missing_namespace_of(scope, &kv.key).is_some());
        let difference = Difference::Surplus(SurplusReason::Orphan);
        orphans.map(|kv| Suspect { key: Bytes::copy_from_slice(&kv.key), difference }).collect()
    }
}
