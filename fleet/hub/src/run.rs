//! Runs one replica of the hub.

use anyhow::{Result, ensure};
use common_kube::Cluster;
use common_kube::election::{Election, lead};
use common_runtime::Shutdown;
use etcd_sync_fleet_api::flags::{GateArgs, LeaseArgs};
use etcd_sync_fleet_core::names;
use etcd_sync_fleet_deployer::HelmArgs;
use futures_util::future::{join4, try_join4};
use kube::runtime::reflector;

use crate::context::Hub;
use crate::registration::RegistrationArgs;
use crate::role::RoleArgs;
use crate::shadow::{self, Shadow};
use crate::tunnel::Tunnels;
use crate::{
    api, cache, cluster_api, distribution, heartbeat, links, push, registration, role, routing, services, tunnel,
};

/// The flags of a running hub.
#[derive(Clone, Debug, clap::Args)]
pub struct RunArgs {
    #[command(flatten)]
    gates: GateArgs,
    #[command(flatten)]
    registration: RegistrationArgs,
    #[command(flatten)]
    role: RoleArgs,
    #[command(flatten, next_help_heading = "API server")]
    api: api::Args,
    #[command(flatten)]
    shadow: shadow::Args,
    #[command(flatten)]
    tunnel: tunnel::Args,
    #[command(flatten)]
    links: links::Args,
    #[command(flatten)]
    distribution: distribution::Args,
    #[command(flatten)]
    helm: HelmArgs,
    #[command(flatten)]
    cluster_api: cluster_api::Args,
    #[command(flatten)]
    election: LeaseArgs,
}

/// Serves until a signal arrives. The controllers run only while this replica leads.
pub async fn run(args: RunArgs, parent: Cluster) -> Result<()> {
    common_runtime::logging::log_build();
    args.cluster_api.validate().await?;
    let namespace = &args.election.leader_elect_resource_namespace;
    let election = Election::new(parent.client(), args.election.settings(names::HUB_LEASE)?);
    ensure!(
        !election.lacks_namespace().await,
        "the namespace {namespace} was not found; run `kubectl apply -f deploy/hub`, or set --leader-elect-resource-namespace"
    );
    let (certificate, self_signed) = args.api.certificate(Some(&format!("*.{namespace}.svc")))?;
    let shutdown = Shutdown::on_signals()?;
    let (clusters, writer) = reflector::store();
    let hub = Hub::new(parent.client(), args.gates.gates(), args.role.peer_cluster_id.as_deref(), clusters);
    let shadow = Shadow::new(&args.shadow, hub.clone(), &args.distribution.reserved_namespace);
    let tunnels = Tunnels::new(hub.clone(), &args.tunnel);
    let follow_role = role::start(&hub, &args.role).await;

    let run_leader_term = async |mut end: Shutdown| {
        let control = async {
            hub.wait_until_synced().await;
            hub.leading.send_replace(true);
            let subscriptions = distribution::run(&args.distribution, &hub, &parent);
            let heartbeats = heartbeat::run(&hub, args.registration.heartbeat_timeout);
            let pushes = push::run(&args.helm, &hub, &tunnels);
            let registrations = registration::run(&args.registration, &hub, &parent);
            tokio::join!(registrations, heartbeats, subscriptions, pushes, services::run(&hub))
        };
        tokio::select! {
            biased;
            () = end.requested() => {}
            _ = control => {}
            () = cluster_api::run(&args.cluster_api, &hub) => {}
        }
        hub.leading.send_replace(false);
        Ok(())
    };
    let services = try_join4(
        api::serve(args.api, certificate, shadow, hub.clone(), tunnels.clone(), shutdown.clone()),
        tunnel::serve(args.tunnel, hub.clone(), tunnels.clone(), shutdown.clone()),
        links::serve(args.links, hub.clone(), shutdown.clone()),
        lead(Some(&election), shutdown, run_leader_term),
    );
    let background_tasks = join4(
        cache::follow_clusters(&hub, writer),
        cache::follow_heartbeats(&hub),
        follow_role,
        routing::run(&hub, namespace, self_signed.as_deref()),
    );
    tokio::select! {
        result = services => result.map(drop),
        _ = background_tasks => Ok(()),
    }
}
