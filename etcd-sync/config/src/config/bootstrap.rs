//! What `bootstrap` is to do.

use common_runtime::config::Environment;
use etcd_sync_planner::credentials::Names;

use crate::args::BootstrapArgs;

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
    pub(super) fn new(args: BootstrapArgs, environment: &Environment) -> BootstrapConfig {
        let namespace = super::environment::namespace(environment);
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
