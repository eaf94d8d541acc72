//! Keeps the platform's gate on a standby. Every replica does so, from the standby's etcd alone, because the gate matters
//! most while replication is paused, the primary is down, or the pods are being replaced.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::fence::{is_primary, is_standby};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::guards::gate::Gates;
use etcd_sync_pair::guards::holds::GuardError;
use etcd_sync_pair::guards::pods::PodBlock;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use crate::Daemon;
use crate::drive::{SessionOutcome, restart};
use crate::quota::QuotaGuard;

/// Time between two checks of the gate.
const INTERVAL: Duration = Duration::from_secs(1);

const NOT_SET: &str = "cannot set the gate kube-public/etcd-sync, so the platform's controllers can act on the standby";

struct GateTask {
    standby: Etcd,
    keys: StateKeys,
    scope: Arc<Scope>,
    encryption_config: Option<PathBuf>,
    encryption: Encryption,
    quota: QuotaGuard,
}

impl Daemon {
    /// Keeps the gate until the returned future is dropped.
    pub(super) fn keep_gate(&self) -> impl Future<Output = ()> + Send + use<> {
        let task = GateTask {
            standby: self.standby.clone(),
            keys: self.keys.clone(),
            scope: Arc::clone(&self.scope),
            encryption_config: self.encryption_config.clone(),
            encryption: self.encryption.clone(),
            // Every replica runs this task, and only the leader polls the shared guard.
            quota: QuotaGuard::new(self.quota.reserve_percent()),
        };
        Box::pin(task.run())
    }

    /// Sets the gate before a copy writes its first object. An unknown key does not stop the copy, because the operator
    /// has then allowed values that cannot be decrypted.
    pub(super) async fn require_gate(&self) -> Result<(), SessionOutcome> {
        let gates = Gates::new(&self.standby, &self.keys, &self.encryption, &self.scope);
        match Box::pin(gates.restore()).await {
            Ok(_) => Ok(()),
            Err(GuardError::Etcd(error)) => Err(SessionOutcome::Failed(error)),
            Err(GuardError::Fenced | GuardError::Contended) => {
                Err(restart("the gate cannot be set, because of an uninstallation or a promotion"))
            }
            Err(error) => {
                warn!(%error, "{NOT_SET}");
                Ok(())
            }
        }
    }
}

impl GateTask {
    async fn run(mut self) {
        if self.scope.kubernetes_prefixes().next().is_none() {
            return;
        }
        // A new process belongs to a new installation, so an earlier uninstall hook does not keep it from setting the gate.
        let mut is_first_check = true;
        let mut has_warned = false;
        loop {
            match self.check(is_first_check).await {
                Ok(()) | Err(GuardError::Fenced) => {
                    is_first_check = false;
                    has_warned = false;
                }
                // The election and the sessions report an etcd that does not answer.
                Err(GuardError::Etcd(error)) if error.is_transient() => debug!(%error, "cannot check the gate"),
                Err(error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(%error, "{NOT_SET}");
                    }
                    // The sessions report a file that cannot be loaded.
                    if let Ok(Some(renewed)) = self.encryption.reload_if_changed(self.encryption_config.as_deref()) {
                        self.encryption = renewed;
                    }
                }
            }
            sleep(INTERVAL).await;
        }
    }

    async fn check(&self, is_first_check: bool) -> Result<(), GuardError> {
        let gates = Gates::new(&self.standby, &self.keys, &self.encryption, &self.scope);
        let (role, _) = self.standby.get(&self.keys.role).await?;
        let changed_at = role.as_ref().map_or(0, |role| role.mod_revision);
        match Role::of_key(role.as_ref()) {
            Role::Standby if self.quota.is_exhausted() => drop(self.quota.poll(&self.standby).await),
            Role::Standby => {
                let was_missing =
                    if is_first_check { gates.set(&[is_standby(&self.keys)]).await? } else { gates.restore().await? };
                if was_missing {
                    info!("set the gate kube-public/etcd-sync, which the standby lacked");
                    self.quota.poll(&self.standby).await;
                }
            }
            // A promotion by hand or by an earlier release leaves the gate. A newer one is intended: an operator sets
            // it on a former primary until the rejoin.
            Role::Primary
                if gates.exist_from_before(StandbyRevision(changed_at)).await? && self.is_activated().await? =>
            {
                let no_open_run = Compare::absent(self.keys.open_run.clone());
                if gates.remove(&[is_primary(&self.keys), no_open_run]).await? {
                    info!("removed the gate kube-public/etcd-sync, because this cluster is the primary");
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether no object waits, no controller is held, and no pod is blocked.
    async fn is_activated(&self) -> Result<bool, Error> {
        for prefix in [&self.keys.waiting_prefix, &self.keys.holds_prefix] {
            if self.standby.count(&KeyRange::prefix(prefix)).await?.0 > 0 {
                return Ok(false);
            }
        }
        Ok(!PodBlock::new(&self.standby, &self.scope).exists().await?)
    }
}
