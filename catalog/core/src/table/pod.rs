//! The table of pods.

use std::collections::BTreeSet;

use serde_json::Value;

use super::column::{AGE, Column, NAME, Object};
use super::text::{NONE, count, items, or, text, time};

pub(super) const POD: &[Column] = &[
    NAME,
    Column::new("Ready", "Ready containers, out of all that keep running.", |o| Pod::new(o).ready().into()),
    Column::new("Status", "The phase, or the reason why a container does not run.", |o| Pod::new(o).status().into()),
    Column::new("Restarts", "Container restarts, and the time of the last one.", |o| Pod::new(o).restarts().into()),
    AGE,
    Column::new("IP", "The pod's first address.", |o| {
        or(text(&o.status["podIP"]), or(text(&o.status["podIPs"][0]["ip"]), NONE)).into()
    })
    .wide(),
    Column::new("Node", "The node that runs the pod.", |o| or(text(&o.spec["nodeName"]), NONE).into()).wide(),
    Column::new("Nominated Node", "The node on which the pod preempts others.", |o| {
        or(text(&o.status["nominatedNodeName"]), NONE).into()
    })
    .wide(),
    Column::new("Readiness Gates", "Readiness gates that are true, out of all.", readiness_gates).wide(),
];

struct Pod<'a> {
    object: &'a Object<'a>,
    /// The names of the init containers that keep running.
    sidecars: BTreeSet<&'a str>,
    /// The statuses of the init containers that no longer block the next one.
    passed_init_containers: &'a [Value],
    /// The status of the init container that blocks the pod.
    blocking_init_container: Option<&'a Value>,
    /// The statuses of the regular containers; `None` during initialization.
    containers: Option<&'a [Value]>,
}

impl<'a> Pod<'a> {
    fn new(object: &'a Object<'a>) -> Pod<'a> {
        let sidecars = items(&object.spec["initContainers"]).iter().filter(|init| init["restartPolicy"] == "Always");
        let sidecars: BTreeSet<&str> = sidecars.map(|init| text(&init["name"])).collect();
        let statuses = items(&object.status["initContainerStatuses"]);
        let has_passed = |init: &&Value| {
            exit_code(init) == Some(0) || init["started"] == true && sidecars.contains(text(&init["name"]))
        };
        let (passed, rest) = statuses.split_at(statuses.iter().take_while(has_passed).count());
        let initialized = rest.is_empty() || object.is_condition_true("Initialized");
        let containers = initialized.then(|| items(&object.status["containerStatuses"]));
        Pod { object, sidecars, passed_init_containers: passed, blocking_init_container: rest.first(), containers }
    }

    fn ready(&self) -> String {
        let sidecars = self
            .passed_init_containers
            .iter()
            .filter(|init| init["ready"] == true && exit_code(init) != Some(0))
            .count();
        let total = items(&self.object.spec["containers"]).len() + self.sidecars.len();
        format!("{}/{total}", sidecars + self.running())
    }

    fn status(&self) -> String {
        let phase = text(&self.object.status["phase"]);
        let reason = text(&self.object.status["reason"]);
        match (self.object.is_deleted(), reason, phase) {
            (true, "NodeLost", _) => return "Unknown".to_owned(),
            (false, ..) | (true, _, "Succeeded" | "Failed") => {}
            (true, ..) => return "Terminating".to_owned(),
        }
        let gated = self.object.condition("PodScheduled")["reason"] == "SchedulingGated";
        let status = (self.containers.into_iter().flatten().find_map(stop_reason))
            .or_else(|| self.init_status())
            .unwrap_or_else(|| if gated { "SchedulingGated" } else { or(reason, phase) }.to_owned());
        if status != "Completed" {
            return status;
        }
        // One completed container does not mean that the pod has completed: other containers may run or have failed.
        let failed_container =
            self.containers.into_iter().flatten().find(|container| exit_code(container).is_some_and(|code| code != 0));
        match (self.running() > 0, failed_container.and_then(stop_reason)) {
            (true, _) if self.object.is_condition_true("Ready") => "Running".to_owned(),
            (_, Some(failure)) => failure,
            (true, None) => "NotReady".to_owned(),
            (false, None) => status,
        }
    }

    fn init_status(&self) -> Option<String> {
        Some(match stop_reason(self.blocking_init_container?).filter(|reason| reason != "PodInitializing") {
            Some(reason) => format!("Init:{reason}"),
            None => format!(
                "Init:{}/{}",
                self.passed_init_containers.len(),
                items(&self.object.spec["initContainers"]).len()
            ),
        })
    }

    fn restarts(&self) -> String {
        // After initialization, restarts of finished init containers no longer count.
        let includes_init_container =
            |init: &&Value| self.containers.is_none() || self.sidecars.contains(text(&init["name"]));
        let counted_containers = self
            .passed_init_containers
            .iter()
            .chain(self.blocking_init_container)
            .filter(includes_init_container)
            .chain(self.containers.into_iter().flatten());
        let restarts: i64 = counted_containers.clone().map(|container| count(&container["restartCount"])).sum();
        let termination_times = counted_containers.map(|container| &container["lastState"]["terminated"]["finishedAt"]);
        match termination_times.filter(|end| restarts != 0 && end.is_string()).max_by_key(|end| time(end)) {
            Some(last) => format!("{restarts} ({} ago)", self.object.since(last)),
            None => restarts.to_string(),
        }
    }

    /// The number of regular containers that run and are ready.
    fn running(&self) -> usize {
        let runs = |container: &&Value| {
            container["ready"] == true && container["state"]["running"].is_object() && stop_reason(container).is_none()
        };
        self.containers.into_iter().flatten().filter(runs).count()
    }
}

/// The exit code of a terminated container.
fn exit_code(container: &Value) -> Option<i64> {
    let terminated = &container["state"]["terminated"];
    terminated.is_object().then(|| count(&terminated["exitCode"]))
}

/// The reason why a container waits or has terminated.
fn stop_reason(container: &Value) -> Option<String> {
    let waiting = &container["state"]["waiting"];
    let terminated = &container["state"]["terminated"];
    match (or(text(&waiting["reason"]), text(&terminated["reason"])), count(&terminated["signal"])) {
        ("", 0) => exit_code(container).map(|code| format!("ExitCode:{code}")),
        ("", signal) => Some(format!("Signal:{signal}")),
        (reason, _) => Some(reason.to_owned()),
    }
}

fn readiness_gates(pod: &Object<'_>) -> Value {
    match items(&pod.spec["readinessGates"]) {
        [] => NONE.into(),
        gates => {
            let true_conditions =
                items(&pod.status["conditions"]).iter().filter(|condition| condition["status"] == "True");
            let true_conditions: BTreeSet<&str> = true_conditions.map(|condition| text(&condition["type"])).collect();
            let open = gates.iter().filter(|gate| true_conditions.contains(text(&gate["conditionType"]))).count();
            format!("{open}/{}", gates.len()).into()
        }
    }
}
