//! The gate: a ConfigMap whose existence tells the controllers of Alauda Container Platform that their cluster is a
//! standby. They then leave the workload clusters alone. The fleet and the catalog obey it too, and the fleet's deployer
//! reads from its data which objects are not synchronized.
//!
//! A gate that already exists, for example from the vendor's plugin, is taken over. If it has other data, it is not
//! rewritten, but a promotion still removes it.
//!
//! Source: pkg/standby/standby.go in github.com/alauda/cluster-api and github.com/alauda/cluster-api-provider-vsphere.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_text::{UnixMs, moment};
use serde_json::json;

use super::own_object::{encrypt, new_uid};
use crate::etcd::kv::KeyValue;
use crate::object::config_map;
use crate::object::encryption::Keyring;
use crate::scope::content::NAMESPACES;
use crate::scope::{Scope, platform};

/// The name of the ConfigMap.
const NAME: &str = "etcd-sync";
/// The label of a gate that etcd-sync has created.
const LABEL: &str = "etcd-sync.io/gate";
/// The keys in the data of the gate in `kube-public`. `common_kube::gate` reads them.
const DATA_KEYS: [&str; 3] = ["localNamespaces", "rules", "workloadClusters"];
/// The command that removes the gate without etcd-sync.
pub const REMOVE_COMMAND: &str = "kubectl delete configmap etcd-sync --namespace kube-public --ignore-not-found && \
                                  kubectl delete configmaps --all-namespaces -l etcd-sync.io/gate";

/// A namespace that has a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// `kube-public`, on every standby.
    Public,
    /// The platform's namespace, where the platform is installed. One build of its vSphere provider looks there.
    Platform,
}

/// The gate in one namespace, below one Kubernetes prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gate<'a> {
    pub prefix: &'a str,
    pub place: Place,
}

impl<'a> Gate<'a> {
    /// All possible gates below these prefixes.
    pub fn all(prefixes: &'a [String]) -> Vec<Gate<'a>> {
        let below = |prefix: &'a String| [Place::Public, Place::Platform].map(|place| Gate { prefix, place });
        prefixes.iter().flat_map(below).collect()
    }

    pub fn namespace(&self) -> &'static str {
        match self.place {
            Place::Public => "kube-public",
            Place::Platform => platform::NAMESPACE,
        }
    }

    pub fn key(&self) -> Bytes {
        format!("{}configmaps/{}/{NAME}", self.prefix, self.namespace()).into()
    }

    pub fn namespace_key(&self) -> Bytes {
        format!("{}{NAMESPACES}{}", self.prefix, self.namespace()).into()
    }

    /// Whether the stored gate describes another scope. One with data of others stays as it is.
    pub fn is_outdated(&self, keyring: &Keyring, stored: &KeyValue, scope: &Scope) -> bool {
        let Ok(plain) = keyring.decrypt(&stored.key, &stored.value) else { return false };
        let stored_data = config_map::data(&plain);
        let is_own = stored_data.keys().all(|key| DATA_KEYS.contains(&key.as_str()));
        self.place == Place::Public && is_own && stored_data != data(scope)
    }

    /// The stored value, encrypted like `sample`, a ConfigMap that the API server has written. Returns `None` if the key
    /// for that is unknown, because one unreadable ConfigMap would keep the API server from listing the others.
    pub fn value(&self, keyring: &Keyring, sample: Option<&KeyValue>, scope: &Scope, now_ms: UnixMs) -> Option<Bytes> {
        let key = self.key();
        let mut metadata = json!({
            "name": NAME,
            "namespace": self.namespace(),
            "uid": new_uid(&key, now_ms),
            "creationTimestamp": moment(now_ms),
            "labels": {LABEL: "true"},
        });
        if self.place == Place::Platform {
            // These marks let Helm take the ConfigMap over for an earlier chart, which needs its name.
            metadata["labels"]["app.kubernetes.io/managed-by"] = json!("Helm");
            metadata["annotations"] =
                json!({"meta.helm.sh/release-name": NAME, "meta.helm.sh/release-namespace": self.namespace()});
        }
        let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
        if self.place == Place::Public {
            object["data"] = json!(data(scope));
        }
        encrypt(keyring, ("configmaps", ""), sample, &key, object.to_string().into())
    }
}

/// The namespaces that are not synchronized, and the settings that copy objects from them.
fn data(scope: &Scope) -> BTreeMap<String, String> {
    let workload_clusters = if scope.copies_workload_clusters() { "true" } else { "" };
    let values = [scope.local_namespaces().join("\n"), scope.portable_rules().join("\n"), workload_clusters.to_owned()];
    DATA_KEYS.map(str::to_owned).into_iter().zip(values).filter(|(_, value)| !value.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    fn scope(rules: &[&str], workload_clusters: bool) -> Scope {
        let rules = rules.iter().map(|&rule| rule.to_owned()).collect();
        let (prefixes, plain_prefixes) = (vec!["/kubernetes.io/".into()], vec!["/app/".into()]);
        Scope::new(&ScopeConfig { prefixes, plain_prefixes, rules, workload_clusters, ..Default::default() }).unwrap()
    }

    fn stored(key: Bytes, value: Bytes) -> KeyValue {
        KeyValue { key, value, create_revision: 1, mod_revision: 1, lease: 0 }
    }

    #[test]
    fn gate_is_outdated_if_it_describes_another_scope_and_has_no_foreign_data() {
        let keyring = Keyring::none();
        let gate = Gate { prefix: "/registry/", place: Place::Public };
        let current = scope(&["include secrets name=a"], true);
        let is_outdated = |value: Bytes| gate.is_outdated(&keyring, &stored(gate.key(), value), &current);
        let describing = |scope: &Scope| gate.value(&keyring, None, scope, UnixMs(1)).unwrap();
        assert!(!is_outdated(describing(&current)));
        assert!(is_outdated(describing(&scope(&[], true))));
        assert!(is_outdated(describing(&scope(&["include secrets name=a"], false))));
        assert!(is_outdated(r#"{"kind": "ConfigMap"}"#.into()));
        assert!(!is_outdated(r#"{"kind": "ConfigMap", "data": {"owner": "platform"}}"#.into()));
    }

    #[test]
    fn no_gate_is_written_beside_values_with_an_unknown_key() {
        let sample = stored("/registry/configmaps/kube-system/a".into(), "k8s:enc:aescbc:v1:key1:secret".into());
        let gate = Gate { prefix: "/registry/", place: Place::Public };
        assert_eq!(gate.value(&Keyring::none(), Some(&sample), &scope(&[], false), UnixMs(1)), None);
    }

    #[test]
    fn gate_lists_the_rules_only_if_one_includes_kubernetes_objects() {
        let listed = |rules: &[&str]| data(&scope(rules, false)).remove("rules");
        assert_eq!(listed(&["exclude secrets name=a", "include key=/app/a"]), None);
        let rules = ["exclude secrets name=a", "exclude key=/app/*", "include key=/kubernetes.io/secrets/default/b"];
        assert_eq!(listed(&rules).unwrap(), "exclude secrets name=a\ninclude key=/registry/secrets/default/b");
    }
}
