//! Decides what a deployer manages on a standby: only what is not synchronized. Everything else comes from the primary, and
//! some of it waits where the deployer cannot see it.

use std::collections::HashMap;

use common_kube::gate::Gate;
use etcd_sync_core::scope::directory::directory;
use etcd_sync_core::scope::{Scope, ScopeConfig, platform};
use etcd_sync_fleet_api::apps::{Feed, HelmReleaseSpec};
use etcd_sync_fleet_core::distribution::deploy::objects::is_core;
use etcd_sync_fleet_core::distribution::deploy::standby::OWN_NAME;
use etcd_sync_fleet_core::names::is_dns_label;

use crate::error::{Error, Result};

/// The namespaces that count as not synchronized if the gate lists none.
const DEFAULT_LOCAL_NAMESPACES: [&str; 3] = ["kube-system", "cpaas-system", "clusternet-system*"];

/// The API group of Cluster API. Those of its providers are one level below it.
const CLUSTER_API_GROUP: &str = "cluster.x-k8s.io";

/// A child that has the gate.
pub(crate) struct Standby {
    pub gate: Gate,
    /// Names, or their beginnings followed by `*`.
    local_namespaces: Vec<String>,
    /// The synchronizer's scope within those namespaces.
    scope: Scope,
    /// The served custom kinds that its rules may name, by group and kind.
    pub plurals: HashMap<(String, String), String>,
}

impl Standby {
    pub fn new(gate: Gate) -> Result<Standby> {
        let local_namespaces =
            gate.local_namespaces.clone().unwrap_or_else(|| DEFAULT_LOCAL_NAMESPACES.map(String::from).into());
        let config = ScopeConfig {
            excluded_namespaces: local_namespaces.iter().filter(|name| is_dns_label(name)).cloned().collect(),
            rules: gate.rules.clone(),
            workload_clusters: gate.workload_clusters,
            ..ScopeConfig::default()
        };
        let scope = Scope::new(&config).map_err(|_| {
            Error::Failed("cannot read the rules in the child's gate; upgrade the fleet to etcd-sync's version".into())
        })?;
        Ok(Standby { gate, local_namespaces, scope, plurals: HashMap::new() })
    }

    /// The custom groups whose resources the rules name. The name of an APIService does not count, because its server may
    /// not run on a standby.
    pub fn custom_groups(&self) -> Vec<String> {
        let mut groups = Vec::new();
        for word in self.gate.rules.iter().flat_map(|rule| rule.split_whitespace()) {
            match word.split_once('=') {
                None => groups.extend(word.split_once('.').filter(|(plural, _)| *plural != "*").map(|it| it.1)),
                Some(("key", key)) => groups.extend(key.split('/').find(|segment| segment.contains('.'))),
                Some(_) => {}
            }
        }
        groups.into_iter().filter(|group| group.contains('.')).map(str::to_owned).collect()
    }

    /// Whether the deployer manages an object. `has_local_labels` means that its labels keep it from being synchronized.
    pub fn manages(&self, object: &Feed, has_local_labels: bool) -> bool {
        let is_namespace = is_core(object, "Namespace");
        let namespace = if is_namespace { &object.name } else { &object.namespace };
        let name = if is_namespace { object.name.clone() } else { format!("{namespace}/{}", object.name) };
        let served = self.plurals.get(&(object.group().to_owned(), object.kind.clone()));
        let resource = served.cloned().unwrap_or_else(|| plural(&object.kind));
        let key = format!("/registry/{}/{name}", directory(object.group(), &resource));
        has_local_labels || (self.is_local(namespace, &key) && !is_cluster_api(object))
    }

    /// Whether the deployer manages a release. It does not if Helm's record of the release is copied.
    pub fn manages_release(&self, release: &HelmReleaseSpec) -> bool {
        let namespace = &release.options.target_namespace;
        let key = format!("/registry/secrets/{namespace}/sh.helm.release.v1.{}.v1", release.release_name);
        self.is_local(namespace, &key) || release.options.chart == OWN_NAME
    }

