//! Reports which controllers can act from the standby, for `plan` and `preflight`.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_text::count;
use etcd_sync_core::link::holds::{HOLDS_MAX, name};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::controllers::Controller;
use etcd_sync_model::findings::{Check, Finding, WarningId};
use serde::Serialize;

use super::holds::listed;
use super::pods::Running;
use crate::output::text::labelled;

/// The primary's Leases as `NAMESPACE/LEASE`, by their treatment on the standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Controllers {
    pub with_hold: Vec<String>,
    /// Leases that the standby should hold, and does not.
    pub without_hold: Vec<String>,
    pub run_by_setting: Vec<String>,
    pub run_by_profile: Vec<String>,
    pub in_excluded_namespaces: Vec<String>,
    pub pods: Running,
    /// Whether the lists describe the state after the next copy, and not the holds in place.
    #[serde(skip)]
    pub is_forecast: bool,
}

impl Controllers {
    /// Classifies the primary's Leases. `holds` are those in place, or `None` to describe the state after the next copy.
    /// Each of `namespaces` is given with its Kubernetes prefix.
    pub fn new(
        scope: &Scope,
        namespaces: &[(String, String)],
        leases: &BTreeSet<Bytes>,
        holds: Option<&BTreeSet<Bytes>>,
    ) -> Controllers {
        let mut found = Controllers { is_forecast: holds.is_none(), ..Controllers::default() };
        for key in leases {
            let has_room = found.with_hold.len() < HOLDS_MAX;
            let has_hold = holds.map_or(has_room, |holds| holds.contains(key));
            let list = match scope.controller(key) {
                Controller::Held if has_hold => &mut found.with_hold,
                Controller::Held => &mut found.without_hold,
                Controller::RunBySetting => &mut found.run_by_setting,
                Controller::RunByProfile => &mut found.run_by_profile,
                Controller::InExcludedNamespace => &mut found.in_excluded_namespaces,
                Controller::NeverHeld => continue,
            };
            list.push(name(key));
        }
        let not_held = [&found.without_hold[..], &found.run_by_setting, &found.run_by_profile].concat();
        found.pods = Running::new(scope, namespaces, &found.with_hold, &not_held);
        found
    }

    /// The section of the plan, or an empty string if there is nothing to say. `is_verbose` adds the exempt controllers.
    pub fn text(&self, is_verbose: bool) -> String {
        let findings = if is_verbose { self.findings() } else { self.guards() };
        let lines: String = findings.iter().map(|finding| labelled("  - ", &finding.text())).collect();
        if lines.is_empty() { lines } else { format!("\nControllers:\n{lines}") }
    }

    /// The findings of the check `outside`. Only a guard that should exist and does not is a warning.
    pub fn findings(&self) -> Vec<Finding> {
        self.guards().into_iter().chain(self.exemptions()).collect()
    }

    /// The state of the pod block and of the holds.
    fn guards(&self) -> Vec<Finding> {
        let missing = (!self.without_hold.is_empty()).then(|| {
            let evidence = format!("these controllers have no hold, so they can act: {}", listed(&self.without_hold));
            let fix = format!(
                "start the synchronizer, or look for the cause in its log. If there are more than {HOLDS_MAX} Leases, \
                 delete unused ones on the primary, or name those that are no elections with --run-controller"
            );
            Finding::warn(Check::Outside, WarningId::MissingHold.about(&[]), evidence, fix)
        });
        let held = count(self.with_hold.len() as u64, "controller");
        let verb = if self.is_forecast { "will hold" } else { "holds" };
        let summary = Finding::pass(Check::Outside, format!("the standby {verb} {held}"));
        [self.pods.finding()].into_iter().chain(missing).chain([summary]).collect()
    }

    /// The controllers that a passive standby lets run on purpose.
    fn exemptions(&self) -> impl Iterator<Item = Finding> {
        let exemptions = [
            running(&self.run_by_setting, "because --run-controller names them"),
            running(
                &self.run_by_profile,
                "because the standby needs them (--hold-controller with the exact name holds one)",
            ),
            running(
                &self.in_excluded_namespaces,
                "because their namespaces are excluded (--hold-controller holds them)",
            ),
        ];
        exemptions.into_iter().flatten()
    }
}

fn running(names: &[String], why: &str) -> Option<Finding> {
    let text = || format!("these controllers are not held, {why}: {}", listed(names));
    (!names.is_empty()).then(|| Finding::pass(Check::Outside, text()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planned_holds_are_not_reported_as_in_place() {
        for (is_forecast, expected) in [(true, "will hold 1 controller"), (false, "holds 1 controller")] {
            let with_hold = vec!["shop/operator".to_owned()];
            let controllers = Controllers { with_hold, is_forecast, ..Controllers::default() };
            let text = controllers.text(false);
            assert!(text.contains(expected), "{text}");
        }
    }
}
