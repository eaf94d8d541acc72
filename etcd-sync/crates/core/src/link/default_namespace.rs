//! The users' applications in the primary's namespace `default`. It is excluded without any setting, although kubectl and
//! Helm put objects there, so the operator may not know that a switch loses them.

use serde::{Deserialize, Serialize};

use crate::etcd::kv::{KeyValue, printable};
use crate::object::encryption::Keyring;
use crate::scope::content::ALL_WORKLOADS;
use crate::scope::{Decision, Reason, Scope, content};

pub const DEFAULT_NAMESPACE: &str = "default";

const CLAIMS: &str = "persistentvolumeclaims/";
/// The most keys that are stored.
const STORED_MAX: usize = 100;

/// The workloads, claims and custom resources that are not copied. It is stored only while there are some.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultObjects {
    format: u32,
    pub count: u64,
    /// The first keys, in printable form.
    pub first: Vec<String>,
}

crate::versioned_record!(DefaultObjects, name: "list of the objects in the namespace default", format: 1);

impl Default for DefaultObjects {
    fn default() -> Self {
        DefaultObjects { format: DefaultObjects::FORMAT, count: 0, first: Vec::new() }
    }
}

impl DefaultObjects {
    /// Counts an object if it belongs to an application. A dependent does not, because its owner stands for it or makes
    /// it again, but nothing makes the data of a claim again. An object that cannot be decoded counts.
    pub fn add(&mut self, scope: &Scope, keyring: &Keyring, kv: &KeyValue) {
        let is_dependent = || content::header(keyring, kv).is_some_and(|header| !header.owners.is_empty());
        let is_claim = scope.split(&kv.key).is_some_and(|(_, relative)| relative.starts_with(CLAIMS.as_bytes()));
        if kv.lease != 0 || !may_be_application(scope, &kv.key) || !is_claim && is_dependent() {
            return;
        }
        self.count += 1;
        if self.first.len() < STORED_MAX {
            self.first.push(printable(&kv.key));
        }
    }
}

/// Whether the operator has neither included nor excluded the namespace by its name.
pub fn is_undecided(scope: &Scope) -> bool {
    scope.has_kubernetes()
        && scope.excluded_namespaces().iter().any(|name| name == DEFAULT_NAMESPACE)
        && !scope.is_excluded_by_name(DEFAULT_NAMESPACE)
}

/// The directories of the built-in resources that count.
pub fn built_in_directories() -> impl Iterator<Item = &'static str> {
    ALL_WORKLOADS.into_iter().chain([CLAIMS])
}

/// Whether a key names a workload, a claim or a custom resource that only the lack of a decision keeps from being copied.
pub fn may_be_application(scope: &Scope, key: &[u8]) -> bool {
    let (Some(object), Some((_, relative))) = (scope.object_key(key), scope.split(key)) else { return false };
    object.namespace == Some(DEFAULT_NAMESPACE)
        && (object.group.is_some() || built_in_directories().any(|name| relative.starts_with(name.as_bytes())))
        && matches!(scope.decide(key), Decision::Out(Reason::ExcludedNamespace(_)))
        && is_undecided(scope)
        && !scope.is_cluster_local(key)
        && !scope.expects_surplus(key)
        && !scope.is_own_installation(key)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::scope::ScopeConfig;

    fn counted(config: &ScopeConfig, objects: &[(&str, bool)]) -> DefaultObjects {
        let scope = Scope::new(config).unwrap();
        let mut found = DefaultObjects::default();
        for (path, has_owner) in objects {
            let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "owner", "uid": "1"});
            let metadata = json!({"uid": path, "ownerReferences": Vec::from_iter(has_owner.then_some(owner))});
            let value = json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata}).to_string().into();
            let key = format!("/registry/{path}").into();
            let kv = KeyValue { key, value, create_revision: 1, mod_revision: 1, lease: 0 };
            found.add(&scope, &Keyring::default(), &kv);
        }
        found
    }

    #[test]
    fn only_the_workloads_claims_and_custom_resources_of_users_count() {
        for (path, has_owner, expected) in [
            ("deployments/default/web", false, 1),
            ("cronjobs/default/backup", false, 1),
            ("replicasets/default/web-1", true, 0),
            ("persistentvolumeclaims/default/data", true, 1),
            ("example.com/databases/default/shop", false, 1),
            ("example.com/reports/default/web-1", true, 0),
            ("example.com/classes/default", false, 0),
            ("cilium.io/ciliumendpoints/default/web-1", false, 0),
            ("deployments/default/etcd-sync-monitor", false, 0),
            ("services/specs/default/kubernetes", false, 0),
            ("configmaps/default/kube-root-ca.crt", false, 0),
            ("deployments/kube-system/coredns", false, 0),
            ("deployments/shop/default", false, 0),
        ] {
            assert_eq!(counted(&ScopeConfig::default(), &[(path, has_owner)]).count, expected, "{path}");
        }
    }

    #[test]
    fn a_setting_or_a_rule_decides() {
        let objects = [("deployments/default/web", false), ("jobs/default/once", false)];
        let list = |text: &str| vec![text.to_owned()];
        for (config, expected) in [
            (ScopeConfig { excluded_namespaces: list("other"), ..ScopeConfig::default() }, 2),
            (ScopeConfig { excluded_namespaces: list("default"), ..ScopeConfig::default() }, 0),
            (ScopeConfig { included_namespaces: list("default"), ..ScopeConfig::default() }, 0),
            (ScopeConfig { rules: list("exclude * namespace=default"), ..ScopeConfig::default() }, 0),
            (ScopeConfig { rules: list("include deployments namespace=default"), ..ScopeConfig::default() }, 1),
        ] {
            assert_eq!(counted(&config, &objects).count, expected, "{config:?}");
        }
    }

    #[test]
    fn excluding_the_namespace_by_name_causes_no_resync() {
        let named = ScopeConfig { excluded_namespaces: vec!["default".into()], ..ScopeConfig::default() };
        let [named, usual] = [named, ScopeConfig::default()].map(|config| Scope::new(&config).unwrap().fingerprint());
        assert_eq!(named, usual);
    }

    #[test]
    fn record_has_the_exact_count_and_a_limited_list() {
        let found = counted(&ScopeConfig::default(), &[("jobs/default/one", false); STORED_MAX + 1]);
        assert_eq!((found.count, found.first.len()), (STORED_MAX as u64 + 1, STORED_MAX));
        assert_eq!(DefaultObjects::decode(&found.encode()), Ok(found));
    }
}
