//! Decides about the writers that an idle etcd does not rule out: pods with volumes, and the holders of locks.

use std::fmt;

use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_model::findings::{Check, WarningId};
use etcd_sync_model::journal::{PodOwner, VolumePods};
use etcd_sync_pair::preflight::is_reviewed;

use crate::kubernetes::volumes::plan::stop_instructions;
use crate::output::Stop;
use crate::output::site::Site;

/// Programs that may still run on the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunningWriters {
    /// Pods with volumes that the standby will activate.
    Pods(VolumePods),
    Locks(Locks),
}

/// The keys whose leases are not known to be abandoned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locks {
    pub keys: LeasedKeys,
    /// One of the leases has had a renewal just now. Otherwise, all last too long to wait for an overdue renewal.
    pub is_renewed: bool,
}

/// Whether the standby may be promoted beside some writers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clearance {
    /// There are none, or `--accept` names their check.
    Given,
    /// The operator must confirm that they are stopped.
    Ask,
    Refused,
}

/// The refusal to promote beside writers of the primary.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct WritersRefusal {
    pub writers: RunningWriters,
    pub primary: Site,
}

/// Removes the pods that `--reviewed` names.
pub fn unreviewed(mut pods: VolumePods, reviewed: &[String]) -> VolumePods {
    let is_open = |warning| !is_reviewed(reviewed, Check::Volumes, &warning);
    pods.pods.retain(|pod| is_open(WarningId::PrimaryPods.about(&[pod])));
    pods.incomplete &=
        is_open(WarningId::PrimaryPods.about(&[])) && is_open(WarningId::PodsUnknown.about(&[&"primary"]));
    pods
}

impl RunningWriters {
    /// The pods that an unattended run would find again. `--stop-writers-command` may delete the others, but a DaemonSet
    /// replaces its pods on a cordoned node.
    pub fn lasting_pods(mut pods: VolumePods, has_stop_command: bool) -> RunningWriters {
        pods.pods.retain(|pod| !has_stop_command || pod.owner == PodOwner::DaemonSet);
        RunningWriters::Pods(pods)
    }

    /// `accepted` is the value of `--accept`. `--yes` makes a run unattended, and accepts nothing.
    pub fn clearance(&self, accepted: &[String], is_unattended: bool) -> Clearance {
        let (check, is_empty, is_running) = match self {
            RunningWriters::Pods(pods) => (Check::Volumes, pods.is_empty(), false),
            RunningWriters::Locks(locks) => (Check::Locks, locks.keys.is_empty(), locks.is_renewed),
        };
        if is_empty || check.is_in(accepted) {
            Clearance::Given
        } else if is_unattended || is_running {
            Clearance::Refused
        } else {
            Clearance::Ask
        }
    }
}

impl WritersRefusal {
    /// The commands to which the refusal refers. They are separate, because a message is wrapped.
    pub fn instructions(&self) -> String {
        match &self.writers {
            RunningWriters::Pods(pods) => stop_instructions(pods, &self.primary),
            RunningWriters::Locks(_) => String::new(),
        }
    }

    /// Stops a decision, and adds the commands to its `text`.
    pub fn stop(&self, text: &mut Vec<String>) -> Result<(), Stop> {
        text.push(self.instructions());
        Stop::refuse(self.clone())
    }
}

impl fmt::Display for WritersRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let primary = self.primary.or("the primary");
        match &self.writers {
            RunningWriters::Pods(pods) => write!(
                f,
                "pods of {primary} may write to volumes that the standby would take over: {pods}. Stop them as shown \
                 above, while its API servers run, and run this command again. If they share no storage with the \
                 standby, or you stop them on their nodes, pass --reviewed volumes:primary-pods[:NAMESPACE]. To accept \
                 the risk, pass --accept volumes"
            ),
            RunningWriters::Locks(Locks { keys, is_renewed }) => {
                let (verb, remedy) = match is_renewed {
                    true => ("still renews", "Stop it"),
                    false => ("may still hold", "Stop it, delete the keys"),
                };
                write!(
                    f,
                    "an application {verb} the leases of these keys on {primary}: {keys}. {remedy}, and run this \
                     command again. If they are not locks, pass --reviewed locks[:KEY]. To accept the risk, pass \
                     --accept locks"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use etcd_sync_model::journal::Pod;

    use super::*;

    fn pods(owner: PodOwner) -> VolumePods {
        let pod = Pod { namespace: "shop".into(), name: "db".into(), node: "n1".into(), owner, started: true };
        VolumePods { pods: vec![pod], ..VolumePods::default() }
    }

    fn locks(is_renewed: bool) -> RunningWriters {
        RunningWriters::Locks(Locks { keys: LeasedKeys::of([&"/lock".into()]), is_renewed })
    }

    #[test]
    fn only_the_flag_that_a_refusal_names_accepts_its_writers() {
        for (writers, check, attended) in [
            (RunningWriters::Pods(pods(PodOwner::Workload)), Check::Volumes, Clearance::Ask),
            (RunningWriters::Pods(VolumePods::unknown()), Check::Volumes, Clearance::Ask),
            (locks(false), Check::Locks, Clearance::Ask),
            (locks(true), Check::Locks, Clearance::Refused),
        ] {
            let others = Check::ALL.iter().filter(|other| **other != check).map(|other| other.name().to_owned());
            let others = Vec::from_iter(others);
            assert_eq!(writers.clearance(&others, true), Clearance::Refused);
            assert_eq!(writers.clearance(&others, false), attended);
            assert_eq!(writers.clearance(&[check.name().to_owned()], true), Clearance::Given);
            let refusal = WritersRefusal { writers, primary: Site::default() }.to_string();
            assert!(refusal.ends_with(&format!("--accept {}", check.name())), "{refusal}");
        }
    }

    #[test]
    fn unattended_run_starts_only_if_its_command_can_stop_the_pods() {
        let starts = |pods, has_command| {
            RunningWriters::lasting_pods(pods, has_command).clearance(&[], true) == Clearance::Given
        };
        assert!(starts(VolumePods::default(), false) && starts(pods(PodOwner::Workload), true));
        assert!(!starts(pods(PodOwner::Workload), false));
        assert!(!starts(pods(PodOwner::DaemonSet), true) && !starts(VolumePods::unknown(), true));
    }

    #[test]
    fn review_covers_only_the_pods_that_it_names() {
        let remains = |pods, entry: &str| !unreviewed(pods, &[entry.to_owned()]).is_empty();
        assert!(!remains(pods(PodOwner::DaemonSet), "volumes:primary-pods:shop"));
        assert!(remains(pods(PodOwner::DaemonSet), "volumes:primary-pods:other"));
        assert!(remains(VolumePods::unknown(), "volumes:primary-pods:shop"));
        assert!(!remains(VolumePods::unknown(), "volumes:primary-pods"));
    }
}
