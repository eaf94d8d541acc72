//! Simulated reports of health, and the edits that the tests of placement and rollouts share.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_fleet_api::apps::{Feed, ObjectStatus};
use etcd_sync_fleet_core::distribution::names::requested_refresh;
use etcd_sync_fleet_core::distribution::observe::{HealthContext, object_status, summarize};
use etcd_sync_fleet_core::distribution::planner::{Metadata, Settings};
use serde_json::{Value, json};

use super::deployers::{contents, is_confirmed};
use super::objects::{deployment, manifest, subscription, with};
use super::simulation::{DELAY_MS, Key, SUBSCRIPTION, Simulation, cluster, parse};

pub const WORKLOAD: Key = ["Manifest", "clusternet-reserved", "deployments.apps.shop.web"];

/// The behaviour of the children's controllers. Pods with the image `stuck` never become available, and `broken` fails.
#[derive(Clone, Default)]
pub struct Observers {
    /// The clusters in which no pod is available.
    pub unavailable: BTreeSet<String>,
    /// The clusters that leave the Deployment to the synchronizer.
    pub standbys: BTreeSet<String>,
    /// The number to which autoscalers scale every workload.
    pub autoscaled: Option<u64>,
    /// The clusters that send heartbeats and deploy, but whose observations hang.
    pub frozen: BTreeSet<String>,
    /// The clusters that refuse ConfigMaps for now.
    pub refusing: BTreeSet<String>,
    /// The minor number of the chart's latest version.
    pub latest_minor: u32,
    /// The chart's version in each cluster.
    pub chart_versions: BTreeMap<String, String>,
    /// The Deployment whose pods last became available in each cluster. They run until newer ones are available.
    pub serving: BTreeMap<String, Value>,
}

impl Simulation {
    /// A new Subscription of the Deployment `web`, for these clusters. `spec` is merged into the Subscription's.
    pub fn with_workload(clusters: &[&str], replicas: u32, spec: Value) -> Simulation {
        let (mut s, web) = (Simulation::default(), deployment(replicas));
        (s.observers, s.settings) = (Some(Observers::default()), Settings { delay_ms: DELAY_MS, has_brake: true });
        clusters.iter().for_each(|name| _ = s.add_cluster(name));
        s.create(manifest(&web)).create(with(&subscription("default", &[&web]), json!({"spec": spec})));
        s
    }

    /// Registers a cluster with the labels `tier=edge` and `name=NAME`.
    pub fn add_cluster(&mut self, name: &str) -> &mut Self {
        self.create(with(&cluster(name), json!({"metadata": {"labels": {"name": name}}})))
    }

    pub fn patch_cluster(&mut self, name: &str, patch: Value) -> &mut Self {
        self.patch(["ManagedCluster", name, "child"], patch)
    }

    pub fn set_silent(&mut self, name: &str, is_silent: bool) -> &mut Self {
        self.patch_cluster(name, json!({"status": {"isSilent": is_silent}}))
    }

    /// Replaces a cluster's taints with one of the key `maintenance`, or with none.
    pub fn taint(&mut self, name: &str, effect: Option<&str>) -> &mut Self {
        let taints = effect.map(|effect| json!([{"key": "maintenance", "effect": effect}]));
        self.patch_cluster(name, json!({"spec": {"taints": taints}}))
    }

    pub fn set_available(&mut self, name: &str, is_available: bool) -> &mut Self {
        let unavailable = &mut self.observers.as_mut().unwrap().unavailable;
        _ = if is_available { unavailable.remove(name) } else { unavailable.insert(name.to_owned()) };
        self
    }

    pub fn set_standbys(&mut self, names: &[&str]) -> &mut Self {
        self.observers.as_mut().unwrap().standbys = names.iter().map(|&name| name.to_owned()).collect();
        self
    }

    pub fn patch_spec(&mut self, spec: Value) -> &mut Self {
        self.patch(SUBSCRIPTION, json!({"spec": spec}))
    }

    pub fn scale(&mut self, replicas: u32) -> &mut Self {
        self.patch(WORKLOAD, json!({"template": {"spec": {"replicas": replicas}}}))
    }

    /// The Deployment that a cluster's Description asks for, or null.
    pub fn workload(&self, name: &str) -> Value {
        contents(self.get(["Description", name, "app-generic"]))
            .into_iter()
            .find(|it| it["kind"] == "Deployment")
            .unwrap_or_default()
    }

