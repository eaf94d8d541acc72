//! Detects finished Jobs.

use serde_json::Value;

use crate::stored::Object;
use crate::wire::{fields_at_path, text_at};

/// Conditions of a Job that has ended. Source: `IsJobFinished` in kubernetes/pkg/controller/job/util.
const ENDED: [&str; 2] = ["Complete", "Failed"];

/// Whether a decrypted value is a finished Job. Returns false if it cannot be decoded.
pub fn has_ended(plain: &[u8]) -> bool {
    match Object::of(plain) {
        // The path is status.conditions. Source of the tags: k8s.io/api/batch/v1/generated.proto.
        Some(Object::Protobuf(job)) => fields_at_path(job, &[3, 1])
            .into_iter()
            .any(|condition| ENDED.contains(&text_at(condition, &[1]).as_str()) && text_at(condition, &[2]) == "True"),
        Some(Object::Document(job)) => json_has_ended(&job),
        None => false,
    }
}

/// Whether a Job in JSON has the condition `Complete` or `Failed`.
pub fn json_has_ended(job: &Value) -> bool {
    let conditions = job.pointer("/status/conditions").and_then(Value::as_array);
    let is_end = |condition: &Value| {
        let kind = condition["type"].as_str().unwrap_or_default();
        ENDED.contains(&kind) && condition["status"] == "True"
    };
    conditions.is_some_and(|conditions| conditions.iter().any(is_end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(tag: u8, content: &[u8]) -> Vec<u8> {
        [&[tag << 3 | 2, content.len() as u8], content].concat()
    }

    #[test]
    fn job_has_ended_only_if_complete_or_failed_is_true() {
        let has_ended = |value: Vec<u8>| has_ended(&value);
        let condition =
            |kind: &str, status: &str| [message(1, kind.as_bytes()), message(2, status.as_bytes())].concat();
        let protobuf = |conditions: &[Vec<u8>]| {
            let conditions: Vec<u8> = conditions.iter().flat_map(|condition| message(1, condition)).collect();
            let job = [message(1, b""), message(3, &conditions)].concat();
            [b"k8s\0".to_vec(), message(1, b""), message(2, &job)].concat()
        };
        let json = |kind: &str, status: &str| {
            let condition = serde_json::json!({ "type": kind, "status": status });
            serde_json::json!({ "status": { "conditions": [condition] } }).to_string().into_bytes()
        };
        for (kind, status, ended) in [
            ("Complete", "True", true),
            ("Failed", "True", true),
            ("Complete", "False", false),
            ("Suspended", "True", false),
        ] {
            assert_eq!(has_ended(protobuf(&[condition("SuccessCriteriaMet", "True"), condition(kind, status)])), ended);
            assert_eq!(has_ended(json(kind, status)), ended);
        }
        assert!(!has_ended(protobuf(&[])) && !has_ended(b"rubbish".to_vec()) && !has_ended(b"k8s\0".to_vec()));
    }
}
