//! The reasons why a standby that follows its primary could still not take over, or harms production.

use etcd_sync_core::link::holds::{HOLDS_MAX, HoldFault};

/// A fault of a standby that a comparison of the keys cannot show. The most urgent one comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defect {
    /// The primary has had an API server, and none uses the standby's etcd.
    NoApiServer,
    /// No change of some resource is applied, because the standby cannot decrypt one of its values.
    Undecryptable,
    /// The standby's API server cannot read some of the copies.
    Unreadable,
    /// The objects of some kind are skipped, because the standby does not serve their version.
    SkippedKinds,
    /// An earlier release has set the guards, and no synchronizer has completed them.
    IncompleteGuards,
    /// A pod runs in spite of the pod block.
    BlockedPods,
    HoldsFailing,
    TooManyHolds,
    /// An API server stores a resource in another etcd, and the operator has not excluded it.
    StoredElsewhere,
    /// The primary has applications in the namespace `default`, which the operator has neither included nor excluded.
    DefaultNamespace,
    /// The standby has compacted history that no synchronizer has checked for deletions by other clients.
    HistoryGap,
}

impl Defect {
    /// A few words, to follow "Not protected:".
    pub fn title(self) -> &'static str {
        match self {
            Defect::NoApiServer => "no API server runs on the standby",
            Defect::Undecryptable => "the standby cannot decrypt a resource",
            Defect::Unreadable => "the standby's API server cannot read a resource",
            Defect::SkippedKinds => "the standby lacks the objects of a paused kind",
            Defect::IncompleteGuards => "the standby lacks some of its guards",
            Defect::BlockedPods => "a copied program runs on the standby",
            Defect::HoldsFailing => "the standby's controllers cannot be held",
            Defect::TooManyHolds => "some of the standby's controllers are not held",
            Defect::StoredElsewhere => "a resource is stored in another etcd",
            Defect::DefaultNamespace => "applications in the namespace default are not copied",
            Defect::HistoryGap => "a failover would need --accept-unchecked",
        }
    }

    /// The defect and its consequence, as a clause about the cluster `standby`.
    pub fn evidence(self, standby: &str) -> String {
        match self {
            Defect::NoApiServer => {
                format!("no API server of {standby} renews its lease, so nothing would serve after a switch")
            }
            Defect::Undecryptable => format!("{standby} gets no changes of a resource that it cannot decrypt"),
            Defect::Unreadable => format!("the API server of {standby} cannot read some of the copies"),
            Defect::SkippedKinds => format!("{standby} gets no objects of a kind whose version it does not serve"),
            Defect::IncompleteGuards => {
                format!("{standby} has only the guards of an earlier release, so copied programs can act on production")
            }
            Defect::BlockedPods => {
                format!("pods run on {standby} in spite of the pod block, and can act on production")
            }
            Defect::HoldsFailing => {
                format!("the holds on {standby} cannot be set or renewed, so its controllers can act on production")
            }
            Defect::TooManyHolds => {
                format!("{standby} can hold only {HOLDS_MAX} Leases, so its other controllers can act on production")
            }
            Defect::StoredElsewhere => {
                format!("{standby} lacks the copies or guards of a resource in --etcd-servers-overrides")
            }
            Defect::DefaultNamespace => {
                format!("{standby} gets no workloads, claims or custom resources of the namespace default")
            }
            Defect::HistoryGap => format!("it is not known whether other clients have deleted keys on {standby}"),
        }
    }

    /// The remedy, as sentences without the last full stop.
    pub fn remedy(self, primary: &str, standby: &str) -> String {
        match self {
            Defect::NoApiServer => format!("Start the API servers of {standby}"),
            Defect::Undecryptable => format!("Give {standby} the primary's encryption keys"),
            Defect::Unreadable => {
                format!("Give the API servers of {standby} the primary's encryption configuration, and restart them")
            }
            Defect::SkippedKinds => format!("Upgrade {standby}. `etcd-sync status` lists the kinds"),
            Defect::IncompleteGuards => format!("Upgrade the synchronizer that writes to {standby}"),
            Defect::BlockedPods => {
                format!(
                    "Delete these pods on {standby}, or add their namespaces to --run-namespace. `etcd-sync preflight` names them"
                )
            }
            Defect::HoldsFailing => format!("Fix the cause in the log of the synchronizer that writes to {standby}"),
            Defect::TooManyHolds => {
                format!("Delete unused Leases on {primary}, or name those that are no elections with --run-controller")
            }
            Defect::StoredElsewhere => format!(
                "Move the resource to the main etcd. `etcd-sync preflight` names it. Except for Pods and Leases, the \
                 synchronizer that writes to {standby} can accept the loss with the rule `exclude RESOURCE`"
            ),
            Defect::DefaultNamespace => format!(
                "Give the synchronizer that writes to {standby} --include-namespace default, or accept the loss with \
                 --exclude-namespace default. `etcd-sync preflight` names the objects"
            ),
            Defect::HistoryGap => format!("Wait until the synchronizer has checked the keys of {standby} again"),
        }
    }
}

impl From<HoldFault> for Defect {
    fn from(fault: HoldFault) -> Defect {
        match fault {
            HoldFault::Failing => Defect::HoldsFailing,
            HoldFault::TooMany => Defect::TooManyHolds,
        }
    }
}
