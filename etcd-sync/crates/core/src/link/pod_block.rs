//! The pod block: a ValidatingAdmissionPolicy and its binding, with which a standby's API server refuses new pods in
//! synchronized namespaces. It stops every copied program, including those that elect no leader.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_text::{UnixMs, moment};
use serde_json::{Value, json};

use super::own_object::new_uid;
use super::pods::{EXEMPT_OWNER, OWN_PROGRAMS};
use super::trial_pods;
use crate::etcd::kv::KeyValue;
use crate::object::encryption::Keyring;
use crate::object::{header, pod};
use crate::scope::content::NAMESPACES;
use crate::scope::pods::NamespacePods;
use crate::scope::{POD_BLOCK, Scope};

/// The name of both objects.
pub const NAME: &str = "etcd-sync-pod-block";
/// The commands that lift the block without etcd-sync, and wake the controllers that have backed off.
pub const LIFT_COMMAND: &str = "kubectl delete validatingadmissionpolicybindings,validatingadmissionpolicies -l \
    etcd-sync.io/pod-block && sleep 3 && kubectl annotate replicasets,statefulsets,daemonsets --all --all-namespaces --overwrite \
    etcd-sync.io/woken=$(date +%s)";

const GROUP: &str = "admissionregistration.k8s.io";
const LABEL: &str = "etcd-sync.io/pod-block";
/// The label that identifies the spec. The API server stores the objects in its own encoding when it writes them.
const SPEC_LABEL: &str = "etcd-sync.io/spec";

const UNTIL_PROMOTION: &str = "this cluster is a standby, so copied workloads get their pods at the promotion. To run \
                               this namespace before that, add it to etcd-sync's --run-namespace";
const UNTIL_IN_PLACE: &str = "this cluster is a standby, or becomes one. No copied workload gets pods until etcd-sync has \
                              put all objects in place: see `etcd-sync status`";

/// One of the block's two objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockObject {
    pub key: Bytes,
    kind: &'static str,
    resource: &'static str,
    spec: Value,
}

/// The keys of the policy and of the binding below a Kubernetes prefix.
pub fn keys(prefix: &str) -> [Bytes; 2] {
    POD_BLOCK.map(|relative| format!("{prefix}{relative}").into())
}

/// The policy and the binding for the rules of `scope`. The policy lists the exempt ones among `namespaces`, so it also
/// applies to every namespace that is copied later.
pub fn objects(scope: &Scope, prefix: &str, namespaces: &[String]) -> [BlockObject; 2] {
    let named = scope.pod_rules().run_namespaces.iter().chain(scope.profiles().running_namespaces());
    let known = namespaces.iter().chain(scope.excluded_namespaces()).chain(named.filter(|name| !name.contains('*')));
    let running = known.filter(|namespace| !scope.blocks_pods(prefix, namespace));
    let (own, exempt): (BTreeSet<&String>, _) =
        running.partition(|namespace| scope.namespace_pods(prefix, namespace) == NamespacePods::RunAsOwn);
    // The UID changes when the primary's namespace of that name is copied, so its workloads never get a pod.
    let uid = |namespace: &&String| scope.origins().own.get(&format!("{prefix}{NAMESPACES}{namespace}"));
    let own_uids: Vec<&String> = own.iter().filter_map(uid).collect();
    let message = if scope.pod_rules().is_restarting { UNTIL_IN_PLACE } else { UNTIL_PROMOTION };
    let policy = json!({
        "failurePolicy": "Fail",
        "matchConstraints": {
            "matchPolicy": "Equivalent",
            "namespaceSelector": {
                "matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": exempt}],
            },
            "objectSelector": {},
            "resourceRules": [
                {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"], "scope": "*"},
            ],
        },
        "validations": [{"expression": exemption(&own_uids), "message": message, "reason": "Forbidden"}],
    });
    let binding = json!({"policyName": NAME, "validationActions": ["Deny"]});
    let [policy_key, binding_key] = keys(prefix);
    [
        BlockObject {
            key: policy_key,
            kind: "ValidatingAdmissionPolicy",
            resource: "validatingadmissionpolicies",
            spec: policy,
        },
        BlockObject {
            key: binding_key,
            kind: "ValidatingAdmissionPolicyBinding",
            resource: "validatingadmissionpolicybindings",
            spec: binding,
        },
    ]
}

/// The namespaces that a stored policy exempts.
#[derive(Clone, Debug)]
pub struct Exemptions {
    names: BTreeSet<String>,
    rule: String,
}

impl Exemptions {
    /// Returns `None` for any other object, and for a policy that the API server has written.
    pub fn of(keyring: &Keyring, stored: &KeyValue) -> Option<Exemptions> {
        let policy: Value = serde_json::from_slice(&keyring.decrypt(&stored.key, &stored.value).ok()?).ok()?;
        let names = policy.pointer("/spec/matchConstraints/namespaceSelector/matchExpressions/0/values")?;
        let rule = policy.pointer("/spec/validations/0/expression")?.as_str()?;
        Some(Exemptions { names: serde_json::from_value(names.clone()).ok()?, rule: rule.to_owned() })
    }

