//! Configuration of the scope.

use serde::{Deserialize, Serialize};

use crate::scope::profile::Profile;

/// Namespaces that are excluded by default.
pub const EXCLUDED_NAMESPACES: [&str; 14] = [
    "cert-manager",
    "cpaas-solution",
    "cpaas-system",
    "cpaas-system-global-credentials",
    "default",
    "global-credentials",
    "kube-node-lease",
    "kube-ovn",
    "kube-public",
    "kube-system",
    "kubevirt",
    "nativestor-system",
    "nsx-system",
    "operators",
];

/// The operator's scope settings, before validation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScopeConfig {
    /// Kubernetes prefixes, as in the API server's `--etcd-prefix`. Missing leading and trailing slashes are added in
    /// the same way.
    pub prefixes: Vec<String>,
    /// Prefixes of other programs. They are used verbatim, and no Kubernetes rule applies below them.
    pub plain_prefixes: Vec<String>,
    /// Namespaces to exclude in addition to [`EXCLUDED_NAMESPACES`], including their Namespace objects.
    pub excluded_namespaces: Vec<String>,
    /// Namespaces to synchronize although [`EXCLUDED_NAMESPACES`] or a profile excludes them.
    pub included_namespaces: Vec<String>,
    /// Rules ([`crate::scope::rules`]): the first that matches decides.
    pub rules: Vec<String>,
    /// Copy the objects of the platform's workload clusters ([`crate::scope::platform`]).
    pub workload_clusters: bool,
    /// Volumes and claims are live on the standby: none waits for the promotion ([`crate::link::waiting`]).
    pub live_volumes: bool,
    /// Resources whose objects wait for the promotion, as kubectl names them: `cronjobs.batch`.
    pub deferred: Vec<String>,
    /// Whether the standby shall be passive. `None` keeps the link's [mode](crate::link::mode).
    pub passive_standby: Option<bool>,
    /// Patterns of the namespaces whose pods run on a passive standby. `None` keeps the link's list.
    pub run_namespaces: Option<Vec<String>>,
    /// Leases that a passive standby does not hold, as `NAMESPACE/LEASE` with wildcards.
    pub running_controllers: Vec<String>,
    /// Leases that a passive standby holds in addition to those in synchronized namespaces.
    pub held_controllers: Vec<String>,
    /// Path of the configured rules file, if it does not exist.
    pub absent_rules_file: Option<String>,
    /// Synchronize the whole key space as plain keys.
    pub all_keys: bool,
    /// The operator's resource profiles, which come before the built-in ones.
    pub profiles: Vec<Profile>,
    /// Keys to include, before all rules. They are compared literally, so they may contain spaces and stars.
    pub included_keys: Vec<String>,
    /// Keys to exclude, before all rules and before `included_keys`.
    pub excluded_keys: Vec<String>,
    /// Patterns to add to the cluster-local policy.
    pub policy_additions: Vec<String>,
    /// Patterns of the cluster-local policy that do not apply.
    pub policy_removals: Vec<String>,
    /// Fingerprints that an earlier release computed from the same flags. Ignored if rules are set, because that
    /// release had no rules.
    pub earlier_fingerprints: Vec<String>,
    /// The cluster-local patterns of each earlier release that used the current fingerprint algorithm.
    pub earlier_policies: Vec<Vec<String>>,
    /// Directories below a Kubernetes prefix that were out of scope under the earlier fingerprints.
    pub added_directories: Vec<String>,
}

impl Default for ScopeConfig {
    fn default() -> Self {
        ScopeConfig {
            prefixes: vec!["/registry/".into()],
            plain_prefixes: Vec::new(),
            excluded_namespaces: Vec::new(),
            included_namespaces: Vec::new(),
            rules: Vec::new(),
            workload_clusters: false,
            live_volumes: false,
            deferred: Vec::new(),
            passive_standby: None,
            run_namespaces: None,
            running_controllers: Vec::new(),
            held_controllers: Vec::new(),
            absent_rules_file: None,
            all_keys: false,
            profiles: Vec::new(),
            earlier_policies: Vec::new(),
            included_keys: Vec::new(),
            excluded_keys: Vec::new(),
            policy_additions: Vec::new(),
            policy_removals: Vec::new(),
            earlier_fingerprints: Vec::new(),
            added_directories: Vec::new(),
        }
    }
}
