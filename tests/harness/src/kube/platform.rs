//! Imitates the machine provider of Alauda Container Platform. It runs on both clusters without an election, and acts
//! unless its cluster has the gate. The machines are outside both clusters.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::objects::{config_map, crd, owned_by, secret};
use super::{Api, ControlPlane, path};
use crate::compare::await_true;
use crate::exact::WAIT_TIMEOUT;

pub const NAMESPACE: &str = "cpaas-system";
/// The gate, and the one that a build of the vSphere provider reads.
pub const GATES: [&str; 2] =
    ["/api/v1/namespaces/kube-public/configmaps/etcd-sync", "/api/v1/namespaces/cpaas-system/configmaps/etcd-sync"];

const GROUP: &str = "cluster.x-k8s.io";
const PLATFORM_GROUP: &str = "platform.tkestack.io";
/// The imitated kinds. [`object`] takes the first one of a name.
const KINDS: [(&str, &str); 7] = [
    ("Cluster", GROUP),
    ("Machine", GROUP),
    ("Template", GROUP),
    ("ClusterResourceSet", "addons.cluster.x-k8s.io"),
    ("Connector", "dex.coreos.com"),
    ("AlertRule", "ait.alauda.io"),
    ("Machine", PLATFORM_GROUP),
];
const MACHINES: &str = "/apis/cluster.x-k8s.io/v1/namespaces/cpaas-system/machines";
const CLUSTER_LABEL: &str = "cluster.x-k8s.io/cluster-name";
const INTERVAL: Duration = Duration::from_millis(200);

/// The provider's controllers, and their machines. Dropping it stops the controllers.
#[derive(Default)]
pub struct Provider {
    cloud: Arc<Mutex<Cloud>>,
    controllers: JoinSet<()>,
    /// The stored objects of the workload clusters.
    objects: Vec<Value>,
}

#[derive(Default)]
struct Cloud {
    machines: BTreeSet<String>,
    /// The actions that are not verified yet.
    actions: Vec<String>,
    /// How often each site's controller has reconciled the machines.
    passes: HashMap<&'static str, u64>,
}

/// Creates the CRDs, and the cluster `global` with its machines and its credential, which name `site`.
pub async fn install(api: &Api, site: &str) -> Result<()> {
    for (kind, group) in KINDS {
        let mut definition = crd(kind, if group == PLATFORM_GROUP { "Cluster" } else { "Namespaced" });
        let plural = format!("{}s", kind.to_lowercase());
        definition["metadata"]["name"] = json!(format!("{plural}.{group}"));
        definition["spec"]["group"] = json!(group);
        api.create(&definition).await?;
        let list = format!("/apis/{group}/v1/{plural}");
        await_true(&format!("{list} is served"), WAIT_TIMEOUT, || async { Ok(api.get(&list).await?.is_some()) })
            .await?;
    }
    let global = api.create(&object("Cluster", "global", json!({"site": site}))).await?;
    api.create(&machine(&global, &format!("host-of-{site}"))).await?;
    for own in objects_of_global(site) {
        api.create(&own).await?;
    }
    Ok(())
}

/// A worker and the credential of `global`. Both sites have them under the same names.
fn objects_of_global(site: &str) -> [Value; 2] {
    let metadata = json!({"name": "worker-1"});
    let worker = json!({
        "apiVersion": format!("{PLATFORM_GROUP}/v1"), "kind": "Machine", "metadata": metadata,
        "spec": {"clusterName": "global"}, "status": {"phase": "Running"},
    });
    [worker, secret(NAMESPACE, "tke-cluster-global", &[])].map(|mut object| {
        object["metadata"]["labels"] = json!({"site": site});
        object
    })
}

/// Checks that a cluster has only its own objects of `global`.
pub async fn verify_own_global(api: &Api, site: &str) -> Result<()> {
    let global = api.need(&path(&object("Cluster", "global", Value::Null))?).await?;
    ensure!(global["spec"]["site"] == site, "{site} has another cluster global: {global}");
    let hosts = machines(api, |cluster| cluster == "global").await?;
    ensure!(hosts == BTreeSet::from([format!("host-of-{site}")]), "{site} has the hosts {hosts:?}");
    for own in objects_of_global(site) {
        let metadata = &api.need(&path(&own)?).await?["metadata"];
        ensure!(metadata["labels"]["site"] == site, "{site} has the other site's {}", metadata["name"]);
    }
    Ok(())
}

/// Waits until a cluster has both gates, or none.
pub async fn await_gates(api: &Api, is_expected: bool) -> Result<()> {
    for gate in GATES {
        let has_state = || async { Ok(api.get(gate).await?.is_some() == is_expected) };
        await_true(&format!("{gate} exists: {is_expected}"), WAIT_TIMEOUT, has_state).await?;
    }
    Ok(())
}

impl Provider {
    pub fn start_controller(&mut self, site: &'static str, plane: &Arc<ControlPlane>) {
        let cloud = Arc::clone(&self.cloud);
        let plane = Arc::clone(plane);
        self.controllers.spawn(async move {
            loop {
                // Like the platform's controllers, this one does nothing if it cannot read the gate.
                if let Ok(Some(wanted)) = read_unless_gated(plane.api()).await {
                    lock(&cloud).reconcile(site, wanted);
                }
                tokio::time::sleep(INTERVAL).await;
            }
        });
    }

