//! The health of a Job that its TTL removed before anyone read its final status.

use serde_json::Value;

use crate::distribution::deploy::objects::items;
use crate::distribution::model::{Feed, Health, ObjectStatus};

/// The reasons of the events with which the Job controller reports a failed Job.
const FAILURES: [&str; 5] =
    ["BackoffLimitExceeded", "DeadlineExceeded", "PodFailurePolicy", "FailedIndexes", "MaxFailedIndexesExceeded"];
/// From this many events on, the controller combines them, and may drop the last one.
const COMBINED_EVENTS: usize = 10;
const OUTCOME_UNKNOWN: &str = "JobOutcomeUnknown";

/// Decides by the list of the Job's `events`, which outlive it by an hour, and otherwise by its `last` observed status.
pub fn expired_job_status(job: Feed, events: &Value, last: Option<&ObjectStatus>) -> ObjectStatus {
    let reasons = reasons_of_last_run(events);
    let had_failed_pods = |last: &ObjectStatus| last.replica_status.is_some_and(|pods| pods.failed > 0);
    let (health, reason) = match last.filter(|last| last.health != Health::Current) {
        _ if reasons.contains(&"Completed") => (Health::Current, ""),
        _ if reasons.iter().any(|reason| FAILURES.contains(reason)) => (Health::Failed, "JobFailed"),
        Some(last) if last.health == Health::Failed => (Health::Failed, "JobFailed"),
        Some(last) if had_failed_pods(last) => {
            return ObjectStatus {
                replica_status: last.replica_status,
                ..ObjectStatus::new(job, Health::Unknown, OUTCOME_UNKNOWN)
            };
        }
        // The controller's last event can follow the deletion.
        _ if (1..COMBINED_EVENTS).contains(&reasons.len()) => (Health::Unknown, OUTCOME_UNKNOWN),
        _ => (Health::Current, ""),
    };
    ObjectStatus::new(job, health, reason)
}

/// Earlier Jobs of the same name can still have events.
fn reasons_of_last_run(events: &Value) -> Vec<&str> {
    // An event's name ends in its time in nanoseconds.
    let newest = items(&events["items"]).max_by_key(|event| event["metadata"]["name"].as_str());
    let uid = newest.map(|event| &event["involvedObject"]["uid"]);
    let last_run = items(&events["items"]).filter(|event| Some(&event["involvedObject"]["uid"]) == uid);
    last_run.filter_map(|event| event["reason"].as_str()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::distribution::model::ReplicaStatus;

    #[test]
    fn only_the_last_run_counts_and_failed_pods_need_proof_of_success() {
        let failing = ObjectStatus {
            replica_status: Some(ReplicaStatus { failed: 3, ..ReplicaStatus::default() }),
            ..ObjectStatus::new(Feed::default(), Health::InProgress, "JobNotComplete")
        };
        for (runs, last, expected) in [
            (&["Completed", "BackoffLimitExceeded"][..], None, Health::Failed),
            (&["DeadlineExceeded", "Completed"], Some(&failing), Health::Current),
            (&["Completed", "SuccessfulCreate"], None, Health::Unknown),
            (&[], Some(&failing), Health::Unknown),
            (&[], None, Health::Current),
        ] {
            let events = runs.iter().enumerate().map(|(run, reason)| {
                json!({"metadata": {"name": format!("job.{run}")}, "involvedObject": {"uid": run}, "reason": reason})
            });
            let events = json!({"items": Vec::from_iter(events)});
            assert_eq!(expired_job_status(Feed::default(), &events, last).health, expected, "{runs:?}");
        }
    }
}
