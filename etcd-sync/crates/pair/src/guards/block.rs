//! Reads and writes the [pod block](etcd_sync_core::link::pod_block) of a cluster.

use bytes::Bytes;
use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::pod_block::{self, Exemptions};
use etcd_sync_core::link::trial_pods;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::kube_system_key;
use etcd_sync_core::scope::pods::PODS;

use super::pods::namespaces;
use super::{GuardError, Guards, PAGE};
use crate::cluster::read::{Scan, get_existing, get_objects};

impl Guards<'_> {
    /// Whether the policy and the binding exist below at least one prefix.
    pub async fn has_whole_block(&self) -> Result<bool, Error> {
        Ok(self.etcd.exist(self.block_keys()).await?.chunks(2).any(|both| both == [true, true]))
    }

    /// The stored objects of the gate and the block. While they are unchanged, only a new namespace can outdate them.
    pub async fn stored_objects(&self) -> Result<Vec<KeyValue>, Error> {
        let (gates, block) = tokio::try_join!(self.stored_gates(), self.stored_block())?;
        Ok([gates, block].concat())
    }

    /// Writes those of these stored objects again that have been deleted. Returns whether there were any.
    pub async fn restore_deleted(&self, objects: &[KeyValue], fence: &[Compare]) -> Result<bool, GuardError> {
        let exist = self.etcd.exist(objects.iter().map(|object| object.key.clone()).collect()).await?;
        let deleted = objects.iter().zip(exist).filter(|(_, exists)| !exists);
        let put = |object: &KeyValue| Op::Put { key: object.key.clone(), value: object.value.clone(), lease: 0 };
        self.commit(fence, deleted.map(|(object, _)| put(object)).collect()).await
    }

    /// Deletes the trial pods that a killed drill has left. They have no containers that need to end.
    pub async fn delete_expired_trial_pods(&self, scope: &Scope, fence: &[Compare]) -> Result<(), GuardError> {
        let now = now_ms();
        let pods = Scan::keys(self.etcd, scope.ranges_below(PODS), PAGE);
        let expired = pods.filter_map(|pod| trial_pods::is_expired(&pod.key, now).then_some(pod)).await?;
        self.delete(fence, expired).await.map(drop)
    }

    /// The exemptions of each stored policy.
    pub(super) async fn exemptions(&self) -> Result<Vec<Exemptions>, Error> {
        let stored = get_objects(self.etcd, self.encryption, self.block_keys()).await?;
        Ok(stored.iter().filter_map(|object| Exemptions::of(&self.encryption.keyring, object)).collect())
    }

    pub(super) async fn stored_block(&self) -> Result<Vec<KeyValue>, Error> {
        get_existing(self.etcd, self.block_keys(), 0).await
    }

    fn block_keys(&self) -> Vec<Bytes> {
        self.prefixes.iter().flat_map(|prefix| pod_block::keys(prefix)).collect()
    }

    /// Sets, corrects or lifts the block as the rules require, while `fence` is true. Returns whether it has changed.
    pub(super) async fn write_block(&self, scope: &Scope, fence: &[Compare]) -> Result<bool, GuardError> {
        if !scope.pod_rules().has_block() {
            return self.delete(fence, self.stored_block().await?).await;
        }
        let keyring = &self.encryption.keyring;
        let mut puts = Vec::new();
        for prefix in scope.kubernetes_prefixes() {
            let [policy, binding] = pod_block::keys(prefix);
            let reply = self.etcd.get_all([kube_system_key(prefix), policy, binding]).await?;
            let found: Vec<KeyValue> = reply.gets.iter().flatten().cloned().collect();
            self.encryption.unwrap_keys(&found).await;
            // A prefix without this Namespace has never had an API server.
            let [Some(sample), stored @ ..] = &reply.gets[..] else { continue };
            let objects = pod_block::objects(scope, prefix, &namespaces(self.etcd, prefix).await?);
            for (object, stored) in objects.into_iter().zip(stored) {
                if stored.as_ref().is_none_or(|stored| !object.is_stored_in(keyring, stored)) {
                    let value = object.value(keyring, sample, now_ms()).ok_or(GuardError::UnencryptableBlock)?;
                    puts.push(Op::Put { key: object.key, value, lease: 0 });
                }
            }
        }
        self.commit(fence, puts).await
    }
}
