//! Describes the pod block, and the pods that a standby runs or ends.

use common_text::{count, first};
use etcd_sync_core::link::pod_block::{LIFT_COMMAND, NAME};
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::{NamespacePods, PodRules};
use etcd_sync_model::findings::{Check, Finding, WarningId};
use serde::Serialize;

use crate::output::text::paragraph;

/// Maximum number of namespaces that a message names.
const NAMED_MAX: usize = 20;

/// The synchronized namespaces whose pods run on a passive standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "run", content = "namespaces")]
pub enum Running {
    #[default]
    AllBySetting,
    Only(Vec<RunningNamespace>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RunningNamespace {
    pub name: String,
    /// A profile names it. Otherwise the link's list does, or only the standby has it.
    pub by_profile: bool,
    /// The number of its controllers that are held, and of those that elect a leader and are not.
    pub held: u64,
    pub not_held: u64,
}

impl Running {
    /// Classifies namespaces, each given with its Kubernetes prefix. The other lists name Leases as
    /// `NAMESPACE/LEASE`.
    pub fn new(scope: &Scope, namespaces: &[(String, String)], held: &[String], not_held: &[String]) -> Running {
        if scope.pod_rules().runs_all() {
            return Running::AllBySetting;
        }
        let running = namespaces.iter().filter_map(|(prefix, name)| {
            let by_profile = match scope.namespace_pods(prefix, name) {
                NamespacePods::RunByProfile => true,
                NamespacePods::RunByList | NamespacePods::RunAsOwn => false,
                NamespacePods::Blocked | NamespacePods::Local => return None,
            };
            let is_inside = |lease: &&String| lease.split_once('/').is_some_and(|(namespace, _)| namespace == name);
            let [held, not_held] = [held, not_held].map(|leases| leases.iter().filter(is_inside).count() as u64);
            Some(RunningNamespace { name: name.clone(), by_profile, held, not_held })
        });
        Running::Only(running.collect())
    }

    /// The answer to the question of which copied programs run.
    pub fn finding(&self) -> Finding {
        let all = "all copied pods run on the standby, and a program that elects no leader can act on production";
        let namespaces = match self {
            Running::AllBySetting => return Finding::pass(Check::Outside, format!("{all} (--run-namespace '*')")),
            Running::Only(namespaces) => namespaces,
        };
        let mut text = "copied pods start at the promotion".to_owned();
        if !namespaces.is_empty() {
            let names: Vec<String> = namespaces.iter().map(RunningNamespace::text).collect();
            text += &format!(", except in these namespaces: {}", first(&names, names.len() as u64, NAMED_MAX));
        }
        Finding::pass(Check::Outside, text)
    }
}

impl RunningNamespace {
    fn text(&self) -> String {
        let controllers = match (self.held, self.not_held) {
            (0, 0) => "no controller to hold".to_owned(),
            (held, 0) => format!("{} held", count(held, "controller")),
            (held, not_held) => format!("{} held, {not_held} not held", count(held, "controller")),
        };
        format!("{} ({}{controllers})", self.name, if self.by_profile { "by a profile; " } else { "" })
    }
}

/// The warning about pods that run in spite of the block.
pub fn unblocked_finding(pods: &PodList) -> Finding {
    let evidence = format!("the pod block has not stopped {pods}, which can act on production");
    let fix = "delete them on the standby, or add their namespaces to --run-namespace. If they return, the API server \
               does not apply ValidatingAdmissionPolicies, which needs Kubernetes 1.30 and that admission plugin";
    Finding::warn(Check::Outside, WarningId::UnblockedPods.about(&[]), evidence, fix)
}

/// The warning about a block that the link has recorded, and that the standby lacks.
pub fn missing_block_finding() -> Finding {
    let evidence = format!("the standby lacks the ValidatingAdmissionPolicy {NAME}, so copied pods can start");
    let fix = "start the synchronizer, or look for the cause in its log";
    Finding::warn(Check::Outside, WarningId::MissingPodBlock.about(&[]), evidence, fix)
}

/// The paragraph of a plan that names the pods which end on `cluster`. Empty if there are none.
pub fn ending_text(cluster: &str, pods: &PodList) -> String {
    if pods.is_empty() {
        return String::new();
    }
    paragraph(&format!("This ends {pods} on {cluster}, so that no program sees its objects disappear."))
}

/// The row of `status` for a standby that has the block.
pub fn status_text(rules: &PodRules) -> String {
    match &rules.run_namespaces[..] {
        _ if rules.is_restarting => "blocked until all objects are in place".to_owned(),
        [] => "blocked until the promotion".to_owned(),
        names => format!("blocked until the promotion, except in {}", first(names, names.len() as u64, NAMED_MAX)),
    }
}

/// The problem and the remedy for a promoted cluster that still has the block.
pub fn left_after_promotion() -> String {
    format!(
        "an unfinished command has left the pod block, so copied workloads get no pods. If it was a discard, finish \
         it. Otherwise finish the promotion, or run `etcd-sync activate` for the promoted cluster. If that is not \
         possible, run there: {LIFT_COMMAND}"
    )
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;

    fn finding(run: &str) -> Finding {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let scope = scope.with_pod_rules(PodRules::running(vec![run.to_owned()]));
        let namespaces = ["kube-system", "metallb-system", "monitoring", "shop"];
        let namespaces = namespaces.map(|name| ("/registry/".to_owned(), name.to_owned()));
        let held = ["monitoring/operator".to_owned(), "shop/operator".to_owned()];
        Running::new(&scope, &namespaces, &held, &["monitoring/agent".to_owned()]).finding()
    }

    #[test]
    fn running_namespaces_are_named_with_their_controllers() {
        assert!(finding("*").text().contains("all copied pods run"));
        let text = finding("monitoring").text();
        let expected =
            "metallb-system (by a profile; no controller to hold), monitoring (1 controller held, 1 not held)";
        assert!(text.contains(expected) && !text.contains("shop") && !text.contains("kube-system"), "{text}");
    }
}