    /// Whether a namespace is not synchronized, and no setting copies this key from it. Some settings also look at the
    /// primary's objects, which the deployer cannot read, so every key that they may copy counts.
    fn is_local(&self, namespace: &str, key: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(start) => namespace.starts_with(start),
            None => namespace == pattern,
        };
        let has_setting = namespace == platform::NAMESPACE || self.scope.rule_of(key.as_bytes(), None).is_some();
        let is_copied = has_setting && self.scope.in_scope(key.as_bytes());
        !namespace.is_empty() && self.local_namespaces.iter().any(matches) && !is_copied
    }
}

/// Whether an object belongs to Cluster API. Even if it is not copied, two clusters must not manage the same machines.
fn is_cluster_api(object: &Feed) -> bool {
    object.group() == CLUSTER_API_GROUP
        || object.group().split_once('.').is_some_and(|(_, rest)| rest == CLUSTER_API_GROUP)
}

/// The resource name of a built-in kind, or the likely one of a kind that the standby does not serve and cannot store.
fn plural(kind: &str) -> String {
    let name = kind.to_ascii_lowercase();
    match name.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies"),
        _ if name == "endpoints" => name,
        _ if ["s", "x", "ch", "sh"].iter().any(|ending| name.ends_with(ending)) => format!("{name}es"),
        _ => format!("{name}s"),
    }
}

#[cfg(test)]
mod tests {
    use common_text::UnixMs;
    use etcd_sync_core::link::gate;
    use etcd_sync_core::object::encryption::Keyring;
    use etcd_sync_fleet_core::distribution::deploy::standby::has_local_labels;
    use etcd_sync_fleet_core::names::CLUSTER_LOCAL_LABEL;
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;

