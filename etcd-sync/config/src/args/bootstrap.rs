//! The flags of `bootstrap`.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::{Switch, some_text};

/// `etcd-sync bootstrap`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Bootstrap")]
pub struct BootstrapArgs {
    /// Secret of this pod's namespace to put the files of --standby-cacert, --standby-cert and --standby-key into, as ca.crt, tls.crt
    /// and tls.key; default: none
    #[arg(long, value_name = "SECRET", value_parser = some_text)]
    pub standby_secret: Option<String>,

    /// Secret of this pod's namespace to put the file of --encryption-config into, as encryption-provider.conf, if there is one;
    /// default: none
    #[arg(long, value_name = "SECRET", value_parser = some_text)]
    pub encryption_secret: Option<String>,

    /// Secret of this pod's namespace with the CA certificate of the primary's etcd, in ca.crt: made over the primary's API server
    /// (--active-cluster-vip) if it is missing; default: none
    #[arg(long, value_name = "SECRET", value_parser = some_text, requires = "primary_client_secret")]
    pub primary_ca_secret: Option<String>,

    /// The same for the client certificate of the primary's etcd, in tls.crt and tls.key; it is renewed before it ends
    #[arg(long, value_name = "SECRET", value_parser = some_text, requires = "primary_ca_secret")]
    pub primary_client_secret: Option<String>,

    /// Secret of this pod's namespace that the token of --active-cluster-token-file is from: ca.crt is added to it if it has none
    #[arg(long, value_name = "SECRET", value_parser = some_text)]
    pub active_cluster_token_secret: Option<String>,

    /// Image of this program for the pod that signs the client certificate on a control-plane node of the primary, where the key of etcd's CA
    /// is nowhere else
    #[arg(long, value_name = "IMAGE", value_parser = some_text)]
    pub primary_image: Option<String>,

    /// Prepare the Secrets only
    #[arg(long, switch = false)]
    pub skip_preflight: bool,

    /// Only warn when it cannot be proved that the standby's API server decrypts what the primary's has encrypted
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

    /// Copy the files into the Secrets again, if the files are valid, and do nothing else: for a CronJob
    #[arg(long, switch = false)]
    pub renew: bool,

    /// Stay, and copy the file of --encryption-config into --encryption-secret whenever it changes; nothing else is done
    #[arg(long, switch = false, requires = "encryption_secret")]
    pub follow: bool,
}

/// `etcd-sync sign`.
#[derive(Clone, Debug, Args)]
pub struct SignArgs {
    /// PEM file with the CA certificate
    #[arg(long, value_name = "FILE")]
    pub ca_cert: PathBuf,

    /// PEM file with its key
    #[arg(long, value_name = "FILE")]
    pub ca_key: PathBuf,

    /// Public key of the client, as PEM text
    #[arg(long, value_name = "PEM", value_parser = some_text)]
    pub public_key: String,
}
