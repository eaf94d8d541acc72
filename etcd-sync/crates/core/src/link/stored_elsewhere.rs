//! The resources that API servers store in another etcd, because of `--etcd-servers-overrides`. A pair reads and writes
//! one etcd on each side, and no comparison shows what the other ones have.
//!
//! Sources, in Kubernetes 1.37: `ParseEtcdServersOverrides` and `DefaultStorageFactory::NewConfig` in k8s.io/apiserver.

use std::collections::BTreeSet;

use common_decode::kinds::built_in_kinds;
use serde::{Deserialize, Serialize};

use crate::scope::Scope;
use crate::scope::directory::{directory, keys_omit_group};

/// A key that an API server creates, and that the flag cannot move.
pub const MAIN_ETCD_MARK: &str = "apiregistration.k8s.io/apiservices/v1.";

/// Resources, each with a directory in which an API server creates objects when it starts.
pub const NEVER_EMPTY: [(&str, &str); 9] = [
    ("clusterrolebindings", "clusterrolebindings/"),
    ("clusterroles", "clusterroles/"),
    ("configmaps", "configmaps/kube-system/"),
    ("leases", "leases/kube-system/"),
    ("namespaces", "namespaces/"),
    ("priorityclasses", "priorityclasses/"),
    ("rolebindings", "rolebindings/kube-system/"),
    ("roles", "roles/kube-system/"),
    ("services", "services/specs/default/"),
];

/// These resources are never copied, but the guards do not work without them. No rule accepts that.
const GUARDED: [&str; 2] = ["leases", "pods"];

/// The resources of either cluster that the pair needs, and cannot reach. It is stored only while there are some.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredElsewhere {
    format: u32,
    /// The plural names.
    pub resources: Vec<String>,
}

crate::versioned_record!(StoredElsewhere, name: "list of the resources in another etcd", format: 1);

impl StoredElsewhere {
    /// Selects the resources that the guards need, and those that would be copied. Returns `None` if none remains.
    pub fn of(scope: &Scope, found: BTreeSet<&str>) -> Option<StoredElsewhere> {
        let is_local = |resource: &str| {
            let is_local_below = |prefix| {
                let any_key = format!("{prefix}{}/name", directory("", resource));
                scope.is_cluster_local(any_key.as_bytes())
            };
            scope.kubernetes_prefixes().all(is_local_below)
        };
        let is_excluded = |resource: &str| scope.rules().iter().any(|rule| rule.excludes_resource(resource));
        let is_needed = |resource: &&str| GUARDED.contains(resource) || !(is_local(resource) || is_excluded(resource));
        let resources = Vec::from_iter(found.into_iter().filter(is_needed).map(str::to_owned));
        (!resources.is_empty()).then_some(StoredElsewhere { format: StoredElsewhere::FORMAT, resources })
    }
}

/// The resources that the flag moves. `settings` is a command line, also as JSON, or kubeadm's configuration.
///
/// The flag's entries have the form `GROUP/RESOURCE#SERVERS`. They affect only built-in resources, and `*` stands for
/// all resources of a group.
pub fn overridden(settings: &str) -> impl Iterator<Item = &'static str> {
    let value = settings.split_once("etcd-servers-overrides").map_or("", |(_, rest)| rest);
    let words = value.split(|character: char| character.is_whitespace() || "=,\"'".contains(character));
    let entries = words.filter_map(|word| word.split_once('#')?.0.split_once('/'));
    entries.filter(|(group, _)| keys_omit_group(group)).flat_map(|(group, name)| {
        let of_group = built_in_kinds().iter().filter(move |kind| kind.resource.group == group);
        of_group.map(|kind| kind.resource.resource.as_str()).filter(move |resource| name == "*" || name == *resource)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    #[test]
    fn flag_is_read_as_the_api_server_reads_it() {
        for (settings, expected) in [
            ("--etcd-servers=https://a:2379 --tls-cert-file=/secrets#1", ""),
            ("--etcd-servers-overrides=/events#https://a:1;https://b:1,/secrets#https://c:1 --v=2", "events secrets"),
            ("--etcd-servers-overrides /pods#a:1 --etcd-servers-overrides=apps/deployments#b:1", "pods deployments"),
            ("--etcd-servers-overrides=batch/*#https://a:1", "cronjobs jobs"),
            ("--etcd-servers-overrides=/leases#a:1,example.com/widgets#a:1,apiregistration.k8s.io/*#a:1", ""),
            ("extraArgs:\n  etcd-servers-overrides: \"coordination.k8s.io/leases#https://a:1\"\n", "leases"),
            (r#"["server","--kube-apiserver-arg","etcd-servers-overrides=/secrets#https://a:1"]"#, "secrets"),
            ("extraArgs:\n- name: etcd-servers-overrides\n  value: /secrets#https://a:1\n", "secrets"),
        ] {
            assert_eq!(Vec::from_iter(overridden(settings)).join(" "), expected, "{settings}");
        }
    }

    #[test]
    fn only_needed_resources_count_until_a_rule_excludes_them() {
        let found = BTreeSet::from(["events", "leases", "nodes", "secrets", "services"]);
        for (rules, expected) in [
            (&[][..], Some("leases secrets services")),
            (&["exclude secrets namespace=shop", "exclude secrets label=a=b"], Some("leases secrets services")),
            (&["include secrets", "include * namespace=a", "exclude * namespace=*"], Some("leases secrets services")),
            (&["exclude services", "exclude leases.coordination.k8s.io"], Some("leases secrets")),
            (&["exclude services", "exclude leases", "exclude secrets"], Some("leases")),
        ] {
            let config = ScopeConfig { rules: rules.iter().map(|&rule| rule.into()).collect(), ..Default::default() };
            let record = StoredElsewhere::of(&Scope::new(&config).unwrap(), found.clone());
            assert_eq!(record.map(|record| record.resources.join(" ")).as_deref(), expected, "{rules:?}");
        }
        assert_eq!(StoredElsewhere::of(&Scope::new(&ScopeConfig::default()).unwrap(), ["events"].into()), None);
    }
}
