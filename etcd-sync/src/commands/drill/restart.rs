//! Finds the pods that a switch would restart, without restarting them.

use std::time::Instant;

use common_text::count;
use etcd_sync_model::findings::Level;

use super::report::{Part, PartName, Trial};
use super::trial::{part, trial, without_api_server};
use crate::kubernetes::restart::Search;
use crate::kubernetes::restart::plan::ClusterPlan;
use crate::switch::Context;

/// Looks for the pods, on the standby and in the workload clusters.
pub async fn restart(context: &Context<'_>) -> Part {
    let Ok(standby) = &context.standby else {
        return without_api_server(context, PartName::Restart);
    };
    let began = Instant::now();
    let config = &context.procedure.restart;
    let labels = context.restart_labels();
    if labels.is_empty() && config.workload_kubeconfig.is_empty() {
        return Part::skipped(PartName::Restart, "--restart-labels is not set");
    }
    let mut search = Search::new(config.namespace());
    if !labels.is_empty() {
        search.add(standby, labels);
    }
    search.add_workloads(&config.workload_kubeconfig, config.workload_labels()).await;
    part(PartName::Restart, began, search.plan().await.clusters.iter().map(trial_of).collect())
}

fn trial_of(plan: &ClusterPlan) -> Trial {
    if let Some(error) = &plan.error {
        return trial(&plan.cluster, Level::Fail, error);
    }
    let pods = |number: usize| count(number as u64, "pod");
    let services =
        plan.services.iter().map(|service| format!("{} ({})", pods(service.pods.len()), service.selection.selector));
    let mut details = format!("would be restarted: {}", services.collect::<Vec<_>>().join(", "));
    let left: Vec<String> = plan
        .manual_pods()
        .map(|pod| format!("{}/{} would not be restarted: {}", pod.namespace, pod.name, pod.reason.text()))
        .collect();
    let level = if left.is_empty() { Level::Pass } else { Level::Warn };
    left.iter().for_each(|pod| details += &format!("; {pod}"));
    trial(&plan.cluster, level, details)
}
