//! The flags of the API server.

use std::path::PathBuf;
use std::time::Duration;

use common_apiserver::ServingArgs;
use common_runtime::flags;

use crate::forward::ForwardArgs;

/// The flags of the API server.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "API server")]
pub struct ServerArgs {
    /// The listener.
    #[command(flatten)]
    pub serving: ServingArgs,

    /// Kubeconfig of the cluster that checks tokens. The default is the local cluster
    #[arg(long, value_name = "FILE")]
    pub authentication_kubeconfig: Option<PathBuf>,

    /// Kubeconfig of the cluster that checks permissions. The default is the local cluster
    #[arg(long, value_name = "FILE")]
    pub authorization_kubeconfig: Option<PathBuf>,

    /// Permissions that a request needs
    #[arg(long, value_name = "MODE", default_value = "resource")]
    pub authorization: AuthorizationMode,

    /// Longest wait for the first row of a response
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = flags::duration("100ms", "1h"))]
    pub query_timeout: Duration,

    /// Request forwarding.
    #[command(flatten)]
    pub forward: ForwardArgs,

    /// The feature gate `RemainingItemCount`.
    #[arg(skip)]
    pub remaining_item_count: bool,
}

/// The permissions that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum AuthorizationMode {
    /// For the catalog's path and for the objects themselves.
    Resource,
    /// Only for the catalog's path, which gives access to objects of all kinds and namespaces.
    Path,
}
