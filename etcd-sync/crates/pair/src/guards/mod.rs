//! The guards that keep a standby from acting: the gate, the pod block and the holds. Only [`Guards`] sets and lifts them.

mod block;
pub mod change;
mod error;
mod gate;
pub mod hiding;
pub mod holds;
mod origins;
mod pairs;
pub mod pods;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::holds::name as hold_name;
use etcd_sync_core::link::overlap::kubernetes_prefixes;
use etcd_sync_core::link::pods::PodCensus;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::{PODS, PodRules};
use etcd_sync_model::status::GuardStatus;
use tracing::warn;

use self::holds::{Holds, Keeper};
use self::pods::Pods;
use crate::record::links::Link;

pub use self::error::GuardError;
pub use self::holds::HeldLeases;
pub use self::pairs::{DemotedPair, pairs_of_same_primary};

/// Keys in one page.
const PAGE: i64 = 1_000;

/// The guards of one link in one cluster. Each change takes a `fence`: the conditions of all its writes.
#[derive(Clone)]
pub struct Guards<'a> {
    etcd: &'a Etcd,
    encryption: &'a Encryption,
    keys: StateKeys,
    /// The link's Kubernetes prefixes. Links cannot overlap, so the objects below them belong to no other link.
    prefixes: Vec<String>,
    census: Option<&'a PodCensus>,
}

impl<'a> Guards<'a> {
    pub fn new(etcd: &'a Etcd, keys: &StateKeys, encryption: &'a Encryption, scope: &Scope) -> Self {
        let prefixes = scope.kubernetes_prefixes().map(str::to_owned).collect();
        Guards { etcd, encryption, keys: keys.clone(), prefixes, census: None }
    }

    /// The guards of a link whose settings are not known.
    pub fn of_link(etcd: &'a Etcd, link: &Link, encryption: &'a Encryption) -> Self {
        let prefixes = kubernetes_prefixes(&link.prefix_list().unwrap_or_default()).cloned().collect();
        Guards { etcd, encryption, keys: StateKeys::new(&link.name), prefixes, census: None }
    }

    /// The same guards, which do not read the Pods again that are unchanged since this cluster's `census`.
    pub fn with_census(self, census: Option<&'a PodCensus>) -> Self {
        Guards { census, ..self }
    }

    /// Finds the guards that are in place.
    pub async fn read(&self) -> Result<GuardStatus, Error> {
        let holds = self.holds();
        let (gates, block, holds) = tokio::try_join!(self.stored_gates(), self.stored_block(), holds.list())?;
        let holds = holds.iter().map(|key| hold_name(key)).collect();
        Ok(GuardStatus { holds, has_gate: !gates.is_empty(), has_pod_block: !block.is_empty() })
    }

    /// The scope as the guards apply it with these rules.
    pub async fn scope_for(&self, scope: &Scope, rules: &PodRules) -> Result<Scope, Error> {
        Ok(rules.apply(scope).with_origins(self.origins(scope).await?))
    }

    /// Sets all guards, and returns when no program acts any more that they stop. `scope` is from [`Guards::scope_for`].
    pub async fn set(&self, scope: &Scope, leases: HeldLeases<'_>, fence: &[Compare]) -> Result<(), GuardError> {
        self.set_objects(scope, fence).await?;
        let mut keeper = self.keeper(scope, fence);
        let pods = self.pods(scope);
        tokio::try_join!(Box::pin(keeper.hold_controllers(leases)), Box::pin(pods.end(fence))).map(drop)
    }

    /// The first part of [`Guards::set`], which ends and holds nothing.
    pub async fn set_objects(&self, scope: &Scope, fence: &[Compare]) -> Result<(), GuardError> {
        match self.restore(scope, fence).await {
            // The operator has allowed values that cannot be decrypted, and the link must work without the keys.
            Err(error @ GuardError::UnencryptableGate) => warn!(%error, "the gate kube-public/etcd-sync is not set"),
            result => drop(result?),
        }
        Ok(())
    }

