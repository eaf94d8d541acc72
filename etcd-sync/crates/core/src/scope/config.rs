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
    /// Patterns of the namespaces whose pods run on a passive standby. `None` keeps the link's list.
    pub run_namespaces: Option<Vec<String>>,
    /// Patterns of the namespaces in which a copy may end and replace the standby's own workloads.
    pub blocked_namespaces: Vec<String>,
    /// Service accounts whose programs tolerate objects that begin to wait, as `NAMESPACE/NAME` with wildcards.
    pub allowed_readers: Vec<String>,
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
            run_namespaces: None,
            blocked_namespaces: Vec::new(),
            allowed_readers: Vec::new(),
            running_controllers: Vec::new(),
            held_controllers: Vec::new(),
            absent_rules_file: None,
            all_keys: false,
            profiles: Vec::new(),
        }
    }
}
