//! Derives the status of a PediaCluster from the state of its feed, and writes it.

use std::collections::BTreeMap;
use std::time::Duration;

use common_runtime::clock;
use common_runtime::retry::Backoff;
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use super::settings::{InvalidCluster, Settings};
use super::spec::{DesiredCluster, pedia_clusters};
use crate::feed::{Health, Phase, Progress, State};

/// The shortest time between two updates, which also limits the writes that a flapping cluster causes in the local one.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// An unchanged status is sent again after this time, in case something else overwrote it. An equal status causes no write to etcd.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The validation result for one generation of the spec.
#[derive(Clone, Debug)]
pub struct Validation {
    generation: Option<i64>,
    /// The API server's URL.
    result: Result<String, InvalidCluster>,
}

/// Writes the status of one PediaCluster when it changes.
pub struct StatusWriter {
    api: Api<DynamicObject>,
    name: String,
    written: Value,
}

/// The status, reason and message of a condition.
type Condition = (&'static str, &'static str, String);

impl Validation {
    pub fn new(generation: Option<i64>, result: &Result<Settings, InvalidCluster>) -> Validation {
        let url = |settings: &Settings| settings.endpoint.url().to_owned();
        Validation { generation, result: result.as_ref().map(url).map_err(InvalidCluster::clone) }
    }
}

impl StatusWriter {
    pub fn new(local: kube::Client, name: &str, desired: &DesiredCluster) -> StatusWriter {
        let api = Api::all_with(local, &pedia_clusters());
        StatusWriter { api, name: name.to_owned(), written: desired.status().clone() }
    }

    /// Keeps the status up to date.
    pub async fn follow(
        &mut self,
        mut validation: watch::Receiver<Option<Validation>>,
        mut state: watch::Receiver<State>,
    ) -> ! {
        let mut backoff = Backoff::exponential(WRITE_INTERVAL, Duration::from_secs(30));
        let mut repeat_at = Instant::now();
        loop {
            let current = validation.borrow_and_update().clone();
            let status = current.map(|current| render(&current, &state.borrow_and_update(), &self.written, &now()));
            let is_due = Instant::now() >= repeat_at;
            if is_due {
                repeat_at = Instant::now() + REPEAT_INTERVAL;
            }
            if let Some(status) = status.filter(|status| is_due || *status != self.written) {
                match self.write(status).await {
                    Ok(()) => backoff.reset(),
                    Err(error) => warn!("{error}"),
                }
                sleep(backoff.next_pause()).await;
                continue;
            }
            tokio::select! {
                Ok(()) = validation.changed() => {}
                Ok(()) = state.changed() => {}
                () = sleep_until(repeat_at) => {}
            }
        }
    }

    /// Reports that the feed no longer runs.
    pub async fn write_shutdown(&mut self, validation: Option<Validation>) {
        let Some(validation) = validation.filter(|validation| validation.result.is_ok()) else { return };
        let state = State { phase: Phase::Stopped("the controller has stopped".to_owned()), ..State::default() };
        if let Err(error) = self.write(render(&validation, &state, &self.written, &now())).await {
            warn!("{error}");
        }
    }

    async fn write(&mut self, status: Value) -> Result<(), common_kube::Error> {
        let params = PatchParams::default();
        let patch = Patch::Merge(json!({ "status": status }));
        let what = format!("update the status of the PediaCluster {}", self.name);
        common_kube::request("local cluster", &what, self.api.patch_status(&self.name, &params, &patch)).await?;
        self.written = status;
        Ok(())
    }
}

fn now() -> String {
    common_text::moment(clock::now_ms())
}

/// Builds the status. A condition whose status is unchanged keeps its `lastTransitionTime` from `previous`.
fn render(validation: &Validation, state: &State, previous: &Value, now: &str) -> Value {
    let mut conditions = vec![
        ("Validated", validated_condition(validation, state)),
        ("SynchroRunning", running_condition(validation, state)),
        ("ClusterHealthy", healthy_condition(&state.health)),
    ];
    let ready = match conditions.iter().find(|(_, (status, ..))| *status != "True") {
        Some((kind, (status, reason, _))) => ("False", "NotReady", format!("{kind} is {status}: {reason}")),
        None => ("True", "Ready", String::new()),
    };
    conditions.push(("Ready", ready));
    let conditions = conditions.into_iter().map(|(kind, (status, reason, message))| {
        let since = last_transition_time(find(&previous["conditions"], "type", kind), status, now);
        json!({
            "type": kind, "status": status, "reason": reason, "message": message,
            "observedGeneration": validation.generation.unwrap_or(0), "lastTransitionTime": since,
        })
    });
    json!({
        "apiserver": validation.result.as_deref().unwrap_or_default(),
        "version": state.version.as_deref().or(previous["version"].as_str()).unwrap_or(""),
        "conditions": conditions.collect::<Vec<_>>(),
        "syncResources": resources(state, &previous["syncResources"], now),
    })
}

