//! Reads the few fields of workloads, pods and events that show whether they run.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::pod_block;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{header, pod};
use etcd_sync_core::scope::content;

use super::{Cause, Problem};
use crate::fields::{Fields, Path};

const REPLICAS: Path = Path("/spec/replicas", &[2, 1]);
const SCHEDULED_NODES: Path = Path("/status/desiredNumberScheduled", &[3, 3]);
const TEMPLATE_LABELS: &str = "/spec/template/metadata/labels";
const REPLICA_CONDITIONS: Path = Path("/status/conditions", &[3, 6]);
const REPLICA_CONDITION_MESSAGE: Path = Path("/message", &[5]);

const NODE_NAME: Path = Path("/spec/nodeName", &[2, 10]);
const PHASE: Path = Path("/status/phase", &[3, 1]);
const POD_CONDITIONS: Path = Path("/status/conditions", &[3, 2]);
const CONDITION_TYPE: Path = Path("/type", &[1]);
const CONDITION_STATUS: Path = Path("/status", &[2]);
const CONDITION_MESSAGE: Path = Path("/message", &[6]);
const CONTAINERS: [Path; 2] =
    [Path("/status/initContainerStatuses", &[3, 10]), Path("/status/containerStatuses", &[3, 8])];
const WAITING_REASON: Path = Path("/state/waiting/reason", &[2, 1, 1]);
const WAITING_MESSAGE: Path = Path("/state/waiting/message", &[2, 1, 2]);
const EXIT_CODE: Path = Path("/state/terminated/exitCode", &[2, 3, 1]);
const IMAGE: Path = Path("/image", &[6]);

const EVENT_SUBJECT: Path = Path("/involvedObject/uid", &[2, 4]);
const EVENT_REASON: Path = Path("/reason", &[3]);
const EVENT_MESSAGE: Path = Path("/message", &[4]);

/// The length of a message in a report, in characters.
const MESSAGE_LENGTH_MAX: usize = 400;

/// A Deployment, or a controller of pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workload {
    pub key: Bytes,
    pub kind: String,
    pub namespace: String,
    pub uid: String,
    /// The UID of the Deployment that owns this ReplicaSet.
    pub deployment: Option<String>,
    /// The number of pods that it should have. For a Job, at most 1.
    pub wanted: u64,
    /// The number of ready pods according to the status of a Deployment, StatefulSet or DaemonSet.
    pub reported_ready: u64,
    /// The labels of its pods.
    pub labels: Vec<(String, String)>,
    /// The reason why a pod was refused, according to its status. Empty if that was the pod block.
    pub refusal: String,
    /// Its namespace exists only in this cluster, so it is no part of a recovery.
    pub is_own: bool,
}

/// A pod that has a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    pub key: Bytes,
    pub uid: String,
    /// The UID of its controller.
    pub controller: String,
    pub state: PodState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodState {
    Ready,
    Finished,
    /// The pod is being deleted.
    Stopping,
    NotReady(Cause, String),
}

impl Workload {
    /// Returns `None` if the value cannot be read, or the object is being deleted.
    pub fn decode(keyring: &Keyring, stored: &KeyValue) -> Option<Workload> {
        let plain = keyring.decrypt(&stored.key, &stored.value).ok()?;
        let header = header(&plain).ok().filter(|header| !header.deleting)?;
        let object = Fields::of_plain(&plain)?;
        let number = |path| object.number(path).unwrap_or(0);
        let mut workload = Workload {
            key: Bytes::copy_from_slice(&stored.key),
            deployment: header.owners.iter().find(|owner| owner.kind == "Deployment").map(|owner| owner.uid.clone()),
            wanted: number(REPLICAS),
            labels: object.entries(Path(TEMPLATE_LABELS, &[2, 3, 1, 11])),
            ..Workload::default()
        };
        match header.kind.as_str() {
            "Deployment" => workload.reported_ready = number(Path("/status/readyReplicas", &[3, 7])),
            "StatefulSet" => workload.reported_ready = number(Path("/status/readyReplicas", &[3, 3])),
            "DaemonSet" => {
                workload.wanted = number(SCHEDULED_NODES);
                workload.reported_ready = number(Path("/status/numberReady", &[3, 4]));
                workload.labels = object.entries(Path(TEMPLATE_LABELS, &[2, 2, 1, 11]));
            }
            "Job" => workload.wanted = pod::wants_pods(&header, &plain).into(),
            // The only condition of a ReplicaSet or a ReplicationController is ReplicaFailure.
            _ => {
                let failure = object.all(REPLICA_CONDITIONS).pop();
                workload.refusal = refusal(&failure.map(|one| one.text(REPLICA_CONDITION_MESSAGE)).unwrap_or_default());
            }
        }
        workload.deployment = workload.deployment.filter(|_| header.kind == "ReplicaSet");
        Some(Workload { kind: header.kind, namespace: header.namespace, uid: header.uid, ..workload })
    }

