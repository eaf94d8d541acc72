//! Selects the namespaces whose pods run on a passive standby.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::lease_pattern::{PATTERNS_MAX, is_pattern, matches_any};
use crate::object::object_key::split_first;
use crate::revision::StandbyRevision;
use crate::scope::content::{ALL_WORKLOADS, NAMESPACES};
use crate::scope::profile::is_namespace_pattern;
use crate::scope::{Scope, ScopeError};

/// Directory of Pods, relative to the Kubernetes prefix.
pub const PODS: &str = "pods/";

/// The directories of the workloads whose controllers create pods.
pub const WORKLOADS: [&str; 5] = ["replicasets/", "statefulsets/", "daemonsets/", "controllers/", "jobs/"];

/// The directories of Ingresses and Gateways. Controllers create load balancers, DNS records and certificates for them.
pub const ROUTES: [&str; 2] = ["ingress/", "gateway.networking.k8s.io/gateways/"];

/// The pattern with which all namespaces run.
pub const ALL_NAMESPACES: &str = "*";

/// Maximum number of patterns. Every checkpoint contains them.
pub const RUN_NAMESPACES_MAX: usize = 200;

/// The rules for a standby's pods. The checkpoint records them, so that all programs agree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodRules {
    /// Patterns of the synchronized namespaces that run.
    pub run_namespaces: Vec<String>,
    /// Objects begin to wait. Until all are in place, the namespaces that run have no pods either.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restarting: bool,
    /// The list is the operator's, and no other pod was left running. Earlier releases did not ensure that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_decided: bool,
}

/// The standby's namespaces whose contents do not come from where the scope suggests, by the keys of their Namespaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceOrigins {
    /// Namespaces in scope that only the standby has, with their UIDs.
    pub own: BTreeMap<String, String>,
    /// Namespaces out of scope that still have copied workloads, with a revision up to which those were created.
    pub left_behind: BTreeMap<String, StandbyRevision>,
}

/// The treatment of a namespace on a passive standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamespacePods {
    /// Its pods start at the promotion.
    Blocked,
    /// Its pods run, because of the link's list.
    RunByList,
    /// Its pods run, because only the standby has it.
    RunAsOwn,
    /// Its pods run, because a profile says that the standby needs them.
    RunByProfile,
    /// Its pods run, because its workloads are not copied.
    Local,
}

impl PodRules {
    /// The rules of a standby whose objects are in place.
    pub fn running(namespaces: Vec<String>) -> PodRules {
        PodRules { run_namespaces: namespaces, is_restarting: false, is_decided: true }
    }

    pub fn is_default(&self) -> bool {
        *self == PodRules::default()
    }

    /// The rules of a primary.
    pub fn all_running() -> PodRules {
        PodRules::running(vec![ALL_NAMESPACES.to_owned()])
    }

    pub fn runs_all(&self) -> bool {
        self.run_namespaces.iter().any(|pattern| pattern == ALL_NAMESPACES)
    }

    /// Whether the list has a pattern for this namespace.
    pub fn runs(&self, namespace: &str) -> bool {
        matches_any(&self.run_namespaces, namespace)
    }

    /// Whether the standby has a [pod block](crate::link::pod_block).
    pub fn has_block(&self) -> bool {
        self.is_restarting || !self.runs_all()
    }
}

impl Scope {
    /// The value of `--run-namespace`, if it is set.
    pub fn run_setting(&self) -> Option<&[String]> {
        self.run_setting.as_deref()
    }

    /// The rules that were set with [`Scope::with_pod_rules`]. By default, they are those of the settings.
    pub fn pod_rules(&self) -> &PodRules {
        &self.pod_rules
    }

    pub fn with_pod_rules(self, pod_rules: PodRules) -> Scope {
        Scope { pod_rules, ..self }
    }

    pub fn origins(&self) -> &NamespaceOrigins {
        &self.origins
    }

    pub fn with_origins(self, origins: NamespaceOrigins) -> Scope {
        Scope { origins, ..self }
    }

    /// Whether `--block-namespace` names a namespace.
    pub fn may_replace_workloads(&self, namespace: &str) -> bool {
        matches_any(&self.blocked_namespaces, namespace)
    }

    /// Decides whether a namespace below a Kubernetes prefix runs, once all objects are in place.
    pub fn namespace_pods(&self, prefix: &str, namespace: &str) -> NamespacePods {
        let key = format!("{prefix}{NAMESPACES}{namespace}");
        let is_copied = |directory: &&str| self.in_scope(format!("{prefix}{directory}{namespace}/name").as_bytes());
        let is_local = self.is_excluded(namespace) || !WORKLOADS.iter().any(is_copied);
        if is_local && !self.origins.left_behind.contains_key(&key) {
            NamespacePods::Local
        } else if matches_any(self.profiles.running_namespaces(), namespace) {
            NamespacePods::RunByProfile
        } else if self.pod_rules.runs(namespace) {
            NamespacePods::RunByList
        } else if !is_local && self.origins.own.contains_key(&key) {
            NamespacePods::RunAsOwn
        } else {
            NamespacePods::Blocked
        }
    }

    /// Whether a copy in this namespace would be blocked. The standby's own namespace is no longer its own once it has one.
    pub fn blocks_copies(&self, prefix: &str, namespace: &str) -> bool {
        matches!(self.namespace_pods(prefix, namespace), NamespacePods::Blocked | NamespacePods::RunAsOwn)
    }

