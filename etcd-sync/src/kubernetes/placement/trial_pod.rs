//! Builds the [trial pods](etcd_sync_core::link::trial_pods) of the workloads, and reads their results.

use std::collections::{BTreeSet, HashSet};

use etcd_sync_core::link::trial_pods::{COMMAND, LABEL};
use k8s_openapi::api::core::v1::{Affinity, Container, ContainerStatus, Pod, PodSpec};
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use super::{Template, nodes};

/// The result of a trial pod, so far.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrialResult {
    /// The node cannot pull this image.
    NotPulled(String),
    /// The pod has no node, with the scheduler's reason.
    Unscheduled(String),
    /// The pod has a node, and not all of its images yet.
    Pulling,
    /// The trial shows nothing, for this reason.
    NotTried(String),
    Sound,
}

/// Whether a workload has an image, pull secrets or demands on a node that are not in `tried` yet. Adds them.
pub fn is_distinct(
    Template { workload, spec, .. }: &Template,
    accounts_without_secrets: &HashSet<String>,
    tried: &mut HashSet<String>,
) -> bool {
    let secrets = pull_secrets(&workload.namespace, spec, accounts_without_secrets);
    let pulls = all_containers(spec).map(|container| json!([container.image, secrets]));
    let affinity = spec.affinity.as_ref().map(|all| &all.node_affinity);
    let demands = json!([spec.node_name, spec.node_selector, affinity, spec.tolerations, nodes::requests(spec)]);
    pulls.chain([demands]).filter(|trial| tried.insert(trial.to_string())).count() > 0
}

/// The pod that tries a workload. It has only the fields that the scheduling, the pull and admission policies need. It has
/// no priority, so that it displaces no pod. The caller names it.
pub fn trial_pod(Template { workload, spec, .. }: &Template) -> Pod {
    let mut containers = Vec::new();
    let mut images = BTreeSet::new();
    for (index, container) in all_containers(spec).enumerate() {
        // An init container would keep the later images from being pulled, so it becomes an ordinary one.
        let is_init = index >= spec.containers.len();
        if images.insert(&container.image) || !is_init {
            containers.push(Container {
                name: container.name.clone(),
                image: container.image.clone(),
                image_pull_policy: container.image_pull_policy.clone(),
                command: Some(vec![COMMAND.to_owned()]),
                resources: container.resources.clone().filter(|resources| !is_init && resources.claims.is_none()),
                security_context: container.security_context.clone(),
                ..Container::default()
            });
        }
    }
    let spec = PodSpec {
        containers,
        affinity: spec.affinity.clone().map(|all| Affinity { node_affinity: all.node_affinity, ..Affinity::default() }),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        image_pull_secrets: spec.image_pull_secrets.clone(),
        node_name: spec.node_name.clone(),
        node_selector: spec.node_selector.clone(),
        restart_policy: Some("Never".to_owned()),
        runtime_class_name: spec.runtime_class_name.clone(),
        security_context: spec.security_context.clone(),
        service_account_name: spec.service_account_name.clone(),
        termination_grace_period_seconds: Some(0),
        tolerations: spec.tolerations.clone(),
        ..PodSpec::default()
    };
    let metadata = ObjectMeta {
        namespace: Some(workload.namespace.clone()),
        labels: Some([(LABEL.to_owned(), "true".to_owned())].into()),
        ..ObjectMeta::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

impl TrialResult {
    pub fn of(pod: &Pod) -> TrialResult {
        let status = pod.status.clone().unwrap_or_default();
        if pod.spec.as_ref().is_none_or(|spec| spec.node_name.is_none()) {
            let scheduled = status.conditions.into_iter().flatten().find(|one| one.type_ == "PodScheduled");
            let message = scheduled.and_then(|condition| condition.message).unwrap_or_default();
            return TrialResult::Unscheduled(message.split(" preemption: ").next().unwrap_or_default().to_owned());
        }
        let containers = status.container_statuses.iter().flatten().map(TrialResult::of_container).min();
        match (status.phase.as_deref(), status.reason) {
            // The kubelet has rejected or evicted the pod.
            (Some("Failed"), Some(reason)) => TrialResult::NotTried(reason),
            (Some("Running"), _) => containers.unwrap_or(TrialResult::Sound),
            _ => containers.unwrap_or(TrialResult::Pulling),
        }
    }

    /// A container fails to start only after its image is on the node.
    fn of_container(container: &ContainerStatus) -> TrialResult {
        let waiting = container.state.as_ref().and_then(|state| state.waiting.as_ref()?.reason.as_deref());
        match waiting {
            Some("ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull") => {
                TrialResult::NotPulled(container.image.clone())
            }
            Some("ContainerCreating") => TrialResult::Pulling,
            _ => TrialResult::Sound,
        }
    }
}

/// Identifies the pull secrets of a pod. If it names none, it gets those of its ServiceAccount.
fn pull_secrets(namespace: &str, spec: &PodSpec, accounts_without_secrets: &HashSet<String>) -> Value {
    if let Some(secrets) = spec.image_pull_secrets.as_ref().filter(|secrets| !secrets.is_empty()) {
        return json!([namespace, secrets]);
    }
    let account = format!("{namespace}/{}", spec.service_account_name.as_deref().unwrap_or("default"));
    if accounts_without_secrets.contains(&account) { Value::Null } else { json!(account) }
}

fn all_containers(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    spec.containers.iter().chain(spec.init_containers.iter().flatten())
}
