//! Renders `etcd-sync plan`: the outcome for every key, and the conflicts.

mod conflicts;
pub mod explain;
mod outcomes;
mod overwrites;
mod profiles;

use std::sync::Arc;

use common_text::count;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::conflicts::ConflictReport;
use etcd_sync_model::compare::plan::{CopyPlan, KeyOutcome};
use etcd_sync_model::findings::{Finding, Level};
use serde_json::{Value, json};

use crate::output::guards::controllers::Controllers;
use crate::output::guards::pods::ending_text;
use crate::output::text::paragraph;

pub use self::overwrites::FirstSync;

pub struct PlanReport {
    pub plan: CopyPlan,
    pub scope: Arc<Scope>,
    pub conflicts: ConflictReport,
    pub first_sync: FirstSync,
    /// The reason for which replication would pause.
    pub paused: Option<String>,
    /// `None` if the link has never run.
    pub phase: Option<&'static str>,
    pub findings: Vec<Finding>,
    pub controllers: Option<Controllers>,
    pub ending_pods: PodList,
    /// The text also lists what needs no action.
    pub is_verbose: bool,
}

pub fn text(report: &PlanReport) -> String {
    let PlanReport { plan, scope, first_sync, controllers, is_verbose, .. } = report;
    let mut text = excluded(scope);
    text += &preflight_table(&report.findings, *is_verbose);
    text += &first_line(report.paused.is_some(), report.phase);
    text += &outcomes::text(plan, *is_verbose);
    text += &first_sync.text();
    if report.conflicts.groups.is_empty() && !first_sync.replaces_data() {
        text += "\nNo conflicts found.\n";
    }
    text += &conflicts::text(&report.conflicts, *is_verbose);
    text += &profiles::text(&plan.profiled(), scope.pod_rules().has_block());
    text += &rules_table(plan, scope);
    text.extend(controllers.as_ref().map(|controllers| controllers.text(*is_verbose)));
    text += &ending_text("the standby", &report.ending_pods);
    if !is_verbose {
        text += "\n--verbose lists what is only counted here.\n";
    }
    text
}

pub fn json(report: &PlanReport) -> Value {
    let PlanReport { plan, scope, conflicts, first_sync, .. } = report;
    let rules = plan.rules(scope).map(|(rule, keys)| json!({"rule": rule, "keys": keys}));
    let groups = plan.groups().map(|(outcome, reason, group)| {
        json!({"outcome": outcome, "reason": reason, "count": group.count, "keys": group.keys})
    });
    json!({
        "paused": report.paused.as_ref().map(|paused| Vec::from_iter(paused.split_whitespace()).join(" ")),
        "phase": report.phase,
        "preflight": report.findings,
        "creates": plan.count(KeyOutcome::Create),
        "overwrites": plan.count(KeyOutcome::Overwrite),
        "first_sync": {
            "replaced": first_sync.overwrites.replaced.keys,
            "installer_objects": first_sync.overwrites.installer_objects.keys,
            "needs_approval": first_sync.needs_approval,
        },
        "deletes": plan.count(KeyOutcome::Delete),
        "excluded_namespaces": scope.excluded_namespaces(),
        "rules": Value::from_iter(rules),
        "groups": Value::from_iter(groups),
        "conflicts": conflicts.groups,
        "profiles": plan.profiled(),
        "not_looked_into": conflicts.not_looked_into,
        "controllers": report.controllers,
        "ending_pods": report.ending_pods,
    })
}

/// Lists the excluded namespaces. `default` comes first, because users are most likely to have applications there.
fn excluded(scope: &Scope) -> String {
    if scope.kubernetes_prefixes().next().is_none() {
        return String::new();
    }
    let all = scope.excluded_namespaces();
    let default = all.iter().filter(|name| *name == "default");
    let names: Vec<&str> = default.chain(all.iter().filter(|name| *name != "default")).map(String::as_str).collect();
    let text = format!(
        "These namespaces are not synchronized, because each cluster has its own: {}. Use --include-namespace to \
         include one, or --rule to include single objects.",
        names.join(", ")
    );
    paragraph(&text) + "\n"
}

fn rules_table(plan: &CopyPlan, scope: &Scope) -> String {
    if scope.rules().is_empty() {
        return String::new();
    }
    let row = |(rule, keys): (&str, u64)| {
        let idle = if keys == 0 { "  MATCHES NOTHING" } else { "" };
        format!("{keys:>9}  {rule}{idle}\n")
    };
    let rows: String = plan.rules(scope).map(row).collect();
    let hint = if plan.rules(scope).zip(scope.rules()).any(|((_, keys), rule)| keys == 0 && rule.includes()) {
        "If a cluster-local key stays filtered, --explain KEY names the rule that includes it.\n"
    } else {
        ""
    };
    format!("\nRules, with the number of the primary's keys that each one matches first:\n{rows}{hint}")
}

fn preflight_table(findings: &[Finding], is_verbose: bool) -> String {
    let mut text = "Preflight\n".to_owned();
    let (shown, passed): (Vec<&Finding>, Vec<&Finding>) =
        findings.iter().partition(|finding| is_verbose || finding.level != Level::Pass);
    for finding in shown {
        text.push_str(&format!("  {}  {:13}  {}\n", finding.level.name(), finding.check.name(), finding.evidence));
        if let Some(fix) = &finding.fix {
            text.push_str(&format!("{:23}{fix}\n", ""));
        }
    }
    if !passed.is_empty() {
        text.push_str(&format!("  {} passed\n", count(passed.len() as u64, "check")));
    }
    if findings.iter().any(|finding| finding.level == Level::Fail) {
        text.push_str("Nothing is written until the failed checks pass.\n");
    }
    text.push('\n');
    text
}

/// Explains which kind of copy the counts describe.
fn first_line(paused: bool, phase: Option<&str>) -> String {
    match (paused, phase) {
        (true, _) => "Replication is paused. This plan shows what a copy would do otherwise.\n".to_owned(),
        (false, None) => "This pair has never run. This plan shows its first sync.\n".to_owned(),
        (false, Some(phase)) => format!("Phase: {phase}. This plan shows what a full resync would do now.\n"),
    }
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;

    #[test]
    fn excluded_namespaces_start_with_default_and_are_omitted_for_plain_etcd() {
        let notice = |config: &ScopeConfig| excluded(&Scope::new(config).unwrap());
        let all = notice(&ScopeConfig::default());
        assert!(all.replace('\n', " ").contains("has its own: default, cert-manager,"), "{all}");
        let included = ScopeConfig { included_namespaces: vec!["default".into()], ..ScopeConfig::default() };
        assert!(!notice(&included).contains("default"));
        let plain_config =
            ScopeConfig { prefixes: vec![], plain_prefixes: vec!["/app/".into()], ..ScopeConfig::default() };
        assert_eq!(notice(&plain_config), "");
    }
}