fn validated_condition(validation: &Validation, state: &State) -> Condition {
    match (&validation.result, &state.health) {
        (Err(refusal), _) => ("False", refusal.reason, refusal.message.clone()),
        (_, Health::Rejected(problem)) => ("False", "InvalidConfig", problem.clone()),
        _ => ("True", "Validated", String::new()),
    }
}

fn running_condition(validation: &Validation, state: &State) -> Condition {
    match &state.phase {
        _ if validation.result.is_err() => ("False", "WaitInit", "the PediaCluster is invalid".to_owned()),
        Phase::Waiting => ("False", "WaitInit", "waiting for the cluster to be healthy".to_owned()),
        Phase::Failed(problem) => ("False", "InitialFailed", problem.clone()),
        Phase::Stopped(problem) => ("False", "Shutdown", problem.clone()),
        Phase::Running if state.is_filling() => ("False", "Pending", "reading the cluster's objects".to_owned()),
        Phase::Running => (
            "True",
            "Running",
            state
                .describe_unreadable_resources()
                .into_iter()
                .chain(state.describe_unmatched_selection())
                .collect::<Vec<_>>()
                .join("; "),
        ),
    }
}

fn healthy_condition(health: &Health) -> Condition {
    match health {
        Health::Unknown => ("Unknown", "MonitorStop", "the cluster is not being checked".to_owned()),
        Health::Healthy => ("True", "Healthy", String::new()),
        Health::Unhealthy(problem) => ("False", "Unhealthy", problem.clone()),
        Health::NotReachable(problem) | Health::Rejected(problem) => ("False", "NotReachable", problem.clone()),
    }
}

fn resources(state: &State, previous: &Value, now: &str) -> Value {
    let mut groups = BTreeMap::<&str, Vec<Value>>::new();
    for (name, resource) in &state.resources {
        let before = find(&find(previous, "group", &name.group)["resources"], "name", &name.resource);
        let conditions = resource.versions.iter().map(|(version, progress)| {
            let (status, reason, message) = match (&state.phase, progress) {
                (Phase::Running, Progress::Listing) => ("Pending", "", ""),
                (Phase::Running, Progress::Watching) => ("Syncing", "", ""),
                (Phase::Running, Progress::Failed(problem)) => ("Error", "ResourceWatchFailed", problem.as_str()),
                _ => ("Stop", "Pause", ""),
            };
            json!({
                "version": version, "storageVersion": version,
                "status": status, "reason": reason, "message": message, "initialListPhase": status == "Pending",
                "lastTransitionTime": last_transition_time(find(&before["syncConditions"], "version", version), status, now),
            })
        });
        let conditions: Vec<Value> = conditions.collect();
        groups.entry(&name.group).or_default().push(json!({
            "name": name.resource, "kind": resource.kind, "namespaced": resource.namespaced, "syncConditions": conditions,
        }));
    }
    groups.into_iter().map(|(group, resources)| json!({ "group": group, "resources": resources })).collect()
}

fn find<'a>(list: &'a Value, key: &str, value: &str) -> &'a Value {
    list.as_array().and_then(|list| list.iter().find(|entry| entry[key] == value)).unwrap_or(&Value::Null)
}

fn last_transition_time<'a>(previous: &'a Value, status: &str, now: &'a str) -> &'a str {
    previous["lastTransitionTime"].as_str().filter(|_| previous["status"] == status).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid() -> Validation {
        Validation { generation: Some(3), result: Ok("https://a".into()) }
    }

    fn column(status: &Value, key: &str) -> Vec<String> {
        status["conditions"].as_array().unwrap().iter().map(|entry| entry[key].as_str().unwrap().into()).collect()
    }

    #[test]
    fn last_transition_time_is_updated_only_for_changed_conditions() {
        let mut state = State { phase: Phase::Running, health: Health::Healthy, ..State::default() };
        let first = render(&valid(), &state, &Value::Null, "t1");
        assert_eq!(column(&first, "reason"), ["Validated", "Running", "Healthy", "Ready"]);
        assert_eq!(render(&valid(), &state, &first, "t2"), first);
        state.health = Health::Unhealthy("status 500".into());
        let second = render(&valid(), &state, &first, "t2");
        assert_eq!(column(&second, "reason"), ["Validated", "Running", "Unhealthy", "NotReady"]);
        assert_eq!(column(&second, "lastTransitionTime"), ["t1", "t1", "t2", "t2"]);
    }

    #[test]
    fn rejected_credentials_make_the_configuration_invalid() {
        let state = State { health: Health::Rejected("401".into()), ..State::default() };
        let status = render(&valid(), &state, &Value::Null, "t");
        assert_eq!(column(&status, "reason"), ["InvalidConfig", "WaitInit", "NotReachable", "NotReady"]);
    }
}
