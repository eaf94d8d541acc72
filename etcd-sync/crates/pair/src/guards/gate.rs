//! Reads and writes the [gate](etcd_sync_core::link::gate) of a cluster.

use bytes::Bytes;
use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Compare, Op, ReadRange};
use etcd_sync_core::link::gate::{Gate, Place};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use futures_util::TryStreamExt;

use super::{GuardError, Guards};
use crate::cluster::platform;
use crate::cluster::read::get_existing;

/// The number of ConfigMaps in each namespace that are searched for the newest.
const SAMPLES_MAX: i64 = 50;

impl Guards<'_> {
    /// Whether the cluster has a gate that was created before `revision`.
    pub async fn has_gate_from_before(&self, revision: StandbyRevision) -> Result<bool, Error> {
        Ok(self.stored_gates().await?.iter().any(|gate| StandbyRevision(gate.create_revision) < revision))
    }

    /// The gates that exist, whoever has created them.
    pub(super) async fn stored_gates(&self) -> Result<Vec<KeyValue>, Error> {
        get_existing(self.etcd, Gate::all(&self.prefixes).iter().map(Gate::key).collect(), 0).await
    }

    /// Writes the gates that are missing or outdated. Returns whether there were any.
    pub async fn write_gates(&self, scope: &Scope, fence: &[Compare]) -> Result<bool, GuardError> {
        let mut compares = fence.to_vec();
        let mut ops = Vec::new();
        for (gate, revision) in self.needed_gates(scope).await? {
            let sample = self.config_map_sample(gate).await?;
            match gate.value(&self.encryption.keyring, sample.as_ref(), scope, now_ms()) {
                Some(value) => ops.push(Op::Put { key: gate.key(), value, lease: 0 }),
                None if revision == 0 => return Err(GuardError::UnencryptableGate),
                None => {}
            }
            compares.push(Compare::ModRevision { key: gate.key(), revision });
        }
        let exists = |(_, revision): &(Gate<'_>, i64)| *revision != 0;
        match self.commit(&compares, ops).await {
            // Another process was faster.
            Err(GuardError::Fenced) if self.needed_gates(scope).await?.iter().all(exists) => Ok(false),
            result => result,
        }
    }

    /// The gates to write, each with the revision of its outdated value, or 0. A prefix without the Namespace has no API
    /// server that serves a gate.
    async fn needed_gates(&self, scope: &Scope) -> Result<Vec<(Gate<'_>, i64)>, Error> {
        let gates = Gate::all(&self.prefixes);
        let keys: Vec<Bytes> = gates.iter().flat_map(|gate| [gate.key(), gate.namespace_key()]).collect();
        let found: Vec<Option<KeyValue>> = self.etcd.get_many(keys, 0).try_collect().await?;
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
                    if gate.is_outdated(&self.encryption.keyring, stored, scope) {
                        needed.push((gate, stored.mod_revision));
                    }
                }
                _ => {}
            }
        }
        Ok(needed)
    }

    /// The ConfigMap that the API server wrote last in its own namespaces.
    async fn config_map_sample(&self, gate: Gate<'_>) -> Result<Option<KeyValue>, Error> {
        let directory = |namespace| KeyRange::prefix(format!("{}configmaps/{namespace}/", gate.prefix).as_bytes());
        let request = |range| ReadRange { range, limit: SAMPLES_MAX, keys_only: true, revision: 0 };
        let requests = ["kube-public", "kube-system"].map(directory).map(request);
        let found: Vec<KeyValue> = self.etcd.read_many(requests.into()).map_ok(|page| page.kvs).try_concat().await?;
        let Some(newest) = found.into_iter().max_by_key(|kv| kv.mod_revision) else { return Ok(None) };
        let (sample, _) = self.etcd.get(&newest.key).await?;
        self.encryption.unwrap_keys(sample.as_slice()).await;
        Ok(sample)
    }
}
