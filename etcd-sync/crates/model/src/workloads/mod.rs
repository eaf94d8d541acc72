//! Decides whether the workloads of a cluster run, and why not. Only pods count, because a copy has the primary's status.

mod objects;
pub mod on_primary;
mod report;
#[cfg(test)]
mod tests;
pub mod waking;

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use etcd_sync_core::named_enum;

pub use self::objects::{Pod, PodState, Workload};
pub use self::report::{Group, WorkloadReport};

named_enum! {
    /// The reason why a workload is not ready, most specific first. The names appear in JSON.
    Cause::name {
        /// The API server refuses its pods.
        Refused = "refused",
        Image = "image",
        Volume = "volume",
        Unschedulable = "unschedulable",
        Crashing = "crashing",
        /// Its controller has not created a pod, and gives no reason.
        NoPod = "no-pod",
        Starting = "starting",
    }
}

/// A workload that is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The workload's kind, namespace and name.
    pub workload: String,
    pub uid: String,
    /// The number of its ready pods.
    pub ready: u64,
    pub cause: Cause,
    /// Kubernetes' own words, without the names of single pods. May be empty.
    pub message: String,
    /// The key and the UID of the pod or controller whose events may say more.
    pub subject: (Bytes, String),
}

/// The workloads and pods of a cluster at one moment.
#[derive(Clone, Debug, Default)]
pub struct Workloads {
    all: Vec<Workload>,
    /// The pods, by the UID of their controller.
    pods: HashMap<String, Vec<Pod>>,
    /// The positions of the ReplicaSets in `all`, by the UID of their Deployment.
    replica_sets: HashMap<String, Vec<usize>>,
}

impl Workloads {
    pub fn new(all: Vec<Workload>, pods: impl IntoIterator<Item = Pod>) -> Workloads {
        let mut found = Workloads { all, ..Workloads::default() };
        for pod in pods {
            found.pods.entry(pod.controller.clone()).or_default().push(pod);
        }
        for (index, workload) in found.all.iter().enumerate() {
            if let Some(deployment) = &workload.deployment {
                found.replica_sets.entry(deployment.clone()).or_default().push(index);
            }
        }
        found
    }

    /// The workloads that should be ready. A ReplicaSet counts as its Deployment, and a Job is never ready.
    pub fn wanted(&self) -> impl Iterator<Item = &Workload> {
        self.all.iter().filter(|one| one.wanted > 0 && one.deployment.is_none() && one.kind != "Job" && !one.is_own)
    }

    /// The controllers that should create a pod now, by UID.
    pub fn lacking_pods(&self) -> BTreeMap<String, &Workload> {
        let lacking = self.all.iter().filter(|workload| self.lacks_pods(workload));
        lacking.map(|workload| (workload.uid.clone(), workload)).collect()
    }

    /// The wanted workloads that are not ready.
    pub fn problems(&self) -> Vec<Problem> {
        self.wanted().filter_map(|workload| self.problem(workload)).collect()
    }

    /// The numbers of pods by their cause, or `None` if they are ready. They change while a start makes progress.
    pub fn pod_counts(&self) -> BTreeMap<Option<Cause>, usize> {
        let mut counts = BTreeMap::new();
        for pod in self.pods.values().flatten().filter(|pod| pod.state != PodState::Finished) {
            *counts.entry(pod.problem().map(|(cause, _)| cause)).or_default() += 1;
        }
        counts
    }

    /// Whether these causes usually remain until someone acts. A pod that is stopping may still free its quota or its node.
    pub fn is_stuck(&self, causes: impl IntoIterator<Item = Cause>, has_autoscaler: bool) -> bool {
        let is_lasting = |cause| match cause {
            Cause::Refused | Cause::Image | Cause::NoPod => true,
            Cause::Unschedulable => !has_autoscaler,
            Cause::Volume | Cause::Crashing | Cause::Starting => false,
        };
        causes.into_iter().all(is_lasting) && self.pods.values().flatten().all(|pod| pod.state != PodState::Stopping)
    }

    /// The pods that exist, and are not ready.
    pub fn unready_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.values().flatten().filter(|pod| pod.problem().is_some())
    }

    /// A Deployment's ReplicaSets, or else the workload itself.
    fn controllers<'a>(&'a self, workload: &'a Workload) -> Vec<&'a Workload> {
        match self.replica_sets.get(&workload.uid) {
            Some(positions) => positions.iter().map(|&index| &self.all[index]).collect(),
            None => vec![workload],
        }
    }

    /// The pods that keep a controller from creating others.
    fn pods_of(&self, controller: &Workload) -> impl Iterator<Item = &Pod> {
        self.pods.get(&controller.uid).into_iter().flatten().filter(|pod| match pod.state {
            PodState::Finished => controller.kind == "Job",
            PodState::Stopping => matches!(controller.kind.as_str(), "StatefulSet" | "DaemonSet"),
            PodState::Ready | PodState::NotReady(..) => true,
        })
    }

    fn lacks_pods(&self, controller: &Workload) -> bool {
        // By default, a StatefulSet creates its next pod only after the earlier ones are ready.
        let is_waiting = || controller.kind == "StatefulSet" && self.pods_of(controller).any(|pod| !pod.is_ready());
        controller.kind != "Deployment"
            && (self.pods_of(controller).count() as u64) < controller.wanted
            && !is_waiting()
    }

    fn problem(&self, workload: &Workload) -> Option<Problem> {
        let controllers = self.controllers(workload);
        let pods = || controllers.iter().flat_map(|controller| self.pods_of(controller));
        let ready = pods().filter(|pod| pod.is_ready()).count() as u64;
        if ready >= workload.wanted {
            return None;
        }
        let of_pods = pods().filter_map(|pod| {
            let (cause, message) = pod.problem()?;
            Some((cause, message, &pod.key, &pod.uid))
        });
        let of_controllers = controllers.iter().filter(|one| self.lacks_pods(one)).map(|one| {
            let cause = if one.refusal.is_empty() { Cause::NoPod } else { Cause::Refused };
            (cause, one.refusal.as_str(), &one.key, &one.uid)
        });
        let (cause, message, key, uid) =
            of_pods.chain(of_controllers).min().unwrap_or((Cause::NoPod, "", &workload.key, &workload.uid));
        Some(Problem {
            workload: workload.title(),
            uid: workload.uid.clone(),
            ready,
            cause,
            message: message.to_owned(),
            subject: (key.clone(), uid.clone()),
        })
    }
}
