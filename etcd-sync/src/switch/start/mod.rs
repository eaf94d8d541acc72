//! Starts the workloads of a promoted cluster: the backends of its webhooks first, and then all others. Its state is in
//! the cluster, so any command can continue an interrupted start.

mod activated;
mod activation;
mod backends;
mod dry_run;
pub mod flags;
mod needs;
mod progress;
mod quotas;
mod readmission;
mod report;
mod waits;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use common_etcd::Etcd;
use common_kms::Encryption;
use common_kube::Cluster;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::status::GuardStatus;
use etcd_sync_pair::cluster::api_servers::is_running;
use etcd_sync_pair::guards::holds::{Holds, RENEWAL_INTERVAL};
use etcd_sync_pair::guards::{GuardError, Guards};
use etcd_sync_pair::record::role::role;
use etcd_sync_pair::record::snapshot::read_checkpoint;
use etcd_sync_pair::starting::set_marker;
use etcd_sync_pair::workloads::{WorkloadReader, unready_on_primary};
use tokio::time::{Instant, sleep};
use tracing::warn;

use self::flags::StartArgs;
use self::readmission::Readmission;
use self::waits::Waits;
use super::retry::with_retries;
use crate::kubernetes::placement::Objects;

pub use self::activated::{Activated, ActivatedJson};
pub use self::progress::Progress;
pub use self::report::{Started, tasks};

/// One pair of a promoted cluster.
pub struct PromotedPair<'a> {
    pub etcd: &'a Etcd,
    pub encryption: &'a Encryption,
    pub keys: StateKeys,
    pub scope: Scope,
    /// Whether `scope` has the pair's settings. Otherwise no object is discarded for its kind.
    pub has_settings: bool,
}

/// The choices of one start.
#[derive(Clone, Copy)]
pub struct StartRequest<'a> {
    pub args: StartArgs,
    /// The cluster's API server. Without one, the pods that ran before the webhooks are not checked.
    pub api_server: Option<&'a Cluster>,
    /// Otherwise the start ends when the pods exist.
    pub awaits_readiness: bool,
}

impl<'a> StartRequest<'a> {
    /// The request of a command that has other work, and no flags for the start.
    pub fn brief(api_server: Option<&'a Cluster>) -> Self {
        StartRequest { args: StartArgs::BRIEF, api_server, awaits_readiness: false }
    }
}

/// The client for a [`StartRequest`]. A start must go on without one.
pub fn usable(client: Result<Option<Cluster>, common_kube::Error>) -> Option<Cluster> {
    client.inspect_err(|error| warn!(%error, "the API server cannot be used")).ok().flatten()
}

