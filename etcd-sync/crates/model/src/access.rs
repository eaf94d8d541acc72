//! Finds the resources that the programs on a standby may access, from the RBAC objects.
//!
//! Permissions cannot show that a program is safe. They can show that it does not see a resource at all.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::pods::OWN_PROGRAMS;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::definitions::DefinitionNames;
use etcd_sync_core::scope::pods::NamespacePods;

use crate::fields::{Fields, Path, SUBJECT_KIND, SUBJECT_NAME, SUBJECT_NAMESPACE, SUBJECTS};

/// The directories of the bindings, which must be added before the roles.
pub const BINDINGS: [&str; 2] = ["clusterrolebindings/", "rolebindings/"];
pub const ROLES: [&str; 2] = ["clusterroles/", "roles/"];

const LABELS: Path = Path("/metadata/labels", &[1, 11]);
const ROLE_KIND: Path = Path("/roleRef/kind", &[3, 2]);
const ROLE_NAME: Path = Path("/roleRef/name", &[3, 3]);
const RULES: Path = Path("/rules", &[2]);
const VERBS: Path = Path("/verbs", &[1]);
const GROUPS: Path = Path("/apiGroups", &[2]);
const RESOURCES: Path = Path("/resources", &[3]);

const ANY: &str = "*";
/// The beginning of the names of Kubernetes' own roles.
const BUILT_IN: &str = "system:";

/// The permissions of the service accounts in the namespaces that run.
#[derive(Debug, Default)]
pub struct Access {
    /// The roles that are bound to such an account, by their keys.
    roles: BTreeMap<String, Role>,
    /// An object could not be read, so any access is possible.
    is_incomplete: bool,
}

#[derive(Debug, Default)]
struct Role {
    is_built_in: bool,
    holders: Vec<Holder>,
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Holder {
    /// `NAMESPACE/NAME`. Either part may be [`ANY`].
    account: String,
    pods: NamespacePods,
    /// The namespace to which the binding is limited.
    within: Option<String>,
    /// The binding covers the whole cluster, or a namespace that is copied.
    covers_copies: bool,
}

/// The group and the resource may be [`ANY`].
#[derive(Debug)]
struct Rule {
    group: String,
    resource: String,
    can_list: bool,
}

impl Access {
    pub fn add_binding(&mut self, scope: &Scope, keyring: &Keyring, stored: &KeyValue) {
        let Some(((prefix, _), binding)) = scope.split(&stored.key).zip(Fields::of(keyring, stored)) else {
            self.is_incomplete = true;
            return;
        };
        // etcd-sync's own programs read everything, and know that objects wait.
        if binding.entry(LABELS, OWN_PROGRAMS.0).is_some_and(|name| name == OWN_PROGRAMS.1) {
            return;
        }
        let within = scope.prefix_and_namespace(&stored.key).map(|(_, namespace)| namespace);
        let own_namespace = within.unwrap_or_default();
        let role_name = binding.text(ROLE_NAME);
        let role_key = match binding.text(ROLE_KIND).as_str() {
            "Role" => format!("{prefix}roles/{own_namespace}/{role_name}"),
            _ => format!("{prefix}clusterroles/{role_name}"),
        };
        for subject in binding.all(SUBJECTS) {
            let Some((namespace, name)) = accounts_of(&subject, own_namespace) else { continue };
            let pods =
                if namespace == ANY { NamespacePods::RunByList } else { scope.namespace_pods(prefix, &namespace) };
            if pods != NamespacePods::Blocked {
                let role = self.roles.entry(role_key.clone()).or_default();
                role.is_built_in = role_name.starts_with(BUILT_IN);
                role.holders.push(Holder {
                    account: format!("{namespace}/{name}"),
                    pods,
                    within: within.map(str::to_owned),
                    covers_copies: within.is_none() || scope.in_scope(&stored.key),
                });
            }
        }
    }

    pub fn add_role(&mut self, keyring: &Keyring, stored: &KeyValue) {
        let Some(known) = self.roles.get_mut(String::from_utf8_lossy(&stored.key).as_ref()) else { return };
        let Some(role) = Fields::of(keyring, stored) else {
            self.is_incomplete = true;
            return;
        };
        for rule in role.all(RULES) {
            let can_list = rule.all(VERBS).iter().any(|verb| [ANY, "list", "watch"].contains(&verb.to_text().as_str()));
            for group in rule.all_with_empty(GROUPS) {
                let with_group =
                    |resource: &Fields| Rule { group: group.to_text(), resource: resource.to_text(), can_list };
                known.rules.extend(rule.all(RESOURCES).iter().map(with_group));
            }
        }
    }

    /// Whether a program may access a custom resource, named like `widgets.example.com`. Rules for all groups do not
    /// count for the cluster's own programs, of which several administer everything, like the garbage collector.
    pub fn allows(&self, resource: &str) -> bool {
        let counts = |(holder, rule): (&Holder, &Rule)| {
            rule.group != ANY || matches!(holder.pods, NamespacePods::RunByList | NamespacePods::RunAsOwn)
        };
        self.is_incomplete || self.roles.values().any(|role| role.grants(resource).any(counts))
    }