    pub fn has_name(&self, namespace: &str) -> bool {
        self.names.contains(namespace)
    }

    pub fn has_uid(&self, uid: &str) -> bool {
        self.rule.contains(&json!(uid).to_string())
    }
}

/// The rule of [`is_exempt`](super::pods::is_exempt) in CEL, and the exemption of the namespaces with these UIDs.
fn exemption(namespace_uids: &[&String]) -> String {
    let (label, name) = OWN_PROGRAMS;
    let mut rule = format!(
        "(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner, owner.kind == \
         '{EXEMPT_OWNER}')) || (has(object.metadata.labels) && '{label}' in object.metadata.labels && \
         object.metadata.labels['{label}'] == '{name}') || ({})",
        trial_pods::rule()
    );
    if !namespace_uids.is_empty() {
        // The declared type of `namespaceObject` misspells this field.
        rule += &format!(" || dyn(namespaceObject).metadata.uid in {}", json!(namespace_uids));
    }
    rule
}

impl BlockObject {
    /// Whether `stored` has this spec. The object is written without a generation, so any edit of its spec shows.
    pub fn is_stored_in(&self, keyring: &Keyring, stored: &KeyValue) -> bool {
        let Ok(plain) = keyring.decrypt(&stored.key, &stored.value) else { return false };
        let has_label = header(&plain).is_ok_and(|header| header.label(SPEC_LABEL) == Some(&self.spec_id()));
        has_label && pod::generation(&plain) == 0
    }

    /// The value to store, or `None` if the API server might be unable to read it. Few clusters have other policies, so
    /// `sample` is any value that shows whether all resources are encrypted.
    pub fn value(&self, keyring: &Keyring, sample: &KeyValue, now_ms: UnixMs) -> Option<Bytes> {
        let metadata = json!({
            "name": NAME,
            "uid": new_uid(&self.key, now_ms),
            "creationTimestamp": moment(now_ms),
            "labels": {LABEL: "true", SPEC_LABEL: self.spec_id()},
        });
        let object =
            json!({"apiVersion": format!("{GROUP}/v1"), "kind": self.kind, "metadata": metadata, "spec": self.spec});
        let plain = Bytes::from(object.to_string());
        let like_sample = keyring.encrypt_like((&sample.key, &sample.value), &self.key, &plain)?;
        let write_key = keyring.write_key(self.resource, GROUP);
        let with_write_key = write_key.and_then(|number| keyring.encrypt(number, &self.key, &plain));
        let mut candidates = [like_sample, plain].into_iter().chain(with_write_key);
        candidates.find(|value| keyring.check_entry(self.resource, GROUP, &self.key, value).is_ok())
    }

    fn spec_id(&self) -> String {
        new_uid(self.spec.to_string().as_bytes(), UnixMs(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;
    use crate::scope::pods::PodRules;

    fn scope(run: &[&str]) -> Scope {
        let rules = PodRules::running(run.iter().map(ToString::to_string).collect());
        Scope::new(&ScopeConfig::default()).unwrap().with_pod_rules(rules)
    }

    fn stored(key: &Bytes, value: impl Into<Bytes>) -> KeyValue {
        KeyValue { key: key.clone(), value: value.into(), create_revision: 1, mod_revision: 1, lease: 0 }
    }

    #[test]
    fn policy_exempts_exactly_the_namespaces_that_run() {
        let existing = ["shop", "team-a", "openshift-dns"].map(str::to_owned);
        let [policy, _] = objects(&scope(&["team-*", "monitoring"]), "/registry/", &existing);
        let exempt = policy.spec.pointer("/matchConstraints/namespaceSelector/matchExpressions/0/values").unwrap();
        let is_exempt = |name: &str| exempt.as_array().unwrap().contains(&json!(name));
        assert!(["team-a", "monitoring", "openshift-dns", "kube-system"].into_iter().all(is_exempt));
        assert!(!is_exempt("shop") && !is_exempt("team-*"));
    }

    #[test]
    fn block_is_local_and_any_other_spec_is_noticed() {
        let keyring = Keyring::none();
        let sample = stored(&"/registry/namespaces/kube-system".into(), "{}");
        for object in objects(&scope(&[]), "/registry/", &[]) {
            assert!(!scope(&[]).in_scope(&object.key));
            let value = object.value(&keyring, &sample, UnixMs(1)).unwrap();
            assert!(object.is_stored_in(&keyring, &stored(&object.key, value.clone())));

            let mut edited: Value = serde_json::from_slice(&value).unwrap();
            edited["metadata"]["generation"] = json!(1);
            assert!(!object.is_stored_in(&keyring, &stored(&object.key, edited.to_string())));

            let [other, _] = objects(&scope(&["shop"]), "/registry/", &[]);
            assert!(!other.is_stored_in(&keyring, &stored(&object.key, value)));
        }
    }

    #[test]
    fn no_block_is_written_beside_values_with_an_unknown_key() {
        let sample = stored(&"/registry/namespaces/kube-system".into(), "k8s:enc:aescbc:v1:key1:secret");
        let [policy, _] = objects(&scope(&[]), "/registry/", &[]);
        assert_eq!(policy.value(&Keyring::none(), &sample, UnixMs(1)), None);
    }
}
