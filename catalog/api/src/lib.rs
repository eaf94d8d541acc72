//! The Clusterpedia API and the web page.
//!
//! A request passes the size limits, [authentication](common_apiserver::auth), the user's rate limit and the check of its path. Its handler
//! then asks [`access`] which clusters and kinds the user may read, and streams the rows as a [`list`]. Requests
//! for a live cluster go to [`live`] instead.
//!
//! Parsers of queries belong in [`etcd_sync_catalog_core`], and SQL in [`etcd_sync_catalog_store`].
//!
//! # Differences from Clusterpedia
//!
//! `docs/planning/switching.md` has the differences that most users notice. These are the rarer ones:
//!
//! - The last page has no `continue` token, even if it is full.
//! - An unknown search label gets 400. So do a search label that occurs twice or has an operator other than `=` and
//!   `in`, and an invalid boolean.
//! - Ordinary labels also take the operators `<` and `>`.
//! - The collection `kuberesources` has only the built-in API groups whose objects Kubernetes stores.
//! - The events that `eventsInvolvedResources` selects can also be listed. The columns `events` and
//!   `event_resource_versions` stay empty.
//! - `syncConditions` has only the versions that are read.
//! - `syncAllCustomResources` and the group `*` make a PediaCluster invalid, unless their feature gates are on.
//! - `shardingName` and the header `X-Clusterpedia-Proxy-CA` are ignored.
//! - Feature gates that the catalog lacks, such as `AllowRawSQLQuery`, cause only a warning.
//!   `PruneLastAppliedConfiguration` cannot be turned off.

mod access;
mod args;
mod buffers;
mod clusters;
mod collections;
mod columns;
mod compression;
mod context;
mod database;
mod discovery;
mod failure;
mod format;
mod forward;
mod history;
mod limits;
mod list;
mod live;
mod local_version;
mod metrics;
mod metrics_server;
mod page;
mod release;
mod resources;
mod reviews;
mod route;
mod router;
mod versions;
mod warnings;
mod watch;
mod watchers;

use std::path::Path;
use std::sync::Arc;

use common_apiserver::ServeError;
use common_apiserver::auth::{Authenticator, Authorizer, ClientCaError, RulesReader, Trust};
use common_http::Limits;
use common_kube::Cluster;
use common_runtime::Shutdown;
use etcd_sync_catalog_store::Store;
use tracing::warn;

pub use self::args::{AuthorizationMode, ServerArgs};
use self::context::Api;
use self::database::Database;
use self::forward::Forwarder;
pub use self::forward::{ForwardArgs, LiveClusters};
use self::local_version::LocalVersion;
pub use self::metrics::install_recorder;
pub use self::metrics_server::{MetricsArgs, serve_metrics};
pub use self::route::{LONG_RUNNING_PATH, RESOURCES_PATH};
use self::watchers::Watchers;

/// A failure that ends the server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The listener cannot start.
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// The CA of client certificates is unusable.
    #[error(transparent)]
    ClientCa(#[from] ClientCaError),
    /// The flags of request forwarding are unusable.
    #[error("{0}")]
    Forwarding(String),
    /// The metrics port is not available.
    #[error("cannot serve metrics on {0}; choose another --metrics-port or --metrics-host")]
    Metrics(std::net::SocketAddr, #[source] std::io::Error),
    /// A kubeconfig is unusable.
    #[error(transparent)]
    Kubeconfig(#[from] common_kube::Error),
}

/// Serves until the shutdown.
pub async fn serve(args: &ServerArgs, clusters: LiveClusters, store: Store, shutdown: Shutdown) -> Result<(), Error> {
    install_recorder();
    let authentication = cluster(args.authentication_kubeconfig.as_deref(), &clusters.local).await?;
    let authorization = cluster(args.authorization_kubeconfig.as_deref(), &clusters.local).await?;
    let rules_reader = authentication.as_ref().zip(authorization.as_ref()).and_then(rules_reader);
    let [authentication, authorization] = [authentication, authorization].map(|one| one.as_ref().map(Cluster::client));
    if authorization.is_none() {
        warn!("there is no cluster to check permissions, so only system:masters has access; set --kubeconfig");
    }
    if args.authorization == AuthorizationMode::Path {
        warn!("--authorization=path lets every user of the catalog read objects of all kinds and namespaces");
    }
    let trust = Arc::new(Trust::new(args.serving.client_ca_file.clone(), authentication.clone())?);
    let api = Api {
        authenticator: Authenticator::new(Arc::clone(&trust), authentication),
        authorizer: Authorizer::new(authorization),
        rules_reader,
        local_version: LocalVersion::new(clusters.local.as_ref().map(Cluster::client)),
        database: Database::new(store, args.query_timeout),
        watchers: Watchers::new(shutdown.clone()),
        rate_limiter: limits::per_user(),
        forwarder: Forwarder::new(args.forward.clone(), clusters)
            .map_err(|error| Error::Forwarding(error.to_string()))?,
        args: args.clone(),
    };
    let api = Arc::new(api);
    let router = router::router(Arc::clone(&api));
    let limits = Limits { header_bytes: limits::HEAD_BYTES_READ, ..Limits::default() };
    let listener = args.listener();
    tokio::select! {
        served = common_apiserver::serve(&listener, listener.certificate(None)?.0, router, limits, shutdown) => served?,
        _ = async { tokio::join!(trust.follow(), metrics::run_upkeep(), api.watchers.run(api.database.store())) } => {}
    }
    Ok(())
}

async fn cluster(kubeconfig: Option<&Path>, local: &Option<Cluster>) -> Result<Option<Cluster>, Error> {
    match kubeconfig {
        Some(file) => Ok(Some(Cluster::from_kubeconfig("local cluster", file).await?)),
        None => Ok(local.clone()),
    }
}

/// Creates the rules reader, if the user's token would go only to the server that authenticates it, over verified TLS.
fn rules_reader((authentication, authorization): (&Cluster, &Cluster)) -> Option<RulesReader> {
    let access = Some(authorization.access()).filter(|access| access.url() == authentication.access().url())?;
    forward::local_target(access).ok()?.anonymous_client().map(RulesReader::new)
}
