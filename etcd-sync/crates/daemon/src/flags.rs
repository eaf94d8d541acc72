//! The flags of `run`.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, duration, listen, non_empty_text};
use etcd_sync_config::environment::{console, host, namespace, variable};
use etcd_sync_config::host::ListenAddressArgs;

use crate::settings::SynchronizerArgs;

/// `etcd-sync run`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Synchronization")]
pub struct RunArgs {
    /// Address of /healthz, /readyz and /metrics
    #[arg(long, value_name = "ADDR:PORT", default_value = "127.0.0.1:8080", value_parser = listen)]
    pub listen: SocketAddr,

    #[command(flatten)]
    pub listen_address: ListenAddressArgs,

    /// This replica's name in the leader election.
    ///
    /// Default: the variable POD_NAME, or else the host name and process ID.
    #[arg(long, value_name = "NAME", value_parser = non_empty_text)]
    pub holder: Option<String>,

    /// Kubernetes Lease that names the leader.
    ///
    /// It is in this pod's namespace and holds the leader's --holder. With `none`, or outside a cluster, there is no
    /// Lease. Default: etcd-sync-mirror.
    #[arg(long, value_name = "NAME", value_parser = non_empty_text)]
    pub lease: Option<String>,

    /// Lag above which /readyz fails.
    ///
    /// From 1s to 1d.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration("1s", "1d"))]
    pub ready_lag: Duration,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the standby's API server can decrypt the primary's encrypted values.
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub allow_unproved_encryption: bool,

    #[command(flatten)]
    pub settings: SynchronizerArgs,
}

#[derive(Clone, Debug)]
pub struct RunConfig {
    pub listen: std::net::SocketAddr,
    pub holder: String,
    /// The prefix that runs a command in this installation, if known.
    pub console: Option<String>,
    /// The Kubernetes Lease that names the leader elected in etcd, if any.
    pub lease: Option<LeaseConfig>,
    /// Lag above which the replica is not ready.
    pub ready_lag: Duration,
    /// Continue without proof that the standby can decrypt the primary's values.
    pub allow_unproved_encryption: bool,
    /// The synchronizer ends with the command that runs it.
    pub is_embedded: bool,
    pub settings: SynchronizerArgs,
}

impl RunConfig {
    /// Completes the flags with defaults from the environment.
    pub fn new(args: RunArgs, environment: &Environment) -> RunConfig {
        RunConfig {
            listen: args.listen_address.apply_to(args.listen),
            holder: args.holder.unwrap_or_else(|| holder(environment)),
            console: console(environment),
            lease: lease(args.lease, environment),
            ready_lag: args.ready_lag,
            allow_unproved_encryption: args.allow_unproved_encryption,
            is_embedded: false,
            settings: args.settings,
        }
    }

    /// The configuration of [`crate::run_embedded`], which has no listener and no Lease.
    pub fn embedded(holder: String, settings: SynchronizerArgs, allow_unproved_encryption: bool) -> RunConfig {
        RunConfig {
            listen: ([127, 0, 0, 1], 0).into(),
            holder,
            console: None,
            lease: None,
            ready_lag: Duration::MAX,
            allow_unproved_encryption,
            is_embedded: true,
            settings,
        }
    }
}

/// A Lease of the cluster that this program runs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseConfig {
    pub namespace: String,
    pub name: String,
}

/// The default name of the leader's Lease. Runbooks and scripts rely on it.
const LEASE: &str = "etcd-sync-mirror";

/// The default replica name: the pod name or, outside Kubernetes, the host name and process ID.
pub fn holder(environment: &Environment) -> String {
    let pod = variable(environment, "POD_NAME").map(str::trim).filter(|name| !name.is_empty());
    pod.map_or_else(|| format!("{}-{}", host(environment), std::process::id()), str::to_owned)
}

/// The leader's Lease; `None` outside Kubernetes or with `--lease=none`.
fn lease(given: Option<String>, environment: &Environment) -> Option<LeaseConfig> {
    let name = given.unwrap_or_else(|| LEASE.to_owned());
    let namespace = namespace(environment).filter(|_| name != "none")?;
    Some(LeaseConfig { namespace, name })
}
