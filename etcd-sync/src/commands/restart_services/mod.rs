//! `etcd-sync restart-services`: restarts the services that hold stale state after a switch.

pub mod flags;

use anyhow::{Context, Result, bail};
use etcd_sync_config::Config;
use etcd_sync_kube_api::restart::{self, Search};
use etcd_sync_planner::restart::{RestartPlan, RestartReport};
use serde_json::{Value, json};

use self::flags::RestartServicesConfig;
use crate::flags::restart::RestartConfig;
use crate::output::{Ending, OnRefusal, Outcome, Report, show};

const NO_API_SERVER: &str = "no API server is configured for the standby: pass --standby-kubeconfig FILE, or \
    --standby-api-server and --standby-api-token-file, or run this command in a pod on the standby";

/// Restarts the pods. Exits with code 1 if refused, or if pods are not ready in time. An unreachable cluster is an
/// error, but the others are still restarted.
pub async fn run(config: Config, options: RestartServicesConfig) -> Result<Ending> {
    let RestartConfig { labels, workload_labels, workload_kubeconfigs, timeout, namespace, .. } = &options.restart;
    let mut search = Search::new(namespace.as_deref());
    if !labels.is_empty() {
        search.add(&config.api_servers.standby_cluster().await?.context(NO_API_SERVER)?, labels);
    }
    search.add_workloads(workload_kubeconfigs, workload_labels).await;
    let plan = search.plan().await;
    let count = plan.count();
    show(&plan.text());
    let mut report = ServicesReport { plan, result: None };
    if !options.confirm.dry_run && count > 0 {
        let prompt = format!("Type the number of pods ({count}) to restart them, anything else to cancel: ");
        let confirmed = options.confirm.ask(&prompt, &count.to_string())?.or_refuse();
        if let Err(refusal) = confirmed.on_refusal("nothing was restarted") {
            return Ok(Ending::new(report, Err(refusal)));
        }
        report.result =
            Some(restart::execute(&search.clusters(), &report.plan, *timeout, &|step| tracing::info!("{step}")).await?);
    }
    let result = outcome(&report.plan, report.result.as_ref());
    Ok(Ending::new(report, result))
}

struct ServicesReport {
    plan: RestartPlan,
    result: Option<RestartReport>,
}

impl Report for ServicesReport {
    fn text(&self) -> String {
        self.result.as_ref().map(|result| format!("\n{}", result.text())).unwrap_or_default()
    }

    fn json(&self) -> Value {
        json!({ "plan": self.plan, "refused": null, "result": self.result })
    }
}

fn outcome(plan: &RestartPlan, report: Option<&RestartReport>) -> Result<Outcome> {
    let mut failed = plan.unreachable_clusters();
    failed.extend(report.map(RestartReport::failed).unwrap_or_default());
    if !failed.is_empty() {
        bail!(
            "the restart is incomplete in {} (see above); fix the cause, then run the command again",
            failed.join(", ")
        );
    }
    let is_complete = !plan.needs_manual_restart() && report.is_none_or(RestartReport::is_complete);
    Ok(Outcome::success_if(is_complete))
}
