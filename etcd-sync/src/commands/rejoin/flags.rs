//! The flags of `rejoin`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, duration, number};
use etcd_sync_config::environment::{by, service_host};
use etcd_sync_daemon::flags::holder;

use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::{TableOutput, limit};
use crate::flags::procedure::journal_folder;

/// `etcd-sync rejoin`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Guards")]
pub struct RejoinArgs {
    /// File for everything that the old primary loses, with the values; it must not exist. Default:
    /// etcd-sync-rejoin-<link>-<time>.jsonl in the current directory; in a pod, whose own files go with it, there is no
    /// default: name a file on a volume that stays. What is written there meanwhile goes to a second file, with .later behind the name
    #[arg(long, value_name = "FILE")]
    pub backup: Option<PathBuf>,

    /// Go on although the old primary's history is not the one that was synchronized, as after a restore from a backup: all that
    /// differs counts as never copied
    #[arg(long, switch = false)]
    pub accept_other_history: bool,

    /// Go on although it cannot be proved that this cluster's API server decrypts what the new primary's has encrypted
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

    /// Users were switched to the new primary by hand, and it still has the role of a standby: make it the primary first
    #[arg(long, switch = false)]
    pub already_switched: bool,

    /// With --already-switched: users were switched back by hand to a cluster that had become the standby, and they work there now
    #[arg(long, switch = false)]
    pub switched_back: bool,

    /// How long the copy and the proof may take each before the command gives up with exit code 2; another run goes on (1s to 7d)
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration("1s", "7d"))]
    pub timeout: Duration,

    /// Folder for a copy of the journal; default: etcd-sync in the user's state folder (~/.local/state)
    #[arg(long, value_name = "FOLDER", help_heading = "Journal")]
    pub journal_folder: Option<PathBuf>,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// How many keys of each list are shown, the first ones; 0: all
    #[arg(
        long, value_name = "KEYS", default_value = "100", value_parser = number(0, u64::MAX), help_heading = "Output"
    )]
    pub limit: u64,
}

/// `rejoin`.
#[derive(Clone, Debug)]
pub struct RejoinConfig {
    /// Stop after the plan.
    pub dry_run: bool,
    /// Skip the confirmation.
    pub yes: bool,
    /// File to save values in; `None`: one named after link and time.
    pub backup: Option<PathBuf>,
    /// It runs in a pod: files outside of its volumes go with it.
    pub in_pod: bool,
    /// The old primary's history may be another one.
    pub accept_other_history: bool,
    /// Users were switched to the new primary by hand.
    pub already_switched: bool,
    /// And back, to a cluster that had rejoined.
    pub switched_back: bool,
    /// Nobody needs to know whether the old primary decrypts the new one's values.
    pub allow_unproved_encryption: bool,
    /// How long the copy and the proof may take each.
    pub timeout: Duration,
    /// Form of the output.
    pub output: TableOutput,
    /// Keys shown of each list; `None`: all.
    pub limit: Option<usize>,
    /// Identity in the election.
    pub holder: String,
    /// Where a copy of the journal goes; `None`: there is no place for it.
    pub journal_folder: Option<PathBuf>,
    /// Who runs it: user and host.
    pub by: String,
}

impl RejoinConfig {
    pub fn new(args: RejoinArgs, environment: &Environment) -> RejoinConfig {
        RejoinConfig {
            dry_run: args.confirm.dry_run,
            yes: args.confirm.yes,
            backup: args.backup,
            in_pod: service_host(environment).is_some(),
            accept_other_history: args.accept_other_history,
            already_switched: args.already_switched,
            switched_back: args.switched_back,
            allow_unproved_encryption: args.allow_unproved_encryption,
            timeout: args.timeout,
            output: args.confirm.output,
            limit: limit(args.limit),
            holder: format!("rejoin-{}", holder(environment)),
            journal_folder: args.journal_folder.or_else(|| journal_folder(environment)),
            by: by(environment),
        }
    }
}
