//! The API servers of the two clusters and their encryption at rest. All of it is optional.

use std::path::PathBuf;

use clap::Args;

use super::values::{api_server, vip};

/// The flags about encryption at rest and the API servers.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Kubernetes")]
pub struct KubernetesArgs {
    /// EncryptionConfiguration of the API servers (their --encryption-provider-config).
    ///
    /// It must be the same on both clusters, and is read again when it changes. Without it, values that are encrypted
    /// at rest cannot be decrypted and checked.
    #[arg(long, global = true, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,

    /// Address of the primary's API server.
    ///
    /// Without a port, HOST means port 6443 and `https://HOST` means port 443.
    #[arg(
        long, visible_aliases = ["primary-api-server", "primary-api-vip"], global = true, value_name = "HOST[:PORT]",
        value_parser = vip
    )]
    pub active_cluster_vip: Option<String>,

    /// File with a token for the primary's API server.
    ///
    /// It is read again at every use.
    #[arg(long, visible_alias = "primary-api-token-file", global = true, value_name = "FILE")]
    pub active_cluster_token_file: Option<PathBuf>,

    /// PEM file with the CA certificates of the primary's API server.
    ///
    /// Default: ca.crt in the directory of --active-cluster-token-file if it exists, or else the system's CA
    /// certificates.
    #[arg(long, visible_alias = "primary-api-cacert", global = true, value_name = "FILE")]
    pub active_cluster_cacert: Option<PathBuf>,

    /// URL of the standby's API server.
    ///
    /// In a pod, the default is the API server of the pod's cluster.
    #[arg(long, global = true, value_name = "URL", value_parser = api_server)]
    pub standby_api_server: Option<String>,

    /// File with a token for the standby's API server.
    ///
    /// It is read again at every use. In a pod, the default is the service account's token.
    #[arg(long, global = true, value_name = "FILE")]
    pub standby_api_token_file: Option<PathBuf>,

    /// PEM file with the CA certificates of the standby's API server.
    ///
    /// Default: ca.crt in the directory of the token file if it exists, or else the system's CA certificates.
    #[arg(long, global = true, value_name = "FILE")]
    pub standby_api_cacert: Option<PathBuf>,

    /// Kubeconfig of the standby.
    ///
    /// Every command except `run` uses its current context instead of --standby-api-server. Like the other settings of
    /// that cluster, it stays with it through a switch.
    #[arg(long, global = true, value_name = "FILE")]
    pub standby_kubeconfig: Option<PathBuf>,
}
