//! Runs one replica of the hub.

use anyhow::{Result, ensure};
use common_kube::Cluster;
use common_kube::election::{Election, lead};
use common_runtime::Shutdown;
use etcd_sync_fleet_api::flags::{ElectionArgs, GateArgs};
use etcd_sync_fleet_core::names;
use futures_util::future::{join, join4, try_join4};
use kube::runtime::reflector;

use crate::context::Hub;
use crate::registration::RegistrationArgs;
use crate::role::RoleArgs;
use crate::tunnel::Tunnels;
use crate::{api, cache, heartbeat, links, pod_label, registration, role, tunnel};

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
    tunnel: tunnel::Args,
    #[command(flatten)]
    links: links::Args,
    #[command(flatten)]
    election: ElectionArgs,
}

/// Serves until a signal arrives. The controllers run only while this replica leads.
pub async fn run(args: RunArgs, parent: Cluster) -> Result<()> {
    let namespace = &args.election.leader_elect_resource_namespace;
    let election = Election::new(parent.client(), args.election.settings(names::HUB_LEASE)?);
    ensure!(
        !election.lacks_namespace().await,
        "the namespace {namespace} was not found; run `kubectl apply -f deploy/hub`, or set --leader-elect-resource-namespace"
    );
    let shutdown = Shutdown::on_signals()?;
    let (clusters, writer) = reflector::store();
    let hub = Hub::new(parent.client(), args.gates.gates(), args.role.peer_cluster_id.as_deref(), clusters);
    let tunnels = Tunnels::new(hub.clone());

    let term = async |mut end: Shutdown| {
        let control = async {
            hub.synced().await;
            hub.leading.send_replace(true);
            let heartbeats = heartbeat::run(&hub, args.registration.heartbeat_timeout);
            join(registration::run(&args.registration, &hub, &parent), heartbeats).await
        };
        tokio::select! {
            biased;
            () = end.requested() => {}
            _ = control => {}
        }
        hub.leading.send_replace(false);
        Ok(())
    };
    let services = try_join4(
        api::serve(args.api, hub.clone(), tunnels.clone(), shutdown.clone()),
        tunnel::serve(args.tunnel, hub.clone(), tunnels, shutdown.clone()),
        links::serve(args.links, hub.clone(), shutdown.clone()),
        lead(Some(&election), shutdown, term),
    );
    let state = join4(
        cache::follow_clusters(&hub, writer),
        cache::follow_heartbeats(&hub),
        role::follow(&hub, &args.role),
        pod_label::run(&hub, namespace),
    );
    tokio::select! {
        result = services => result.map(drop),
        _ = state => Ok(()),
    }
}
