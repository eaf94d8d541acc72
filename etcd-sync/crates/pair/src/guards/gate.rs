//! Sets and removes the [gate](etcd_sync_core::link::gate) of a cluster.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Compare, Op, ReadRange};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::gate::{Gate, Place};
use etcd_sync_core::link::overlap::kubernetes_prefixes;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use futures_util::TryStreamExt;

use super::guarded_write::commit;
use super::holds::GuardError;
use super::pods::PodBlock;
use crate::cluster::platform;

/// The number of ConfigMaps in each namespace that are searched for the newest.
const SAMPLES_MAX: i64 = 50;
/// How long running synchronizers leave the gate absent after the uninstall hook. Helm deletes their pods in that time.
const UNINSTALL_SECONDS: i64 = 300;

/// The gates of one link in one cluster.
pub struct Gates<'a> {
    etcd: &'a Etcd,
    keys: &'a StateKeys,
    encryption: &'a Encryption,
    prefixes: Vec<String>,
    /// The namespaces that are not synchronized. Empty for gates that are only removed.
    local_namespaces: Vec<&'a str>,
}

impl<'a> Gates<'a> {
    pub fn new(etcd: &'a Etcd, keys: &'a StateKeys, encryption: &'a Encryption, scope: &'a Scope) -> Self {
        let prefixes = scope.kubernetes_prefixes().map(str::to_owned).collect();
        Gates { etcd, keys, encryption, prefixes, local_namespaces: scope.local_namespaces() }
    }

    /// The gates of a link that has recorded these prefixes. Links cannot overlap, so they belong to no other link.
    pub fn of_recorded(etcd: &'a Etcd, keys: &'a StateKeys, encryption: &'a Encryption, prefixes: &[String]) -> Self {
        Gates {
            etcd,
            keys,
            encryption,
            prefixes: kubernetes_prefixes(prefixes).cloned().collect(),
            local_namespaces: Vec::new(),
        }
    }

    /// Whether the cluster has a gate, whoever has created it.
    pub async fn exist(&self) -> Result<bool, Error> {
        self.exist_from_before(StandbyRevision::MAX).await
    }

    /// Whether the cluster has a gate that was created before `revision`.
    pub async fn exist_from_before(&self, revision: StandbyRevision) -> Result<bool, Error> {
        Ok(self.removable().await?.iter().any(|gate| StandbyRevision(gate.create_revision) < revision))
    }

    /// Creates the missing gates while `guard` is true, also after an uninstall hook. Returns whether any was missing.
    pub async fn set(&self, guard: &[Compare]) -> Result<bool, GuardError> {
        self.write(guard, Some(Op::Delete { key: self.keys.gate_removed.clone() })).await
    }

    /// Like [`Gates::set`] on a standby, but fails with [`GuardError::Fenced`] during an uninstallation.
    pub async fn restore(&self) -> Result<bool, GuardError> {
        self.write(&[is_standby(self.keys), Compare::absent(self.keys.gate_removed.clone())], None).await
    }

    /// Deletes the gates while `guard` is true. Returns whether there were any.
    pub async fn remove(&self, guard: &[Compare]) -> Result<bool, GuardError> {
        let deletions = self.deletions().await?;
        commit(self.etcd, guard, deletions).await
    }

    /// Deletes the gates, and any `block`, so that the running synchronizers do not restore them. Returns whether there
    /// were gates.
    pub async fn remove_for_uninstallation(&self, block: Option<&PodBlock<'_>>) -> Result<bool, GuardError> {
        let mut ops = self.deletions().await?;
        let had_gate = !ops.is_empty();
        if let Some(block) = block {
            ops.extend(block.deletions().await?);
        }
        if !ops.is_empty() {
            let lease = self.etcd.expiring_lease(UNINSTALL_SECONDS).await?;
            ops.push(Op::Put { key: self.keys.gate_removed.clone(), value: Bytes::new(), lease });
        }
        commit(self.etcd, &[], ops).await.map(|_| had_gate)
    }

