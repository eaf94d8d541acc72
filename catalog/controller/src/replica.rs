//! Decides what runs in this process. The Lease selects one replica, and the role decides whether the controller may write.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use common_kube::election::{Election, Settings};
use common_runtime::{Shutdown, clock};
use etcd_sync_catalog_core::decode::{self, Decoder};
use etcd_sync_catalog_store::Store;
use futures_util::future::try_join;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::args::{ControllerArgs, Gates};
use crate::role::{self, Permission};
use crate::{cluster, feed, manager};

/// The time for the leader's work to end after the Lease was lost.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A failure that ends the controller.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// The inputs of the controller.
pub struct Context {
    /// The local cluster's API server; `None` outside Kubernetes.
    pub local: Option<kube::Client>,
    /// The etcd to read the role from, unless the flags name another.
    pub standby: Option<common_etcd::Etcd>,
    /// The names of the pair's clusters.
    pub pair_names: Vec<String>,
    /// The database.
    pub store: Store,
    /// The options of the decoder.
    pub decoder: decode::Options,
    /// The feature gates.
    pub gates: Gates,
}

/// Publishes the role and runs the controller until the shutdown. `as_leader` runs while this replica may write to the
/// database, and gets a shutdown for the end of that time. Only a shared database makes it wait for the Lease.
pub async fn run<E: std::error::Error + Send + Sync + 'static>(
    args: &ControllerArgs,
    context: Context,
    shutdown: Shutdown,
    as_leader: impl AsyncFn(Shutdown) -> Result<(), E>,
) -> Result<(), Error> {
    let Context { local, standby, pair_names, store, decoder, gates } = context;
    let as_leader = async |stop| as_leader(stop).await.map_err(|error| Error(common_text::causes(&error)));
    let etcd = role::source(&args.role, standby).map_err(Error)?;
    let settings = election_settings(args)?;
    let is_shared = store.is_shared();
    let Some(local) = local else {
        info!("PediaClusters and the role ConfigMap are off, because there is no local cluster; set --kubeconfig");
        if is_shared && settings.is_some() {
            warn!("there is no leader election without a local cluster; run only one replica with this database");
        }
        return as_leader(shutdown).await;
    };
    let decoder = Decoder::new(&decoder).map_err(|error| Error(error.to_string()))?;
    let (namespace, election) = (args.namespace(), settings.map(|settings| Election::new(local.clone(), settings)));
    let (permission, follow_role) = role::follow(etcd, local.clone(), namespace.clone());
    let feeds = feed::Shared { store, decoder, limits: args.limits };
    let shared = Arc::new(cluster::Shared { local, namespace, pair_names, gates, feeds });

    let control = async |term| {
        // A replica that lost the Lease must not write a last status, which could replace that of the new leader.
        tokio::select! {
            biased;
            () = deposed(term, shutdown.clone()) => {}
            () = control(&shared, permission.clone(), shutdown.clone()) => {}
        }
        Ok(())
    };
    let work = async {
        let election = election.as_ref();
        if is_shared {
            let both = async |stop: Shutdown| try_join(as_leader(stop.clone()), control(stop)).await.map(drop);
            lead(election, shutdown.clone(), both).await
        } else {
            try_join(as_leader(shutdown.clone()), lead(election, shutdown.clone(), control)).await.map(drop)
        }
    };
    tokio::select! {
        result = work => result,
        never = follow_role => match never {},
    }
}

/// Fails if the API server reports that the Lease's namespace is missing. Other failures are left to the election's retries.
pub async fn check_namespace(args: &ControllerArgs, local: &kube::Client) -> Result<(), Error> {
    let Some(settings) = election_settings(args)? else { return Ok(()) };
    let namespace = settings.namespace.clone();
    if Election::new(local.clone(), settings).lacks_namespace().await {
        return Err(Error(format!(
            "the namespace {namespace:?} was not found, and the leader election needs it. Create it with `kubectl create \
             namespace {}`, or set --system-namespace",
            common_text::quoted(&namespace)
        )));
    }
    Ok(())
}

/// Runs `work` whenever this replica holds the Lease, or at once without an election.
async fn lead(
    election: Option<&Election>,
    mut shutdown: Shutdown,
    work: impl AsyncFn(Shutdown) -> Result<(), Error>,
) -> Result<(), Error> {
    let Some(election) = election else { return work(shutdown).await };
    loop {
        let mut leadership = tokio::select! {
            biased;
            () = shutdown.requested() => return Ok(()),
            leadership = election.acquire() => leadership,
        };
        let (guard, stop) = shutdown.child();
        let mut work = pin!(work(stop));
        tokio::select! {
            result = &mut work => {
                leadership.release().await;
                return result;
            }
            () = leadership.lost() => warn!("lost the Lease; stopping the leader's work until this replica is elected again"),
        }
        drop(guard);
        timeout(STOP_TIMEOUT, work).await.unwrap_or(Ok(()))?;
    }
}

/// Returns if a term ends for another reason than the shutdown of the process.
async fn deposed(mut term: Shutdown, mut shutdown: Shutdown) {
    tokio::select! {
        biased;
        () = shutdown.requested() => pending().await,
        () = term.requested() => {}
    }
}

/// Runs the controller whenever the role allows it. A role change cancels it at once, without a last status update.
async fn control(shared: &Arc<cluster::Shared>, mut permission: Permission, mut stop: Shutdown) {
    loop {
        tokio::select! {
            biased;
            () = stop.requested() => return,
            () = permission.granted() => info!("starting the PediaCluster controller"),
        }
        tokio::select! {
            biased;
            () = permission.revoked() => info!("stopped the PediaCluster controller because of the cluster's role"),
            () = manager::run(shared, stop.clone()) => return,
        }
    }
}

fn election_settings(args: &ControllerArgs) -> Result<Option<Settings>, Error> {
    let flags = &args.election;
    if !flags.leader_elect {
        return Ok(None);
    }
    let (lease_duration, renew_deadline, retry_period) =
        (flags.leader_elect_lease_duration, flags.leader_elect_renew_deadline, flags.leader_elect_retry_period);
    if !(retry_period < renew_deadline && renew_deadline < lease_duration) {
        return Err(Error(format!(
            "--leader-elect-retry-period ({retry_period:?}) must be shorter than --leader-elect-renew-deadline \
             ({renew_deadline:?}), and that must be shorter than --leader-elect-lease-duration ({lease_duration:?})"
        )));
    }
    let host = ["POD_NAME", "HOSTNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), clock::now_ms());
    Ok(Some(Settings {
        namespace: flags.leader_elect_resource_namespace.clone().unwrap_or_else(|| args.namespace()),
        name: flags.leader_elect_resource_name.clone(),
        identity: format!("{}_{random:016x}", host.as_deref().unwrap_or("etcd-sync-catalog")),
        lease_duration,
        renew_deadline,
        retry_period,
    }))
}