    fn id(api_version: &str, kind: &str, namespace: &str, name: &str) -> Feed {
        Feed::of(&json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": namespace, "name": name}}))
    }

    /// Reads the gate that a synchronizer with these settings writes.
    fn standby_of(rules: &[&str], workload_clusters: bool) -> Standby {
        let rules = rules.iter().map(|&rule| rule.to_owned()).collect();
        let scope = Scope::new(&ScopeConfig { rules, workload_clusters, ..ScopeConfig::default() }).unwrap();
        let stored = gate::Gate { prefix: "/registry/", place: gate::Place::Public };
        let value = stored.value(&Keyring::none(), None, &scope, UnixMs(1)).unwrap();
        Standby::new(serde_json::from_slice::<ConfigMap>(&value).unwrap().into()).unwrap()
    }

    #[test]
    fn only_objects_that_are_not_synchronized_are_managed() {
        let local_namespaces = Some(vec!["ops".into(), "local-*".into(), String::new()]);
        let standby = Standby::new(Gate { local_namespaces, ..Gate::default() }).unwrap();
        for (kind, namespace, name, labels, is_managed) in [
            ("ConfigMap", "ops", "a", json!({}), true),
            ("ConfigMap", "local-1", "a", json!({}), true),
            ("ConfigMap", "ops-2", "ops", json!({}), false),
            ("ConfigMap", "shop", "a", json!({CLUSTER_LOCAL_LABEL: "true"}), true),
            ("ConfigMap", "shop", "a", json!({"app.kubernetes.io/name": "etcd-sync"}), false),
            ("Namespace", "", "ops", json!({}), true),
            ("PersistentVolume", "", "ops", json!({}), false),
        ] {
            let id = id("v1", kind, namespace, name);
            let has_local_labels = has_local_labels(&id, &json!({"metadata": {"labels": labels}}));
            assert_eq!(standby.manages(&id, has_local_labels), is_managed, "{id} {labels}");
        }
    }

    #[test]
    fn cluster_api_objects_in_an_excluded_namespace_are_managed_only_with_the_label() {
        let standby = Standby::new(Gate::default()).unwrap();
        for (group, is_managed) in
            [("cluster.x-k8s.io", false), ("infrastructure.cluster.x-k8s.io", false), ("multicluster.x-k8s.io", true)]
        {
            let id = id(&format!("{group}/v1"), "Cluster", "cpaas-system", "shop");
            assert_eq!((standby.manages(&id, false), standby.manages(&id, true)), (is_managed, true), "{group}");
        }
    }

    #[test]
    fn objects_that_a_rule_copies_from_an_excluded_namespace_are_not_managed() {
        let rules = [
            "exclude secrets name=registry-own",
            "include secrets name=registry-*",
            "include services namespace=kube-system name=dns",
            "include networkpolicies namespace=cpaas-system",
            "include ingresses namespace=cpaas-system",
            "include gateways.gateway.networking.k8s.io",
            "include key=/registry/deployments/cpaas-system/web",
        ];
        let standby = standby_of(&rules, false);
        for (id, is_managed) in [
            (id("v1", "Secret", "cpaas-system", "registry-a"), false),
            (id("v1", "Secret", "cpaas-system", "registry-own"), true),
            (id("v1", "Secret", "kube-system", "registry-a"), true),
            (id("v1", "ConfigMap", "cpaas-system", "registry-a"), true),
            (id("v1", "Service", "kube-system", "dns"), false),
            (id("networking.k8s.io/v1", "NetworkPolicy", "cpaas-system", "a"), false),
            (id("networking.k8s.io/v1", "NetworkPolicy", "cpaas-system", "etcd-sync"), true),
            (id("networking.k8s.io/v1", "Ingress", "cpaas-system", "a"), false),
            (id("gateway.networking.k8s.io/v1", "Gateway", "cpaas-system", "a"), false),
            (id("apps/v1", "Deployment", "cpaas-system", "web"), false),
            (id("apps/v1", "Deployment", "cpaas-system", "other"), true),
        ] {
            assert_eq!(standby.manages(&id, false), is_managed, "{id}");
        }
        assert!(Standby::new(Gate { rules: vec!["copy everything".into()], ..Gate::default() }).is_err());
    }

    #[test]
    fn only_the_groups_of_named_resources_are_discovered() {
        let rules = [
            "include apiservices.apiregistration.k8s.io name=v1beta1.metrics.k8s.io",
            "include key=/registry/example.com/mice/cpaas-system/a.example.org",
            "include deployments.apps",
            "include *.example.net",
        ];
        let mut standby = standby_of(&[], false);
        standby.gate.rules = rules.map(String::from).into();
        assert_eq!(standby.custom_groups(), ["apiregistration.k8s.io", "example.com"]);
    }

    #[test]
    fn a_rule_matches_the_plural_that_the_standby_serves() {
        let mut standby = standby_of(&["include mice.example.com"], false);
        standby.plurals.insert(("example.com".into(), "Mouse".into()), "mice".into());
        assert!(!standby.manages(&id("example.com/v1", "Mouse", "cpaas-system", "a"), false));
    }

    #[test]
    fn objects_that_may_belong_to_a_workload_cluster_are_not_managed() {
        let standby = standby_of(&[], true);
        for (id, is_managed) in [
            (id("v1", "Secret", "cpaas-system", "shop-kubeconfig"), false),
            (id("dex.coreos.com/v1", "Connector", "cpaas-system", "ldap"), false),
            (id("v1", "Secret", "cpaas-system", "global-kubeconfig"), true),
            (id("v1", "ConfigMap", "cpaas-system", "etcd-sync-rules"), true),
            (id("apps/v1", "Deployment", "cpaas-system", "web"), true),
        ] {
            assert_eq!(standby.manages(&id, false), is_managed, "{id}");
        }
    }

    #[test]
    fn a_release_whose_record_is_copied_is_not_managed() {
        let mut release = HelmReleaseSpec { release_name: "web".into(), ..HelmReleaseSpec::default() };
        release.options.target_namespace = "cpaas-system".into();
        assert!(standby_of(&["include secrets name=registry-*"], false).manages_release(&release));
        assert!(!standby_of(&["include * namespace=cpaas-system"], false).manages_release(&release));
    }
}
