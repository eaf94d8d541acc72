//! Reads what the workloads ask of a node, so that a preflight or a drill can predict whether their pods start.

pub mod nodes;
pub mod trial_pod;

use std::collections::HashSet;

use common_decode::Parsed;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::NamespacePods;
use etcd_sync_model::fields::{Fields, Path};
use etcd_sync_model::workloads::Workload;
use etcd_sync_pair::cluster::read::{Scan, has_any};
use k8s_openapi::api::core::v1::{Node, PodSpec};
use serde::Deserialize;
use serde_json::Value;

const DIRECTORIES: [&str; 3] = ["deployments/", "statefulsets/", "daemonsets/"];
/// The keys that show Cluster Autoscaler or Karpenter.
const AUTOSCALERS: [&str; 2] = ["configmaps/kube-system/cluster-autoscaler-status", "karpenter.sh/nodepools/"];
const PULL_SECRETS: Path = Path("/imagePullSecrets", &[3]);
/// Values in one page.
const PAGE: i64 = 100;

/// A workload that wants pods, and the spec of those.
#[derive(Clone, Debug, Default)]
pub struct Template {
    pub workload: Workload,
    pub spec: PodSpec,
    /// For a StatefulSet whose pods should all be replaced, the revision of the new ones.
    pub update_revision: Option<String>,
    /// The number of its pods according to its status, without the finished and terminating ones.
    pub reported_pods: u64,
}

/// The objects of one cluster.
#[derive(Clone, Copy)]
pub struct Objects<'a> {
    pub etcd: &'a Etcd,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
}

impl Objects<'_> {
    /// Passes the synchronized workloads whose pods start only at a promotion to `select`. A template is large, so it
    /// should keep few.
    pub async fn templates<T>(&self, mut select: impl FnMut(Template) -> Option<T>) -> Result<Vec<T>, Error> {
        let ranges = DIRECTORIES.map(|directory| self.scope.ranges_below(directory)).concat();
        let template = |stored: KeyValue| {
            let workload = Workload::decode(&self.encryption.keyring, &stored).filter(|one| one.wanted > 0)?;
            let object = self.document(&stored)?;
            let status = &object["status"];
            let is_rolling = status["updateRevision"] != status["currentRevision"]
                && object.pointer("/spec/updateStrategy/rollingUpdate/partition").is_none_or(|first| first == 0);
            let update_revision = status["updateRevision"].as_str().filter(|_| is_rolling).map(str::to_owned);
            let spec = PodSpec::deserialize(object.pointer("/spec/template/spec")?).ok()?;
            let pods = if workload.kind == "DaemonSet" { "currentNumberScheduled" } else { "replicas" };
            Some(Template { workload, spec, update_revision, reported_pods: status[pods].as_u64().unwrap_or(0) })
        };
        let is_due = |stored: &KeyValue| self.scope.in_scope(&stored.key) && self.starts_at_promotion(&stored.key);
        let all = Scan::objects(self.etcd, self.encryption, ranges, PAGE);
        all.filter_map(|stored| Some(stored).filter(is_due).and_then(template).and_then(&mut select)).await
    }

    /// The ServiceAccounts that are known to give their pods no pull secret, as `NAMESPACE/NAME`.
    pub async fn accounts_without_pull_secrets(&self) -> Result<HashSet<String>, Error> {
        let name_if_without = |stored: KeyValue| {
            let account = Fields::of(&self.encryption.keyring, &stored)?;
            account.all(PULL_SECRETS).is_empty().then(|| namespaced_name(&stored.key))
        };
        let all = Scan::objects(self.etcd, self.encryption, self.scope.ranges_below("serviceaccounts/"), PAGE);
        all.filter_map(name_if_without).await
    }

    /// The nodes. `None` if one cannot be read.
    pub async fn nodes(&self) -> Result<Option<Vec<Node>>, Error> {
        let all = Scan::objects(self.etcd, self.encryption, self.scope.ranges_below("minions/"), PAGE);
        let nodes: Vec<Option<Node>> = all.map(|stored| Node::deserialize(self.document(&stored)?).ok()).await?;
        Ok(nodes.into_iter().collect())
    }

    /// Whether the cluster adds nodes for pods that fit on none.
    pub async fn has_autoscaler(&self) -> Result<bool, Error> {
        has_any(self.etcd, AUTOSCALERS.map(|directory| self.scope.ranges_below(directory)).concat()).await
    }

    /// Whether a key is in a namespace that has no pods on a standby.
    pub fn starts_at_promotion(&self, key: &[u8]) -> bool {
        let namespace = self.scope.prefix_and_namespace(key);
        namespace.is_some_and(|(prefix, name)| self.scope.namespace_pods(prefix, name) == NamespacePods::Blocked)
    }

    fn document(&self, stored: &KeyValue) -> Option<Value> {
        let plain = self.encryption.keyring.decrypt(&stored.key, &stored.value).ok()?;
        Parsed::from_etcd(&self.scope.object_key(&stored.key)?, &plain, |_| false, false).object.to_value()
    }
}
