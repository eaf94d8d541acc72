//! The flags of `failover`.

use clap::Args;
use common_runtime::flags::{Switch, non_empty_text, number};
use etcd_sync_model::promotion::{Consent, Despite};

use crate::flags::other_scope::OtherScopeArgs;
use crate::flags::outage::OutageArgs;
use crate::flags::output::{FileOrStdout, file_or_stdout};
use crate::switch::flags::{ProcedureArgs, WriterFlags};
use crate::write_back::moment::When;

/// `etcd-sync failover`.
#[derive(Clone, Debug, Args)]
pub struct FailoverArgs {
    /// Shared with `switchover`.
    #[command(flatten)]
    pub procedure: ProcedureArgs,
    #[command(flatten)]
    pub flags: FailoverFlags,

    #[command(flatten)]
    pub rewind: RewindFlags,

    #[command(flatten)]
    pub other_scope: OtherScopeArgs,
}

/// The flags of `failover --to`.
#[derive(Clone, Debug, Args)]
pub struct RewindFlags {
    /// Promote the standby as it was at this moment.
    ///
    /// A duration (10m), a local or RFC 3339 time (14:02:10), or revision:N of the primary. If the primary is up, it is
    /// demoted and its writers are stopped first, as in a switchover.
    #[arg(long, value_name = "WHEN", help_heading = "Rewind")]
    pub to: Option<When>,

    /// Also rewind this many machines, volumes and load balancers.
    ///
    /// Without it, newer objects that stand for real resources stay. Use the number that the plan shows.
    #[arg(long, value_name = "OBJECTS", value_parser = number(1, u64::MAX), help_heading = "Rewind")]
    pub accept_destroyed: Option<u64>,

    /// File in which to save the values that the rewind removes.
    ///
    /// The file must not exist; `-` is stdout. Default: `etcd-sync-rewind-<link>-<time>.jsonl` in the current directory. In
    /// a pod, whose files do not last, the default is etcd (see `restore --saved`).
    #[arg(long, value_name = "FILE|-", value_parser = file_or_stdout, help_heading = "Rewind")]
    pub backup: Option<FileOrStdout>,

    #[command(flatten)]
    pub writers: WriterFlags,
}

/// The flags that only `failover` has.
#[derive(Clone, Debug, Args)]
pub struct FailoverFlags {
    /// Continue although this many keys are missed.
    ///
    /// The number is that of the last check. The standby's garbage collector deletes everything that the missed objects
    /// own. If that includes Machine objects, their virtual machines are destroyed.
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Safety checks")]
    pub accept_missing: Option<u64>,

    /// Continue although this many values differ.
    ///
    /// Use the number that the comparison reports.
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Safety checks")]
    pub accept_mismatched: Option<u64>,

    /// Continue without knowing if keys are missed
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub accept_unchecked: bool,

    /// Continue although the primary responds.
    ///
    /// WORDS is "it serves nothing" if the primary serves no users, or "lose its writes" if it still accepts writes.
    #[arg(long, value_name = "WORDS", value_parser = non_empty_text, help_heading = "Safety checks")]
    pub despite_live_primary: Option<String>,

    #[command(flatten)]
    pub outage: OutageArgs,
}

impl FailoverFlags {
    pub fn consent(&self) -> Consent {
        let despite = Despite::of_phrase(self.despite_live_primary.as_deref());
        Consent {
            despite,
            unchecked: self.accept_unchecked,
            missed: self.accept_missing,
            mismatched: self.accept_mismatched,
        }
    }
}
