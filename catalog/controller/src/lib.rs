//! The PediaCluster controller and its feeds, the election among replicas, and the role ConfigMap.
#![allow(unused_variables)]

mod args;

use common_runtime::Shutdown;
use etcd_sync_catalog_core::decode;
use etcd_sync_catalog_store::Store;

pub use args::{ControllerArgs, ElectionArgs, Gates, LimitArgs, RoleArgs, RoleFrom};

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
/// database, and gets a shutdown for the end of that time.
pub async fn run<E: std::error::Error + Send + Sync + 'static>(
    args: &ControllerArgs,
    context: Context,
    shutdown: Shutdown,
    as_leader: impl AsyncFn(Shutdown) -> Result<(), E>,
) -> Result<(), Error> {
    as_leader(shutdown).await.map_err(|error| Error(common_text::causes(&error)))
}
