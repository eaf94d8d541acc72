//! The journal note of a step that restarts pods.

use serde::{Deserialize, Serialize};

use crate::kubernetes::restart::plan::{ELASTICSEARCH, RestartPlan};

/// The pods to restart, and the result of the hook that precedes their deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartNote {
    #[serde(flatten)]
    pub plan: RestartPlan,
    /// Whether `--before-elasticsearch-command` succeeded. `None` if it has not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepared: Option<bool>,
}

impl RestartNote {
    /// Whether the plan restarts any Elasticsearch pod.
    pub fn has_elasticsearch(&self) -> bool {
        let mut services = self.plan.clusters.iter().flat_map(|cluster| &cluster.services);
        services.any(|service| service.selection.selector == ELASTICSEARCH && !service.pods.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use common_text::UnixMs;
    use common_text::style::Palette;
    use etcd_sync_model::journal::{Action, Command, Details, PlannedStep, Run, Step, StepOutcome};

    use super::*;
    use crate::switch::plan::manual_tasks_text;

    /// The manual tasks after a failover that restarted `pods` Elasticsearch pods.
    fn tasks_text(pods: usize, prepared: Option<bool>) -> String {
        let owner = serde_json::json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "es", "uid": "u"});
        let pod = serde_json::json!({"namespace": "x", "name": "es-0", "uid": "p", "owner": owner, "ready": true});
        let service = serde_json::json!({"selector": ELASTICSEARCH, "pods": vec![pod; pods], "left": []});
        let plan = serde_json::json!({"clusters": [{"cluster": "standby", "services": [service]}]});
        let restart_note = RestartNote { plan: serde_json::from_value(plan).unwrap(), prepared };
        let planned = vec![PlannedStep {
            step: Step::RestartServices,
            action: Action::Restart { selectors: vec![ELASTICSEARCH.into()], workload_clusters: None, command: None },
        }];
        let mut run = Run::new("r".into(), Command::Failover, "default", planned);
        run.attempt("ada@bastion", UnixMs::ZERO);
        run.begin(Step::RestartServices, UnixMs(1));
        run.set_note(serde_json::to_value(restart_note).unwrap());
        run.end(StepOutcome::done(Details::MessageOnly, "restarted"), UnixMs(2));
        manual_tasks_text(&run, Palette::PLAIN).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn elasticsearch_restart_without_hook_adds_a_reminder() {
        let script = "ensure-asm-template.sh. Do not skip it (--before-elasticsearch-command can run it next time). \
                      Then restart Elasticsearch again";
        assert!(tasks_text(1, None).contains(script), "{}", tasks_text(1, None));
        // No reminder is needed if the command has run, or if Elasticsearch has no pods.
        for (pods, prepared) in [(1, Some(true)), (1, Some(false)), (0, None)] {
            assert!(!tasks_text(pods, prepared).contains("ensure-asm"), "{pods} {prepared:?}");
        }
    }
}
