//! The invariants of the guards, and the imitated controllers that would break them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{Event, printable};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, history};
use serde_json::Value;

use super::{AGENT, BALANCER, CUSTOM, INGRESS, NAMESPACES, OWN_POD, WIDGET, World};
use crate::passive::definitions::definition_key;
use crate::passive::{LEASE, MACHINE, block_keys, exempt_namespaces, is_blocked, is_held, owned_pod};

const PODS: &str = "/registry/pods/";
const GATE: &str = "/registry/configmaps/kube-public/etcd-sync";

impl World {
    pub(super) async fn ensure_demoted_cluster_is_guarded(&self) -> Result<()> {
        start_pods(&self.link.primary).await?;
        self.ensure_no_copy_runs(&self.link.primary, &self.link.standby).await.context("the demoted cluster")
    }

    /// The standby's own Pod ends only while objects begin to wait, and then returns.
    pub(super) async fn ensure_own_program_runs(&mut self) -> Result<()> {
        let standby = &self.link.standby;
        let events = history(&standby.client(), self.own_checked + 1).await?;
        let is_deleted = |key: &str| events.iter().any(|event| event.key() == key && event.value().is_none());
        let has_hidden = [MACHINE, WIDGET, BALANCER, INGRESS].into_iter().any(is_deleted);
        ensure!(has_hidden || !is_deleted(OWN_POD), "the standby's own pod has ended");
        await_true("the standby's own pod runs", WAIT_TIMEOUT, || async {
            start_pods(standby).await?;
            Ok(standby.get(OWN_POD).await?.is_some() && !is_blocked(standby, "own").await?)
        })
        .await?;
        self.own_checked = standby.revision().await?;
        Ok(())
    }

    pub(super) async fn check(&mut self) -> Result<()> {
        let Link { primary, standby, .. } = &self.link;
        ensure_serves(primary).await?;
        for event in history(&primary.client(), self.checked[0] + 1).await? {
            ensure!(event.value().is_some() || !is_pod(&event), "production has lost {}", printable(event.key()));
        }
        start_pods(standby).await?;
        self.ensure_no_copy_runs(standby, primary).await?;
        // After an undo, the synchronizer makes the objects wait.
        for key in [BALANCER, INGRESS].into_iter().filter(|_| self.daemon.is_some()) {
            ensure!(standby.get(key).await?.is_none(), "the standby's controllers see {key}");
        }
        self.ensure_no_program_missed_objects().await?;
        self.checked = [primary.revision().await?, standby.revision().await?];
        Ok(())
    }

    async fn ensure_no_copy_runs(&self, cluster: &Cluster, serving: &Cluster) -> Result<()> {
        let (running, in_production) = (pods(cluster).await?, pods(serving).await?);
        for (key, owner) in &running {
            let namespace = key.split('/').nth(3).unwrap_or_default();
            ensure!(in_production.get(key) != Some(owner) || self.runs(namespace), "the copy {key} runs");
        }
        Ok(())
    }

    /// Pods end before an object waits. The programs of excluded namespaces do not end, so a CRD is never live while
    /// its object waits.
    async fn ensure_no_program_missed_objects(&self) -> Result<()> {
        let mut stored = BTreeSet::new();
        let events = history(&self.link.standby.client(), 1).await?;
        for changes in events.chunk_by(|a, b| a.revision() == b.revision()) {
            let before = stored.clone();
            for event in changes {
                let key = printable(event.key());
                _ = if event.value().is_some() { stored.insert(key) } else { stored.remove(&key) };
            }
            for (key, group, plural, _) in CUSTOM.into_iter().filter(|_| changes[0].revision() > self.checked[1]) {
                let is_hidden = before.contains(key) && !stored.contains(key);
                let running = stored.iter().find(|pod| is_hidden && pod.starts_with(PODS));
                ensure!(running.is_none(), "{key} was hidden from {running:?}");
                let entry = printable(&self.link.keys.waiting_entry(key.as_bytes()));
                let waits = is_hidden || !stored.contains(key) && stored.contains(&entry);
                ensure!(!waits || !stored.contains(&definition_key(group, plural)), "{key} waits, and its CRD is live");
            }
        }
        Ok(())
    }
}

fn is_pod(event: &Event) -> bool {
    event.key().starts_with(PODS.as_bytes())
}

async fn uid(cluster: &Cluster, key: &str) -> Result<Option<String>> {
    let Some(stored) = cluster.get(key).await? else { return Ok(None) };
    Ok(serde_json::from_slice::<Value>(&stored.value)?["metadata"]["uid"].as_str().map(str::to_owned))
}

/// The key of each workload, its kind and namespace, and the key of its Pod.
fn workloads() -> impl Iterator<Item = (String, &'static str, &'static str, String)> {
    let deployment =
        |name| (format!("/registry/deployments/{name}/a"), "Deployment", name, format!("/registry/pods/{name}/a"));
    NAMESPACES.into_iter().map(deployment).chain([(
        AGENT.to_owned(),
        "DaemonSet",
        "shop",
        "/registry/pods/shop/agent".to_owned(),
    )])
}

/// The Pods of a cluster, with the UIDs of their owners.
pub(super) async fn pods(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    for (.., key) in workloads() {
        if let Some(stored) = cluster.get(&key).await? {
            let pod: Value = serde_json::from_slice(&stored.value)?;
            found.insert(key, pod["metadata"]["ownerReferences"][0]["uid"].to_string());
        }
    }
    Ok(found)
}

/// Gives each workload a Pod of its current version, if the cluster's policy admits it.
pub(super) async fn start_pods(cluster: &Cluster) -> Result<()> {
    let policy = cluster.get(&block_keys("/registry/")[0]).await?.map(|stored| printable(&stored.value));
    for (key, kind, namespace, pod_key) in workloads() {
        let Some(uid) = uid(cluster, &key).await? else { continue };
        let mut pod: Value = serde_json::from_str(&owned_pod(kind, &uid))?;
        pod["metadata"]["ownerReferences"][0]["name"] = key.rsplit('/').next().into();
        let is_exempt = policy.as_ref().is_some_and(|policy| policy.contains(kind));
        let is_current = cluster.get(&pod_key).await?.is_some_and(|stored| stored.value == pod.to_string());
        if !is_current && (is_exempt || !is_blocked(cluster, namespace).await?) {
            cluster.put(pod_key, pod.to_string()).await?;
        }
    }
    Ok(())
}

/// Checks that a cluster has no guard, and starts its pods.
pub(super) async fn ensure_serves(cluster: &Cluster) -> Result<()> {
    ensure!(exempt_namespaces(cluster).await?.is_none(), "production has the pod block");
    ensure!(cluster.get(GATE).await?.is_none() && !is_held(cluster, LEASE).await?, "production has a guard");
    let definitions = CUSTOM.map(|(_, group, plural, _)| definition_key(group, plural));
    for key in definitions.iter().map(String::as_str).chain([MACHINE, WIDGET, BALANCER, INGRESS]) {
        ensure!(cluster.get(key).await?.is_some(), "{key} waits in production");
    }
    start_pods(cluster).await
}
