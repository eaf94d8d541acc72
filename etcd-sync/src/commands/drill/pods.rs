//! Starts trial pods, which prove that the standby can schedule the workloads and pull their images.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use common_kube::{Cluster, Error};
use common_runtime::clock::now_ms;
use common_runtime::interrupt;
use common_text::{UnixMs, count, first};
use etcd_sync_core::link::trial_pods::{self, LABEL};
use etcd_sync_model::findings::Level;
use etcd_sync_pair::record::snapshot::applied_scope;
use etcd_sync_pair::workloads::unready_on_primary;
use futures_util::stream::{self, StreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::sleep;

use super::report::{Part, PartName, Trial};
use super::trial::{part, trial, without_api_server};
use crate::kubernetes::placement::trial_pod::{TrialResult, is_distinct, trial_pod};
use crate::kubernetes::placement::{Objects, Template};
use crate::switch::Context;

const PODS_AT_ONCE: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time that a pod may wait for a node. Other trial pods may take the room for a while.
const SCHEDULING_TIME: Duration = Duration::from_secs(15);
/// The time after the limit at which the synchronizer removes a pod that is left.
const EXPIRY_MARGIN: Duration = Duration::from_secs(30);
/// The number of workloads that a trial names.
const NAMED_MAX: usize = 5;

/// A workload to try.
struct Candidate {
    workload: String,
    /// Its trial pod as JSON, which takes a tenth of the memory of a [`Pod`]. There can be one for each namespace.
    pod: String,
}

/// Tries each image and each demand on a node once, within `limit`.
pub async fn pods(context: &Context<'_>, limit: Duration) -> Part {
    let began = Instant::now();
    let (candidates, has_autoscaler) = match read(context).await {
        Ok(found) => found,
        Err(error) => return Part::skipped(PartName::Pods, format!("the workloads cannot be read: {error:#}")),
    };
    if candidates.is_empty() {
        return Part::not_applicable(PartName::Pods, "no workload of the primary waits for the promotion");
    }
    let Ok(cluster) = &context.standby else { return without_api_server(context, PartName::Pods) };
    if limit.is_zero() {
        return Part::skipped(PartName::Pods, "--trial-timeout is 0");
    }
    if let Err(error) = delete_all(cluster).await {
        return Part::skipped(PartName::Pods, error.to_string());
    }
    interrupt::set_note("Trial pods may be left. The synchronizer or the next drill removes them.");
    let expires = UnixMs(now_ms().get() + (limit + EXPIRY_MARGIN).as_millis() as u64);
    let tries = stream::iter(candidates.into_iter().enumerate()).map(async |(number, Candidate { workload, pod })| {
        let mut pod: Pod = serde_json::from_str(&pod).expect("the text was written from a Pod");
        pod.metadata.name = Some(trial_pods::name(expires, number));
        (try_pod(cluster, &pod, began + limit).await, workload)
    });
    let mut by_result: BTreeMap<TrialResult, Vec<String>> = BTreeMap::new();
    for (result, workload) in tries.buffered(PODS_AT_ONCE).collect::<Vec<_>>().await {
        let result = result.unwrap_or_else(|error| TrialResult::NotTried(reason(&error)));
        by_result.entry(result).or_default().push(workload);
    }
    let mut trials = Vec::from_iter(by_result.iter().map(|(result, names)| trial_of(result, names, has_autoscaler)));
    if let Err(error) = delete_all(cluster).await {
        trials.push(trial("cleanup", Level::Warn, format!("{error}. The synchronizer removes the trial pods later")));
    }
    part(PartName::Pods, began, trials)
}

async fn read(Context { pair, scope, encryption, .. }: &Context<'_>) -> Result<(Vec<Candidate>, bool)> {
    let scope = &applied_scope(&pair.standby, &pair.keys, scope).await?;
    let objects = Objects { etcd: &pair.standby, scope, encryption };
    let (accounts, has_autoscaler, on_primary) = tokio::try_join!(
        objects.accounts_without_pull_secrets(),
        objects.has_autoscaler(),
        unready_on_primary(&pair.standby, &pair.keys)
    )?;
    let mut tried = HashSet::new();
    let select = |template: Template| {
        // Without the record, no synchronizer has seen a workload on the primary.
        let was_ready = on_primary.as_ref().is_some_and(|unready| !unready.had_at_most(&template.workload.uid, 0));
        (was_ready && is_distinct(&template, &accounts, &mut tried))
            .then(|| Candidate { workload: template.workload.title(), pod: json!(trial_pod(&template)).to_string() })
    };
    Ok((objects.templates(select).await?, has_autoscaler))
}

/// Creates a pod, waits for its result, and deletes it.
async fn try_pod(cluster: &Cluster, pod: &Pod, deadline: Instant) -> Result<TrialResult, Error> {
    if Instant::now() >= deadline {
        return Ok(TrialResult::NotTried("--trial-timeout has passed".to_owned()));
    }
    let api: Api<Pod> = Api::namespaced(cluster.client(), &pod.namespace().unwrap_or_default());
    let mut current = cluster.request("create a trial pod", api.create(&PostParams::default(), pod)).await?;
    let created = Instant::now();
    loop {
        let result = TrialResult::of(&current);
        let is_open = match result {
            TrialResult::Unscheduled(_) => created.elapsed() < SCHEDULING_TIME,
            TrialResult::Pulling => true,
            TrialResult::NotPulled(_) | TrialResult::NotTried(_) | TrialResult::Sound => false,
        };
        if !is_open || Instant::now() >= deadline {
            return delete(cluster, pod).await.map(|()| result);
        }
        sleep(POLL_INTERVAL).await;
        current = cluster.request("read a trial pod", api.get(&pod.name_any())).await?;
    }
}

/// Deletes the trial pods of all drills.
async fn delete_all(cluster: &Cluster) -> Result<(), Error> {
    let api: Api<Pod> = Api::all(cluster.client());
    for pod in cluster.request("list the trial pods", api.list(&ListParams::default().labels(LABEL))).await? {
        delete(cluster, &pod).await?;
    }
    Ok(())
}

async fn delete(cluster: &Cluster, pod: &Pod) -> Result<(), Error> {
    let api: Api<Pod> = Api::namespaced(cluster.client(), &pod.namespace().unwrap_or_default());
    let at_once = DeleteParams::default().grace_period(0);
    match cluster.request("delete a trial pod", api.delete(&pod.name_any(), &at_once)).await {
        Err(error) if error.status() != Some(404) => Err(error),
        _ => Ok(()),
    }
}

/// The error without the pod's name, so that equal causes are reported once.
fn reason(error: &Error) -> String {
    match error {
        Error::Forbidden { message, .. } | Error::Refused { message, .. } => {
            message.split_once(" is forbidden: ").map_or(&message[..], |(_, reason)| reason).to_owned()
        }
        _ => error.to_string(),
    }
}

fn trial_of(result: &TrialResult, workloads: &[String], has_autoscaler: bool) -> Trial {
    let names = first(workloads, workloads.len() as u64, NAMED_MAX);
    match result {
        TrialResult::Sound => {
            trial("pods", Level::Pass, format!("scheduled and pulled: {}", count(workloads.len() as u64, "trial pod")))
        }
        TrialResult::NotPulled(image) => {
            let fix = "Check that the standby reaches the registry, and that the pull secret is valid there";
            trial("image", Level::Fail, format!("{names}: cannot pull {image}. {fix}"))
        }
        TrialResult::Unscheduled(reason) if reason.is_empty() => {
            trial("scheduling", Level::Warn, format!("{names}: no scheduler has handled the trial pod"))
        }
        TrialResult::Unscheduled(reason) => {
            let level = if has_autoscaler { Level::Warn } else { Level::Fail };
            trial("scheduling", level, format!("{names}: no node takes the pod ({reason}). Add or label nodes"))
        }
        TrialResult::Pulling => {
            trial("image", Level::Warn, format!("{names}: the pull has not ended. Raise --trial-timeout"))
        }
        TrialResult::NotTried(reason) => trial("not-tried", Level::Warn, format!("{names}: {reason}")),
    }
}
