//! The command line.

use clap::{Parser, Subcommand};
use common_runtime::flags::non_empty_text;
use etcd_sync_config::args::GlobalArgs;
use etcd_sync_daemon::flags::RunArgs;

use crate::commands::{
    accept, activate, before_uninstall, bootstrap, check, completion, config, discard, dns, drill, failover, journal,
    plan, preflight, prune, rejoin, restart_services, restore, revisions, rewind, sign, status, switchover, undo,
    unlink,
};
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
    Status(status::flags::StatusArgs),
    /// Preview what a synchronization would change.
    ///
    /// Lists the keys that would be created, overwritten, deleted or left unchanged. Nothing is written.
    Plan(plan::flags::PlanArgs),
    /// Compare both clusters key by key.
    ///
    /// Lists missed keys (only on the primary) and surplus keys (only on the standby).
    Check(check::flags::CheckArgs),
    /// Check that the clusters are ready for a switch.
    ///
    /// Each check passes, warns or fails. A warning or failure says what to do.
    Preflight(preflight::flags::PreflightArgs),
    /// Check that clients' watches survive a switch.
    ///
    /// If they would not, the command prints the steps that raise the revisions of the standby's etcd.
    Revisions(revisions::flags::RevisionsArgs),
    /// Prepare the Secrets that the Helm chart's pods need.
    ///
    /// Internal: the chart's hook runs this before the pods start.
    #[command(hide = true)]
    Bootstrap(bootstrap::flags::BootstrapArgs),
    /// Sign a client certificate and print it with the CA certificate.
    ///
    /// Internal: `bootstrap` runs this in a pod on a control plane node of the primary, so that the CA's key stays
    /// there.
    #[command(hide = true)]
    Sign(sign::flags::SignArgs),
    /// Copy the Helm chart's configuration to this machine.
    ///
    /// Writes config.yaml and the files that it refers to. The other commands can then run here, without a pod and
    /// without an API server.
    Config(config::flags::InstalledArgs),
    /// Check that the synchronizer can be uninstalled.
    ///
    /// Internal: the Helm chart's hook runs this before the uninstallation. If this cluster takes over, the command
    /// activates the waiting objects. If the primary is down, it promotes the standby first.
    #[command(hide = true)]
    BeforeUninstall(before_uninstall::flags::BeforeUninstallArgs),
    /// Delete surplus keys from the standby.
    ///
    /// Shows the plan, asks for confirmation, saves the keys and then deletes them. `restore` brings them back.
    Prune(prune::flags::PruneArgs),
    /// Restore saved values.
    ///
    /// They come from a file, or with --saved from etcd. Lost writes go to the primary, and keys that were removed from
    /// the standby return there. The plan names the cluster.
    Restore(restore::flags::RestoreArgs),
    /// Approve the change that paused replication.
    ///
    /// Shows what the standby would lose, asks for confirmation, saves the values and lets replication continue. The
    /// approval is valid once.
    Accept(accept::flags::AcceptArgs),
    /// Swap the roles without data loss (both clusters are up).
    ///
    /// Stops the writes to the primary, proves that the standby has all data, promotes the standby and switches the
    /// domain. It shows its plan and asks first. If it is interrupted, run it again to continue.
    Switchover(switchover::flags::SwitchoverArgs),
    /// Promote the standby when the primary is down.
    ///
    /// Shows the possible data loss and the plan, and asks first. It then promotes the standby and switches the
    /// domain. With --to, it first returns the standby to an earlier moment. If it is interrupted, run it again to
    /// continue.
    Failover(failover::flags::FailoverArgs),
    /// Recover from a mistake on the primary
    #[command(subcommand)]
    Rewind(rewind::flags::RewindArgs),
    /// Activate waiting objects and start the workloads.
    ///
    /// Runs the `activate` step of a switch again, on the cluster of --standby-endpoints.
    Activate(activate::flags::ActivateArgs),
    /// Rehearse a switch without affecting users
    Drill(drill::flags::DrillArgs),
    /// Show past and unfinished switches.
    ///
    /// Lists the runs of the disaster recovery commands, or shows the steps of one run.
    Journal(journal::flags::JournalArgs),
    /// Repair changes to the standby while the primary is down.
    ///
    /// Uses the standby's own history to repair objects that other clients deleted, marked for deletion or edited
    /// there.
    Repair(ConfirmArgs),
    /// Undo a promotion when the old primary serves again.
    ///
    /// Shows and saves the writes to the promoted cluster, makes it the standby again, and points the domain back at
    /// the old primary. Pass the same --domain and --dns-address as for the promotion.
    Undo(undo::flags::UndoArgs),
    /// Drop a promoted cluster's data and make it the standby.
    ///
    /// Use it when users stayed on the original primary and `undo` is no longer possible, as after a test. Keep the
    /// pair's configuration: the promoted cluster is --standby-endpoints. The command waits until that cluster's writers
    /// are stopped, saves its differences, returns its volumes to waiting, and copies the primary's data. If it is
    /// interrupted, run it again to continue. Its default --log-level is warn.
    Discard(discard::flags::DiscardArgs),
    /// Remove the record of an unused pair from the standby.
    ///
    /// The synchronized keys stay.
    Unlink(unlink::flags::UnlinkArgs),
    /// Verify or switch the platform's domain
    #[command(subcommand)]
    Dns(dns::flags::DnsCommandArgs),
    /// Make the old primary the new standby.
    ///
    /// The clusters' roles identify the old primary, so the endpoints need not be swapped. The command shows and
    /// saves the data that only the old primary has, changes its role, and copies the differences. Its default
    /// --log-level is warn.
    Rejoin(rejoin::flags::RejoinArgs),
    /// Restart pods that hold stale state after a switch.
    ///
    /// Waits until the new pods are ready.
    RestartServices(restart_services::flags::RestartServicesArgs),
    /// Wait until stopped.
    ///
    /// Internal: this keeps the Helm chart's pod etcd-sync-console alive, so that you can run other commands in it.
    #[command(hide = true)]
    Console,
    /// Print a shell completion script.
    ///
    /// It needs no endpoints, and reads no variables and no configuration file.
    Completion(completion::CompletionArgs),
}
