//! The conditions of a Subscription.

use std::collections::BTreeSet;

use common_text::count;
use jiff::Timestamp;

use super::super::action::shorten;
use super::super::input::Subscription;
use super::Finding;
use crate::distribution::model::Condition;
use crate::distribution::model::Readiness::{Drifted, Failed, Missing, Progressing, Unknown};

type ViolationPredicate = fn(&Finding) -> bool;

/// Each condition's type, and the test for the findings that make it false.
const TYPES: [(&str, ViolationPredicate); 4] = [
    ("Ready", |it| it.readiness != Unknown),
    ("Present", |it| it.readiness == Missing),
    ("Healthy", |it| !it.is_deployment && matches!(it.readiness, Progressing | Missing | Failed)),
    ("InSync", |it| matches!(it.readiness, Drifted | Missing)),
];

/// Collects the findings of all clusters.
#[derive(Debug, Default)]
pub struct Conditions {
    /// The findings that make each of [`TYPES`] false.
    violations: [WorstFinding; TYPES.len()],
    /// The findings that prevent any condition from being true.
    inconclusive_findings: WorstFinding,
    clusters: usize,
    /// Whether any cluster matches the selectors, even if it is not chosen.
    pub has_matching_clusters: bool,
    /// The fields that are set and have no effect.
    pub ignored_fields: BTreeSet<&'static str>,
}

/// The worst finding with its dedicated namespace, and the number of clusters that have any.
#[derive(Debug, Default)]
struct WorstFinding {
    finding: Option<(Option<String>, Finding)>,
    clusters: u64,
}

impl Conditions {
    /// Adds the findings of a cluster or of the whole Subscription, the worst first.
    pub fn add(&mut self, namespace: Option<&str>, findings: &[Finding]) {
        self.clusters += usize::from(namespace.is_some());
        for (worst, (_, violates)) in self.violations.iter_mut().zip(TYPES) {
            worst.add(namespace, findings.iter().find(|finding| violates(finding)));
        }
        self.inconclusive_findings
            .add(namespace, findings.iter().find(|finding| finding.is_deployment || finding.readiness == Unknown));
    }

    /// Builds the conditions, preserving `lastTransitionTime` where the status is unchanged.
    pub fn build(&self, Subscription { metadata, status: old, .. }: &Subscription, now_ms: i64) -> Vec<Condition> {
        let now = Timestamp::from_second(now_ms / 1000).unwrap_or_default().to_string();
        let condition = |name: &str, status: &str, (reason, message): (String, String)| {
            let unchanged_condition = old.conditions.iter().find(|old| old.r#type == name && old.status == status);
            Condition {
                r#type: name.to_owned(),
                status: status.to_owned(),
                reason,
                message: shorten(&message),
                observed_generation: metadata.generation,
                last_transition_time: unchanged_condition.map_or(&now, |old| &old.last_transition_time).clone(),
            }
        };
        let true_condition = |name: &str| condition(name, "True", (name.to_owned(), String::new()));
        let observed = self.violations.iter().zip(TYPES).map(|(worst, (name, _))| {
            match (worst.describe(), self.inconclusive_findings.describe()) {
                (Some(violation), _) => condition(name, "False", violation),
                (None, Some((_, message))) => condition(name, "Unknown", ("NotObserved".to_owned(), message)),
                (None, None) if self.clusters > 0 => true_condition(name),
                (None, None) => {
                    let status = if name == "Ready" { "False" } else { "Unknown" };
                    let message = if self.has_matching_clusters {
                        "no matching cluster can be chosen; see status.placement"
                    } else {
                        "no cluster matches the subscribers"
                    };
                    condition(name, status, ("NoClusters".to_owned(), message.to_owned()))
                }
            }
        });
        let support_condition = match Vec::from_iter(self.ignored_fields.iter().copied()).join(", ") {
            fields if fields.is_empty() => true_condition("FieldsSupported"),
            fields => {
                let message = format!("these fields have no effect: {fields}");
                condition("FieldsSupported", "False", ("FieldsIgnored".to_owned(), message))
            }
        };
        observed.chain([support_condition]).collect()
    }
}

impl WorstFinding {
    fn add(&mut self, namespace: Option<&str>, finding: Option<&Finding>) {
        let Some(finding) = finding else { return };
        self.clusters += u64::from(namespace.is_some());
        if self.finding.as_ref().is_none_or(|(_, worst)| finding.readiness > worst.readiness) {
            self.finding = Some((namespace.map(str::to_owned), finding.clone()));
        }
    }

    /// The reason and the message.
    fn describe(&self) -> Option<(String, String)> {
        let (namespace, Finding { readiness, text, .. }) = self.finding.as_ref()?;
        let message = match (namespace, self.clusters) {
            (None, _) => text.clone(),
            (Some(namespace), 1) => format!("{namespace}: {text}"),
            (Some(namespace), clusters) => format!("{}; the worst is {namespace}: {text}", count(clusters, "cluster")),
        };
        Some((format!("{readiness:?}"), message))
    }
}
