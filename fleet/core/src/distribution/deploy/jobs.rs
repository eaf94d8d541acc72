//! Runs a Job with `ttlSecondsAfterFinished` only once for each pod template.
//!
//! Such a Job can finish and disappear between two attempts, so the deployer records it as soon as it exists.

use jiff::Timestamp;
use serde_json::Value;

use super::objects::is_condition_true;
use crate::distribution::model::{JobOutcome, JobRecord};
use crate::distribution::names::hash;

/// The tolerated clock skew between two deployers.
const MAX_SKEW_SECONDS: i64 = 10;

/// Returns the outcome of a Job that no longer exists in the child, or `None` if it must run. A Job that disappeared
/// before its TTL could expire is not assumed to have finished.
pub fn outcome_of_missing_job(records: &[JobRecord], listed: &Value, now: Timestamp) -> Option<JobOutcome> {
    let record = find(records, listed).filter(|record| record.template_hash == template_hash(listed))?;
    let may_have_expired = record.earliest_expiry <= now.as_second() + MAX_SKEW_SECONDS;
    (record.outcome != JobOutcome::Unknown || may_have_expired).then_some(record.outcome)
}

/// The record of a Job with a TTL that was just applied. `live` is its state before that, or null.
pub fn record(listed: &Value, live: &Value, now: Timestamp) -> Option<JobRecord> {
    let ttl = [listed, live].iter().find_map(|job| job["spec"]["ttlSecondsAfterFinished"].as_i64())?;
    let (outcome, earliest_expiry) = match (is_condition_true(live, "Complete"), is_condition_true(live, "Failed")) {
        (true, _) => (JobOutcome::Complete, 0),
        (_, true) => (JobOutcome::Failed, 0),
        _ => (JobOutcome::Unknown, now.as_second().saturating_add(ttl)),
    };
    let text = |field: &str| listed["metadata"][field].as_str().unwrap_or_default().to_owned();
    let namespace = text("namespace");
    let name = text("name");
    is_job(listed).then(|| JobRecord {
        namespace,
        name,
        template_hash: template_hash(listed),
        earliest_expiry,
        outcome,
    })
}

/// Returns the stored record of a Job. Older deployers and CRDs stored none, so a record is synthesized if the current
/// spec is already deployed (`is_deployed`).
pub fn find_or_assume_record(records: &[JobRecord], listed: &Value, is_deployed: bool) -> Option<JobRecord> {
    find(records, listed).cloned().or_else(|| record_as_run(records, listed).filter(|_| is_deployed))
}

/// The record of a Job that counts as run with its present template, for example because the other cluster of a pair runs it.
pub fn record_as_run(records: &[JobRecord], listed: &Value) -> Option<JobRecord> {
    let stored = find(records, listed).filter(|record| record.template_hash == template_hash(listed));
    stored.cloned().or_else(|| record(listed, &Value::Null, Timestamp::UNIX_EPOCH))
}

fn find<'a>(records: &'a [JobRecord], listed: &Value) -> Option<&'a JobRecord> {
    let metadata = &listed["metadata"];
    records.iter().find(|it| is_job(listed) && metadata["namespace"] == it.namespace && metadata["name"] == it.name)
}

fn is_job(object: &Value) -> bool {
    object["apiVersion"] == "batch/v1" && object["kind"] == "Job"
}

/// Identifies a run, because a Job runs once for each pod template.
pub fn template_hash(job: &Value) -> String {
    hash(job["spec"]["template"].to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn job(ttl: Option<i64>, template: &str) -> Value {
        let spec = json!({"ttlSecondsAfterFinished": ttl, "template": template});
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"namespace": "a", "name": "b"}, "spec": spec})
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_000_000 + second).unwrap()
    }

    #[test]
    fn missing_job_counts_as_finished_if_its_ttl_could_have_expired() {
        let listed = job(Some(100), "a");
        let running = Vec::from_iter(record(&listed, &Value::Null, at(0)));
        assert_eq!(
            [50, 100].map(|now| outcome_of_missing_job(&running, &listed, at(now))),
            [None, Some(JobOutcome::Unknown)]
        );
        assert_eq!(outcome_of_missing_job(&running, &job(Some(100), "changed"), at(100)), None);

        let live = json!({"status": {"conditions": [{"type": "Failed", "status": "True"}]}});
        assert_eq!(
            outcome_of_missing_job(record(&listed, &live, at(0)).as_slice(), &listed, at(1)),
            Some(JobOutcome::Failed)
        );
        assert_eq!(record(&job(None, "a"), &live, at(0)), None);
    }

    #[test]
    fn previously_deployed_job_without_a_record_counts_as_finished() {
        let listed = job(Some(100), "a");
        let outcomes = [true, false]
            .map(|it| outcome_of_missing_job(find_or_assume_record(&[], &listed, it).as_slice(), &listed, at(0)));
        assert_eq!(outcomes, [Some(JobOutcome::Unknown), None]);
    }
}