    /// Creates a workload cluster with the Machine `NAME-1`. Its template and credentials come first and name no cluster,
    /// so only the later references assign them.
    pub async fn create_cluster(&mut self, api: &Api, name: &str) -> Result<()> {
        let credentials = format!("account-of-{name}");
        let template = format!("template-of-{name}");
        self.objects.push(api.create(&secret(NAMESPACE, &credentials, &[])).await?);
        let spec = json!({"credentialSecretRef": {"name": credentials}});
        self.objects.push(api.create(&object("Template", &template, spec)).await?);
        let spec = json!({"infrastructureRef": {"kind": "Template", "name": template}});
        let cluster = api.create(&object("Cluster", name, spec)).await?;
        let owned = api.create(&machine(&cluster, &format!("{name}-1"))).await?;
        self.objects.push(api.create(&secret(NAMESPACE, &format!("boot-{name}"), &[owned_by(&owned)])).await?);
        self.objects.extend([cluster, owned]);
        let spec = json!({"resources": [{"kind": "ConfigMap", "name": format!("network-of-{name}")}]});
        let add_ons = api.create(&object("ClusterResourceSet", &format!("{name}-add-ons"), spec)).await?;
        let manifests = config_map(NAMESPACE, &format!("network-of-{name}"), &[owned_by(&add_ons)]);
        self.objects.extend([api.create(&manifests).await?, add_ons]);
        Ok(())
    }

    /// Creates the objects that belong to no cluster of Cluster API, but that the new primary needs.
    pub async fn configure_platform(&mut self, api: &Api) -> Result<()> {
        let metadata = json!({"namespace": NAMESPACE, "name": "baremetal-system-agent"});
        for needed in [
            secret(NAMESPACE, "tke-cluster-imported", &[]),
            object("Connector", "ldap", json!({})),
            object("AlertRule", "policy", json!({})),
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
        ] {
            self.objects.push(api.create(&needed).await?);
        }
        Ok(())
    }

    /// Checks that a cluster has all objects of the workload clusters, with their original UIDs.
    pub async fn verify_intact(&self, api: &Api) -> Result<()> {
        for object in &self.objects {
            let found = api.need(&path(object)?).await?;
            ensure!(found["metadata"]["uid"] == object["metadata"]["uid"], "{} was replaced", path(object)?);
        }
        Ok(())
    }

    /// Waits until the controller of `primary` has seen the current objects. Then checks the invariant since the last
    /// call: that controller has created exactly these machines, and nothing else has happened.
    pub async fn verify(&self, primary: &'static str, created: &[&str]) -> Result<()> {
        let passes = || lock(&self.cloud).passes.get(primary).copied().unwrap_or(0);
        let before = passes();
        let has_acted = || async { Ok(passes() >= before + 2) };
        await_true(&format!("the controller of {primary} acts"), WAIT_TIMEOUT, has_acted).await?;
        let actions = std::mem::take(&mut lock(&self.cloud).actions);
        let expected: Vec<String> = created.iter().map(|name| format!("{primary} creates {name}")).collect();
        ensure!(
            actions == expected,
            "expected {expected:?}, but the actions are {:?}",
            &actions[..actions.len().min(20)]
        );
        Ok(())
    }
}

impl Cloud {
    /// Creates the missing machines, and destroys those without a Machine.
    fn reconcile(&mut self, site: &'static str, wanted: BTreeSet<String>) {
        self.actions.extend(wanted.difference(&self.machines).map(|name| format!("{site} creates {name}")));
        self.actions.extend(self.machines.difference(&wanted).map(|name| format!("{site} destroys {name}")));
        self.machines = wanted;
        *self.passes.entry(site).or_default() += 1;
    }
}

fn lock(cloud: &Mutex<Cloud>) -> MutexGuard<'_, Cloud> {
    cloud.lock().expect("no holder panics")
}

/// The Machines of the workload clusters, or `None` on a standby.
async fn read_unless_gated(api: &Api) -> Result<Option<BTreeSet<String>>> {
    if api.get(GATES[0]).await?.is_some() {
        return Ok(None);
    }
    machines(api, |cluster| cluster != "global").await.map(Some)
}

async fn machines(api: &Api, is_selected: impl Fn(&str) -> bool) -> Result<BTreeSet<String>> {
    let list = api.need(MACHINES).await?;
    let all = list["items"].as_array().context("a list has items")?.iter().map(|machine| &machine["metadata"]);
    let selected = all.filter(|metadata| metadata["labels"][CLUSTER_LABEL].as_str().is_some_and(&is_selected));
    Ok(selected.filter_map(|metadata| metadata["name"].as_str().map(str::to_owned)).collect())
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({"namespace": NAMESPACE, "name": name});
    let (_, group) = KINDS.into_iter().find(|(known, _)| *known == kind).expect("the kind is imitated");
    json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": metadata, "spec": spec})
}

fn machine(cluster: &Value, name: &str) -> Value {
    let mut machine = object("Machine", name, json!({}));
    machine["metadata"]["labels"] = json!({CLUSTER_LABEL: cluster["metadata"]["name"]});
    machine["metadata"]["ownerReferences"] = json!([owned_by(cluster)]);
    machine
}
