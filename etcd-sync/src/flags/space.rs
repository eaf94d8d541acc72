//! The flag of the commands that write to a cluster that serves.

use clap::Args;
use common_runtime::flags::bytes;

#[derive(Clone, Copy, Debug, Args)]
pub struct SpaceArgs {
    /// The quota of an etcd that does not report it.
    ///
    /// A restore leaves 10% of the quota free. etcd 3.6 and later report theirs. Default: 2GiB, as in etcd.
    #[arg(long, value_name = "SIZE", value_parser = bytes, help_heading = "Guards", hide_short_help = true)]
    pub quota_backend_bytes: Option<u64>,
}
