//! The flags that all programs of a link have.

mod connection;
mod kubernetes;
mod proxy;
mod scope;
mod values;

use std::path::PathBuf;

use common_runtime::flags::{Switch, bytes, non_empty_text};
use common_runtime::logging::LogArgs;
use common_runtime::traces::TraceArgs;

pub use connection::{CompressionArg, ConnectionArgs, PrimaryArgs, RangeStreamArg, StandbyArgs};
pub use kubernetes::KubernetesArgs;
pub use proxy::PrimaryProxyArgs;
pub use scope::{ScopeArgs, or_none};
pub use values::{InvalidLinkName, cluster_name, link};

/// The flags of every command; they are allowed before and after its name.
#[derive(Clone, Debug, clap::Args)]
pub struct GlobalArgs {
    /// YAML file with settings.
    ///
    /// Each key is a flag without the leading dashes, and has a value or a list of values. Default: /etc/etcd-sync/config.yaml,
    /// if the command lacks a setting and is given no endpoints.
    #[arg(long, global = true, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Name of this pair (1 to 40 lower-case letters, digits and dashes).
    ///
    /// The pair's state is stored in the standby's etcd under `/etcd-sync/<link>/`.
    #[arg(long, global = true, value_name = "NAME", default_value = "default", value_parser = link)]
    pub link: String,

    /// Take the direction of the pair from the roles of the two clusters.
    ///
    /// The --primary-… and --standby-… settings then only describe two clusters, and one configuration stays valid
    /// after a switch. A running synchronizer and monitor follow a change of direction. They never change a role, and
    /// pause while both clusters claim to be the primary.
    #[arg(long, global = true, switch = false)]
    pub follow_roles: bool,

    /// Preflight warning that you have reviewed, so that it passes.
    ///
    /// Use the name of the check, optionally followed by the warning's ID, its subject or both, as in
    /// `outside:no-profile:widgets.example.com`. May be repeated.
    #[arg(long, global = true, value_name = "CHECK[:ID][:SUBJECT]", value_parser = non_empty_text)]
    pub reviewed: Vec<String>,

    #[command(flatten)]
    pub log: LogArgs,

    /// Log every key that is written, deleted or buffered.
    ///
    /// Values are never logged.
    #[arg(long, global = true, switch = false, help_heading = "Logging")]
    pub detail: bool,

    #[command(flatten)]
    pub traces: TraceArgs,

    /// Name of the cluster at --primary-endpoints, such as site-a.
    ///
    /// Messages, the dashboard and the alerts show it instead of the address. The synchronizer stores both names, and
    /// each stays with its cluster through a switch.
    #[arg(long, global = true, value_name = "NAME", value_parser = cluster_name, help_heading = "Primary etcd")]
    pub primary_name: Option<String>,

    #[command(flatten)]
    pub primary: PrimaryArgs,

    /// Whether the primary compresses its responses with gzip.
    ///
    /// Compression costs CPU time on the primary. With auto, it is used if the round-trip time or the measured rate
    /// shows that the network is the bottleneck.
    #[arg(long, global = true, value_name = "HOW", default_value = "auto", help_heading = "Primary etcd")]
    pub primary_compression: CompressionArg,

    /// Whether copies and comparisons read the primary with etcd's RangeStream.
    ///
    /// A stream saves round trips and CPU time on the primary. Pages limit the memory that etcd needs for one response more tightly.
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto", help_heading = "Primary etcd")]
    pub range_stream: RangeStreamArg,

    #[command(flatten)]
    pub primary_proxy: PrimaryProxyArgs,

    /// Name of the cluster at --standby-endpoints, such as site-b
    #[arg(long, global = true, value_name = "NAME", value_parser = cluster_name, help_heading = "Standby etcd")]
    pub standby_name: Option<String>,

    #[command(flatten)]
    pub standby: StandbyArgs,

    /// The quota of an etcd that does not report it.
    ///
    /// That is one before 3.6 whose /metrics cannot be read. It applies to both clusters. Default: 2GiB, as in etcd.
    #[arg(long, global = true, value_name = "SIZE", value_parser = bytes, help_heading = "Standby etcd")]
    pub quota_backend_bytes: Option<u64>,

    #[command(flatten)]
    pub scope: ScopeArgs,

    #[command(flatten)]
    pub kubernetes: KubernetesArgs,
}
