//! Two Subscriptions that must stay installed: one in a synchronized namespace, and one in `default`.

use anyhow::{Result, ensure};
use etcd_sync_fleet_api::apps::{Feed, Manifest};
use etcd_sync_fleet_core::distribution::names::{API_VERSION, RESERVED_NAMESPACE};
use etcd_sync_fleet_core::names::CLUSTER_ID_LABEL;
use etcd_sync_harness::fleet::{Registered, Site};
use etcd_sync_harness::kube::{objects, path};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::parent::Parent;

/// Each Subscription and its ConfigMap are named after the Subscription's namespace.
const NAMES: [&str; 2] = ["default", "synchronized"];

pub struct Applications {
    /// The URL of the parent that has the Subscription in `default`.
    home: String,
    namespace: String,
    uids: Vec<Value>,
}

impl Applications {
    pub async fn deploy(parent: &Parent, child: &Site, cluster: &Registered) -> Result<Applications> {
        let api = parent.site.api();
        api.create(&objects::namespace(NAMES[1])).await?;
        for name in NAMES {
            let subscribers = json!([{"clusterAffinity": {"matchLabels": {CLUSTER_ID_LABEL: cluster.id}}}]);
            let subscription = json!({
                "apiVersion": API_VERSION, "kind": "Subscription", "metadata": {"namespace": name, "name": name},
                "spec": {"subscribers": subscribers, "feeds": [Feed::of(&config_map(name))]},
            });
            api.create_all(&[manifest(name), subscription]).await?;
        }
        parent.hub.await_until("both applications are deployed", || async { uids(child).await.map(|_| None) }).await?;
        Ok(Applications { home: parent.site.url(), namespace: cluster.namespace.clone(), uids: uids(child).await? })
    }

    /// Waits until the new hub has planned both Subscriptions and the agent follows it, and checks that nothing was removed.
    pub async fn ensure_installed(&self, parent: &Parent, child: &Site) -> Result<()> {
        let (api, now) = (parent.site.api(), json!(Timestamp::now()));
        let stored = |plural, name| format!("/apis/{API_VERSION}/namespaces/{}/{plural}/{name}", self.namespace);
        let reported = parent.hub.await_until("only a missing Subscription is reported", || async {
            let reason = api.need(&stored("bases", "default")).await?["status"]["reason"].to_string();
            Ok((reason.contains("Subscription is missing") == (parent.site.url() == self.home)).then_some(reason))
        });
        reported.await?;
        api.patch(&path(&manifest(NAMES[1]))?, &json!({"template": {"data": {"changed": now}}})).await?;
        let updated = parent.hub.await_until("the new hub updates the application", || async {
            let data = &child.api().need(&path(&config_map(NAMES[1]))?).await?["data"];
            Ok((data["changed"] != now).then(|| data.to_string()))
        });
        updated.await?;
        ensure!(api.need(&stored("descriptions", "default-generic")).await?["metadata"]["generation"] == 1);
        ensure!(uids(child).await? == self.uids, "an application was installed again");
        Ok(())
    }
}

fn config_map(name: &str) -> Value {
    objects::config_map("default", name, &[])
}

fn manifest(name: &str) -> Value {
    json!(Manifest::new(RESERVED_NAMESPACE, "configmaps", config_map(name)))
}

async fn uids(child: &Site) -> Result<Vec<Value>> {
    let mut uids = Vec::new();
    for name in NAMES {
        uids.push(child.api().need(&path(&config_map(name))?).await?["metadata"]["uid"].take());
    }
    Ok(uids)
}