    /// The replicas in the Descriptions of these clusters.
    pub fn replicas<const N: usize>(&self, clusters: [&str; N]) -> [u64; N] {
        clusters.map(|name| self.workload(name)["spec"]["replicas"].as_u64().unwrap_or(0))
    }

    /// The reason that `status.placement` gives for a cluster, and whether it is chosen.
    pub fn placement(&self, name: &str) -> (&str, bool) {
        let mut groups = self.get(SUBSCRIPTION)["status"]["placement"].as_array().unwrap().iter();
        let group =
            groups.find(|it| it["clusters"].as_array().unwrap().contains(&json!(format!("{name}/child")))).unwrap();
        (group["reason"].as_str().unwrap(), group["chosen"] == true)
    }

    /// The message of one of the Subscription's conditions.
    pub fn condition(&self, name: &str) -> &str {
        let mut conditions = self.get(SUBSCRIPTION)["status"]["conditions"].as_array().unwrap().iter();
        conditions.find(|it| it["type"] == name).unwrap()["message"].as_str().unwrap()
    }

    /// Whether the cluster of a Description or HelmRelease is cut off.
    pub fn is_silent(&self, stored: &Value) -> bool {
        self.get(["ManagedCluster", stored["metadata"]["namespace"].as_str().unwrap(), "child"])["status"]["isSilent"]
            == true
    }

    /// Reports the health of everything that is applied.
    pub fn observe(&mut self) {
        let Some(observers) = self.observers.clone() else { return };
        for stored in Vec::from_iter(self.deployables().filter(|it| is_confirmed(it) && !self.is_silent(it)).cloned()) {
            let Metadata { namespace, name, generation, annotations, .. } = parse(&stored["metadata"]);
            if observers.frozen.contains(&namespace) {
                continue;
            }
            let workloads = contents(&stored).into_iter().filter(|object| object["kind"] == "Deployment");
            let statuses = workloads.map(|listed| {
                if observers.standbys.contains(&namespace) {
                    return ObjectStatus::left(Feed::of(&listed));
                }
                let live = observers.live(&namespace, &listed);
                object_status(Feed::of(&listed), &live, &live, &HealthContext::default())
            });
            let header = json!({
                "observedGeneration": generation, "observedRefresh": requested_refresh(&annotations),
                "chartVersion": observers.chart_versions.get(&namespace).filter(|_| stored["kind"] == "HelmRelease"),
            });
            let observation = with(&json!(summarize(statuses.collect())), header);
            self.patch(
                [stored["kind"].as_str().unwrap(), &namespace, &name],
                json!({"status": {"observation": observation}}),
            );
        }
    }
}

impl Observers {
    /// Lets Helm resolve the chart's version, and the Deployment replace its pods.
    pub fn on_applied(&mut self, cluster: &str, stored: &Value) {
        if let Some(constraint) = stored["spec"]["version"].as_str().filter(|_| !is_confirmed(stored)) {
            let version = constraint.rsplit('=').next().unwrap().replace('x', &format!("{}.0", self.latest_minor));
            self.chart_versions.insert(cluster.to_owned(), version);
        }
        for listed in contents(stored).into_iter().filter(|object| object["kind"] == "Deployment") {
            if self.live(cluster, &listed)["status"]["availableReplicas"] == listed["spec"]["replicas"] {
                self.serving.insert(cluster.to_owned(), listed);
            }
        }
    }

    fn live(&self, cluster: &str, listed: &Value) -> Value {
        let replicas = self.autoscaled.or(listed["spec"]["replicas"].as_u64()).unwrap();
        let image = listed["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap();
        let available =
            if self.unavailable.contains(cluster) || matches!(image, "stuck" | "broken") { 0 } else { replicas };
        let status = json!({
            "observedGeneration": 1, "replicas": replicas, "updatedReplicas": replicas,
            "readyReplicas": available, "availableReplicas": available,
            "conditions": [{"type": "Progressing", "reason": if image == "broken" { "ProgressDeadlineExceeded" } else { "" }}],
        });
        with(listed, json!({"spec": {"replicas": replicas}, "status": status}))
    }
}

/// A selector or a subscriber for the clusters with these names.
pub fn named(names: &[&str]) -> Value {
    json!({"clusterAffinity": {"matchExpressions": [{"key": "name", "operator": "In", "values": names}]}})
}