    /// Writes the gate and the block where they are missing or differ. Returns whether it has written anything.
    pub async fn restore(&self, scope: &Scope, fence: &[Compare]) -> Result<bool, GuardError> {
        let (gate, block) =
            tokio::join!(Box::pin(self.write_gates(scope, fence)), Box::pin(self.write_block(scope, fence)));
        Ok(block? | gate?)
    }

    /// Sends the writes of [`Guards::set`] behind a false fence. etcd checks their permissions, and applies none.
    pub async fn rehearse(&self, scope: &Scope) -> Result<(), GuardError> {
        let never = &[Compare::ModRevision { key: self.keys.role.clone(), revision: -1 }];
        let pods = self.prefixes.iter().map(|prefix| Op::Delete { key: format!("{prefix}{PODS}any").into() });
        let mut keeper = self.keeper(scope, never);
        let results = [
            self.record_prefixes(never).await,
            Box::pin(self.write_gates(scope, never)).await.map(drop),
            Box::pin(self.write_block(scope, never)).await.map(drop),
            Box::pin(keeper.hold_controllers(HeldLeases::OfPrimary(self.etcd))).await,
            self.commit(never, pods.collect()).await.map(drop),
        ];
        results.into_iter().filter(|result| !matches!(result, Err(GuardError::Fenced))).collect()
    }

    /// Lifts all guards, and returns those that were in place. The holds go last, so that a controller which leads finds
    /// everything else ready.
    pub async fn lift(&self, fence: &[Compare]) -> Result<GuardStatus, GuardError> {
        let has_pod_block = self.delete(fence, self.stored_block().await?).await?;
        Ok(GuardStatus { has_pod_block, ..self.release_controllers(fence).await? })
    }

    /// Like [`Guards::lift`], but the block stays for the namespaces that do not run in `scope`.
    pub async fn lift_in_part(&self, scope: &Scope, fence: &[Compare]) -> Result<GuardStatus, GuardError> {
        Box::pin(self.write_block(scope, fence)).await?;
        self.release_controllers(fence).await
    }

    async fn release_controllers(&self, fence: &[Compare]) -> Result<GuardStatus, GuardError> {
        Ok(GuardStatus {
            has_pod_block: false,
            has_gate: self.delete(fence, self.stored_gates().await?).await?,
            holds: self.holds().release(fence).await?,
        })
    }

    /// Wakes the controllers of the workloads that may have pods under `rules`, after the block has refused those.
    pub async fn wake_workloads(&self, scope: &Scope, rules: &PodRules, fence: &[Compare]) {
        // Without the origins, only a namespace that was left behind is missed.
        let scope = &self.scope_for(scope, rules).await.unwrap_or_else(|_| rules.apply(scope));
        self.pods(scope).wake_workloads(fence).await;
    }

    pub fn holds(&self) -> Holds<'_> {
        Holds { etcd: self.etcd, keys: &self.keys, encryption: self.encryption }
    }

    pub fn pods<'s>(&self, scope: &'s Scope) -> Pods<'s>
    where
        'a: 's,
    {
        Pods { etcd: self.etcd, scope, encryption: self.encryption, census: self.census }
    }

    /// The object that renews the holds, and follows the primary's Leases.
    pub fn keeper(&self, scope: &Scope, fence: &[Compare]) -> Keeper {
        Keeper::new(self.holds(), scope, fence)
    }

    async fn delete(&self, fence: &[Compare], stored: Vec<KeyValue>) -> Result<bool, GuardError> {
        self.commit(fence, stored.into_iter().map(|object| Op::Delete { key: object.key }).collect()).await
    }

    /// Writes in one transaction. Returns whether there was anything to write.
    async fn commit(&self, fence: &[Compare], success: Vec<Op>) -> Result<bool, GuardError> {
        if success.is_empty() {
            return Ok(false);
        }
        let txn = Txn { compares: fence.to_vec(), success, failure: Vec::new() };
        let reply = self.etcd.txn(txn).await.map_err(|failure| failure.error().clone())?;
        if reply.succeeded { Ok(true) } else { Err(GuardError::Fenced) }
    }
}
