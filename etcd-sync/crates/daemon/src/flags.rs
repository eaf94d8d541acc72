//! The flags of `run`.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, bytes, duration, duration_or_never, listen, non_empty_text, number};
use etcd_sync_config::environment::{console, host, namespace, variable};
use etcd_sync_config::host::ListenAddressArgs;
use etcd_sync_core::link::format;
use etcd_sync_pair::compat::accept_flags::{AcceptArgs, AcceptFlag};
use etcd_sync_session::{BrakeLimits, DeletionGuard};

/// `etcd-sync run`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Synchronization")]
pub struct RunArgs {
    /// Address of /healthz, /readyz and /metrics
    #[arg(long, value_name = "ADDR:PORT", default_value = "0.0.0.0:8080", value_parser = listen)]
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

    /// Leader lease TTL.
    ///
    /// Another replica takes over this long after the leader has failed. From 5s to 60s.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration("5s", "60s"))]
    pub leader_ttl: Duration,

    /// Concurrent transactions on the standby.
    ///
    /// From 1 to 64.
    #[arg(long, value_name = "N", default_value = "8", value_parser = number(1, 64))]
    pub transactions_in_flight: u64,

    /// Read rate limit of a copy (0: none).
    ///
    /// It limits how fast the first sync or a resync reads from the primary, as in 500K, 16M or 1G (powers of 1024).
    #[arg(long, value_name = "BYTES", default_value = "0", value_parser = bytes)]
    pub copy_bytes_per_second: u64,

    /// Write rate limit of a copy (0: none).
    ///
    /// It limits how many keys per second the first sync or a resync writes to the standby.
    #[arg(long, value_name = "KEYS", default_value = "0", value_parser = number(0, u64::MAX))]
    pub copy_writes_per_second: u64,

    /// How often to update an idle checkpoint.
    ///
    /// From 100ms to 10m.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration("100ms", "10m"))]
    pub checkpoint_interval: Duration,

    /// Newest format of the link's record to write.
    ///
    /// An older format keeps a rollback possible (docs/upgrades.md). Below 6, a new link has no pod block.
    /// Below 5, it has no passive standby.
    #[arg(long, value_name = "NUMBER", default_value_t = format::NEWEST, value_parser = clap::value_parser!(u32).range(1..=i64::from(format::NEWEST)))]
    pub state_format: u32,

    /// Lag above which /readyz fails.
    ///
    /// From 1s to 1d.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration("1s", "1d"))]
    pub ready_lag: Duration,

    /// The limits on the data that a copy removes.
    #[command(flatten)]
    pub deletion_limits: DeletionLimitArgs,

    /// Pause if more keys are deleted in a minute.
    ///
    /// Replication pauses and waits for `etcd-sync accept` before live updates remove more than this many keys AND more
    /// than --brake-percent from the standby within 60 seconds. Marks for deletion count too; for a namespace or a CRD,
    /// so does everything that it contains on the standby. 0 turns this limit off.
    #[arg(
        long, value_name = "KEYS", default_value = "1000", value_parser = number(0, u64::MAX),
        help_heading = "Guards"
    )]
    pub brake_keys: u64,

    /// Pause if a larger share is deleted in a minute.
    ///
    /// A percentage of the standby's keys under the synchronized prefixes. Both this limit and --brake-keys must be
    /// exceeded.
    #[arg(
        long, value_name = "PERCENT", default_value = "5", value_parser = number(0, 100),
        help_heading = "Guards"
    )]
    pub brake_percent: u64,

    /// Pause if a resource this large is emptied.
    ///
    /// Replication pauses if a resource with at least this many objects on the standby would lose all of them within 60
    /// seconds. Short-lived kinds, such as Jobs, are exempt. 0 turns this limit off.
    #[arg(
        long, value_name = "KEYS", default_value = "20", value_parser = number(0, u64::MAX),
        help_heading = "Guards"
    )]
    pub brake_resource_keys: u64,

    /// Pause if a CRD with objects is deleted.
    ///
    /// This also applies when the CRD is marked for deletion. Only objects on the standby count.
    #[arg(long, switch = true, help_heading = "Guards")]
    pub brake_crd: bool,

    /// Share of the standby's quota to keep free.
    ///
    /// Replication pauses before any member of the standby's etcd has less than this percentage of its quota left. At
    /// the quota, etcd refuses all writes, including those of the standby's API server. From 0 to 50; 0 turns the check
    /// off. etcd before 3.6 does not report its quota.
    #[arg(
        long, value_name = "PERCENT", default_value = "10", value_parser = number(0, 50),
        help_heading = "Guards"
    )]
    pub standby_quota_reserve: u64,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the standby's API server can decrypt the primary's encrypted values.
    #[arg(long, switch = false, help_heading = "Guards")]
    pub allow_unproved_encryption: bool,

    /// The limits of the undo log.
    #[command(flatten)]
    pub rewind: RewindConfig,

    /// Flags of an earlier release.
    #[command(flatten)]
    pub deprecated: AcceptArgs,
}

