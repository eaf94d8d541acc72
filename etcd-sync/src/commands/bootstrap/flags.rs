//! The flags of `bootstrap`.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::{Switch, non_empty_text};
use serde::de::DeserializeOwned;

use super::manifests::{PodSettings, SecretNames};
use super::pod_commands::PodCommand;

/// `etcd-sync bootstrap`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Bootstrap")]
pub struct BootstrapArgs {
    /// Secret for the standby's etcd certificates.
    ///
    /// The files of --standby-cacert, --standby-cert and --standby-key are copied into it as ca.crt, tls.crt and
    /// tls.key. Like all Secrets of this command, it is in the pod's namespace.
    #[arg(long, value_name = "SECRET", value_parser = non_empty_text)]
    pub standby_secret: Option<String>,

    /// Secret for the encryption configuration.
    ///
    /// The file of --encryption-config, if it exists, is copied into it as encryption-provider.conf.
    #[arg(long, value_name = "SECRET", value_parser = non_empty_text)]
    pub encryption_secret: Option<String>,

    /// Secret with the CA of the primary's etcd.
    ///
    /// The certificate is in ca.crt. If the Secret is missing, it is created with the help of the primary's API server
    /// (--active-cluster-vip).
    #[arg(long, value_name = "SECRET", value_parser = non_empty_text, requires = "primary_client_secret")]
    pub primary_ca_secret: Option<String>,

    /// Secret with the primary's client certificate.
    ///
    /// It has tls.crt and tls.key for the primary's etcd. It is created if it is missing, and renewed before it
    /// expires.
    #[arg(long, value_name = "SECRET", value_parser = non_empty_text, requires = "primary_ca_secret")]
    pub primary_client_secret: Option<String>,

    /// Secret with the primary's API token.
    ///
    /// This is the source of --active-cluster-token-file. Its ca.crt verifies the API server.
    #[arg(long, visible_alias = "primary-api-token-secret", value_name = "SECRET", value_parser = non_empty_text)]
    pub active_cluster_token_secret: Option<String>,

    /// Image of the pod that signs on the primary.
    ///
    /// If the key of etcd's CA exists only on the primary's control plane nodes, a pod with this etcd-sync image signs
    /// the client certificate there.
    #[arg(long, value_name = "IMAGE", value_parser = non_empty_text)]
    pub primary_image: Option<String>,

    /// Settings of the pod that signs, in JSON: resources, podLabels, podAnnotations and hostPki
    #[arg(long, hide = true, value_name = "JSON", value_parser = json::<PodSettings>)]
    pub primary_pod: Option<PodSettings>,

    /// Command lines of the release's pods to validate, each in JSON
    #[arg(long, hide = true, value_name = "JSON", value_parser = json::<PodCommand>)]
    pub pod_command: Vec<PodCommand>,

    /// The monitor's token, without which the synchronizer's pods cannot start
    #[arg(long, hide = true, value_name = "FILE")]
    pub required_token_file: Option<PathBuf>,

    /// Fingerprints of the primary's API servers, from which ca.crt may be fetched into --active-cluster-token-secret
    #[arg(long, hide = true, value_name = "SHA256", value_delimiter = ',', value_parser = non_empty_text)]
    pub active_cluster_fingerprint: Vec<String>,

    /// Store the token in --active-cluster-token-secret, after the checks
    #[arg(long, hide = true, switch = false)]
    pub store_token: bool,

    /// Only prepare the Secrets; run no checks
    #[arg(long, switch = false)]
    pub skip_preflight: bool,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the standby's API server can decrypt the primary's encrypted values. The
    /// check then warns instead of failing.
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

    /// Only refresh the Secrets (for a CronJob).
    ///
    /// The files are copied into the Secrets again if they are valid.
    #[arg(long, switch = false)]
    pub renew: bool,

    /// Keep --encryption-secret up to date.
    ///
    /// The command keeps running and copies the file of --encryption-config whenever it changes. It does nothing else.
    #[arg(long, switch = false, requires = "encryption_secret")]
    pub follow: bool,

    /// The namespace of this pod; `None` outside of a cluster.
    #[arg(skip)]
    pub namespace: Option<String>,
}

impl BootstrapArgs {
    /// The Secrets with the credentials for the primary's etcd. `None` if the user manages them, or outside a pod.
    pub fn primary_secrets(&self) -> Option<SecretNames> {
        Some(SecretNames {
            namespace: self.namespace.clone()?,
            ca: self.primary_ca_secret.clone()?,
            client: self.primary_client_secret.clone()?,
        })
    }
}

fn json<T: DeserializeOwned>(text: &str) -> Result<T, serde_json::Error> {
    serde_json::from_str(text)
}
