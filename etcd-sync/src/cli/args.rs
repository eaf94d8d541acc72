//! The command line.

use clap::{Parser, Subcommand};
use common_runtime::flags::some_text;
use etcd_sync_config::args::GlobalArgs;
use etcd_sync_daemon::flags::RunArgs;

use crate::commands::accept::flags::AcceptArgs;
use crate::commands::bootstrap::flags::BootstrapArgs;
use crate::commands::check::flags::CheckArgs;
use crate::commands::config::flags::InstalledArgs;
use crate::commands::dns::flags::DnsCommandArgs;
use crate::commands::drill::flags::DrillArgs;
use crate::commands::failover::flags::FailoverArgs;
use crate::commands::journal::flags::JournalArgs;
use crate::commands::plan::flags::PlanArgs;
use crate::commands::preflight::flags::PreflightArgs;
use crate::commands::prune::flags::PruneArgs;
use crate::commands::rejoin::flags::RejoinArgs;
use crate::commands::restart_services::flags::RestartServicesArgs;
use crate::commands::restore::flags::RestoreArgs;
use crate::commands::revisions::flags::RevisionsArgs;
use crate::commands::sign::flags::SignArgs;
use crate::commands::status::flags::StatusArgs;
use crate::commands::switchover::flags::SwitchoverArgs;
use crate::commands::undo::flags::UndoArgs;
use crate::commands::unlink::flags::UnlinkArgs;
use crate::flags::confirm::ConfirmArgs;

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
