//! Selects the namespaces whose pods run on a passive standby.

use serde::{Deserialize, Serialize};

use super::lease_pattern::matches_any;
use crate::scope::profile::is_namespace_pattern;
use crate::scope::{Scope, ScopeConfig, ScopeError};

/// Directory of Pods, relative to the Kubernetes prefix.
pub const PODS: &str = "pods/";

/// The directories of the workloads whose controllers create pods, apart from DaemonSets.
pub const WORKLOADS: [&str; 4] = ["replicasets/", "statefulsets/", "controllers/", "jobs/"];

/// The pattern with which all namespaces run.
pub const ALL_NAMESPACES: &str = "*";

/// Maximum number of patterns. Every checkpoint contains them.
pub const RUN_NAMESPACES_MAX: usize = 200;

/// The rules for a standby's pods. The checkpoint records them, so that all programs agree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodRules {
    /// Patterns of the synchronized namespaces that run. With `None`, as on the links of 0.6.0, all of them run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_namespaces: Option<Vec<String>>,
    /// Objects begin to wait. Until all are in place, the namespaces that run have no pods either.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restarting: bool,
}

/// The treatment of a namespace on a passive standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamespacePods {
    /// Its pods start at the promotion.
    Blocked,
    /// Its pods run, because of the link's list.
    RunByList,
    /// Its pods run, because a profile says that the standby needs them.
    RunByProfile,
    /// Its pods run, because its workloads are not copied.
    Local,
}

impl PodRules {
    /// The rules of a standby whose objects are in place.
    pub fn running(namespaces: Vec<String>) -> PodRules {
        PodRules { run_namespaces: Some(namespaces), is_restarting: false }
    }

    pub fn is_default(&self) -> bool {
        *self == PodRules::default()
    }

    /// The patterns of the namespaces that run, or `None` if all of them do.
    pub fn limited_to(&self) -> Option<&[String]> {
        self.run_namespaces.as_deref().filter(|patterns| !patterns.iter().any(|pattern| pattern == ALL_NAMESPACES))
    }

    /// Whether the standby has a [pod block](crate::link::pod_block).
    pub fn has_block(&self) -> bool {
        self.is_restarting || self.limited_to().is_some()
    }
}

impl Scope {
    /// The value of `--run-namespace`, if it is set.
    pub fn run_setting(&self) -> Option<&[String]> {
        self.run_setting.as_deref()
    }

    /// The rules that were set with [`Scope::with_pod_rules`]. By default, all pods run.
    pub fn pod_rules(&self) -> &PodRules {
        &self.pod_rules
    }

    pub fn with_pod_rules(self, pod_rules: PodRules) -> Scope {
        Scope { pod_rules, ..self }
    }

    /// Decides whether a namespace below a Kubernetes prefix runs, once all objects are in place.
    pub fn namespace_pods(&self, prefix: &str, namespace: &str) -> NamespacePods {
        // An excluded namespace has the cluster's own programs, even if a rule includes workloads in it.
        let is_excluded = self.excluded_namespaces.iter().any(|excluded| excluded == namespace);
        let is_copied = |directory: &&str| self.in_scope(format!("{prefix}{directory}{namespace}/name").as_bytes());
        if is_excluded || !WORKLOADS.iter().any(is_copied) {
            NamespacePods::Local
        } else if matches_any(self.profiles.running_namespaces(), namespace) {
            NamespacePods::RunByProfile
        } else if self.pod_rules.limited_to().is_none_or(|patterns| matches_any(patterns, namespace)) {
            NamespacePods::RunByList
        } else {
            NamespacePods::Blocked
        }
    }

    /// Whether the pod block refuses new pods in a namespace now.
    pub fn blocks_pods(&self, prefix: &str, namespace: &str) -> bool {
        match self.namespace_pods(prefix, namespace) {
            NamespacePods::Blocked => true,
            NamespacePods::Local => false,
            NamespacePods::RunByList | NamespacePods::RunByProfile => {
                self.pod_rules.is_restarting && !matches_any(self.profiles.namespaces_keeping_pods(), namespace)
            }
        }
    }
}

/// Validates `--run-namespace`, and sorts it, so that its order does not count as a change.
pub(super) fn run_setting(config: &ScopeConfig) -> Result<Option<Vec<String>>, ScopeError> {
    let Some(patterns) = &config.run_namespaces else { return Ok(None) };
    if patterns.len() > RUN_NAMESPACES_MAX {
        return Err(ScopeError::TooManyRunNamespaces(patterns.len()));
    }
    if let Some(pattern) = patterns.iter().find(|pattern| !is_namespace_pattern(pattern)) {
        return Err(ScopeError::BadRunNamespace(pattern.clone()));
    }
    Ok(Some(super::sorted(patterns)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::profile::parse;

    fn scope(run: &[&str], is_restarting: bool) -> Scope {
        let config = ScopeConfig {
            profiles: parse("- {run-namespaces: [network], keeps-pods: true}\n- {run-namespaces: ['disk-*']}").unwrap(),
            rules: vec!["exclude * namespace=site-*".to_owned(), "include deployments namespace=operators".to_owned()],
            ..ScopeConfig::default()
        };
        let run_namespaces = Some(run.iter().map(ToString::to_string).collect());
        Scope::new(&config).unwrap().with_pod_rules(PodRules { run_namespaces, is_restarting })
    }

    #[test]
    fn only_exempt_namespaces_have_pods_while_objects_begin_to_wait() {
        for (namespace, expected, is_ended) in [
            ("shop", NamespacePods::Blocked, true),
            ("monitoring-a", NamespacePods::RunByList, true),
            ("disk-a", NamespacePods::RunByProfile, true),
            ("network", NamespacePods::RunByProfile, false),
            ("kube-system", NamespacePods::Local, false),
            ("operators", NamespacePods::Local, false),
            ("site-b", NamespacePods::Local, false),
            ("openshift-dns", NamespacePods::Local, false),
        ] {
            let settled = scope(&["monitoring-*"], false);
            assert_eq!(settled.namespace_pods("/registry/", namespace), expected, "{namespace}");
            assert_eq!(settled.blocks_pods("/registry/", namespace), expected == NamespacePods::Blocked);
            for run in ["monitoring-*", "*"] {
                assert_eq!(scope(&[run], true).blocks_pods("/registry/", namespace), is_ended, "{namespace}");
            }
            assert!(!scope(&["*"], false).blocks_pods("/registry/", namespace));
        }
    }

    #[test]
    fn malformed_and_too_many_patterns_are_refused() {
        let refusal = |run: Vec<String>| Scope::new(&ScopeConfig { run_namespaces: Some(run), ..Default::default() });
        for pattern in ["Shop", "shop/web", "a b", "", &"a".repeat(64)] {
            assert_eq!(refusal(vec![pattern.into()]).unwrap_err(), ScopeError::BadRunNamespace(pattern.into()));
        }
        assert_eq!(refusal(vec!["a".into(); 201]).unwrap_err(), ScopeError::TooManyRunNamespaces(201));
    }
}
