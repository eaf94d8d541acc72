//! Selects the controllers that a passive standby holds, by the Leases of their elections.

use crate::etcd::kv::KeyRange;
use crate::object::object_key::ObjectKey;
use crate::scope::content::NAMESPACES;
use crate::scope::lease_pattern::{PATTERNS_MAX, is_pattern, matches_any};
use crate::scope::{Scope, ScopeConfig, ScopeError};

/// Directory of Leases, relative to the Kubernetes prefix.
pub const LEASES: &str = "leases/";

/// The Leases of the control plane and of our own programs. No setting holds them.
const ESSENTIAL: [&str; 5] = [
    "kube-node-lease/*",
    "kube-system/apiserver-*",
    "kube-system/kube-controller-manager",
    "kube-system/kube-scheduler",
    "*/etcd-sync*",
];

/// The treatment of a controller on a passive standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Controller {
    Held,
    /// The controller runs, because `--run-controller` names it.
    RunBySetting,
    /// The controller runs, because a profile says that the standby needs it.
    RunByProfile,
    /// The controller runs, because its namespace is not synchronized.
    InExcludedNamespace,
    /// The Lease is essential for the cluster, or a rule has it copied.
    NeverHeld,
}

/// Validates the patterns of `--run-controller` and `--hold-controller`.
pub(super) fn check_patterns(config: &ScopeConfig) -> Result<(), ScopeError> {
    for patterns in [&config.running_controllers, &config.held_controllers] {
        if patterns.len() > PATTERNS_MAX {
            return Err(ScopeError::TooManyControllers(patterns.len()));
        }
        if let Some(pattern) = patterns.iter().find(|pattern| !is_pattern(pattern)) {
            return Err(ScopeError::BadController(pattern.clone()));
        }
    }
    let essential = config.held_controllers.iter().find(|pattern| matches_any(&ESSENTIAL, pattern));
    essential.map_or(Ok(()), |pattern| Err(ScopeError::EssentialController(pattern.clone())))
}

impl Scope {
    /// The name of a Lease as `NAMESPACE/LEASE`, or `None` for any other key.
    pub fn lease_name<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        let (_, relative) = self.split(key)?;
        let name = relative.strip_prefix(LEASES.as_bytes())?;
        ObjectKey::parse(relative)?.namespace.and(str::from_utf8(name).ok())
    }

    /// Decides whether a passive standby holds the Lease with this key.
    pub fn controller(&self, key: &[u8]) -> Controller {
        let Some(name) = self.lease_name(key) else { return Controller::NeverHeld };
        let ScopeConfig { running_controllers: run, held_controllers: hold, .. } = &self.fingerprint_source.config;
        if matches_any(&ESSENTIAL, name) || self.in_scope(key) {
            Controller::NeverHeld
        } else if matches_any(run, name) {
            Controller::RunBySetting
        } else if hold.iter().any(|pattern| pattern == name) {
            // Only the exact name overrides a profile, so that `kube-system/*` does not stop the standby's network.
            Controller::Held
        } else if matches_any(self.profiles.controllers(), name) {
            Controller::RunByProfile
        } else if matches_any(hold, name) || self.is_in_synchronized_namespace(key) {
            Controller::Held
        } else {
            Controller::InExcludedNamespace
        }
    }

    /// The Kubernetes prefix and the namespace of a namespaced object's key.
    pub fn prefix_and_namespace<'a>(&self, key: &'a [u8]) -> Option<(&str, &'a str)> {
        let (prefix, relative) = self.split(key)?;
        Some((prefix, ObjectKey::parse(relative)?.namespace?))
    }

    /// Whether the key's Namespace or the Deployments in it are copied. The Namespace `default` is local even if its
    /// contents are in scope.
    fn is_in_synchronized_namespace(&self, key: &[u8]) -> bool {
        let Some((prefix, namespace)) = self.prefix_and_namespace(key) else { return false };
        [format!("{prefix}{NAMESPACES}{namespace}"), format!("{prefix}deployments/{namespace}/name")]
            .iter()
            .any(|key| self.in_scope(key.as_bytes()))
    }

    /// The ranges of all Leases except the heartbeats of nodes.
    pub fn lease_ranges(&self) -> Vec<KeyRange> {
        let heartbeats = self.ranges_below(&format!("{LEASES}kube-node-lease/"));
        self.ranges_below(LEASES).iter().flat_map(|range| range.without(&heartbeats)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::profile::parse;

    fn scope(run: &[&str], hold: &[&str]) -> Result<Scope, ScopeError> {
        let list = |patterns: &[&str]| patterns.iter().map(ToString::to_string).collect();
        Scope::new(&ScopeConfig {
            running_controllers: list(run),
            held_controllers: list(hold),
            profiles: parse("- controllers: ['*/network-*']").unwrap(),
            rules: vec!["include leases namespace=shop name=copied".to_owned()],
            ..ScopeConfig::default()
        })
    }

    #[test]
    fn settings_profiles_and_namespaces_decide_in_this_order() {
        let scope = scope(&["flux-system/*", "kube-system/mine"], &["kube-system/*", "shop/network-b"]).unwrap();
        for (name, expected) in [
            ("shop/operator", Controller::Held),
            ("flux-system/kustomize", Controller::RunBySetting),
            ("shop/network-a", Controller::RunByProfile),
            ("shop/network-b", Controller::Held),
            ("shop/copied", Controller::NeverHeld),
            ("shop/etcd-sync-mirror", Controller::NeverHeld),
            ("shop", Controller::NeverHeld),
            ("cpaas-system/platform", Controller::InExcludedNamespace),
            ("kube-system/certificates", Controller::Held),
            ("kube-system/mine", Controller::RunBySetting),
            ("kube-system/network-a", Controller::RunByProfile),
            ("kube-system/kube-scheduler", Controller::NeverHeld),
            ("kube-node-lease/node-1", Controller::NeverHeld),
        ] {
            assert_eq!(scope.controller(format!("/registry/leases/{name}").as_bytes()), expected, "{name}");
        }
        assert_eq!(scope.controller(b"/registry/secrets/shop/operator"), Controller::NeverHeld);
    }

    #[test]
    fn controller_in_an_included_default_namespace_is_held() {
        let key = b"/registry/leases/default/operator";
        assert_eq!(scope(&[], &[]).unwrap().controller(key), Controller::InExcludedNamespace);
        let config = ScopeConfig { included_namespaces: vec!["default".to_owned()], ..ScopeConfig::default() };
        assert_eq!(Scope::new(&config).unwrap().controller(key), Controller::Held);
    }

    #[test]
    fn malformed_patterns_and_essential_leases_are_refused() {
        for pattern in ["operator", "shop/", "/operator", "a/b/c", "Shop/a", "shop/a b", &"a/".repeat(200)] {
            assert_eq!(scope(&[pattern], &[]).unwrap_err(), ScopeError::BadController(pattern.to_owned()));
        }
        for pattern in ["kube-system/kube-scheduler", "kube-node-lease/*"] {
            assert_eq!(scope(&[], &[pattern]).unwrap_err(), ScopeError::EssentialController(pattern.to_owned()));
        }
    }
}
