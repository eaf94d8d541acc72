//! Reports which controllers can act from the standby, for `plan` and `preflight`.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_text::{count, wrap};
use etcd_sync_core::link::holds::{HOLDS_MAX, name};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::controllers::Controller;
use etcd_sync_state::findings::{Check, Finding, WarningId};
use serde::Serialize;

use crate::holds::listed;

/// The primary's Leases as `NAMESPACE/LEASE`, by their treatment on the standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Controllers {
    pub passive_standby: bool,
    pub with_hold: Vec<String>,
    /// Leases that a passive standby would hold, and that this one does not.
    pub without_hold: Vec<String>,
    pub run_by_setting: Vec<String>,
    pub run_by_profile: Vec<String>,
    pub in_excluded_namespaces: Vec<String>,
}

impl Controllers {
    /// Classifies the primary's Leases. `holds` are those in place, or `None` to describe the state after the next copy.
    pub fn new(scope: &Scope, leases: &BTreeSet<Bytes>, holds: Option<&BTreeSet<Bytes>>) -> Controllers {
        let mut found = Controllers { passive_standby: scope.is_passive(), ..Controllers::default() };
        for key in leases {
            let has_room = found.with_hold.len() < HOLDS_MAX;
            let has_hold = scope.is_passive() && holds.map_or(has_room, |holds| holds.contains(key));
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
        found
    }

    /// The section of the plan, or an empty string if there is nothing to say.
    pub fn text(&self) -> String {
        let lines: String = self.findings().iter().map(|finding| wrap(&finding.text(), "  - ", "    ")).collect();
        if lines.is_empty() { lines } else { format!("\nControllers:\n{lines}") }
    }

    /// The findings of the check `outside`. Only a hold that should exist and does not is a warning.
    pub fn findings(&self) -> Vec<Finding> {
        let pass = |text: String| Finding::pass(Check::Outside, text);
        let running = |names: &[String], why: &str| {
            (!names.is_empty()).then(|| pass(format!("these controllers run on the standby, {why}: {}", listed(names))))
        };
        if !self.passive_standby {
            let why = "because it is not passive (--passive-standby holds them)";
            return running(&self.without_hold, why).into_iter().collect();
        }
        let missing = (!self.without_hold.is_empty()).then(|| {
            let evidence = format!("these controllers have no hold, so they can act: {}", listed(&self.without_hold));
            let fix = format!(
                "start the synchronizer, or look for the cause in its log. If there are more than {HOLDS_MAX} Leases, \
                 delete unused ones on the primary, or name those that are no elections with --run-controller"
            );
            Finding::warn(Check::Outside, WarningId::MissingHold.about(&[]), evidence, fix)
        });
        let summary = pass(format!(
            "the standby holds {}. A copied workload that elects no leader with a Lease still runs there: exclude it \
             with --rule if it must not",
            count(self.with_hold.len() as u64, "controller")
        ));
        let others = [
            running(&self.run_by_setting, "because --run-controller names them"),
            running(&self.run_by_profile, "because it needs them (--hold-controller with the exact name holds one)"),
            running(
                &self.in_excluded_namespaces,
                "because their namespaces are excluded (--hold-controller holds them)",
            ),
        ];
        missing.into_iter().chain([summary]).chain(others.into_iter().flatten()).collect()
    }
}
