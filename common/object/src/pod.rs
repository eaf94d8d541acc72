//! Reads and changes the fields that decide whether a Pod runs, and whether a workload wants one.
//!
//! Tags are those of k8s.io/api v0.36.3, `core/v1`, `apps/v1` and `batch/v1`.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use crate::stored::Object;
use crate::wire::{Message, edit_at, fields};
use crate::{Header, PROTOBUF, header};

/// The default of `spec.terminationGracePeriodSeconds`.
const GRACE_SECONDS_DEFAULT: u64 = 30;

/// The header of a Pod, and the state of its containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    pub header: Header,
    /// Empty until the Pod is scheduled.
    pub node: String,
    /// The time that its containers get to end.
    pub grace_seconds: u64,
    /// All its containers have ended for good.
    pub is_finished: bool,
}

impl Pod {
    /// Decodes a decrypted value. Returns `None` unless it is a Pod.
    pub fn decode(plain: &[u8]) -> Option<Pod> {
        let header = header(plain).ok().filter(|header| header.kind == "Pod")?;
        let object = Object::of(plain)?;
        Some(Pod {
            header,
            node: object.text(&[2, 10], "/spec/nodeName"),
            grace_seconds: object
                .number(&[2], 4, "/spec/terminationGracePeriodSeconds")
                .unwrap_or(GRACE_SECONDS_DEFAULT),
            is_finished: matches!(object.text(&[3, 1], "/status/phase").as_str(), "Succeeded" | "Failed"),
        })
    }
}

/// Marks a decrypted Pod for a graceful deletion, as an API server does. Its kubelet then ends the containers, and
/// removes the Pod.
pub fn mark_for_deletion(plain: &[u8], now_seconds: u64, grace_seconds: u64) -> Option<Vec<u8>> {
    let deadline = now_seconds.saturating_add(grace_seconds);
    match Object::of(plain)? {
        Object::Protobuf(_) => {
            let time = Message::default().number(1, deadline).number(2, 0);
            let mark = Message::default().bytes(9, time).number(10, grace_seconds);
            // The envelope has the object in its field 2, and the object has its metadata in field 1.
            let envelope = edit_at(&plain[PROTOBUF.len()..], &[2, 1], |metadata| [metadata, mark.as_ref()].concat())?;
            Some([PROTOBUF, &envelope].concat())
        }
        Object::Document(mut pod) => {
            let deadline = humantime::format_rfc3339_seconds(UNIX_EPOCH.checked_add(Duration::from_secs(deadline))?);
            let metadata = pod.get_mut("metadata")?.as_object_mut()?;
            metadata.insert("deletionTimestamp".to_owned(), json!(deadline.to_string()));
            metadata.insert("deletionGracePeriodSeconds".to_owned(), json!(grace_seconds));
            serde_json::to_vec(&pod).ok()
        }
    }
}

/// Whether a ReplicaSet, ReplicationController, StatefulSet, DaemonSet or Job should have at least one pod.
pub fn wants_pods(header: &Header, plain: &[u8]) -> bool {
    let Some(object) = Object::of(plain).filter(|_| !header.deleting) else { return false };
    match header.kind.as_str() {
        // A Job that is suspended, complete or failed has a condition.
        "Job" => !object.has(&[3, 1], "/status/conditions/0"),
        "DaemonSet" => object.number(&[3], 3, "/status/desiredNumberScheduled").is_some_and(|nodes| nodes > 0),
        _ => object.number(&[2], 1, "/spec/replicas").is_some_and(|replicas| replicas > 0),
    }
}

/// Removes the conditions of a decrypted ReplicaSet or ReplicationController in protobuf. Its controller keeps the first
/// refusal of a pod there, and reports a later one only if there is none.
pub fn without_refusal(plain: &[u8]) -> Option<Vec<u8>> {
    const CONDITIONS: u32 = 6;
    header(plain).ok().filter(|header| matches!(header.kind.as_str(), "ReplicaSet" | "ReplicationController"))?;
    let without_conditions = |status: &[u8]| {
        let others = fields(status).map_while(Result::ok).filter(|(tag, _)| *tag != CONDITIONS);
        // All other fields of the status are numbers.
        let numbers = others.filter_map(|(tag, field)| Some((tag, field.number().ok()?)));
        numbers.fold(Message::default(), |message, (tag, number)| message.number(tag, number)).as_ref().to_vec()
    };
    Some([PROTOBUF, &edit_at(plain.strip_prefix(PROTOBUF)?, &[2, 3], without_conditions)?].concat())
}

/// The `metadata.generation` of any object, or 0. An API server raises it with every change of the spec.
pub fn generation(plain: &[u8]) -> u64 {
    Object::of(plain).and_then(|object| object.number(&[1], 7, "/metadata/generation")).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protobuf(kind: &str, spec: Message, status: Message) -> Vec<u8> {
        let metadata = Message::default().bytes(1, "web").number(7, 3);
        let object = Message::default().bytes(1, metadata).bytes(2, spec).bytes(3, status);
        let envelope = Message::default().bytes(1, Message::default().bytes(1, "v1").bytes(2, kind)).bytes(2, object);
        [PROTOBUF, envelope.bytes(3, "").as_ref()].concat()
    }

    #[test]
    fn deletion_mark_changes_nothing_else_in_either_encoding() {
        let spec = Message::default().number(4, 7).bytes(10, "node-1");
        let json = br#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "generation": 3},
            "spec": {"nodeName": "node-1", "terminationGracePeriodSeconds": 7}, "status": {"phase": "Running"}}"#;
        for plain in [protobuf("Pod", spec, Message::default().bytes(1, "Running")), json.to_vec()] {
            let mut pod = Pod::decode(&plain).unwrap();
            assert_eq!((pod.node.as_str(), pod.grace_seconds, pod.is_finished), ("node-1", 7, false));
            assert!(!pod.header.deleting);

            let marked = mark_for_deletion(&plain, 1_800_000_000, 7).unwrap();
            pod.header.deleting = true;
            assert_eq!(Pod::decode(&marked), Some(pod));
            assert_eq!(Object::of(&marked).unwrap().number(&[1], 10, "/metadata/deletionGracePeriodSeconds"), Some(7));
            assert_eq!(generation(&marked), 3);
        }
    }

    #[test]
    fn only_scaled_workloads_and_open_jobs_want_pods() {
        let wants = |plain: Vec<u8>| wants_pods(&header(&plain).unwrap(), &plain);
        let replicas = |count| Message::default().number(1, count);
        assert!(wants(protobuf("ReplicaSet", replicas(2), Message::default())));
        assert!(!wants(protobuf("StatefulSet", replicas(0), Message::default())));
        assert!(wants(protobuf("Job", Message::default(), Message::default())));
        assert!(!wants(protobuf("Job", Message::default(), Message::default().bytes(1, "complete"))));
    }
}
