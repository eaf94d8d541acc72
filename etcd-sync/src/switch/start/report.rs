//! The result of a start.

use std::collections::BTreeMap;

use common_text::{UnixMs, count, first};
use etcd_sync_model::journal::{Details, StartSummary, StepOutcome};
use etcd_sync_model::workloads::{Group, Problem, WorkloadReport};
use serde::Serialize;

use super::backends::Backend;
use super::readmission::Restarts;
use crate::output::task::ManualTask;
use crate::output::text::labelled;

/// The number of pods that a message names.
const NAMED_MAX: usize = 5;

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Started {
    /// Empty while `pods_blocked`.
    pub workloads: WorkloadReport,
    pub webhooks_down: Vec<WebhookDown>,
    /// The start has stopped at the webhooks, and only their backends may have pods.
    pub pods_blocked: bool,
    pub restarts: Restarts,
    /// The moment at which all workloads were ready.
    #[serde(skip)]
    pub ready_ms: Option<UnixMs>,
}

/// A webhook configuration whose Service has no ready endpoint.
#[derive(Clone, Debug, Serialize)]
pub struct WebhookDown {
    pub configuration: String,
    /// The Service, as `NAMESPACE/NAME`.
    pub service: String,
    pub causes: Vec<Group>,
}

impl WebhookDown {
    pub fn all(unserved: &[Backend], problems: &[Problem]) -> Vec<WebhookDown> {
        let mut down = BTreeMap::new();
        for Backend { webhook, workloads, .. } in unserved {
            let causes = Group::all(problems.iter().filter(|one| workloads.contains(&one.uid)).cloned().collect());
            let service = format!("{}/{}", webhook.namespace, webhook.service);
            let configuration = webhook.configuration.clone();
            down.insert((configuration.clone(), service.clone()), WebhookDown { configuration, service, causes });
        }
        down.into_values().collect()
    }

    pub fn line(&self) -> String {
        let causes = String::from_iter(self.causes.iter().map(|group| format!("; {}", group.line())));
        format!("the webhook {}, whose Service {} has no ready endpoint{causes}", self.configuration, self.service)
    }
}

impl Started {
    pub fn summary(&self) -> StartSummary {
        StartSummary {
            wanted: self.workloads.wanted,
            ready: self.workloads.ready,
            ready_ms: self.ready_ms,
            webhooks_down: self.webhooks_down.iter().map(|down| down.configuration.clone()).collect(),
            pods_blocked: self.pods_blocked,
            restarted: self.restarts.restarted.len() as u64,
            not_restarted: self.restarts.left.len() as u64,
            has_unchecked_pods: self.restarts.unchecked_because.is_some(),
        }
    }

    /// The result in one line.
    pub fn message(&self) -> String {
        if self.pods_blocked {
            return format!(
                "pods stay blocked: {} without a backend",
                count(self.webhooks_down.len() as u64, "webhook")
            );
        }
        match self.restarts.restarted.len() as u64 {
            0 => self.workloads.summary(),
            pods => format!("{}; {} restarted to pass the webhooks", self.workloads.summary(), count(pods, "pod")),
        }
    }

    pub fn outcome(&self) -> StepOutcome {
        let summary = self.summary();
        let outcome = match summary {
            _ if self.pods_blocked => StepOutcome::failed,
            _ if !tasks(&summary).is_empty() => StepOutcome::warned,
            _ => StepOutcome::done,
        };
        outcome(Details::Started(summary), self.message())
    }

    /// The causes of everything that is left. Empty if nothing is.
    pub fn causes_text(&self) -> String {
        let Restarts { left, unchecked_because, .. } = &self.restarts;
        let effect = if self.pods_blocked { ". No application starts before it" } else { "" };
        let line = |down: &WebhookDown| labelled("NO BACKEND  ", &(down.line() + effect));
        let mut text = String::from_iter(self.webhooks_down.iter().map(line));
        if !left.is_empty() {
            text += &labelled("Not restarted  ", &first(left, left.len() as u64, NAMED_MAX));
        }
        text.extend(unchecked_because.iter().map(|reason| labelled("Not checked  ", reason)));
        text + &self.workloads.causes_text()
    }
}

/// The tasks that a start leaves to the operator.
pub fn tasks(start: &StartSummary) -> Vec<ManualTask> {
    let webhooks = start.webhooks_down.join(", ");
    if start.pods_blocked {
        return vec![ManualTask::urgent(format!(
            "No application starts until these webhooks have a backend: {webhooks}. Fix the cause, and run the same \
             command again. To start the pods without these webhooks, add --start-without-webhooks."
        ))];
    }
    let mut tasks = Vec::new();
    if !webhooks.is_empty() {
        tasks.push(ManualTask::urgent(format!(
            "Pods start without these webhooks: {webhooks}. Fix their backends, and run `etcd-sync activate`."
        )));
    }
    if start.ready < start.wanted {
        tasks.push(ManualTask::urgent(format!(
            "Get {} ready. `etcd-sync status` shows the causes. After a fix, `etcd-sync activate` wakes the controllers \
             and waits again.",
            count(start.wanted - start.ready, "workload")
        )));
    }
    if start.not_restarted > 0 {
        let pods = count(start.not_restarted, "pod");
        tasks.push(ManualTask::later(format!("Restart the {pods} that may lack a sidecar, one at a time.")));
    }
    if start.has_unchecked_pods {
        tasks.push(ManualTask::later(
            "Pods that ran before the webhooks may lack their sidecars. To restart those, run `etcd-sync activate` with \
             access to the API server.",
        ));
    }
    tasks
}
