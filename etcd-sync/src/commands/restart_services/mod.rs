//! `etcd-sync restart-services`: restarts the services that hold stale state after a switch.

pub mod flags;

use anyhow::{Context, Result, bail};
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Side;
use etcd_sync_pair::preflight::sources::api_servers::address_flags;
use serde::Serialize;
use serde_json::Value;

use self::flags::RestartServicesArgs;
use crate::commands::change::{Operation, perform};
use crate::kubernetes::flags::RestartArgs;
use crate::kubernetes::restart::plan::{RestartPlan, RestartReport};
use crate::kubernetes::restart::{self, Search};
use crate::output::{Answers, CommandOutcome, CommandReport, Decision, Ending, Next, Question, SetOnFailure, to_json};

/// Restarts the pods. Exits with code 1 if refused, or if pods are not ready in time. An unreachable cluster is an
/// error, but the others are still restarted.
pub async fn run(config: Config, options: RestartServicesArgs) -> Result<Ending> {
    Ok(perform(&RestartServices { config: &config, restart: &options.restart }, options.confirm).await)
}

struct RestartServices<'a> {
    config: &'a Config,
    restart: &'a RestartArgs,
}

impl Operation for RestartServices<'_> {
    type Facts = (Search, RestartPlan);
    type Plan = ServicesReport;

    async fn read(&self) -> Result<Self::Facts> {
        let labels = self.restart.labels();
        let mut search = Search::new(self.restart.namespace());
        if !labels.is_empty() {
            let standby = self.config.api_servers.standby_cluster().await?.with_context(|| {
                let flags = address_flags(self.config.direction, Side::Standby);
                format!("no API server is configured for the standby: set {flags}")
            })?;
            search.add(&standby, labels);
        }
        search.add_workloads(&self.restart.workload_kubeconfig, self.restart.workload_labels()).await;
        let plan = search.plan().await;
        Ok((search, plan))
    }

    fn decide(&self, (_, plan): &Self::Facts, _: &Answers) -> Result<Decision<ServicesReport>> {
        let count = plan.count();
        let prompt = format!("Type the number of pods ({count}) to restart them, anything else to cancel: ");
        let next =
            if count > 0 { Next::Confirm(Question { prompt, expected: count.to_string() }) } else { Next::Nothing };
        let report = ServicesReport { plan: plan.clone(), refused: SetOnFailure, result: None };
        Ok(Decision { plan: report, text: vec![plan.text()], next: Ok(next) })
    }

    async fn execute(&self, (search, plan): Self::Facts, report: &mut ServicesReport) -> Result<CommandOutcome> {
        report.result = Some(restart::execute(&search.clusters(), &plan, self.restart.restart_timeout).await?);
        self.outcome_of_plan(report)
    }

    fn outcome_of_plan(&self, ServicesReport { plan, result, .. }: &ServicesReport) -> Result<CommandOutcome> {
        let mut failed = plan.unreachable_clusters();
        failed.extend(result.iter().flat_map(RestartReport::failed));
        if !failed.is_empty() {
            let failed = failed.join(", ");
            bail!("the restart is incomplete in {failed} (see above); fix the cause, then run the command again");
        }
        Ok(CommandOutcome::success_if(!plan.needs_manual_restart() && result.iter().all(RestartReport::is_complete)))
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some("nothing was restarted")
    }
}

#[derive(Serialize)]
struct ServicesReport {
    plan: RestartPlan,
    refused: SetOnFailure,
    result: Option<RestartReport>,
}

impl CommandReport for ServicesReport {
    fn text(&self) -> String {
        self.result.as_ref().map(|result| format!("\n{}", result.text())).unwrap_or_default()
    }

    fn json(&self) -> Value {
        to_json(self)
    }
}
