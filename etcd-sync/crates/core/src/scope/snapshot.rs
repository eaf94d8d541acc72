//! The scope of a restore from a snapshot, which has more keys than a link replicates.

use common_object::object_key::Parts;

use super::prefixes::Prefix;
use super::rules::Rule;
use super::{EXCLUDED_NAMESPACES, OWN_NAMES, Scope, sorted};
use crate::distribution::Distribution;

/// The labels of the local profiles whose objects are transient, or are maintained by the control plane itself.
const TRANSIENT: [&str; 8] =
    ["allocator", "apiserver_identity", "cluster_ca", "event", "lease_holder", "node_identity", "pod", "request"];

impl Scope {
    /// Whether the control plane makes and removes such objects by itself, like pods and Events.
    pub fn is_transient(&self, key: &[u8]) -> bool {
        let line = self.split(key).and_then(|(_, relative)| self.policy.find(relative, |_| false));
        line.is_some_and(|line| TRANSIENT.contains(&line.reason.as_str()))
    }

    /// Like [`Scope::for_snapshot`], for the cluster that the snapshot was taken from. Objects that must only not reach
    /// a standby are in scope, and transient ones are not.
    pub fn for_own_snapshot(&self, prefixes: &[String], namespaces: &[String]) -> Scope {
        let mut scope = self.clone();
        scope.rules = self.rules.iter().filter(|rule| rule.includes()).cloned().collect();
        scope.policy.keep_reasons(&TRANSIENT);
        scope.includes_global = true;
        scope.for_snapshot(prefixes, namespaces)
    }

    /// A copy of this scope with the Kubernetes `prefixes` of a snapshot, and with the selected `namespaces` even if they
    /// are excluded. All other keys are plain. It decides about keys, but its ranges and fingerprint remain the link's.
    pub fn for_snapshot(&self, prefixes: &[String], namespaces: &[String]) -> Scope {
        let mut scope = self.clone();
        let is_found = |own: &Prefix| prefixes.iter().any(|it| it.starts_with(&own.text) || own.text.starts_with(it));
        scope.prefixes.retain(|own| !own.plain && !is_found(own));
        scope.prefixes.extend(prefixes.iter().map(|text| Prefix { text: text.clone(), plain: false }));
        scope.prefixes.push(Prefix { text: String::new(), plain: true });

        // The keys of the API server's compactor and of a distribution are never restored.
        let mut exclusions = vec!["exclude key=compact_rev_key".to_owned()];
        let own_keys = Distribution::ALL.into_iter().flat_map(|distribution| &distribution.data().own_keys);
        exclusions.extend(own_keys.map(|prefix| format!("exclude key={prefix}*")));
        for name in scope.excluded_namespaces.extract_if(.., |name| namespaces.contains(name)) {
            exclusions.extend(OWN_NAMES.map(|own| format!("exclude * namespace={name} name={own}*")));
        }
        let exclusions = exclusions.iter().map(|text| Rule::parse(text).expect("the namespaces are validated"));
        let kept = self.rules.iter().filter(|rule| !namespaces.iter().any(|name| excludes_namespace(rule, name)));
        scope.rules = exclusions.chain(kept.cloned()).collect();
        let filtered_by_profiles = namespaces.iter().filter(|name| !EXCLUDED_NAMESPACES.contains(&name.as_str()));
        scope.included_namespaces = sorted(self.included_namespaces.iter().chain(filtered_by_profiles));
        scope
    }
}

fn excludes_namespace(rule: &Rule, name: &str) -> bool {
    let samples = [format!("namespaces/{name}"), format!("configmaps/{name}/any")];
    let matches = |relative: &[u8]| rule.matches(relative, relative, Parts::of(relative).as_ref(), None);
    rule.excludes_whole_namespaces() && samples.iter().any(|relative| matches(relative.as_bytes()))
}

#[cfg(test)]
mod tests {
    use crate::scope::{Scope, ScopeConfig};

    #[test]
    fn selected_namespaces_are_in_scope_without_their_local_objects() {
        let rules = ["exclude * namespace=shop", "exclude namespaces name=shop", "exclude secrets name=mine"];
        let link =
            Scope::new(&ScopeConfig { rules: rules.map(String::from).into(), ..ScopeConfig::default() }).unwrap();
        let selected = ["default", "kube-system", "cpaas-system", "openshift-gitops", "shop"].map(String::from);
        let scope = link.for_snapshot(&["/k/".to_owned()], &selected);
        for (key, expected) in [
            ("/k/deployments/default/web", true),
            ("/k/configmaps/kube-system/coredns", true),
            ("/k/namespaces/openshift-gitops", true),
            ("/k/secrets/openshift-gitops/repository", true),
            ("/k/namespaces/shop", true),
            ("/k/secrets/shop/login", true),
            ("/app/setting", true),
            ("/k/secrets/shop/mine", false),
            ("/k/secrets/cert-manager/ca", false),
            ("/k/secrets/cpaas-system/etcd-sync-token", false),
            ("/k/pods/default/web", false),
            ("/k/namespaces/kube-system", false),
            ("/k/services/specs/default/kubernetes", false),
            ("/k/configmaps/kube-system/kubeadm-config", false),
            ("/k/ranges/serviceips", false),
            ("/bootstrap/1a2b/c", false),
            ("k3s/apiaddresses", false),
            ("rke2/etcd/learnerProgress", false),
            ("/etcd-sync/role", false),
            ("compact_rev_key", false),
        ] {
            assert_eq!(scope.in_scope(key.as_bytes()), expected, "{key}");
        }
    }
}
