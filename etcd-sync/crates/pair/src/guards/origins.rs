//! Reads and records the [`NamespaceOrigins`] of a standby. The ledger of local keys lists its own namespaces.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, ALL_WORKLOADS, Kinds, NAMESPACES};
use etcd_sync_core::scope::pods::{NamespaceOrigins, NamespacePods, PodRules};
use etcd_sync_core::scope::rules::SYSTEM_NAMESPACES;

use super::holds::commit_each;
use super::pods::is_same_object;
use super::{GuardError, Guards, PAGE};
use crate::cluster::read::{Scan, get_existing};

impl Guards<'_> {
    /// Reads the origins. A namespace that is left behind no longer counts once all its older workloads are deleted.
    pub(super) async fn origins(&self, scope: &Scope) -> Result<NamespaceOrigins, Error> {
        if !scope.has_kubernetes() {
            return Ok(NamespaceOrigins::default());
        }
        let (stored, revision) = self.etcd.get(&self.keys.left_behind).await?;
        let mut left_behind: BTreeMap<String, StandbyRevision> =
            stored.and_then(|stored| serde_json::from_slice(&stored.value).ok()).unwrap_or_default();
        if !left_behind.is_empty() {
            let oldest = self.oldest_workloads(scope).await?;
            left_behind.retain(|namespace, until| oldest.get(namespace).is_some_and(|created| created <= until));
        }
        // Read at one revision, or a namespace that is copied in between would count with the UID of the primary's.
        let entries = |range: KeyRange| KeyRange::prefix(&self.keys.local_entry(&range.start));
        let entries = Vec::from_iter(scope.ranges_below(NAMESPACES).into_iter().map(entries));
        let key =
            |entry: KeyValue| (entry.value != UNKNOWN_ORIGIN).then(|| entry.key.slice(self.keys.local_prefix.len()..));
        let own = Scan::values(self.etcd, entries, PAGE).at(revision).filter_map(key).await?;
        Ok(NamespaceOrigins { own: self.uids(scope, own, revision).await?, left_behind })
    }

    /// Like [`Guards::scope_for`], for a cluster that `primary` replaces. Its record does not show the namespaces that
    /// have left the scope while it served.
    pub async fn scope_beside(&self, primary: &Etcd, scope: &Scope, rules: &PodRules) -> Result<Scope, Error> {
        let scope = self.scope_for(scope, rules).await?;
        let mut origins = scope.origins().clone();
        let copies = self.pods(&scope).on_both(primary, self.excluded_workloads(&scope).await?, is_same_object).await?;
        for namespace in BTreeSet::from_iter(copies.iter().filter_map(|key| content::namespace_key(&scope, key))) {
            let (_, revision) = self.etcd.get(&namespace).await?;
            origins.left_behind.insert(printable(&namespace), StandbyRevision(revision));
        }
        Ok(scope.with_origins(origins))
    }

    /// Stores the origins that were found. A session also adds the own namespaces to its ledger.
    pub async fn record_origins(&self, scope: &Scope, fence: &[Compare]) -> Result<(), GuardError> {
        let NamespaceOrigins { own, left_behind } = scope.origins();
        let recorded = self.origins(scope).await?;
        let added = own.keys().filter(|key| !recorded.own.contains_key(*key));
        let put = |key, value| Op::Put { key, value, lease: 0 };
        let entries = added.map(|key| put(self.keys.local_entry(key.as_bytes()), Bytes::new()));
        commit_each(self.etcd, fence, entries.map(|op| Change::if_unchanged(0, op)).collect()).await?;
        if *left_behind != recorded.left_behind {
            let value = serde_json::to_vec(left_behind).expect("the keys are strings");
            self.commit(fence, vec![put(self.keys.left_behind.clone(), value.into())]).await?;
        }
        Ok(())
    }

    /// The UIDs of the Namespaces that exist and can be read. One that is filtered by its content may hold copies.
    pub(super) async fn uids(
        &self,
        scope: &Scope,
        keys: Vec<Bytes>,
        revision: i64,
    ) -> Result<BTreeMap<String, String>, Error> {
        let found = get_existing(self.etcd, keys, revision).await?;
        self.encryption.unwrap_keys(&found).await;
        let with_uid = |kv: &KeyValue| Some((printable(&kv.key), content::header(&self.encryption.keyring, kv)?.uid));
        let is_in_scope =
            |kv: &&KeyValue| !content::is_filtered(scope, &Kinds::default(), &self.encryption.keyring, kv);
        Ok(found.iter().filter(is_in_scope).filter_map(with_uid).collect())
    }

    /// The keys of the workloads that run because they are out of scope. Those of Kubernetes itself are never copies.
    pub(super) async fn excluded_workloads(&self, scope: &Scope) -> Result<Vec<Bytes>, Error> {
        let would_run = |kv: KeyValue| {
            let (prefix, namespace) = scope.prefix_and_namespace(&kv.key)?;
            let is_local = scope.namespace_pods(prefix, namespace) == NamespacePods::Local;
            (is_local && !SYSTEM_NAMESPACES.contains(&namespace) && !scope.in_scope(&kv.key)).then_some(kv.key)
        };
        self.workloads(scope).filter_map(would_run).await
    }

    /// Reads the keys of all workloads.
    fn workloads(&self, scope: &Scope) -> Scan<'_> {
        Scan::keys(self.etcd, ALL_WORKLOADS.map(|directory| scope.ranges_below(directory)).concat(), PAGE)
    }

    /// The revision at which the oldest workload of each Namespace was created.
    async fn oldest_workloads(&self, scope: &Scope) -> Result<HashMap<String, StandbyRevision>, Error> {
        let mut oldest = HashMap::new();
        let add = |kv: KeyValue| {
            let Some(namespace) = content::namespace_key(scope, &kv.key) else { return };
            let known = oldest.entry(printable(&namespace)).or_insert(StandbyRevision::MAX);
            *known = StandbyRevision(kv.create_revision).min(*known);
        };
        self.workloads(scope).for_each(add).await?;
        Ok(oldest)
    }
}
