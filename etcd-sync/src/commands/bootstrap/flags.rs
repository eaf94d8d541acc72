//! The flags of `bootstrap`.

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, some_text};
use etcd_sync_planner::credentials::Names;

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

/// `bootstrap`.
#[derive(Clone, Debug)]
pub struct BootstrapConfig {
    /// Secret for the standby's certificates.
    pub standby_secret: Option<String>,
    /// Secret for the encryption config.
    pub encryption_secret: Option<String>,
    /// The Secrets with the way into the primary's etcd; `None`: they are people's business, or this is no pod.
    pub primary: Option<Names>,
    /// The Secret with the token of the primary's API server.
    pub token_secret: Option<String>,
    /// Image of this program for a pod of the primary.
    pub primary_image: Option<String>,
    /// The namespace of this pod; `None` outside of a cluster.
    pub namespace: Option<String>,
    /// Nothing is checked.
    pub skip_preflight: bool,
    /// Encryption that cannot be proved to be the same is a warning.
    pub allow_unproved_encryption: bool,
    /// Only Secrets that are there are copied again, with files that were tested.
    pub renew: bool,
    /// The encryption config is copied whenever it changes, and nothing else is done.
    pub follow: bool,
}

impl BootstrapConfig {
    pub fn new(args: BootstrapArgs, environment: &Environment) -> BootstrapConfig {
        let namespace = etcd_sync_config::environment::namespace(environment);
        let names = args.primary_ca_secret.zip(args.primary_client_secret).zip(namespace.clone());
        BootstrapConfig {
            standby_secret: args.standby_secret,
            encryption_secret: args.encryption_secret,
            primary: names.map(|((ca, client), namespace)| Names { namespace, ca, client }),
            token_secret: args.active_cluster_token_secret,
            primary_image: args.primary_image,
            namespace,
            skip_preflight: args.skip_preflight,
            allow_unproved_encryption: args.allow_unproved_encryption,
            renew: args.renew,
            follow: args.follow,
        }
    }
}
