//! The command line.

use clap::{Parser, Subcommand};
use common_runtime::flags::non_empty_text;
use etcd_sync_config::args::GlobalArgs;
use etcd_sync_daemon::flags::RunArgs;

use crate::commands::accept::flags::AcceptArgs;
use crate::commands::activate::ActivateArgs;
use crate::commands::before_uninstall::flags::BeforeUninstallArgs;
use crate::commands::bootstrap::flags::BootstrapArgs;
use crate::commands::check::flags::CheckArgs;
use crate::commands::completion::CompletionArgs;
use crate::commands::config::flags::InstalledArgs;
use crate::commands::discard::flags::DiscardArgs;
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
use crate::commands::rewind::flags::RewindArgs;
use crate::commands::sign::flags::SignArgs;
use crate::commands::status::StatusArgs;
use crate::commands::switchover::flags::SwitchoverArgs;
use crate::commands::undo::flags::UndoArgs;
use crate::commands::unlink::flags::UnlinkArgs;
use crate::flags::confirm::ConfirmArgs;

/// Keep a standby cluster's etcd ready to take over from the primary
#[derive(Clone, Debug, Parser)]
#[command(name = "etcd-sync", version, max_term_width = 120, disable_help_subcommand = true)]
pub struct Cli {
    #[command(flatten)]
    pub global: GlobalArgs,

    /// Your name for the journal.
    ///
    /// Default: the user name and the host name.
    #[arg(long, global = true, value_name = "NAME", value_parser = non_empty_text, help_heading = "Journal")]
    pub by: Option<String>,

    #[command(subcommand)]
    pub command: CommandArgs,
}

#[derive(Clone, Debug, Subcommand)]
pub enum CommandArgs {
    /// Synchronize the standby continuously.
    ///
    /// Copies the primary's data to the standby and keeps it up to date until the process is stopped. Several replicas
    /// may run; one of them is the leader.
    Run(RunArgs),
    /// Show the state of the pair, and the next command.
    ///
    /// Also shows the direction, the lag, the last check, and anything that blocks replication.
    Status(StatusArgs),
    /// Preview what a synchronization would change.
    ///
    /// Lists the keys that would be created, overwritten, deleted or left unchanged. Nothing is written.
    Plan(PlanArgs),
    /// Compare both clusters key by key.
    ///
    /// Lists missed keys (only on the primary) and surplus keys (only on the standby).
    Check(CheckArgs),
    /// Check that the clusters are ready for a switch.
    ///
    /// Each check passes, warns or fails. A warning or failure says what to do.
    Preflight(PreflightArgs),
    /// Check that clients' watches survive a switch.
    ///
    /// If they would not, the command prints the steps that raise the revisions of the standby's etcd.
    Revisions(RevisionsArgs),
    /// Prepare the Secrets that the Helm chart's pods need.
    ///
    /// Internal: the chart's hook runs this before the pods start.
    #[command(hide = true)]
    Bootstrap(BootstrapArgs),
    /// Sign a client certificate and print it with the CA certificate.
    ///
    /// Internal: `bootstrap` runs this in a pod on a control plane node of the primary, so that the CA's key stays
    /// there.
    #[command(hide = true)]
    Sign(SignArgs),
    /// Copy the Helm chart's configuration to this machine.
    ///
    /// Writes config.yaml and the files that it refers to. The other commands can then run here, without a pod and
    /// without an API server.
    Config(InstalledArgs),
    /// Check that the synchronizer can be uninstalled.
    ///
    /// Internal: the Helm chart's hook runs this before the uninstallation. If this cluster takes over, the command
    /// activates the waiting objects. If the primary is down, it promotes the standby first.
    #[command(hide = true)]
    BeforeUninstall(BeforeUninstallArgs),
    /// Delete surplus keys from the standby.
    ///
    /// Shows the plan, asks for confirmation, saves the keys and then deletes them. `restore` brings them back.
    Prune(PruneArgs),
    /// Restore saved keys to the standby.
    ///
    /// The keys come from a file, or with --saved from etcd. The command writes to the cluster at --standby-endpoints,
    /// also after its promotion. To bring lost writes back on the primary, use `rewind restore --from`.
    Restore(RestoreArgs),
    /// Approve the change that paused replication.
    ///
    /// Shows what the standby would lose, asks for confirmation, saves the values and lets replication continue. The
    /// approval is valid once.
    Accept(AcceptArgs),
    /// Swap the roles without data loss (both clusters are up).
    ///
    /// Stops the writes to the primary, proves that the standby has all data, promotes the standby and switches the
    /// domain. It shows its plan and asks first. If it is interrupted, run it again to continue.
    Switchover(SwitchoverArgs),
    /// Promote the standby when the primary is down.
    ///
    /// Shows the possible data loss and the plan, and asks first. It then promotes the standby and switches the
    /// domain. With --to, it first returns the standby to an earlier moment. If it is interrupted, run it again to
    /// continue.
    Failover(FailoverArgs),
    /// Recover from a mistake on the primary
    #[command(subcommand)]
    Rewind(RewindArgs),
    /// Activate waiting objects and release holds after a promotion.
    ///
    /// Runs the `activate` step of a switch again, on the cluster of --standby-endpoints.
    Activate(ActivateArgs),
    /// Rehearse a switch without affecting users
    Drill(DrillArgs),
    /// Show past and unfinished switches.
    ///
    /// Lists the runs of the disaster recovery commands, or shows the steps of one run.
    Journal(JournalArgs),
    /// Repair changes to the standby while the primary is down.
    ///
    /// Uses the standby's own history to repair objects that other clients deleted, marked for deletion or edited
    /// there.
    Repair(ConfirmArgs),
    /// Undo a promotion when the old primary serves again.
    ///
    /// Shows and saves the writes to the promoted cluster, makes it the standby again, and points the domain back at
    /// the old primary. Pass the same --domain and --dns-address as for the promotion.
    Undo(UndoArgs),
    /// Drop a promoted cluster's data and make it the standby.
    ///
    /// Use it when users stayed on the original primary and `undo` is no longer possible, as after a test. Keep the
    /// link's configuration: the promoted cluster is --standby-endpoints. The command waits until that cluster's writers
    /// are stopped, saves its differences, returns its volumes to waiting, and copies the primary's data. If it is
    /// interrupted, run it again to continue. Its default --log-level is warn.
    Discard(DiscardArgs),
    /// Remove the record of an unused link from the standby.
    ///
    /// The synchronized keys stay.
    Unlink(UnlinkArgs),
    /// Verify or switch the platform's domain
    #[command(subcommand)]
    Dns(DnsCommandArgs),
    /// Make the old primary the new standby.
    ///
    /// The old primary is --standby-endpoints, and the promoted cluster is --primary-endpoints. The command shows and
    /// saves the data that only the old primary has, changes its role, and copies the differences. Its default
    /// --log-level is warn.
    Rejoin(RejoinArgs),
    /// Restart pods that hold stale state after a switch.
    ///
    /// Waits until the new pods are ready.
    RestartServices(RestartServicesArgs),
    /// Wait until stopped.
    ///
    /// Internal: this keeps the Helm chart's pod etcd-sync-console alive, so that you can run other commands in it.
    #[command(hide = true)]
    Console,
    /// Print a shell completion script.
    ///
    /// It needs no endpoints, and reads no variables and no configuration file.
    Completion(CompletionArgs),
}
