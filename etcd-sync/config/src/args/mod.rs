//! The command lines of both programs. Every flag has an environment variable (`ETCD_SYNC_` and the flag in capitals) and a key in the
//! YAML file of `--config` (the flag without its dashes); flag wins over environment, environment over file, file over
//! the default.

mod accept;
mod bootstrap;
mod commands;
mod confirm;
mod connection;
mod dns;
mod drill;
mod installed;
mod kubernetes;
mod monitor;
mod preflight;
mod procedure;
#[cfg(test)]
mod reference;
mod rejoin;
mod restart;
mod saved;
mod scope;
#[cfg(test)]
mod tests;
mod unlink;
mod values;

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use common_runtime::logging::LogArgs;
use common_runtime::traces::TraceArgs;

pub use accept::AcceptArgs;
pub use bootstrap::{BootstrapArgs, SignArgs};
pub use commands::{CheckArgs, CheckOutput, EtcdLayout, PlanArgs, RevisionsArgs, RunArgs, StatusArgs, TableOutput};
pub use confirm::ConfirmArgs;
pub use connection::{CompressionArg, ConnectionArgs, PrimaryArgs, StandbyArgs};
pub use dns::{DnsArgs, DnsCommandArgs, DnsSwitchArgs, DnsVerifyArgs, UndoArgs};
pub use drill::DrillArgs;
pub use installed::InstalledArgs;
pub use kubernetes::KubernetesArgs;
pub use monitor::MonitorArgs;
pub use preflight::{PreflightArgs, PurposeArg, ReadinessArgs};
pub use procedure::{FailoverArgs, JournalArgs, ProcedureArgs, SwitchoverArgs};
pub use rejoin::RejoinArgs;
pub use restart::{RestartArgs, RestartServicesArgs};
pub use saved::{OriginArg, PruneArgs, RestoreArgs};
pub use scope::ScopeArgs;
pub use unlink::UnlinkArgs;

use common_runtime::flags::{Switch, some_text};
pub(crate) use scope::or_none;
use values::link;

/// Keeps the etcd of a standby Kubernetes cluster equal to its primary's.
///
/// Every flag may also be given in the environment or in the file of --config, where its key is the flag without the
/// dashes in front. The flag wins over the environment, the environment over the file. An empty environment variable
/// counts as not given; in the environment, a list that cannot be written with commas takes one entry a line.
#[derive(Clone, Debug, Parser)]
#[command(name = "etcd-sync", version, max_term_width = 120, disable_help_subcommand = true)]
pub struct Cli {
    /// What every command needs.
    #[command(flatten)]
    pub global: GlobalArgs,

    /// Who gives the command, for the journal; default: the user and the host
    #[arg(long, global = true, value_name = "NAME", value_parser = some_text, help_heading = "Journal")]
    pub by: Option<String>,

    /// What to do.
    #[command(subcommand)]
    pub command: CommandArgs,
}

/// Shows which keys of the primary are missing in the standby's etcd: /check for scripts, / for people, /metrics.
///
/// It only reads. Every flag may also be given in the environment or in the file of --config, where its key is the flag
/// without the dashes in front. The flag wins over the environment, the environment over the file. An empty environment
/// variable counts as not given; in the environment, a list that cannot be written with commas takes one entry a line.
#[derive(Clone, Debug, Parser)]
#[command(name = "etcd-sync-monitor", version, max_term_width = 120)]
pub struct MonitorCli {
    /// The same as for `etcd-sync`.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// The monitor's own.
    #[command(flatten)]
    pub monitor: MonitorArgs,
}

/// The flags of every command; they are allowed before and after its name.
#[derive(Clone, Debug, clap::Args)]
pub struct GlobalArgs {
    /// YAML file with flags: a mapping from the flag without its dashes to its value or list of values
    #[arg(long, global = true, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Name of this link, 1 to 40 lower-case letters, digits and dashes: its state is in the standby's etcd below
    /// /etcd-sync/<link>/
    #[arg(long, global = true, value_name = "NAME", default_value = "default", value_parser = link)]
    pub link: String,

    /// Format and level of the log.
    #[command(flatten)]
    pub log: LogArgs,

    /// Log a line for every key that is written, deleted or buffered (never its value)
    #[arg(long, global = true, switch = false, help_heading = "Logging")]
    pub detail: bool,

    /// Traces.
    #[command(flatten)]
    pub traces: TraceArgs,

    /// The cluster that is read.
    #[command(flatten)]
    pub primary: PrimaryArgs,

