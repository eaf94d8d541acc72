//! The reasons why a Subscription is not ready in one cluster.

use super::super::input::{Cluster, Installed};
use super::super::progress::{self, Progress};
use super::current_observation;
use crate::distribution::model::{Health, ObjectStatus, Observation, Readiness};

#[derive(Clone, Debug)]
pub struct Finding {
    pub readiness: Readiness,
    /// Whether it concerns the deployment, rather than an object in the child.
    pub is_deployment: bool,
    pub text: String,
}

/// The findings of a cluster, the worst first. `cluster` is absent if it is no longer registered.
pub fn findings(cluster: Option<&Cluster>, installed: &Installed, progress: &Progress) -> Vec<Finding> {
    let deployment = |readiness, text: &str| Finding { readiness, is_deployment: true, text: text.to_owned() };
    let wait = |default| progress::wait_reason(installed).unwrap_or(default);
    let mut found = Vec::from_iter(match progress {
        Progress::Deployed => None,
        Progress::Installing => Some(deployment(Readiness::Progressing, wait("deploying"))),
        Progress::Waiting(reason) => Some(deployment(Readiness::Progressing, reason)),
        Progress::Uninstalling => Some(deployment(Readiness::Progressing, wait("uninstalling"))),
        Progress::Failed(reason) => Some(deployment(Readiness::Failed, reason)),
    });
    match cluster.filter(|cluster| !cluster.is_silent) {
        None => found.push(unknown("the cluster sends no heartbeats; check its agent")),
        Some(cluster) => {
            for (_, metadata, observation) in progress::observations(installed) {
                match current_observation(cluster, metadata, observation) {
                    Some(observation) => found.extend(observation_findings(observation)),
                    None if *progress != Progress::Deployed => {}
                    None => found.push(unknown("not observed yet; if this lasts, see the deployer's log")),
                }
            }
        }
    }
    found.sort_by_key(|finding| std::cmp::Reverse(finding.readiness));
    found
}

fn observation_findings(
    Observation { error, objects, is_truncated, .. }: &Observation,
) -> impl Iterator<Item = Finding> {
    let error = (!error.is_empty()).then(|| unknown(error));
    let truncation_finding = is_truncated.then(|| unknown("more objects have problems than the status can list"));
    objects
        .iter()
        .flat_map(|object| [health_finding(object), drift_finding(object)])
        .chain([error, truncation_finding])
        .flatten()
}

fn health_finding(ObjectStatus { object, health, reason, replica_status, .. }: &ObjectStatus) -> Option<Finding> {
    let (readiness, state) = match (health, replica_status.filter(|pods| pods.unavailable_replicas > 0)) {
        (Health::Current, _) => return None,
        (Health::Unknown, _) if reason == "Forbidden" => {
            (Readiness::Unknown, "cannot be read; add the permission to agent.deployerRules".to_owned())
        }
        (Health::Unknown, _) if reason == "JobOutcomeUnknown" => {
            (Readiness::Unknown, "vanished without a result; to run it again, change its template".to_owned())
        }
        (Health::Unknown, _) => (Readiness::Unknown, "has an unknown state".to_owned()),
        (Health::InProgress, Some(pods)) => {
            let state = format!("has {} of {} pods available", pods.available_replicas, pods.desired_replicas);
            (Readiness::Progressing, state)
        }
        (Health::InProgress, None) => (Readiness::Progressing, "is not ready".to_owned()),
        (Health::Terminating, _) => (Readiness::Missing, "is being deleted".to_owned()),
        (Health::NotFound, _) => (Readiness::Missing, "does not exist".to_owned()),
        (Health::Failed, _) => (Readiness::Failed, "has failed".to_owned()),
    };
    let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    Some(Finding { readiness, is_deployment: false, text: format!("{object} {state}{reason}") })
}

fn drift_finding(ObjectStatus { object, drift, .. }: &ObjectStatus) -> Option<Finding> {
    let text = (!drift.is_empty()).then(|| format!("{object} differs in {}", drift.join(", ")))?;
    Some(Finding { readiness: Readiness::Drifted, is_deployment: false, text })
}

fn unknown(text: &str) -> Finding {
    Finding { readiness: Readiness::Unknown, is_deployment: false, text: text.to_owned() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn subscription_is_ready_only_with_up_to_date_health_report_and_heartbeats() {
        let worst = |is_silent, observation: serde_json::Value| {
            let release = json!({"metadata": {"generation": 2}, "status": {"observation": observation}});
            let releases = vec![serde_json::from_str(&release.to_string()).unwrap()];
            let cluster = Cluster { is_silent, ..Default::default() };
            let installed = Installed { releases, ..Default::default() };
            findings(Some(&cluster), &installed, &Progress::Deployed).first().map(|it| it.readiness)
        };
        assert_eq!(worst(false, json!({"observedGeneration": 2})), None);
        for (is_silent, observation) in [
            (true, json!({"observedGeneration": 2})),
            (false, json!(null)),
            (false, json!({"observedGeneration": 1})),
            (false, json!({"observedGeneration": 2, "error": "no answer"})),
            (false, json!({"observedGeneration": 2, "isTruncated": true})),
        ] {
            assert_eq!(worst(is_silent, observation.clone()), Some(Readiness::Unknown), "{observation}");
        }
    }
}
