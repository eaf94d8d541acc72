//! The commands and their steps.

use etcd_sync_core::named_enum;
use serde::{Deserialize, Serialize};

named_enum! {
    /// A command whose runs are journaled.
    ///
    /// The names are those on the command line.
    #[derive(Deserialize)]
    Command::name {
        Switchover = "switchover",
        Failover = "failover",
        /// The old primary becomes the standby.
        Rejoin = "rejoin",
        /// The promoted cluster drops its own writes and becomes the standby again.
        Discard = "discard",
        /// Like a discard, but from the history since the promotion, and without a copy of its own.
        Undo = "undo",
    }
}

/// One step of a run. Every step is idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    Preflight,
    /// Restores the keys that other clients deleted on the standby. A failover has it only if there are any.
    Repair,
    /// Restarts Elasticsearch while the primary still serves.
    RestartFirst,
    MarkPrimaryDemoted,
    /// Waits until the cluster receives no more writes.
    StopWriters,
    /// Waits until the standby has caught up.
    Drain,
    Compare,
    /// Blocks the link's synchronizers, before a rewind.
    StopReplication,
    /// Saves the values that the rewind removes.
    SaveNewer,
    /// Returns the standby to an earlier revision of the primary.
    Rewind,
    /// The standby's role becomes primary.
    Promote,
    /// Activates the waiting objects, such as volumes and unbound claims.
    Activate,
    /// Checks whether the old primary's etcd can still be reached.
    ClientPort,
    /// Points the domain at the new primary.
    DnsSwitch,
    /// Waits until all name servers return the new addresses.
    DnsVerify,
    /// Waits until pods inside the cluster resolve the new addresses.
    DnsInside,
    /// Restarts the services that cache old state.
    RestartServices,
    /// Starts the backends of the webhooks and then all other pods, and waits until the workloads are ready.
    Start,
    /// Finds the writes that only the old primary has.
    FindDivergence,
    /// Saves the values that will be deleted or replaced to a file.
    Save,
    /// The old primary's role becomes standby.
    TakeRole,
    /// Makes the volumes and deferred objects of a discarded cluster wait again.
    ReturnToWaiting,
    /// Clears the demotion mark of the cluster that stays the primary.
    ClearDemotion,
    /// Copies the differences from the primary.
    Converge,
    /// Compares all keys and values after the copy.
    Prove,
    /// Points the domain back at the old primary.
    RestoreDns,
    /// Restores the guards of a standby, and waits until its programs have stopped.
    RestoreHolds,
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

/// Whether a later attempt repeats a finished step, because its result can become stale.
enum Repeat {
    Never,
    UntilRoleChange,
    Until(Step),
}

impl Step {
    /// The name in reports and in JSON.
    pub fn name(self) -> &'static str {
        self.definition().0
    }

    /// The later step that relies on the result of `self`. Every attempt repeats `self` until the returned step is
    /// finished.
    pub fn prepares(self, command: Command) -> Option<Step> {
        match self.definition().1 {
            Repeat::Never => None,
            Repeat::UntilRoleChange => Some(command.role_change_step()),
            Repeat::Until(step) => Some(step),
        }
    }

    fn definition(self) -> (&'static str, Repeat) {
        match self {
            Step::Preflight => ("preflight", Repeat::UntilRoleChange),
            Step::Repair => ("repair", Repeat::UntilRoleChange),
            Step::RestartFirst => ("restart-first", Repeat::Never),
            Step::MarkPrimaryDemoted => ("mark-primary-demoted", Repeat::Never),
            Step::StopWriters => ("stop-writers", Repeat::UntilRoleChange),
            Step::Drain => ("drain", Repeat::UntilRoleChange),
            Step::Compare => ("compare", Repeat::UntilRoleChange),
            Step::StopReplication => ("stop-replication", Repeat::Never),
            Step::SaveNewer => ("save-newer", Repeat::Never),
            Step::Rewind => ("rewind", Repeat::UntilRoleChange),
            Step::Promote => ("promote", Repeat::Never),
            Step::Activate => ("activate", Repeat::Never),
            Step::ClientPort => ("client-port", Repeat::Never),
            Step::DnsSwitch => ("dns-switch", Repeat::Never),
            Step::DnsVerify => ("dns-verify", Repeat::Never),
            Step::DnsInside => ("dns-inside", Repeat::Never),
            Step::RestartServices => ("restart-services", Repeat::Never),
            Step::Start => ("start", Repeat::Never),
            Step::FindDivergence => ("find-divergence", Repeat::UntilRoleChange),
            Step::Save => ("save", Repeat::UntilRoleChange),
            Step::TakeRole => ("take-role", Repeat::Never),
            Step::ReturnToWaiting => ("return-to-waiting", Repeat::UntilRoleChange),
            Step::ClearDemotion => ("clear-demotion", Repeat::Never),
            Step::Converge => ("converge", Repeat::Until(Step::Prove)),
            Step::Prove => ("prove", Repeat::Never),
            Step::RestoreDns => ("restore-dns", Repeat::Until(Step::RestoreHolds)),
            Step::RestoreHolds => ("restore-holds", Repeat::Never),
        }
    }
}
