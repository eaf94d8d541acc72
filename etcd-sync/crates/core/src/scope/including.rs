//! Settings that include keys which the cluster-local policy filters.

use super::policy::{MatchLevel, Policy, glob_matches};
use super::prefixes::check_key;
use super::rules::Rule;
use super::{EXCLUDED_NAMESPACES, Scope, ScopeError, find, sorted};
use crate::object::Header;
use crate::object::object_key::namespace_of;

/// Builds the include rules for namespaces that the cluster-local policy filters, such as `openshift-gitops`. A
/// namespace in [`EXCLUDED_NAMESPACES`] needs no rule.
pub(super) fn namespace_rules(included: &[String], policy: &Policy) -> Result<Vec<Rule>, ScopeError> {
    let mut rules = Vec::new();
    for name in sorted(included).into_iter().filter(|name| !EXCLUDED_NAMESPACES.contains(&name.as_str())) {
        let namespace = format!("namespaces/{name}");
        let inside = format!("configmaps/{name}/name");
        let texts = [
            policy.find(namespace.as_bytes(), |_| false).map(|_| format!("include namespaces name={name}")),
            policy
                .find(inside.as_bytes(), |level| level != MatchLevel::Namespace)
                .map(|_| format!("include * namespace={name}")),
        ];
        if texts.iter().all(Option::is_none) {
            return Err(ScopeError::NotExcluded { name });
        }
        for rule in texts.into_iter().flatten() {
            rules.push(Rule::parse(&rule).map_err(|source| ScopeError::BadRule { rule, source })?);
        }
    }
    Ok(rules)
}

impl Scope {
    /// Whether `--include-namespace` overrides a line of the policy for a key. The result does not depend on which
    /// include rule matches the key first.
    pub(super) fn includes_namespace(&self, relative: &[u8], level: MatchLevel) -> bool {
        let is_included = namespace_of(relative).is_some_and(|name| find(&self.included_namespaces, name).is_some());
        is_included
            && (level == MatchLevel::Namespace || (level == MatchLevel::Object && relative.starts_with(b"namespaces/")))
    }

    /// The namespaces that are not synchronized, as names or patterns with `*`. A pattern is omitted if it matches an
    /// included namespace.
    pub fn local_namespaces(&self) -> Vec<&str> {
        let matches_included = |pattern: &str| {
            self.included_namespaces.iter().any(|name| glob_matches(pattern.as_bytes(), name.as_bytes()))
        };
        let filtered = self.policy.namespaces().filter(|pattern| !matches_included(pattern));
        self.excluded_namespaces.iter().map(String::as_str).chain(filtered).collect()
    }

    /// The operator's rules for Kubernetes objects, as they would be written for the prefix `/registry/`. There are none unless
    /// a rule includes something.
    pub fn portable_rules(&self) -> Vec<String> {
        let portable = |rule: &Rule| {
            let Some(key) = rule.key() else { return Some(rule.text().to_owned()) };
            let (prefix, _) = self.split(key.as_bytes())?;
            Some(rule.text().replacen(prefix, "/registry/", 1))
        };
        let given = &self.rules[..self.fingerprint_source.config.rules.len()];
        if !given.iter().any(|rule| rule.includes() && portable(rule).is_some()) {
            return Vec::new();
        }
        given.iter().filter_map(portable).collect()
    }

    /// As [`Scope::rule_of`], but `None` for an include rule that leaves the key filtered.
    pub fn effective_rule_of(&self, key: &[u8], header: Option<&Header>) -> Option<usize> {
        self.rule_of(key, header).filter(|&index| !self.rules[index].includes() || self.in_scope(key))
    }

    /// A copy of this scope with an additional first rule, to preview its effect. `None` if the rule is invalid.
    pub fn with_first_rule(&self, text: &str) -> Option<Scope> {
        let rule = Rule::parse(text).ok().filter(|rule| check_key(rule, &self.prefixes).is_ok())?;
        let rules = std::iter::once(rule).chain(self.rules.iter().cloned()).collect();
        Some(Scope { rules, ..self.clone() })
    }
}

#[cfg(test)]
mod tests {
    use crate::scope::{Scope, ScopeConfig};

    #[test]
    fn a_namespace_that_a_profile_filters_is_included_without_its_local_objects() {
        let scope = Scope::new(&ScopeConfig {
            included_namespaces: vec!["openshift-gitops".into()],
            rules: vec!["exclude secrets name=mine".into()],
            ..ScopeConfig::default()
        })
        .unwrap();
        let is_local = |pattern| scope.local_namespaces().contains(&pattern);
        assert!(is_local("kube-system") && is_local("clusternet-system*") && !is_local("openshift-*"));
        for (relative, expected) in [
            ("namespaces/openshift-gitops", true),
            ("secrets/openshift-gitops/repository", true),
            ("services/specs/openshift-gitops/server", true),
            ("argoproj.io/applications/openshift-gitops/shop", true),
            ("secrets/openshift-gitops/mine", false),
            ("pods/openshift-gitops/server", false),
            ("configmaps/openshift-gitops/kube-root-ca.crt", false),
            ("namespaces/openshift-etcd", false),
            ("secrets/openshift-gitops-operator/a", false),
        ] {
            assert_eq!(scope.in_scope(format!("/registry/{relative}").as_bytes()), expected, "{relative}");
        }
    }

    #[test]
    fn include_namespace_works_alongside_include_rules() {
        for name in ["openshift", "openshift-gitops", "clusternet-system"] {
            for rules in [vec![], vec!["include secrets name=proxy".into(), "include namespaces".into()]] {
                let config = ScopeConfig { included_namespaces: vec![name.into()], rules, ..ScopeConfig::default() };
                let scope = Scope::new(&config).unwrap();
                let in_scope = |relative: &str| scope.in_scope(format!("/registry/{relative}").as_bytes());
                assert!(
                    in_scope(&format!("namespaces/{name}")) && in_scope(&format!("secrets/{name}/proxy")),
                    "{config:?}"
                );
                assert!(
                    !in_scope(&format!("pods/{name}/a")) && !in_scope("secrets/openshift-config/proxy"),
                    "{config:?}"
                );
            }
        }
    }
}
