//! `etcd-sync restart-services`: restarts the services that hold stale state after a switch.

pub mod flags;

use anyhow::{Context, Result, bail};
use common_runtime::countdown::Countdown;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Side;
use etcd_sync_pair::preflight::sources::api_servers::address_flags;
use serde::Serialize;
use serde_json::Value;

use self::flags::RestartServicesArgs;
use crate::commands::change::{self, Change};
use crate::kubernetes::flags::RestartConfig;
use crate::kubernetes::restart::plan::{RestartPlan, RestartReport};
use crate::kubernetes::restart::{self, Search};
use crate::output::{CommandOutcome, CommandReport, Ending, Question, SetOnFailure, to_json};

/// Restarts the pods. Exits with code 1 if refused, or if pods are not ready in time. An unreachable cluster is an
/// error, but the others are still restarted.
pub async fn run(config: Config, options: RestartServicesArgs) -> Result<Ending> {
    Ok(change::run(&RestartServices { config: &config, restart: &options.restart.into() }, options.confirm).await)
}

struct RestartServices<'a> {
    config: &'a Config,
    restart: &'a RestartConfig,
}

impl Change for RestartServices<'_> {
    type Facts = (Search, RestartPlan);
    type Plan = ServicesReport;

    async fn read(&self) -> Result<Self::Facts> {
        let RestartConfig { labels, workload_labels, workload_kubeconfigs, namespace, .. } = self.restart;
        let mut search = Search::new(namespace.as_deref());
        if !labels.is_empty() {
            let standby = self.config.api_servers.standby_cluster().await?.with_context(|| {
                let flags = address_flags(self.config.direction, Side::Standby);
                format!("no API server is configured for the standby: set {flags}")
            })?;
            search.add(&standby, labels);
        }
        search.add_workloads(workload_kubeconfigs, workload_labels).await;
        let plan = search.plan().await;
        Ok((search, plan))
    }

    fn decide(&self, (_, plan): &Self::Facts) -> Result<ServicesReport> {
        Ok(ServicesReport { plan: plan.clone(), result: None })
    }

    fn plan_text(&self, report: &ServicesReport) -> String {
        report.plan.text()
    }

    async fn question(&self, _: &mut Self::Facts, report: &mut ServicesReport) -> Result<Option<Question>> {
        let count = report.plan.count();
        let prompt = format!("Type the number of pods ({count}) to restart them, anything else to cancel: ");
        Ok((count > 0).then(|| Question { prompt, expected: count.to_string() }))
    }

    async fn execute(&self, (search, plan): Self::Facts, report: &mut ServicesReport) -> Result<CommandOutcome> {
        let _countdown = Countdown::start("waiting for the pods, at most", self.restart.timeout);
        let result =
            restart::execute(&search.clusters(), &plan, self.restart.timeout, &|step| tracing::info!("{step}")).await?;
        outcome(&plan, Some(report.result.insert(result)))
    }

    fn outcome_of_plan(&self, report: &ServicesReport) -> Result<CommandOutcome> {
        outcome(&report.plan, None)
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some("nothing was restarted")
    }
}

struct ServicesReport {
    plan: RestartPlan,
    result: Option<RestartReport>,
}

impl CommandReport for ServicesReport {
    fn text(&self) -> String {
        self.result.as_ref().map(|result| format!("\n{}", result.text())).unwrap_or_default()
    }

    fn json(&self) -> Value {
        to_json(ServicesJson { plan: &self.plan, refused: SetOnFailure, result: self.result.as_ref() })
    }
}

fn outcome(plan: &RestartPlan, report: Option<&RestartReport>) -> Result<CommandOutcome> {
    let mut failed = plan.unreachable_clusters();
    failed.extend(report.map(RestartReport::failed).unwrap_or_default());
    if !failed.is_empty() {
        bail!(
            "the restart is incomplete in {} (see above); fix the cause, then run the command again",
            failed.join(", ")
        );
    }
    let is_complete = !plan.needs_manual_restart() && report.is_none_or(RestartReport::is_complete);
    Ok(CommandOutcome::success_if(is_complete))
}

/// The JSON document of `restart-services`.
#[derive(Serialize)]
struct ServicesJson<'a> {
    plan: &'a RestartPlan,
    refused: SetOnFailure,
    result: Option<&'a RestartReport>,
}
