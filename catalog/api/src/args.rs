//! The flags of the API server.

use std::path::PathBuf;
use std::time::Duration;

use common_apiserver::ServingArgs;
use common_runtime::flags;
use tracing::warn;

use crate::forward::ForwardArgs;

/// The flags of the API server.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "API server")]
pub struct ServerArgs {
    /// The listener.
    #[command(flatten)]
    pub serving: ServingArgs,

    /// Directory with apiserver.crt and apiserver.key, which are used without --tls-cert-file. Nothing is written to it
    #[arg(long, value_name = "DIRECTORY")]
    pub cert_dir: Option<PathBuf>,

    /// Kubeconfig of the cluster that checks tokens. The default is the local cluster
    #[arg(long, value_name = "FILE")]
    pub authentication_kubeconfig: Option<PathBuf>,

    /// Kubeconfig of the cluster that checks permissions. The default is the local cluster
    #[arg(long, value_name = "FILE")]
    pub authorization_kubeconfig: Option<PathBuf>,

    /// Permissions that a request needs
    #[arg(long, value_name = "MODE", default_value = "resource")]
    pub authorization: AuthorizationMode,

    /// Time limit for the start of a response, and for each later page that it reads from the database
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = flags::duration("100ms", "1h"))]
    pub query_timeout: Duration,

    /// Request forwarding.
    #[command(flatten)]
    pub forward: ForwardArgs,

    /// The feature gate `RemainingItemCount`.
    #[arg(skip)]
    pub remaining_item_count: bool,
}

impl ServerArgs {
    /// The listener's flags, with the certificate of `--cert-dir` if there is no other.
    pub(crate) fn listener(&self) -> ServingArgs {
        let mut serving = self.serving.clone();
        if let Some(directory) = self.cert_dir.as_ref().filter(|_| serving.tls_cert_file.is_none()) {
            let [certificate, key] = ["apiserver.crt", "apiserver.key"].map(|name| directory.join(name));
            // If only one file exists, or the directory is unreadable, loading the files reports the error.
            if [&certificate, &key].iter().all(|file| file.try_exists().is_ok_and(|exists| !exists)) {
                warn!(?directory, "--cert-dir has no apiserver.crt, so each start generates a self-signed certificate");
            } else {
                serving.tls_cert_file = Some(certificate);
                serving.tls_private_key_file = Some(key);
            }
        }
        serving
    }
}

/// The permissions that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum AuthorizationMode {
    /// For the catalog's path and for the objects themselves.
    Resource,
    /// Only for the catalog's path, which gives access to objects of all kinds and namespaces.
    Path,
}
