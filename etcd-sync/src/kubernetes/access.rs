//! Finds the custom resources that the programs on a standby may access, from the RBAC objects.
//!
//! Permissions cannot show that a program is safe. They can show that it does not see a resource at all.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::NamespacePods;
use etcd_sync_model::recovery::fields::{Fields, Path};

/// The directories of the bindings, which must be added before the roles.
pub const BINDINGS: [&str; 2] = ["clusterrolebindings/", "rolebindings/"];
pub const ROLES: [&str; 2] = ["clusterroles/", "roles/"];

const SUBJECTS: Path = Path("/subjects", &[2]);
const SUBJECT_KIND: Path = Path("/kind", &[1]);
const SUBJECT_NAME: Path = Path("/name", &[3]);
const SUBJECT_NAMESPACE: Path = Path("/namespace", &[4]);
const ROLE_KIND: Path = Path("/roleRef/kind", &[3, 2]);
const ROLE_NAME: Path = Path("/roleRef/name", &[3, 3]);
const RULES: Path = Path("/rules", &[2]);
const GROUPS: Path = Path("/apiGroups", &[2]);
const RESOURCES: Path = Path("/resources", &[3]);

const ANY: &str = "*";

/// The permissions of the service accounts in the namespaces that run.
#[derive(Debug, Default)]
pub struct Access {
    /// The keys of the roles that are bound to such an account, and whether their rules for all groups count. These do
    /// not count for the cluster's own programs, of which several administer everything, like the garbage collector.
    roles: BTreeMap<String, bool>,
    /// Pairs of a group and a resource, each of which may be [`ANY`].
    resources: BTreeSet<(String, String)>,
    /// An object could not be read, so any access is possible.
    is_incomplete: bool,
}

impl Access {
    pub fn add_binding(&mut self, scope: &Scope, keyring: &Keyring, stored: &KeyValue) {
        let Some(((prefix, _), binding)) = scope.split(&stored.key).zip(Fields::of(keyring, stored)) else {
            self.is_incomplete = true;
            return;
        };
        let own_namespace = scope.prefix_and_namespace(&stored.key).map_or("", |(_, namespace)| namespace);
        let role = match binding.text(ROLE_KIND).as_str() {
            "Role" => format!("{prefix}roles/{own_namespace}/{}", binding.text(ROLE_NAME)),
            _ => format!("{prefix}clusterroles/{}", binding.text(ROLE_NAME)),
        };
        for subject in binding.all(SUBJECTS) {
            let pods = match subject_namespace(&subject, own_namespace) {
                Some(namespace) if namespace == ANY => NamespacePods::RunByList,
                Some(namespace) => scope.namespace_pods(prefix, &namespace),
                None => continue,
            };
            if pods != NamespacePods::Blocked {
                *self.roles.entry(role.clone()).or_default() |= pods == NamespacePods::RunByList;
            }
        }
    }

    pub fn add_role(&mut self, keyring: &Keyring, stored: &KeyValue) {
        let Some(&counts_any_group) = self.roles.get(String::from_utf8_lossy(&stored.key).as_ref()) else { return };
        let Some(role) = Fields::of(keyring, stored) else {
            self.is_incomplete = true;
            return;
        };
        for rule in role.all(RULES) {
            let groups = rule.all(GROUPS).into_iter().map(|group| group.to_text());
            for group in groups.filter(|group| counts_any_group || group != ANY) {
                self.resources.extend(rule.all(RESOURCES).iter().map(|resource| (group.clone(), resource.to_text())));
            }
        }
    }

    /// Whether a program may access a custom resource, named like `widgets.example.com`.
    pub fn allows(&self, name: &str) -> bool {
        let (resource, group) = name.split_once('.').unwrap_or((name, ""));
        let matches = |rule: &String, name| rule == ANY || rule == name;
        self.is_incomplete || self.resources.iter().any(|rule| matches(&rule.0, group) && matches(&rule.1, resource))
    }
}

/// The namespace of the service accounts that a subject stands for, or [`ANY`]. `None` for people.
fn subject_namespace(subject: &Fields, own_namespace: &str) -> Option<String> {
    let name = subject.text(SUBJECT_NAME);
    if subject.text(SUBJECT_KIND) == "ServiceAccount" {
        let namespace = subject.text(SUBJECT_NAMESPACE);
        return Some(if namespace.is_empty() { own_namespace.to_owned() } else { namespace });
    }
    match name.split(':').collect::<Vec<_>>()[..] {
        ["system", "serviceaccounts" | "authenticated"] => Some(ANY.to_owned()),
        ["system", "serviceaccounts", namespace] | ["system", "serviceaccount", namespace, _] => Some(namespace.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;
    use etcd_sync_core::scope::pods::PodRules;
    use serde_json::{Value, json};

    use super::*;

    fn allows_widgets(namespace: &str, group: &str, resource: &str) -> bool {
        let stored = |key: &'static str, object: Value| KeyValue {
            key: key.into(),
            value: object.to_string().into(),
            create_revision: 1,
            mod_revision: 1,
            lease: 0,
        };
        let scope = Scope::new(&ScopeConfig::default()).unwrap().with_pod_rules(PodRules::running(vec!["runs".into()]));
        let subject = json!({"kind": "ServiceAccount", "name": "operator", "namespace": namespace});
        let binding = json!({"subjects": [subject], "roleRef": {"kind": "ClusterRole", "name": "a"}});
        let role = json!({"rules": [{"apiGroups": [group], "resources": [resource]}]});
        let mut access = Access::default();
        access.add_binding(&scope, &Keyring::none(), &stored("/registry/clusterrolebindings/a", binding));
        access.add_role(&Keyring::none(), &stored("/registry/clusterroles/a", role));
        access.allows("widgets.example.com")
    }

    #[test]
    fn only_programs_that_run_and_see_the_resource_count() {
        assert!(allows_widgets("runs", "example.com", "widgets") && allows_widgets("runs", "*", "*"));
        assert!(!allows_widgets("runs", "example.com", "gadgets") && !allows_widgets("shop", "*", "*"));
        assert!(allows_widgets("operators", "example.com", "*") && !allows_widgets("kube-system", "*", "*"));
    }
}
