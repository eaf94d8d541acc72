//! The flags and feature gates of the controller.

use std::path::PathBuf;

use common_kube::election::ElectionArgs;
use common_runtime::flags::{self, Switch, ValueError};

const PAGE_SIZE: u64 = 500;

/// The flags of the controller, the election and the role ConfigMap.
#[derive(Clone, Debug, clap::Args)]
pub struct ControllerArgs {
    /// The limits of the feeds.
    #[command(flatten)]
    pub limits: LimitArgs,
    /// The election and the role.
    #[command(flatten)]
    pub replica: ReplicaArgs,
}

/// The flags that decide whether this replica runs controllers.
#[derive(Clone, Debug, clap::Args)]
pub struct ReplicaArgs {
    /// Namespace of the role ConfigMap, the Lease and the Secrets of PediaClusters. Default: the pod's namespace, or
    /// clusterpedia-system outside a pod
    #[arg(long, value_name = "NAMESPACE", help_heading = "PediaClusters")]
    pub system_namespace: Option<String>,
    /// The election.
    #[command(flatten)]
    pub election: LeaseArgs,
    /// The origin of the role.
    #[command(flatten)]
    pub role: RoleArgs,
}

/// The limits of the PediaClusters' feeds.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(next_help_heading = "PediaClusters")]
pub struct LimitArgs {
    /// Number of resources that the feed of each PediaCluster lists at once
    #[arg(long, value_name = "N", default_value = "5", value_parser = flags::number(1, 100))]
    pub worker_number: u64,
    /// Number of objects in each list request. 0 selects the default
    #[arg(long, value_name = "N", default_value_t = PAGE_SIZE, value_parser = page_size)]
    pub page_size: u64,
    /// Stop the feed of a PediaCluster that has more objects than this
    #[arg(long, value_name = "N", default_value = "500000", value_parser = flags::number(1, u64::MAX))]
    pub feed_max_rows: u64,
    /// Stop the feed of a PediaCluster whose objects are larger than this in total
    #[arg(long, value_name = "BYTES", default_value = "2G", value_parser = flags::bytes)]
    pub feed_max_bytes: u64,
}

/// The flags of the leader election, named as in Kubernetes.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Leader election")]
pub struct LeaseArgs {
    /// Elect one replica with a Lease. It runs the controllers, and with PostgreSQL all feeds
    #[arg(long, switch = true)]
    pub leader_elect: bool,
    #[command(flatten)]
    pub timing: ElectionArgs,
    /// Kind of the lock
    #[arg(long, value_name = "KIND", default_value = "leases", value_parser = ["leases"])]
    pub leader_elect_resource_lock: String,
    /// Name of the Lease. controller-manager appends -policies
    #[arg(long, value_name = "NAME", default_value = "etcd-sync-catalog")]
    pub leader_elect_resource_name: String,
    /// Namespace of the Lease. Default: --system-namespace
    #[arg(long, value_name = "NAMESPACE")]
    pub leader_elect_resource_namespace: Option<String>,
}

/// The origin of the local cluster's role.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Role")]
pub struct RoleArgs {
    /// Where to read the local cluster's role.
    ///
    /// Default: etcd if there are endpoints. Unless this flag is none, import policies also obey the gate
    /// kube-public/etcd-sync.
    #[arg(long, value_name = "SOURCE")]
    pub role_from: Option<RoleFrom>,
    /// Endpoints of the local cluster's etcd. Default: the standby's, with its credentials
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    pub role_endpoints: Vec<String>,
    /// CA certificates for --role-endpoints
    #[arg(long, value_name = "FILE")]
    pub role_cacert: Option<PathBuf>,
    /// Client certificate for --role-endpoints
    #[arg(long, value_name = "FILE")]
    pub role_cert: Option<PathBuf>,
    /// Key of --role-cert
    #[arg(long, value_name = "FILE")]
    pub role_key: Option<PathBuf>,
    /// etcd user for --role-endpoints
    #[arg(long, value_name = "NAME")]
    pub role_user: Option<String>,
    /// File with the password of --role-user
    #[arg(long, value_name = "FILE")]
    pub role_password_file: Option<PathBuf>,
    /// Name that the certificates of --role-endpoints must have, instead of their hosts
    #[arg(long, value_name = "NAME")]
    pub role_server_name: Option<String>,
}

/// The values of `--role-from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RoleFrom {
    /// Read the role from etcd, and publish it in the ConfigMap etcd-sync-role
    Etcd,
    /// Read the ConfigMap etcd-sync-role, which another process publishes
    Configmap,
    /// The cluster is not part of a pair
    None,
}

/// The feature gates that the controller uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gates {
    /// `AllowSyncAllCustomResources`.
    pub allow_sync_all_custom_resources: bool,
    /// `AllowSyncAllResources`.
    pub allow_sync_all_resources: bool,
    /// `IgnoreSyncLease`.
    pub ignore_sync_lease: bool,
    /// `ClusterAuthenticationFromSecret`.
    pub cluster_authentication_from_secret: bool,
}

impl ReplicaArgs {
    /// The program's namespace.
    pub fn namespace(&self) -> String {
        system_namespace(self.system_namespace.clone())
    }
}

fn page_size(text: &str) -> Result<u64, ValueError> {
    flags::number(0, 10_000)(text).map(|size| if size == 0 { PAGE_SIZE } else { size })
}

/// Returns `--system-namespace`, else `CLUSTERPEDIA_NAMESPACE`, else the pod's namespace, else `clusterpedia-system`.
pub fn system_namespace(flag: Option<String>) -> String {
    let read_pod_namespace = || {
        let text = std::fs::read_to_string("/var/run/secrets/kubernetes.io/serviceaccount/namespace").ok()?;
        Some(text.trim().to_owned()).filter(|name| !name.is_empty())
    };
    let variable = || std::env::var("CLUSTERPEDIA_NAMESPACE").ok().filter(|name| !name.is_empty());
    flag.or_else(variable).or_else(read_pod_namespace).unwrap_or_else(|| "clusterpedia-system".to_owned())
}
