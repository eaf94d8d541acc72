//! The settings of every synchronizer: that of `run`, and the one that copies for `rejoin` and `discard`.

use std::time::Duration;

use clap::Args;
use common_runtime::flags::{Switch, bytes, duration, duration_or_never, number};
use etcd_sync_session::{BrakeLimits, DeletionLimits};

#[derive(Clone, Copy, Debug, Args)]
#[command(next_help_heading = "Replication")]
pub struct SynchronizerArgs {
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
        help_heading = "Limits of replication"
    )]
    pub brake_keys: u64,

    /// Pause if a larger share is deleted in a minute.
    ///
    /// A percentage of the standby's keys under the synchronized prefixes. Both this limit and --brake-keys must be
    /// exceeded.
    #[arg(
        long, value_name = "PERCENT", default_value = "5", value_parser = number(0, 100),
        help_heading = "Limits of replication"
    )]
    pub brake_percent: u64,

    /// Pause if a resource this large is emptied.
    ///
    /// Replication pauses if a resource with at least this many objects on the standby would lose all of them within 60
    /// seconds. Short-lived kinds, such as Jobs, are exempt. 0 turns this limit off.
    #[arg(
        long, value_name = "KEYS", default_value = "20", value_parser = number(0, u64::MAX),
        help_heading = "Limits of replication"
    )]
    pub brake_resource_keys: u64,

    /// Pause if a CRD with objects is deleted.
    ///
    /// This also applies when the CRD is marked for deletion. Only objects on the standby count.
    #[arg(long, switch = true, help_heading = "Limits of replication")]
    pub brake_crd: bool,

    /// Share of the standby's quota to keep free.
    ///
    /// Replication pauses before any member of the standby's etcd has less than this percentage of its quota left. At
    /// the quota, etcd refuses all writes, including those of the standby's API server. From 0 to 50; 0 turns the check
    /// off.
    #[arg(
        long, value_name = "PERCENT", default_value = "10", value_parser = number(0, 50),
        help_heading = "Limits of replication"
    )]
    pub standby_quota_reserve: u64,

    /// The limits of the undo log.
    #[command(flatten)]
    pub rewind: RewindConfig,
}

impl SynchronizerArgs {
    pub fn brake(&self) -> BrakeLimits {
        BrakeLimits {
            keys: self.brake_keys,
            percent: self.brake_percent,
            resource_keys: self.brake_resource_keys,
            crd: self.brake_crd,
        }
    }
}

/// The flags of [`DeletionLimits`], for `run` and `plan`.
#[derive(Clone, Copy, Debug, Args)]
pub struct DeletionLimitArgs {
    /// Pause a resync that deletes a larger share.
    ///
    /// A resync pauses and waits for `etcd-sync accept` if it would delete, or overwrite with older data, more than
    /// this percentage of the keys in scope AND more than --deletion-limit-count keys. In a first sync, the limits
    /// apply to the values that it replaces.
    #[arg(
        long, value_name = "PERCENT", default_value = "10", value_parser = number(0, 100),
        help_heading = "Limits of replication"
    )]
    pub deletion_limit_percent: u64,

    /// Pause a resync that deletes more keys.
    ///
    /// Both this limit and --deletion-limit-percent must be exceeded.
    #[arg(
        long, value_name = "KEYS", default_value = "100", value_parser = number(0, u64::MAX),
        help_heading = "Limits of replication"
    )]
    pub deletion_limit_count: u64,
}

impl From<DeletionLimitArgs> for DeletionLimits {
    fn from(args: DeletionLimitArgs) -> Self {
        DeletionLimits { percent: args.deletion_limit_percent, count: args.deletion_limit_count }
    }
}

/// The flags of the undo log.
#[derive(Clone, Copy, Debug, Args)]
pub struct RewindConfig {
    /// How long to keep replaced and deleted values.
    ///
    /// The standby keeps them in an undo log, for `etcd-sync rewind` and `etcd-sync failover --to`. From 1s to 7d; 0
    /// deletes the log.
    #[arg(long = "rewind-window", id = "rewind_window", value_name = "DURATION", default_value = "1h", value_parser = duration_or_never("1s", "7d"), help_heading = "Undo log")]
    pub window: Duration,

    /// Size limit of the undo log.
    ///
    /// Deleted parts count until the standby compacts. The log never takes more than 5% of the standby's quota.
    #[arg(long = "rewind-max-bytes", id = "rewind_max_bytes", value_name = "BYTES", default_value = "256M", value_parser = bytes, help_heading = "Undo log")]
    pub max_bytes: u64,
}