#[derive(Clone, Debug)]
pub struct RunConfig {
    pub listen: std::net::SocketAddr,
    pub holder: String,
    /// The prefix that runs a command in this installation, if known.
    pub console: Option<String>,
    /// The Kubernetes Lease that names the leader elected in etcd, if any.
    pub lease: Option<LeaseConfig>,
    pub leader_ttl: Duration,
    /// Maximum number of concurrent transactions.
    pub transactions_in_flight: usize,
    /// Read rate limit on the primary; 0: no limit.
    pub copy_bytes_per_second: u64,
    /// Write rate limit on the standby; 0: no limit.
    pub copy_writes_per_second: u64,
    /// How often the checkpoint of an idle link is moved.
    pub checkpoint_interval: Duration,
    /// The newest format of the link's record that may be written.
    pub state_format: u32,
    /// Lag above which the replica is not ready.
    pub ready_lag: Duration,
    /// The limits above which a resync pauses.
    pub deletions: DeletionGuard,
    /// The limits above which streaming pauses.
    pub brake: BrakeLimits,
    /// The percentage of the standby's quota to keep free; 0 disables the check.
    pub standby_quota_reserve: u64,
    /// Continue without proof that the standby can decrypt the primary's values.
    pub allow_unproved_encryption: bool,
    pub rewind: RewindConfig,
    /// Deprecated approval flags that are not recorded as consumed yet.
    pub accept_flags: Vec<AcceptFlag>,
}

impl RunConfig {
    /// Completes the flags with defaults from the environment.
    pub fn new(args: RunArgs, environment: &Environment) -> RunConfig {
        RunConfig {
            listen: args.listen_address.apply_to(args.listen),
            holder: args.holder.unwrap_or_else(|| holder(environment)),
            console: console(environment),
            lease: lease(args.lease, environment),
            leader_ttl: args.leader_ttl,
            transactions_in_flight: usize::try_from(args.transactions_in_flight).unwrap_or(usize::MAX),
            copy_bytes_per_second: args.copy_bytes_per_second,
            copy_writes_per_second: args.copy_writes_per_second,
            checkpoint_interval: args.checkpoint_interval,
            state_format: args.state_format,
            ready_lag: args.ready_lag,
            deletions: args.deletion_limits.into(),
            brake: BrakeLimits {
                keys: args.brake_keys,
                percent: args.brake_percent,
                resource_keys: args.brake_resource_keys,
                crd: args.brake_crd,
            },
            standby_quota_reserve: args.standby_quota_reserve,
            allow_unproved_encryption: args.allow_unproved_encryption,
            rewind: args.rewind,
            accept_flags: args.deprecated.flags(),
        }
    }
}

/// A Lease of the cluster that this program runs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseConfig {
    pub namespace: String,
    pub name: String,
}

/// The flags of [`DeletionGuard`], for `run` and `plan`.
#[derive(Clone, Copy, Debug, Args)]
pub struct DeletionLimitArgs {
    /// Pause a resync that deletes a larger share.
    ///
    /// A resync pauses and waits for `etcd-sync accept` if it would delete, or overwrite with older data, more than
    /// this percentage of the keys in scope AND more than --deletion-limit-count keys. In a first sync, the limits
    /// apply to the values that it replaces.
    #[arg(
        long, value_name = "PERCENT", default_value = "10", value_parser = number(0, 100),
        help_heading = "Guards"
    )]
    pub deletion_limit_percent: u64,

    /// Pause a resync that deletes more keys.
    ///
    /// Both this limit and --deletion-limit-percent must be exceeded.
    #[arg(
        long, value_name = "KEYS", default_value = "100", value_parser = number(0, u64::MAX),
        help_heading = "Guards"
    )]
    pub deletion_limit_count: u64,
}

impl From<DeletionLimitArgs> for DeletionGuard {
    fn from(args: DeletionLimitArgs) -> Self {
        DeletionGuard { percent: args.deletion_limit_percent, count: args.deletion_limit_count }
    }
}

/// The flags of the undo log.
#[derive(Clone, Copy, Debug, Args)]
pub struct RewindConfig {
    /// How long to keep replaced and deleted values.
    ///
    /// The standby keeps them in an undo log, for `etcd-sync rewind` and `etcd-sync failover --to`. From 1s to 7d; 0
    /// deletes the log. Default: 1h. A link that an earlier release began has no log until this flag is set.
    #[arg(long = "rewind-window", id = "rewind_window", value_name = "DURATION", value_parser = duration_or_never("1s", "7d"), help_heading = "Undo log")]
    pub window: Option<Duration>,

    /// Size limit of the undo log.
    ///
    /// Deleted parts count until the standby compacts. The log never takes more than 5% of the standby's quota.
    #[arg(long = "rewind-max-bytes", id = "rewind_max_bytes", value_name = "BYTES", default_value = "256M", value_parser = bytes, help_heading = "Undo log")]
    pub max_bytes: u64,
}

impl RewindConfig {
    /// The settings without any flag.
    pub const DEFAULT: RewindConfig = RewindConfig { window: None, max_bytes: 256 << 20 };

    pub fn window_or_default(&self) -> Duration {
        self.window.unwrap_or(Duration::from_hours(1))
    }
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