    /// The kind, the namespace and the name.
    pub fn title(&self) -> String {
        format!("{} {}", one_line(&self.kind), namespaced_name(&self.key))
    }
}

impl Pod {
    pub fn decode(keyring: &Keyring, stored: &KeyValue) -> Option<Pod> {
        let header = content::header(keyring, stored)?;
        let controller = header.owners.into_iter().find(|owner| owner.controller)?.uid;
        let state = if header.deleting { PodState::Stopping } else { PodState::of(&Fields::of(keyring, stored)?) };
        Some(Pod { key: Bytes::copy_from_slice(&stored.key), uid: header.uid, controller, state })
    }

    pub fn is_ready(&self) -> bool {
        self.state == PodState::Ready
    }

    pub(super) fn problem(&self) -> Option<(Cause, &str)> {
        match &self.state {
            PodState::NotReady(cause, message) => Some((*cause, message)),
            PodState::Stopping => Some((Cause::Starting, "an older pod is stopping")),
            PodState::Ready | PodState::Finished => None,
        }
    }
}

impl PodState {
    fn of(pod: &Fields) -> PodState {
        let conditions = pod.all(POD_CONDITIONS);
        let condition = |name: &str| conditions.iter().find(|condition| condition.text(CONDITION_TYPE) == name);
        if matches!(pod.text(PHASE).as_str(), "Succeeded" | "Failed") {
            return PodState::Finished;
        }
        if condition("Ready").is_some_and(|ready| ready.text(CONDITION_STATUS) == "True") {
            return PodState::Ready;
        }
        if pod.text(NODE_NAME).is_empty() {
            let message = condition("PodScheduled").map(|found| found.text(CONDITION_MESSAGE)).unwrap_or_default();
            let is_volume = message.to_lowercase().contains("volume");
            let reasons = message.split(" preemption: ").next().unwrap_or_default();
            return PodState::NotReady(if is_volume { Cause::Volume } else { Cause::Unschedulable }, one_line(reasons));
        }
        let containers = CONTAINERS.into_iter().flat_map(|path| pod.all(path));
        let (cause, message) = containers.map(|container| problem_of(&container)).min().unzip();
        PodState::NotReady(cause.unwrap_or(Cause::Starting), one_line(&message.unwrap_or_default()))
    }
}

impl Problem {
    /// Whether an event may give a more specific cause.
    pub fn needs_events(&self) -> bool {
        matches!(self.cause, Cause::NoPod | Cause::Starting)
    }

    /// Takes the cause from the newest of these events that has one.
    pub fn add_events(&mut self, keyring: &Keyring, mut events: Vec<KeyValue>) {
        events.sort_by_key(|event| event.mod_revision);
        let events = events.iter().filter_map(|event| Fields::of(keyring, event));
        for event in events.filter(|event| event.text(EVENT_SUBJECT) == self.subject.1) {
            let message = event.text(EVENT_MESSAGE);
            let (cause, message) = match event.text(EVENT_REASON).as_str() {
                "FailedCreate" => (Cause::Refused, refusal(&message)),
                "FailedMount" | "FailedAttachVolume" => (Cause::Volume, one_line(&message)),
                _ => continue,
            };
            if !message.is_empty() {
                self.cause = cause;
                self.message = message;
            }
        }
    }
}

/// The cause in the status of one container. The reasons are those of the kubelet.
fn problem_of(container: &Fields) -> (Cause, String) {
    match container.text(WAITING_REASON).as_str() {
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => {
            (Cause::Image, format!("cannot pull {}", container.text(IMAGE)))
        }
        "CreateContainerConfigError" | "CreateContainerError" => (Cause::Crashing, container.text(WAITING_MESSAGE)),
        "CrashLoopBackOff" | "RunContainerError" => (Cause::Crashing, String::new()),
        _ if container.number(EXIT_CODE).is_some_and(|code| code != 0) => (Cause::Crashing, String::new()),
        _ => (Cause::Starting, String::new()),
    }
}

/// The API server's reason in a controller's message, without the pod's name. Empty if the pod block has refused.
fn refusal(message: &str) -> String {
    if message.contains(pod_block::NAME) {
        return String::new();
    }
    let introductions = ["Error creating: ", " failed error: ", " is forbidden: "];
    let reason = introductions.iter().fold(message, |rest, start| rest.split_once(start).map_or(rest, |(_, end)| end));
    one_line(reason)
}

/// Shortens a text from the cluster, and keeps it from controlling the terminal.
fn one_line(text: &str) -> String {
    text.trim().chars().take(MESSAGE_LENGTH_MAX).map(|one| if one.is_control() { ' ' } else { one }).collect()
}
