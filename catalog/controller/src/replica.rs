//! Decides what runs in this process. The Lease selects one replica, and the role decides whether the controller may write.

use std::future::pending;
use std::sync::Arc;

use common_kube::election::{Election, Settings, identity, lead};
use common_runtime::Shutdown;
use etcd_sync_catalog_core::decode::{self, Decoder};
use etcd_sync_catalog_store::Store;
use futures_util::future::{OptionFuture, join, try_join};
use tracing::{info, warn};

use crate::args::{ControllerArgs, Gates, ReplicaArgs, RoleArgs};
use crate::role::{self, Permission};
use crate::{cluster, feed, finalizers, manager};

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
    pub store: Store,
    /// The options of the decoder.
    pub decoder: decode::Options,
    pub gates: Gates,
    /// Whether the policy controllers run too.
    pub imports_clusters: bool,
}

/// Publishes the role and runs the controller until shutdown. `as_leader` runs while this replica may write to the
/// database; its argument signals when it must stop. It waits for the Lease only if the database is shared.
pub async fn run<E: std::error::Error + Send + Sync + 'static>(
    args: &ControllerArgs,
    context: Context,
    shutdown: Shutdown,
    as_leader: impl AsyncFn(Shutdown) -> Result<(), E>,
) -> Result<(), Error> {
    let Context { local, standby, pair_names, store, decoder, gates, imports_clusters } = context;
    let ControllerArgs { limits, replica: args } = args;
    let as_leader = async |stop| as_leader(stop).await.map_err(|error| Error(common_text::causes(&error)));
    let source = role::source(&args.role, standby).map_err(|error| Error(error.to_string()))?;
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
    let namespace = args.namespace();
    let election = settings.map(|settings| Election::new(local.clone(), settings));
    let (permission, follow_role) = role::follow(source, local.clone(), namespace.clone());
    let feeds = feed::Shared { local: local.clone(), store, decoder, limits: *limits };
    let shared = Arc::new(cluster::Shared { local, namespace, pair_names, gates, feeds });

    let control = async |term| {
        let feeds =
            run_while_role_allows("the PediaCluster controller", &permission, &shutdown, |stop| manage(&shared, stop));
        let imports =
            OptionFuture::from(imports_clusters.then(|| import(&shared.local, &args.role, &permission, &shutdown)));
        // A replica that lost the Lease must not write a last status, which could replace that of the new leader.
        tokio::select! {
            biased;
            () = wait_for_leadership_loss(term, shutdown.clone()) => {}
            _ = join(feeds, imports) => {}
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

/// Runs only the policy controllers until the shutdown. They have their own Lease, so that the feeds can run in another process.
pub async fn run_policies(mut args: ReplicaArgs, local: kube::Client, shutdown: Shutdown) -> Result<(), Error> {
    args.election.leader_elect_resource_name += "-policies";
    let source = role::source(&args.role, None).map_err(|error| Error(error.to_string()))?;
    check_namespace(&args, &local).await?;
    let election = election_settings(&args)?.map(|settings| Election::new(local.clone(), settings));
    let (permission, follow_role) = role::follow(source, local.clone(), args.namespace());
    let work = async |term| {
        import(&local, &args.role, &permission, &term).await;
        Ok(())
    };
    tokio::select! {
        result = lead(election.as_ref(), shutdown, work) => result,
        never = follow_role => match never {},
    }
}

/// Fails if the API server reports that the Lease's namespace is missing. Other failures are left to the election's retries.
pub async fn check_namespace(args: &ReplicaArgs, local: &kube::Client) -> Result<(), Error> {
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

/// Completes when this replica loses leadership. Never completes during a process shutdown.
async fn wait_for_leadership_loss(mut term: Shutdown, shutdown: Shutdown) {
    term.requested().await;
    if shutdown.is_requested() {
        pending().await
    }
}

async fn manage(shared: &Arc<cluster::Shared>, stop: Shutdown) {
    tokio::select! {
        () = manager::run(shared, stop) => {}
        never = finalizers::remove_from_clusters(&shared.local) => match never {},
    }
}

/// Runs the policy controllers while the role allows it and the gate is absent. A promotion changes the role before the
/// activation. In between, a policy would see no sources, and delete their PediaClusters.
async fn import(local: &kube::Client, args: &RoleArgs, permission: &Permission, stop: &Shutdown) {
    let run = |mut stop: Shutdown| async move {
        tokio::select! {
            () = stop.requested() => {}
            never = etcd_sync_catalog_policy::run(local.clone()) => match never {},
            never = finalizers::remove_from_policies(local) => match never {},
        }
    };
    let (permission, follow_gate) = permission.with_gate(args, local);
    tokio::select! {
        () = run_while_role_allows("the policy controllers", &permission, stop, run) => {}
        never = follow_gate => match never {},
    }
}

/// Runs a controller whenever the role allows it. A role change cancels it at once, without a last status update.
async fn run_while_role_allows<F: Future<Output = ()>>(
    name: &str,
    permission: &Permission,
    stop: &Shutdown,
    run: impl Fn(Shutdown) -> F,
) {
    let mut permission = permission.clone();
    let mut stop = stop.clone();
    loop {
        tokio::select! {
            biased;
            () = stop.requested() => return,
            () = permission.wait_until_granted() => info!("starting {name}"),
        }
        tokio::select! {
            biased;
            () = permission.wait_until_revoked() => info!("stopped {name} because of the cluster's role"),
            () = run(stop.clone()) => return,
        }
    }
}

fn election_settings(args: &ReplicaArgs) -> Result<Option<Settings>, Error> {
    let flags = &args.election;
    if !flags.leader_elect {
        return Ok(None);
    }
    let namespace = flags.leader_elect_resource_namespace.clone().unwrap_or_else(|| args.namespace());
    let settings = flags.timing.settings(&namespace, &flags.leader_elect_resource_name, identity("etcd-sync-catalog"));
    settings.map(Some).map_err(|error| Error(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    /// Without an election, the term and the shutdown are one signal, which another thread sends.
    #[test]
    fn shutdown_is_never_mistaken_for_a_lost_lease() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let _entered = runtime.enter();
        let process = Shutdown::on_signals().unwrap();
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..200 {
            let (guard, shutdown) = process.child();
            let mut loss = pin!(wait_for_leadership_loss(shutdown.clone(), shutdown));
            let sender = std::thread::spawn(move || drop(guard));
            while !sender.is_finished() {
                assert!(loss.as_mut().poll(&mut context).is_pending());
            }
        }
        let (guard, term) = process.child();
        drop(guard);
        assert!(pin!(wait_for_leadership_loss(term, process)).poll(&mut context).is_ready());
    }
}
