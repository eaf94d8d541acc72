//! The flags of `prune`.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use common_runtime::config::Environment;
use common_runtime::flags::{duration, number, some_text};
use etcd_sync_config::environment::service_host;
use etcd_sync_planner::prune::{Origin, Selection};

use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::{TableOutput, limit};
use crate::flags::values::key;

/// `etcd-sync prune`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Selection (what is given must all fit; of a list, one entry must)")]
pub struct PruneArgs {
    /// Only keys that begin with this. May be repeated
    #[arg(long, value_name = "PREFIX", value_parser = key)]
    pub below: Vec<Bytes>,

    /// Only keys in these namespaces, a namespace's own object included, comma separated or repeated
    #[arg(long, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = some_text)]
    pub namespace: Vec<String>,

    /// Only this key, written as `check` shows it. May be repeated
    #[arg(long, value_name = "KEY", value_parser = key)]
    pub key: Vec<Bytes>,

    /// Only objects created at least so long ago (1s to 3650d); a key whose age is not known is not selected
    #[arg(long, value_name = "DURATION", value_parser = duration("1s", "3650d"))]
    pub older_than: Option<Duration>,

    /// Only keys of this origin: created on the standby (local), or mirrored once or unknown (leftover)
    #[arg(long, value_name = "ORIGIN", default_value = "all")]
    pub origin: OriginArg,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// How many keys are shown, the first ones; 0: all. More than these may be selected
    #[arg(
        long, value_name = "KEYS", default_value = "100", value_parser = number(0, u64::MAX), help_heading = "Output"
    )]
    pub limit: u64,

    /// More keys than this are not deleted without --accept-deletions
    #[arg(
        long, value_name = "KEYS", default_value = "100", value_parser = number(0, u64::MAX), help_heading = "Guards"
    )]
    pub deletion_limit: u64,

    /// Delete up to this many keys although that is more than --deletion-limit; default: none
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Guards")]
    pub accept_deletions: Option<u64>,

    /// File for the keys that are deleted, with their values, written before the first deletion; it must not exist. Default:
    /// etcd-sync-prune-<link>-<time>.jsonl in the current directory; in a pod, whose own files go with it, there is no
    /// default: name a file on a volume that stays
    #[arg(long, value_name = "FILE", help_heading = "Guards")]
    pub backup: Option<PathBuf>,

    /// How long the comparison may take before it gives up with exit code 2 (1s to 1d)
    #[arg(
        long, value_name = "DURATION", default_value = "60s", value_parser = duration("1s", "1d"),
        help_heading = "Guards"
    )]
    pub timeout: Duration,
}

/// Where a surplus key comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OriginArg {
    /// Anywhere.
    All,
    /// Created on the standby.
    Local,
    /// Mirrored once and deleted on the primary since, or of unknown origin.
    Leftover,
}

/// `prune`.
#[derive(Clone, Debug)]
pub struct PruneConfig {
    /// Which surplus keys.
    pub selection: Selection,
    /// Form of the output.
    pub output: TableOutput,
    /// Keys shown; `None`: all.
    pub limit: Option<usize>,
    /// Stop after the plan.
    pub dry_run: bool,
    /// Skip the confirmation.
    pub yes: bool,
    /// More deletions need a word of their own.
    pub deletion_limit: u64,
    /// That word: up to so many.
    pub accepted: Option<u64>,
    /// File to save the keys in; `None`: one named after link and time.
    pub backup: Option<PathBuf>,
    /// It runs in a pod: files outside of its volumes go with it.
    pub in_pod: bool,
    /// How long the comparison may take.
    pub timeout: Duration,
}

impl PruneConfig {
    pub fn new(args: PruneArgs, environment: &Environment) -> PruneConfig {
        let selection = Selection {
            below: args.below,
            namespaces: args.namespace,
            keys: args.key,
            older_than_s: args.older_than.map(|age| age.as_secs()),
            origin: match args.origin {
                OriginArg::All => Origin::All,
                OriginArg::Local => Origin::Local,
                OriginArg::Leftover => Origin::Leftover,
            },
        };
        PruneConfig {
            selection,
            output: args.confirm.output,
            limit: limit(args.limit),
            dry_run: args.confirm.dry_run,
            yes: args.confirm.yes,
            deletion_limit: args.deletion_limit,
            accepted: args.accept_deletions,
            backup: args.backup,
            in_pod: service_host(environment).is_some(),
            timeout: args.timeout,
        }
    }
}