    /// Whether an object waits because of its namespace. That is one of the [`ROUTES`] without pods behind it, or a workload
    /// that a rule includes in an excluded namespace. The block cannot cover that, because the cluster's own programs run there.
    pub(super) fn waits_for_namespace(&self, prefix: &str, relative: &[u8]) -> bool {
        let namespace_in = |directories: &[&str]| {
            let rest = directories.iter().find_map(|directory| relative.strip_prefix(directory.as_bytes()))?;
            str::from_utf8(split_first(rest).0).ok()
        };
        let is_waiting_workload = |name: &str| {
            self.is_excluded(name)
                && !self.pod_rules.runs(name)
                && !matches_any(self.profiles.running_namespaces(), name)
        };
        namespace_in(&ROUTES).is_some_and(|name| self.blocks_copies(prefix, name))
            || !self.rules.is_empty() && namespace_in(&ALL_WORKLOADS).is_some_and(is_waiting_workload)
    }

    /// Whether the programs of a service account, named `NAMESPACE/NAME`, may keep running while objects begin to wait.
    pub fn allows_reader(&self, account: &str) -> bool {
        let namespace = account.split('/').next().unwrap_or_default();
        matches_any(&self.allowed_readers, account) || matches_any(self.profiles.running_namespaces(), namespace)
    }

    fn is_excluded(&self, namespace: &str) -> bool {
        super::find(&self.excluded_namespaces, namespace.as_bytes()).is_some()
    }

    /// Whether the pod block refuses new pods in a namespace now.
    pub fn blocks_pods(&self, prefix: &str, namespace: &str) -> bool {
        match self.namespace_pods(prefix, namespace) {
            NamespacePods::Blocked => true,
            NamespacePods::Local => false,
            NamespacePods::RunByList | NamespacePods::RunAsOwn | NamespacePods::RunByProfile => {
                self.pod_rules.is_restarting && !matches_any(self.profiles.namespaces_keeping_pods(), namespace)
            }
        }
    }
}

/// Validates the patterns of a flag, and sorts them, so that their order does not count as a change.
pub(super) fn patterns(flag: &'static str, patterns: &[String]) -> Result<Vec<String>, ScopeError> {
    if patterns.len() > RUN_NAMESPACES_MAX {
        return Err(ScopeError::TooManyNamespacePatterns(flag, patterns.len()));
    }
    if let Some(pattern) = patterns.iter().find(|pattern| !is_namespace_pattern(pattern)) {
        return Err(ScopeError::BadNamespacePattern(flag, pattern.clone()));
    }
    Ok(super::sorted(patterns))
}

/// Validates the patterns of `--allow-reader`.
pub(super) fn reader_patterns(patterns: &[String]) -> Result<Vec<String>, ScopeError> {
    if patterns.len() > PATTERNS_MAX {
        return Err(ScopeError::TooManyReaders(patterns.len()));
    }
    match patterns.iter().find(|pattern| !is_pattern(pattern)) {
        Some(pattern) => Err(ScopeError::BadReader(pattern.clone())),
        None => Ok(patterns.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;
    use crate::scope::profile::parse;

    fn scope(run: &[&str], is_restarting: bool) -> Scope {
        let config = ScopeConfig {
            profiles: parse("- {run-namespaces: [network], keeps-pods: true}\n- {run-namespaces: ['disk-*']}").unwrap(),
            rules: vec!["exclude * namespace=site-*".to_owned(), "include deployments namespace=operators".to_owned()],
            ..ScopeConfig::default()
        };
        let run_namespaces = run.iter().map(ToString::to_string).collect();
        Scope::new(&config).unwrap().with_pod_rules(PodRules { run_namespaces, is_restarting, is_decided: true })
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
    fn origin_of_a_namespace_overrides_its_scope() {
        let key = |name: &str| format!("/registry/namespaces/{name}");
        let origins = NamespaceOrigins {
            own: [(key("own"), "uid".to_owned())].into(),
            left_behind: [(key("site-b"), StandbyRevision(7))].into(),
        };
        let pods = |run, name| scope(&[run], false).with_origins(origins.clone()).namespace_pods("/registry/", name);
        assert_eq!([pods("a", "own"), pods("a", "site-b")], [NamespacePods::RunAsOwn, NamespacePods::Blocked]);
        assert_eq!([pods("site-b", "site-b"), pods("a", "site-c")], [NamespacePods::RunByList, NamespacePods::Local]);
    }

    #[test]
    fn workload_that_a_rule_includes_in_an_excluded_namespace_waits_unless_that_runs() {
        let waits = |run, namespace| {
            scope(&[run], false).is_deferred(format!("/registry/deployments/{namespace}/a").as_bytes())
        };
        assert!(waits("a", "operators") && !waits("operators", "operators") && !waits("a", "shop"));
    }

    #[test]
    fn malformed_and_too_many_patterns_are_refused() {
        let refusal = |run: Vec<String>| Scope::new(&ScopeConfig { run_namespaces: Some(run), ..Default::default() });
        for pattern in ["Shop", "shop/web", "a b", "", &"a".repeat(64)] {
            assert_eq!(
                refusal(vec![pattern.into()]).unwrap_err(),
                ScopeError::BadNamespacePattern("--run-namespace", pattern.into())
            );
        }
        assert_eq!(
            refusal(vec!["a".into(); 201]).unwrap_err(),
            ScopeError::TooManyNamespacePatterns("--run-namespace", 201)
        );
    }
}