impl PromotedPair<'_> {
    /// Activates the waiting objects, and lifts the guards. If webhooks have no backend, the block stays for all
    /// namespaces that those do not need. [`PromotedPair::start`] must follow.
    pub async fn activate(&self, done: &mut Activated) -> Result<()> {
        let guards = self.guards();
        let fence = [is_primary(&self.keys)];
        let first_namespaces = tokio::select! {
            activated = Box::pin(self.activate_objects(done)) => activated?,
            never = Box::pin(keep_renewing(guards.holds(), &self.scope, &fence)) => match never {},
        };
        done.lifted.add(self.lift(first_namespaces.as_ref()).await?);
        done.first_namespaces.extend(first_namespaces.into_iter().flatten());
        Ok(())
    }

    /// Returns the namespaces that start first, or `None` if all may start now.
    async fn activate_objects(&self, done: &mut Activated) -> Result<Option<BTreeSet<String>>> {
        let guards = self.guards();
        let (has_block, was_staged) = tokio::try_join!(guards.has_whole_block(), self.is_staged())?;
        let backends = if has_block || was_staged { self.backends().await? } else { Vec::new() };
        let unserved = self.unserved(&backends).await?;
        if !unserved.is_empty() {
            set_marker(self.etcd, &self.keys, &self.keys.staged_start, true).await?;
        }
        if has_block {
            self.make_quotas_wait().await?;
        }
        Box::pin(self.activate_except(&unserved, done)).await?;
        if !has_block || unserved.is_empty() && !was_staged {
            return Ok(None);
        }
        Ok(Some(self.needed_namespaces(&backends).await?))
    }

    /// Waits for the backends, lifts the block, restarts the pods that admission would change, and waits for the workloads.
    /// Returns `None` if no API server runs and nothing waits for one, or if the cluster is no primary.
    pub async fn start(&self, request: StartRequest<'_>, progress: &Progress) -> Result<Option<Started>> {
        let PromotedPair { etcd, encryption, keys, .. } = self;
        let is_staged = self.is_staged().await?;
        let has_api_server = is_running(etcd, &self.scope, encryption, 0).await?;
        if !has_api_server && !is_staged || role(etcd).await? != Role::Primary {
            return Ok(None);
        }
        set_marker(etcd, keys, &keys.starting, true).await?;
        let scope = self.guards().scope_for(&self.scope, &PodRules::all_running()).await?;
        let mut waits = Waits {
            pair: self,
            reader: WorkloadReader::new(etcd, encryption, scope),
            api_server: request.api_server,
            has_autoscaler: Objects { etcd, scope: &self.scope, encryption }.has_autoscaler().await?,
            on_primary: unready_on_primary(etcd, keys).await?.unwrap_or_default(),
            deadline: Instant::now() + request.args.start_timeout,
            progress,
        };
        let mut started = Started::default();
        let mut readmission = Readmission::default();
        if is_staged {
            let backends = self.backends().await?;
            let is_patient = has_api_server && !request.args.start_without_webhooks;
            started.webhooks_down = Box::pin(waits.for_backends(&backends, is_patient, &mut started.restarts)).await?;
            let must_ask = !started.webhooks_down.is_empty() && !request.args.start_without_webhooks;
            if must_ask && self.guards().has_whole_block().await? {
                return Ok(Some(Started { pods_blocked: true, ..started }));
            }
            readmission = Readmission::of_current_pods(self, request.api_server, backends).await?;
            self.lift(None).await?;
        }
        let (workloads, ready_ms) = Box::pin(waits.for_workloads(&mut readmission, request.awaits_readiness)).await?;
        if is_staged && started.webhooks_down.is_empty() && readmission.is_complete() {
            set_marker(etcd, keys, &keys.staged_start, false).await?;
        }
        set_marker(etcd, keys, &keys.starting, !workloads.is_ready()).await?;
        let mut restarts = readmission.into_report();
        restarts.add_earlier(started.restarts);
        Ok(Some(Started { workloads, ready_ms, restarts, ..started }))
    }

    fn guards(&self) -> Guards<'_> {
        Guards::new(self.etcd, &self.keys, self.encryption, &self.scope)
    }

    async fn is_staged(&self) -> Result<bool, common_etcd::Error> {
        Ok(self.etcd.get(&self.keys.staged_start).await?.0.is_some())
    }

    /// Lifts the guards. If there are `first_namespaces`, only those are added to the ones that have pods.
    async fn lift(&self, first_namespaces: Option<&BTreeSet<String>>) -> Result<GuardStatus> {
        let guards = self.guards();
        let fence = [is_primary(&self.keys)];
        let lifted = if let Some(first_namespaces) = first_namespaces {
            let checkpoint = read_checkpoint(self.etcd, &self.keys).await?;
            let mut running = PodRules::current(&self.scope, checkpoint.known().as_ref()).run_namespaces;
            running.extend(first_namespaces.iter().cloned());
            let scope = guards.scope_for(&self.scope, &PodRules::running(running)).await?;
            with_retries(|| Box::pin(guards.lift_in_part(&scope, &fence))).await
        } else {
            with_retries(|| Box::pin(guards.lift(&fence))).await
        };
        match lifted {
            Err(GuardError::Fenced) => bail!("this cluster is not the primary; its guards are lifted by the promotion"),
            lifted => lifted.context("cannot lift the guards, so copied programs do not run (run the command again)"),
        }
    }
}

/// No synchronizer renews the holds after the promotion, and older clients would take them during a long activation.
async fn keep_renewing(holds: Holds<'_>, scope: &Scope, fence: &[Compare]) -> ! {
    loop {
        sleep(RENEWAL_INTERVAL).await;
        if let Err(error) = holds.renew(scope, fence).await {
            warn!(%error, "cannot renew the holds during the activation");
        }
    }
}
