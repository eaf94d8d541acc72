//! Sets and lifts the [pod block](etcd_sync_core::link::pod_block) of a cluster.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::overlap::kubernetes_prefixes;
use etcd_sync_core::link::pod_block;
use etcd_sync_core::link::pods::is_in_blocked_namespace;
use etcd_sync_core::object::{header, pod};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::kube_system_key;
use etcd_sync_core::scope::pods::WORKLOADS;

use super::{Pods, namespaces};
use crate::cluster::read::get_existing;
use crate::guards::guarded_write::commit;
use crate::guards::holds::GuardError;

/// The pod block of one link in one cluster.
pub struct PodBlock<'a> {
    etcd: &'a Etcd,
    keys: Vec<Bytes>,
}

impl<'a> PodBlock<'a> {
    pub fn new(etcd: &'a Etcd, scope: &Scope) -> Self {
        PodBlock { etcd, keys: scope.kubernetes_prefixes().flat_map(pod_block::keys).collect() }
    }

    /// The block of a link that has recorded these prefixes.
    pub fn of_recorded(etcd: &'a Etcd, prefixes: &[String]) -> Self {
        PodBlock { etcd, keys: kubernetes_prefixes(prefixes).flat_map(|prefix| pod_block::keys(prefix)).collect() }
    }

    /// Whether any object of the block exists.
    pub async fn exists(&self) -> Result<bool, Error> {
        Ok(!self.read().await?.is_empty())
    }

    /// Whether the policy and the binding exist below at least one prefix.
    pub async fn is_complete(&self) -> Result<bool, Error> {
        Ok(self.etcd.exist(self.keys.clone()).await?.chunks(2).any(|both| both == [true, true]))
    }

    /// The objects that exist.
    pub async fn read(&self) -> Result<Vec<KeyValue>, Error> {
        get_existing(self.etcd, self.keys.clone(), 0).await
    }

    /// Deletes the objects while `guard` is true. Returns whether there were any.
    pub async fn lift(&self, guard: &[Compare]) -> Result<bool, GuardError> {
        commit(self.etcd, guard, self.deletions().await?).await
    }

    pub async fn deletions(&self) -> Result<Vec<Op>, Error> {
        Ok(self.read().await?.into_iter().map(|stored| Op::Delete { key: stored.key }).collect())
    }
}

impl Pods<'_> {
    /// Whether the block exists, and keeps a workload from running.
    pub async fn are_blocked(&self) -> Result<bool, Error> {
        if !PodBlock::new(self.etcd, self.scope).exists().await? {
            return Ok(false);
        }
        // A workload that cannot be read may want pods.
        let wants_pods = |stored: &KeyValue| {
            let Ok(plain) = self.encryption.keyring.decrypt(&stored.key, &stored.value) else { return true };
            header(&plain).ok().is_none_or(|header| pod::wants_pods(&header, &plain))
        };
        for directory in WORKLOADS {
            let mut workloads = self.batches(directory, is_in_blocked_namespace);
            while let Some(batch) = workloads.next().await? {
                if batch.iter().any(wants_pods) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Sets, corrects or lifts the block as the rules require, while `guard` is true. Returns whether it has changed.
    pub async fn apply_block(&self, guard: &[Compare]) -> Result<bool, GuardError> {
        if !self.scope.pod_rules().has_block() {
            return PodBlock::new(self.etcd, self.scope).lift(guard).await;
        }
        let keyring = &self.encryption.keyring;
        let mut puts = Vec::new();
        for prefix in self.scope.kubernetes_prefixes() {
            let [policy, binding] = pod_block::keys(prefix);
            let reply = self.etcd.get_all([kube_system_key(prefix), policy, binding]).await?;
            let found: Vec<KeyValue> = reply.gets.iter().flatten().cloned().collect();
            self.encryption.unwrap_keys(&found).await;
            // A prefix without this Namespace has never had an API server.
            let [Some(sample), stored @ ..] = &reply.gets[..] else { continue };
            let objects = pod_block::objects(self.scope, prefix, &namespaces(self.etcd, prefix).await?);
            for (object, stored) in objects.into_iter().zip(stored) {
                if stored.as_ref().is_none_or(|stored| !object.is_stored_in(keyring, stored)) {
                    let value = object.value(keyring, sample, now_ms()).ok_or(GuardError::UnencryptableBlock)?;
                    puts.push(Op::Put { key: object.key, value, lease: 0 });
                }
            }
        }
        commit(self.etcd, guard, puts).await
    }
}