    /// Writes the gates that are missing or outdated. Returns whether any was missing.
    async fn write(&self, guard: &[Compare], also: Option<Op>) -> Result<bool, GuardError> {
        let needed = self.needed().await?;
        let was_missing = needed.iter().any(|(_, revision)| *revision == 0);
        let mut compares = guard.to_vec();
        let mut ops = Vec::new();
        for (gate, revision) in needed {
            let sample = self.sample(gate).await?;
            match gate.value(&self.encryption.keyring, sample.as_ref(), &self.local_namespaces, now_ms()) {
                Some(value) => ops.push(Op::Put { key: gate.key(), value, lease: 0 }),
                None if revision == 0 => return Err(GuardError::UnencryptableGate),
                None => {}
            }
            compares.push(Compare::ModRevision { key: gate.key(), revision });
        }
        if ops.is_empty() {
            return Ok(false);
        }
        ops.extend(also);
        match commit(self.etcd, &compares, ops).await {
            // Another process was faster.
            Err(GuardError::Fenced) if self.needed().await?.iter().all(|(_, revision)| *revision != 0) => Ok(false),
            result => result.map(|_| was_missing),
        }
    }

    /// The gates to write, each with the revision of its outdated value, or 0. A prefix without the Namespace has no API
    /// server that serves a gate.
    async fn needed(&self) -> Result<Vec<(Gate<'_>, i64)>, Error> {
        let gates = Gate::all(&self.prefixes);
        let found = self.get_all(gates.iter().flat_map(|gate| [gate.key(), gate.namespace_key()]).collect()).await?;
        let mut needed = Vec::new();
        for (gate, found) in gates.into_iter().zip(found.chunks(2)) {
            match found {
                [None, Some(_)]
                    if gate.place == Place::Public || platform::is_installed(self.etcd, &[gate.prefix]).await? =>
                {
                    needed.push((gate, 0));
                }
                [Some(stored), _] => {
                    self.encryption.unwrap_keys(std::slice::from_ref(stored)).await;
                    if gate.is_outdated(&self.encryption.keyring, stored, &self.local_namespaces) {
                        needed.push((gate, stored.mod_revision));
                    }
                }
                _ => {}
            }
        }
        Ok(needed)
    }

    async fn removable(&self) -> Result<Vec<KeyValue>, Error> {
        let gates = Gate::all(&self.prefixes);
        let found = self.get_all(gates.iter().map(Gate::key).collect()).await?;
        let mut removable = Vec::new();
        for (gate, stored) in gates.iter().zip(found) {
            self.encryption.unwrap_keys(stored.as_slice()).await;
            removable.extend(stored.filter(|stored| gate.is_removable(&self.encryption.keyring, stored)));
        }
        Ok(removable)
    }

    async fn deletions(&self) -> Result<Vec<Op>, Error> {
        Ok(self.removable().await?.into_iter().map(|gate| Op::Delete { key: gate.key }).collect())
    }

    /// The ConfigMap that the API server wrote last in its own namespaces.
    async fn sample(&self, gate: Gate<'_>) -> Result<Option<KeyValue>, Error> {
        let mut found = Vec::new();
        for namespace in ["kube-public", "kube-system"] {
            let range = KeyRange::prefix(format!("{}configmaps/{namespace}/", gate.prefix).as_bytes());
            let request = ReadRange { range, limit: SAMPLES_MAX, keys_only: true, revision: 0 };
            found.extend(self.etcd.read(request).await?.kvs);
        }
        let Some(newest) = found.into_iter().max_by_key(|kv| kv.mod_revision) else { return Ok(None) };
        let (sample, _) = self.etcd.get(&newest.key).await?;
        self.encryption.unwrap_keys(sample.as_slice()).await;
        Ok(sample)
    }

    async fn get_all(&self, keys: Vec<Bytes>) -> Result<Vec<Option<KeyValue>>, Error> {
        self.etcd.get_many(keys, 0).try_collect().await
    }
}
