//! Runs one replica of the agent.

use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::routing::get;
use common_kube::Cluster;
use common_kube::election::{Election, Settings, lead};
use common_runtime::{Shutdown, flags};
use etcd_sync_fleet_api::flags::{GateArgs, LeaseArgs};
use etcd_sync_fleet_api::{Gates, local};
use etcd_sync_fleet_core::names;
use etcd_sync_fleet_deployer::HelmArgs;
use futures_util::future::{FutureExt, try_join, try_join4};
use tokio::sync::watch;

use crate::context::Session;
use crate::parent::{Connection, ParentArgs, Reporter, publish_failures};
use crate::status::StatusArgs;
use crate::storage::Storage;
use crate::{deploy, exports, link, status, tunnel};

/// Effectively infinite, so the leader steps down only when another replica holds the Lease. The tunnel must stay open
/// during a switchover, which stops the child's API servers and then reads its etcd. Two active agents are harmless,
/// because the hub keeps only one tunnel.
const RENEW_DEADLINE: Duration = Duration::from_hours(365 * 24);

/// The agent's flags.
#[derive(clap::Args)]
pub struct RunArgs {
    /// Kubeconfig of the child.
    ///
    /// Default: KUBECONFIG, the pod's service account, or ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Address for /healthz and /readyz.
    ///
    /// Off by default.
    #[arg(long, value_name = "ADDR:PORT", value_parser = flags::listen)]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    gates: GateArgs,
    #[command(flatten)]
    parent: ParentArgs,
    #[command(flatten)]
    status: StatusArgs,
    #[command(flatten)]
    tunnel: tunnel::Args,
    #[command(flatten)]
    link: link::Args,
    #[command(flatten)]
    helm: HelmArgs,
    #[command(flatten)]
    election: LeaseArgs,
}

/// Takes part in the election until a signal arrives. Only the leader contacts the parent.
pub async fn run(args: RunArgs) -> Result<()> {
    common_runtime::logging::log_build();
    args.parent.validate()?;
    args.link.validate()?;
    let gates = args.gates.gates();
    let settings = Settings { renew_deadline: RENEW_DEADLINE, ..args.election.settings(names::AGENT_LEASE)? };
    let child = local::connect("child", args.kubeconfig.as_deref()).await?;
    let namespace = settings.namespace.clone();
    let election = Election::new(child.client(), settings);
    ensure!(
        !election.lacks_namespace().await,
        "the namespace {namespace} was not found; create it, or set --leader-elect-resource-namespace"
    );
    let shutdown = Shutdown::on_signals()?;
    let run_leader_term = async |mut end: Shutdown| {
        tokio::select! {
            biased;
            () = end.requested() => Ok(()),
            result = as_leader(&args, gates, &child) => result,
        }
    };
    try_join(serve_probes(args.listen, shutdown.clone()), lead(Some(&election), shutdown, run_leader_term))
        .await
        .map(drop)
}

async fn as_leader(args: &RunArgs, gates: Gates, child: &Cluster) -> Result<()> {
    let namespace = &args.election.leader_elect_resource_namespace;
    let storage = Storage::new(child.clone(), namespace);
    let (identity, credentials) = storage.load().await;
    let (statuses, latest) = watch::channel(None);
    let reporter = Reporter::new(&args.status, latest, args.status.api_server(child)?);
    let sessions = reporter.sessions();
    let failures = watch::Sender::new(None);
    tokio::select! {
        () = publish_failures(child, namespace, identity.cluster_id.clone(), failures.subscribe()) => Ok(()),
        () = status::collect(&args.status, gates, child, statuses) => Ok(()),
        () = Connection::new(&args.parent, storage, identity, credentials, reporter).run(failures) => Ok(()),
        result = follow_sessions(args, gates, child, sessions) => result,
    }
}

/// Runs the tunnel, the Link's updates, the deployer and the exports, and restarts them for every new session.
async fn follow_sessions(
    args: &RunArgs,
    gates: Gates,
    child: &Cluster,
    mut sessions: watch::Receiver<Option<Session>>,
) -> Result<()> {
    loop {
        let session = sessions.borrow_and_update().clone();
        let work = async {
            let Some(session) = session else { return pending().await };
            let tunnel = async {
                if gates.socket_connection { tunnel::run(args.tunnel.clone(), session.clone()).await } else { Ok(()) }
            };
            let namespace = args.election.leader_elect_resource_namespace.clone();
            let account = deploy::Account { child: child.clone(), namespace };
            let deployer = deploy::run(&args.helm, gates.app_pusher, account, session.clone()).map(Ok);
            let exports = exports::run(gates, child, &session).map(Ok);
            try_join4(tunnel, link::run(args.link.clone(), session.clone()), deployer, exports).await?;
            pending().await
        };
        tokio::select! {
            changed = sessions.changed() => changed?,
            result = work => return result,
        }
    }
}

/// Serves the health probes. They ignore the parent's state, so that its outage causes no restarts and blocks no
/// rollout.
async fn serve_probes(listen: Option<SocketAddr>, mut shutdown: Shutdown) -> Result<()> {
    let Some(listen) = listen else { return Ok(()) };
    let listener =
        common_http::bind(listen).await.with_context(|| format!("cannot listen on {listen}; change --listen"))?;
    let router = Router::new().route("/healthz", get(async || "ok\n")).route("/readyz", get(async || "ok\n"));
    Ok(common_http::serve(listener, router, None, async move { shutdown.requested().await }).await?)
}