    /// The accounts that may list a resource in a copied namespace or in one of these, other than by Kubernetes' own roles.
    pub fn readers<'a>(&'a self, resource: &'a str, namespaces: &'a BTreeSet<&str>) -> impl Iterator<Item = &'a str> {
        let sees_objects = |(holder, rule): &(&Holder, &Rule)| {
            let is_within = holder.within.as_deref().is_some_and(|namespace| namespaces.contains(namespace));
            rule.can_list && (holder.covers_copies || is_within)
        };
        let known = self.grants(resource).filter(sees_objects).map(|(holder, _)| holder.account.as_str());
        known.chain(self.is_incomplete.then_some("*/*"))
    }

    /// The custom resources whose copies the selected accounts may list by a rule that names their group.
    pub fn named_by(&self, is_selected: impl Fn(&str) -> bool) -> DefinitionNames {
        let is_held = |role: &&Role| {
            !role.is_built_in && role.holders.iter().any(|holder| holder.covers_copies && is_selected(&holder.account))
        };
        let rules = self.roles.values().filter(is_held).flat_map(|role| &role.rules);
        let naming = rules.filter(|rule| rule.can_list && rule.group.contains('.'));
        DefinitionNames(naming.map(|rule| format!("{}.{}", rule.resource, rule.group)).collect())
    }

    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Whether a rule of an account names the group of a resource, which shows that its program works with it.
    pub fn names(&self, account: &str, resource: &str) -> bool {
        self.grants(resource).any(|(holder, rule)| holder.account == account && rule.group != ANY)
    }

    fn grants<'a>(&'a self, resource: &'a str) -> impl Iterator<Item = (&'a Holder, &'a Rule)> {
        self.roles.values().filter(|role| !role.is_built_in).flat_map(move |role| role.grants(resource))
    }
}

impl Role {
    /// Each holder, with each rule that covers a resource.
    fn grants<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a Holder, &'a Rule)> {
        // The key of an Ingress has no group.
        let built_in_group = if name == "ingresses" { "networking.k8s.io" } else { "" };
        let (resource, group) = name.split_once('.').unwrap_or((name, built_in_group));
        let matches = |pattern: &str, name: &str| pattern == ANY || pattern == name;
        let rules =
            self.rules.iter().filter(move |rule| matches(&rule.group, group) && matches(&rule.resource, resource));
        rules.flat_map(|rule| self.holders.iter().map(move |holder| (holder, rule)))
    }
}

/// The namespace and the name of the service accounts that a subject stands for. `None` for people.
fn accounts_of(subject: &Fields, own_namespace: &str) -> Option<(String, String)> {
    let name = subject.text(SUBJECT_NAME);
    if subject.text(SUBJECT_KIND) == "ServiceAccount" {
        let namespace = subject.text(SUBJECT_NAMESPACE);
        return Some((if namespace.is_empty() { own_namespace.to_owned() } else { namespace }, name));
    }
    match name.split(':').collect::<Vec<_>>()[..] {
        ["system", "serviceaccounts" | "authenticated"] => Some((ANY.into(), ANY.into())),
        ["system", "serviceaccounts", namespace] => Some((namespace.into(), ANY.into())),
        ["system", "serviceaccount", namespace, name] => Some((namespace.into(), name.into())),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use etcd_sync_core::scope::ScopeConfig;
    use etcd_sync_core::scope::pods::PodRules;
    use serde_json::{Value, json};

    use super::*;

    /// The access of the account `operator`, which may list these pairs of a group and a resource.
    pub(crate) fn grant(scope: &Scope, namespace: &str, rights: &[(&str, &str)]) -> Access {
        let stored = |key: &'static str, object: Value| KeyValue {
            key: key.into(),
            value: object.to_string().into(),
            create_revision: 1,
            mod_revision: 1,
            lease: 0,
        };
        let subject = json!({"kind": "ServiceAccount", "name": "operator", "namespace": namespace});
        let binding = json!({"subjects": [subject], "roleRef": {"kind": "ClusterRole", "name": "a"}});
        let rule = |(group, resource): &(&str, &str)| json!({"verbs": ["list"], "apiGroups": [group], "resources": [resource]});
        let role = json!({"rules": Vec::from_iter(rights.iter().map(rule))});
        let mut access = Access::default();
        access.add_binding(scope, &Keyring::none(), &stored("/registry/clusterrolebindings/a", binding));
        access.add_role(&Keyring::none(), &stored("/registry/clusterroles/a", role));
        access
    }

    fn allows_widgets(namespace: &str, group: &str, resource: &str) -> bool {
        let scope = Scope::new(&ScopeConfig::default()).unwrap().with_pod_rules(PodRules::running(vec!["runs".into()]));
        grant(&scope, namespace, &[(group, resource)]).allows("widgets.example.com")
    }

    #[test]
    fn only_programs_that_run_and_see_the_resource_count() {
        assert!(allows_widgets("runs", "example.com", "widgets") && allows_widgets("runs", "*", "*"));
        assert!(!allows_widgets("runs", "example.com", "gadgets") && !allows_widgets("shop", "*", "*"));
        assert!(allows_widgets("operators", "example.com", "*") && !allows_widgets("kube-system", "*", "*"));
    }
}
