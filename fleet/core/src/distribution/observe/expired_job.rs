//! The health of a Job that its TTL removed before anyone read its final status.

use serde_json::Value;

use crate::distribution::deploy::objects::items;
use crate::distribution::model::{Feed, Health, ObjectStatus};

/// The reasons of the events with which the Job controller reports a failed Job.
const FAILURES: [&str; 5] =
    ["BackoffLimitExceeded", "DeadlineExceeded", "PodFailurePolicy", "FailedIndexes", "MaxFailedIndexesExceeded"];
/// From this many events on, the controller combines them, and may drop the last one.
const COMBINED_EVENTS: usize = 10;

/// Decides by the list of the Job's `events`, which outlive it by an hour, and otherwise by its `last` observed status.
/// An earlier success counts only for the same `run`, or if the run was left to the primary.
pub fn expired_job_status(job: Feed, run: &str, events: &Value, last: Option<&ObjectStatus>) -> ObjectStatus {
    let has_failed = last.is_some_and(|last| last.health == Health::Failed);
    let has_succeeded = last.is_some_and(|last| last.health == Health::Current && (last.run == run || last.is_left()));
    let reasons = reasons_of_last_run(events);
    // The controller's last event can follow the deletion.
    let awaits_last_event = (1..COMBINED_EVENTS).contains(&reasons.len());
    if reasons.contains(&"Completed") {
        succeeded_job_status(job)
    } else if reasons.iter().any(|reason| FAILURES.contains(reason)) || has_failed {
        ObjectStatus::new(job, Health::Failed, "JobFailed")
    } else if has_succeeded && !awaits_last_event {
        succeeded_job_status(job)
    } else {
        ObjectStatus::new(job, Health::Unknown, "JobOutcomeUnknown")
    }
}

/// The status of a Job that succeeded and is gone. Its reason keeps it in the observation, which outlives the events.
pub fn succeeded_job_status(job: Feed) -> ObjectStatus {
    ObjectStatus::new(job, Health::Current, "JobComplete")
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
    use crate::distribution::observe::summarize;

    #[test]
    fn success_stays_in_the_observation() {
        assert_eq!(summarize(vec![succeeded_job_status(Feed::default())]).objects.len(), 1);
    }

    #[test]
    fn only_the_last_run_counts_and_success_needs_proof() {
        for (runs, last, expected) in [
            (&["Completed", "BackoffLimitExceeded"][..], Some(Health::Current), Health::Failed),
            (&["DeadlineExceeded", "Completed"], Some(Health::Failed), Health::Current),
            (&["Completed", "SuccessfulCreate"], Some(Health::Current), Health::Unknown),
            (&[], Some(Health::Current), Health::Current),
            (&[], Some(Health::Failed), Health::Failed),
            (&[], Some(Health::InProgress), Health::Unknown),
            (&[], None, Health::Unknown),
        ] {
            let events = runs.iter().enumerate().map(|(run, reason)| {
                json!({"metadata": {"name": format!("job.{run}")}, "involvedObject": {"uid": run}, "reason": reason})
            });
            let events = json!({"items": Vec::from_iter(events)});
            let last = last.map(|health| ObjectStatus { health, run: "1".into(), ..ObjectStatus::default() });
            assert_eq!(expired_job_status(Feed::default(), "1", &events, last.as_ref()).health, expected, "{runs:?}");
        }
    }

    #[test]
    fn success_of_an_earlier_run_does_not_count() {
        let last = ObjectStatus { run: "1".into(), ..succeeded_job_status(Feed::default()) };
        assert_eq!(expired_job_status(Feed::default(), "2", &Value::Null, Some(&last)).health, Health::Unknown);
    }
}
