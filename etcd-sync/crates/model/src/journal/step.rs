//! The steps of the commands.

use etcd_sync_core::named_enum;
use serde::Deserialize;

use crate::command::Command;

named_enum! {
    /// One step of a run. Every step is idempotent. The names appear in reports and in JSON.
    #[derive(Deserialize)]
    Step::name {
        Preflight = "preflight",
        /// Restores the keys that other clients deleted on the standby. A failover has it only if there are any.
        Repair = "repair",
        /// Restarts Elasticsearch while the primary still serves.
        RestartFirst = "restart-first",
        MarkPrimaryDemoted = "mark-primary-demoted",
        /// Waits until the cluster receives no more writes.
        StopWriters = "stop-writers",
        /// Waits until the standby has caught up.
        Drain = "drain",
        Compare = "compare",
        /// Blocks the link's synchronizers, before a rewind.
        StopReplication = "stop-replication",
        /// Saves the values that the rewind removes.
        SaveNewer = "save-newer",
        /// Returns the standby to an earlier revision of the primary.
        Rewind = "rewind",
        /// The standby's role becomes primary.
        Promote = "promote",
        /// Activates the waiting objects, such as volumes and unbound claims.
        Activate = "activate",
        /// Checks whether the old primary's etcd can still be reached.
        ClientPort = "client-port",
        /// Points the domain at the new primary.
        DnsSwitch = "dns-switch",
        /// Waits until all name servers return the new addresses.
        DnsVerify = "dns-verify",
        /// Waits until pods inside the cluster resolve the new addresses.
        DnsInside = "dns-inside",
        /// Restarts the services that cache old state.
        RestartServices = "restart-services",
        /// Starts the backends of the webhooks and then all other pods, and waits until the workloads are ready.
        Start = "start",
        /// Finds the writes that only the old primary has.
        FindDivergence = "find-divergence",
        /// Saves the values that will be deleted or replaced to a file.
        Save = "save",
        /// The old primary's role becomes standby.
        TakeRole = "take-role",
        /// Makes the volumes and deferred objects of a discarded cluster wait again.
        ReturnToWaiting = "return-to-waiting",
        /// Clears the demotion mark of the cluster that stays the primary.
        ClearDemotion = "clear-demotion",
        /// Copies the differences from the primary.
        Converge = "converge",
        /// Compares all keys and values after the copy.
        Prove = "prove",
        /// Points the domain back at the old primary.
        RestoreDns = "restore-dns",
        /// Restores the guards of a standby, and waits until its programs have stopped.
        RestoreHolds = "restore-holds",
    }
}

/// A pattern for the steps that only the commands have which make a standby. Unlike `_`, it does not hide a new step of a
/// switch.
#[macro_export]
macro_rules! standby_steps {
    () => {
        Step::FindDivergence
            | Step::Save
            | Step::TakeRole
            | Step::ReturnToWaiting
            | Step::ClearDemotion
            | Step::Converge
            | Step::Prove
            | Step::RestoreDns
            | Step::RestoreHolds
    };
}

/// The steps that `failover --to` adds before the promotion. It never drains, so a change that the brake has stopped stays out.
pub const REWIND_STEPS: [Step; 5] =
    [Step::MarkPrimaryDemoted, Step::StopWriters, Step::StopReplication, Step::SaveNewer, Step::Rewind];

impl Command {
    /// Whether the command promotes a standby. The other commands make a cluster the standby.
    pub fn is_switch(self) -> bool {
        matches!(self, Command::Switchover | Command::Failover)
    }

    /// The step that changes the roles. A resumed switch may not change the plan up to this step.
    pub fn role_change_step(self) -> Step {
        match self {
            Command::Switchover | Command::Failover => Step::Promote,
            Command::Rejoin | Command::Discard | Command::Undo => Step::TakeRole,
        }
    }

    /// The steps, in order. The role changes before the domain does.
    pub fn steps(self) -> &'static [Step] {
        use Step::*;
        match self {
            Command::Switchover => &[
                Preflight,
                RestartFirst,
                MarkPrimaryDemoted,
                StopWriters,
                Drain,
                Compare,
                Promote,
                Activate,
                ClientPort,
                DnsSwitch,
                DnsVerify,
                DnsInside,
                RestartServices,
                Start,
            ],
            // Users are waiting, so no restart precedes the DNS switch.
            Command::Failover => {
                &[Preflight, Promote, Activate, ClientPort, DnsSwitch, DnsVerify, DnsInside, RestartServices, Start]
            }
            Command::Rejoin => &[FindDivergence, Save, TakeRole, Converge, Prove],
            Command::Discard => &[StopWriters, Save, ReturnToWaiting, TakeRole, ClearDemotion, Converge, Prove],
            // Programs can take minutes to stop, and users must not wait for that.
            Command::Undo => &[Save, ClearDemotion, TakeRole, RestoreDns, RestoreHolds],
        }
    }
}

impl Step {
    /// The later step that relies on the result of `self`, which can become stale. Every attempt repeats `self` until the
    /// returned step is finished.
    pub fn prepares(self, command: Command) -> Option<Step> {
        use Step::*;
        match self {
            Preflight | Repair | StopWriters | Drain | Compare | Rewind | FindDivergence | Save | ReturnToWaiting => {
                Some(command.role_change_step())
            }
            Converge => Some(Prove),
            RestoreDns => Some(RestoreHolds),
            RestartFirst | MarkPrimaryDemoted | StopReplication | SaveNewer | Promote | Activate | ClientPort => None,
            DnsSwitch | DnsVerify | DnsInside | RestartServices | Start => None,
            TakeRole | ClearDemotion | Prove | RestoreHolds => None,
        }
    }
}