    /// Whether the primary sends its values in gzip, which costs it CPU time. auto: where the round trip or the measured rate says that the link is the limit
    #[arg(long, global = true, value_name = "HOW", default_value = "auto", help_heading = "Primary etcd")]
    pub primary_compression: CompressionArg,

    /// The cluster that is written.
    #[command(flatten)]
    pub standby: StandbyArgs,

    /// What is synchronized.
    #[command(flatten)]
    pub scope: ScopeArgs,

    /// Encryption at rest and the API servers.
    #[command(flatten)]
    pub kubernetes: KubernetesArgs,
}

/// The commands.
#[derive(Clone, Debug, Subcommand)]
pub enum CommandArgs {
    /// Synchronize: copy the primary into the standby and keep it up to date, until stopped
    Run(RunArgs),
    /// Show how far the standby is, which replica leads and what blocks replication
    Status(StatusArgs),
    /// Show what a synchronization would create, overwrite, delete and leave unchanged, writing nothing
    Plan(PlanArgs),
    /// Compare both clusters key by key; exit code 0: consistent, 1: they differ, 2: no verdict
    Check(CheckArgs),
    /// Check everything that must be true before the roles are switched; exit code 0: all passed, 1: warnings, 2: a check failed
    Preflight(PreflightArgs),
    /// Show whether clients that hold watches survive a switch, and else the commands that raise the revisions of the standby's etcd; exit
    /// code 1: they do not survive it
    Revisions(RevisionsArgs),
    /// Prepare the Secrets that the pods of the Helm chart need: its hook runs this before they start
    Bootstrap(BootstrapArgs),
    /// Sign a client certificate, and print it with the CA certificate: `bootstrap` runs this in a pod on a control-plane node of the primary,
    /// so that the CA's key stays there
    Sign(SignArgs),
    /// Write config.yaml and the files that it names on this machine, from what the Helm chart has installed: then the commands of the runbook
    /// also run here, without a pod and without an API server
    Config(InstalledArgs),
    /// Put in place what waits for the promotion, if this cluster takes over: the Helm chart's hook runs this before the synchronizer is
    /// uninstalled; promotes the standby if the primary is gone; exit code 1: it must not be uninstalled now
    BeforeUninstall,
    /// Delete surplus keys from the standby: plan, save them in a file, delete; exit code 1: refused, or some keys remain
    Prune(PruneArgs),
    /// Put keys back into the standby that `prune` or `accept` has saved in a file, or the synchronizer on the standby itself; exit
    /// code 1: refused, or some keys are left unchanged
    Restore(RestoreArgs),
    /// Answer what a paused synchronizer asks: show what the standby would lose, save it, let replication go on, once; exit code 1:
    /// refused or not confirmed
    Accept(AcceptArgs),
    /// Switch the roles while both clusters run, without data loss; exit code 1: refused, or stopped at a step
    Switchover(SwitchoverArgs),
    /// Promote the standby because the primary is gone; exit code 1: refused, or stopped at a step
    Failover(FailoverArgs),
    /// Put in place what still waits on a promoted cluster (--standby-endpoints), as the step `activate` of a switch does; exit code 1:
    /// refused, or something goes on waiting
    Activate,
    /// Rehearse a switch without changes to what serves users; exit code 1: a failover would probably fail
    Drill(DrillArgs),
    /// Show the runs of the failover commands; exit code 1: a run is not finished
    Journal(JournalArgs),
    /// Put back what others deleted, marked for deletion or edited on the standby while the primary is silent, from the standby's own history;
    /// exit code 1: refused, or some are not back
    Repair(ConfirmArgs),
    /// Take a promotion back, where the old primary serves again: show what was written on the promoted cluster since, save it, make it the
    /// standby again, and point the domain back; exit code 1: refused, 3: done, and users must be pointed back
    Undo(UndoArgs),
    /// Remove the standby's record of a link that is not used any more; synchronized keys stay; exit code 1: refused
    Unlink(UnlinkArgs),
    /// Check which cluster the platform domain resolves to, or change it to another cluster
    #[command(subcommand)]
    Dns(DnsCommandArgs),
    /// Make the old primary (--standby-endpoints) the standby of the promoted cluster (--primary-endpoints): show what only the
    /// old one has, save it in a file, change its role, copy by difference; exit code 1: refused, or not complete
    Rejoin(RejoinArgs),
    /// Restart pods that have old state after a switch, and wait until they are ready; exit code 1: refused, or some are not ready
    RestartServices(RestartServicesArgs),
    /// Wait until stopped: the pod etcd-sync-console of the Helm chart runs this, and people run the other commands beside it
    Console,
}
