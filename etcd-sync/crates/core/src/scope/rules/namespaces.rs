//! The rule `exclude * namespace=*`, which limits the scope to the namespaces that earlier rules include.
//!
//! It also excludes the other Namespace objects. A copy of one would replace the standby's namespace of that name, and
//! its deletion on the primary would destroy the standby's own objects in it.

use super::{Resource, Rule, Subject, is_any};
use crate::scope::policy::glob_matches;

impl Rule {
    /// Whether the rule excludes the Namespace object of this name, because no `earlier` rule includes anything in it.
    pub(super) fn excludes_namespace_object(&self, earlier: &[Rule], name: &[u8]) -> bool {
        self.excludes_other_namespaces() && !earlier.iter().any(|rule| rule.includes_objects_in(name))
    }

    /// Whether this is `exclude * namespace=*`.
    pub(super) fn excludes_other_namespaces(&self) -> bool {
        let Subject::Objects { resource: Resource::Any, namespace, name, .. } = &self.subject else { return false };
        !self.includes && !self.needs_content() && namespace.is_some() && is_any(namespace) && is_any(name)
    }

    /// Whether this is an include rule whose `namespace=` matches the name.
    fn includes_objects_in(&self, name: &[u8]) -> bool {
        let Subject::Objects { namespace: Some(pattern), .. } = &self.subject else { return false };
        self.includes && glob_matches(pattern.as_bytes(), name)
    }
}

#[cfg(test)]
mod tests {
    use crate::scope::pods::{NamespacePods, PodRules};
    use crate::scope::{Scope, ScopeConfig};

    fn scope() -> Scope {
        let rules = [
            "include * namespace=team-a",
            "include secrets namespace=shop-*",
            "include secrets namespace=kube-system name=registry",
            "exclude * namespace=*",
        ];
        Scope::new(&ScopeConfig { rules: rules.map(String::from).into(), ..ScopeConfig::default() }).unwrap()
    }

    #[test]
    fn only_included_namespaces_and_cluster_scoped_objects_are_in_scope() {
        let scope = scope();
        for (relative, expected) in [
            ("namespaces/team-a", true),
            ("deployments/team-a/web", true),
            ("example.com/widgets/team-a/one", true),
            ("pods/team-a/web", false),
            ("namespaces/shop-1", true),
            ("secrets/shop-1/login", true),
            ("configmaps/shop-1/settings", false),
            ("namespaces/team-ab", false),
            ("deployments/team-ab/web", false),
            ("services/specs/team-b/web", false),
            ("secrets/kube-system/registry", true),
            ("namespaces/kube-system", false),
            ("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com", true),
            ("clusterroles/team-b", true),
            ("example.com/namespaces/team-b", true),
        ] {
            assert_eq!(scope.in_scope(format!("/registry/{relative}").as_bytes()), expected, "{relative}");
        }
    }

    #[test]
    fn other_namespaces_keep_their_pods_and_can_be_restored_from_a_snapshot() {
        let scope = scope().with_pod_rules(PodRules::running(Vec::new()));
        assert_eq!(scope.namespace_pods("/registry/", "team-a"), NamespacePods::Blocked);
        assert_eq!(scope.namespace_pods("/registry/", "team-b"), NamespacePods::Local);
        let snapshot = scope.for_snapshot(&["/registry/".to_owned()], &["team-b".to_owned()]);
        assert!(snapshot.in_scope(b"/registry/namespaces/team-b") && snapshot.in_scope(b"/registry/secrets/team-b/a"));
    }
}
