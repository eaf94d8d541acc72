//! A control plane that is the catalog's local cluster, and also the cluster that PediaClusters point to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::kube::{Api, ControlPlane, PlaneOptions, objects};
use serde_json::{Value, json};
use tempfile::TempDir;

pub const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
pub const NAMESPACE: &str = "clusterpedia-system";
pub const CLUSTERS: &str = "/apis/cluster.clusterpedia.io/v1alpha2/pediaclusters";
pub const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/clusterpedia-system/leases/etcd-sync-catalog";
/// The user that the catalog runs as.
pub const USER: &str = "system:serviceaccount:clusterpedia-system:catalog";

pub struct Site {
    pub plane: ControlPlane,
    pub etcd: Cluster,
    pub folder: TempDir,
}

pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

pub fn encode(text: impl AsRef<[u8]>) -> String {
    STANDARD.encode(text)
}

impl Site {
    /// Starts an empty cluster without controllers.
    pub async fn empty() -> Result<Site> {
        let etcd = Cluster::start(ClusterOptions::default()).await?;
        let plane =
            ControlPlane::start("local", &etcd, PlaneOptions { controllers: false, ..Default::default() }).await?;
        Ok(Site { plane, etcd, folder: tempfile::tempdir()? })
    }

    /// Starts a cluster with the catalog's namespace, and a user with only the permissions that the controller needs.
    pub async fn start() -> Result<Site> {
        let site = Site::empty().await?;
        site.api().create(&objects::namespace(NAMESPACE)).await?;
        let rule = |group: &str, resource: &str, verbs: &[&str], names: &[&str]| json!({"apiGroups": [group], "resources": [resource], "verbs": verbs, "resourceNames": names});
        let rules = json!([
            rule("cluster.clusterpedia.io", "pediaclusters", &["list", "watch"], &[]),
            rule("cluster.clusterpedia.io", "clustersyncresources", &["list", "watch"], &[]),
            rule("cluster.clusterpedia.io", "pediaclusters/status", &["patch"], &[]),
            rule("coordination.k8s.io", "leases", &["create"], &[]),
            rule("coordination.k8s.io", "leases", &["get", "update"], &["etcd-sync-catalog"]),
            rule("", "configmaps", &["create"], &[]),
            rule("", "configmaps", &["get", "update"], &["etcd-sync-role"]),
            rule("", "configmaps", &["get"], &["etcd-sync"]),
            rule("", "secrets", &["get"], &["login"]),
        ]);
        let token = site.account("catalog", rules).await?;
        std::fs::write(site.folder.path().join("kubeconfig"), site.kubeconfig(json!({"token": token}))?.to_string())?;
        Ok(site)
    }

    pub fn api(&self) -> &Api {
        self.plane.api()
    }

    pub async fn install_crds(&self) -> Result<()> {
        for plural in ["pediaclusters", "clustersyncresources"] {
            let file =
                repository().join(format!("charts/etcd-sync-catalog/files/cluster.clusterpedia.io_{plural}.yaml"));
            self.create_crd(&serde_saphyr::from_str(&std::fs::read_to_string(file)?)?).await?;
        }
        Ok(())
    }

    /// Creates a CRD, and waits until it is served.
    pub async fn create_crd(&self, crd: &Value) -> Result<()> {
        self.api().create(crd).await?;
        let names = ["/spec/group", "/spec/versions/0/name", "/spec/names/plural"];
        let path = format!("/apis/{}", names.map(|name| crd.pointer(name).and_then(Value::as_str).unwrap()).join("/"));
        await_until("the CRD is served", WAIT_TIMEOUT, || async { self.api().need(&path).await.map(|_| None) }).await
    }

    /// Creates a service account with cluster-wide rules, and returns its token.
    pub async fn account(&self, name: &str, rules: Value) -> Result<String> {
        let (rbac, metadata) = ("rbac.authorization.k8s.io/v1", json!({"name": name}));
        let subject = json!({"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE});
        let objects = [
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": NAMESPACE}}),
            json!({"apiVersion": rbac, "kind": "ClusterRole", "metadata": metadata, "rules": rules}),
            json!({"apiVersion": rbac, "kind": "ClusterRoleBinding", "metadata": metadata, "subjects": [subject],
                "roleRef": {"kind": "ClusterRole", "name": name}}),
        ];
        self.api().create_all(&objects).await?;
        self.api().token(NAMESPACE, name).await
    }

    /// The token of a new account that may list and watch everything.
    pub async fn reader(&self) -> Result<String> {
        self.account("reader", json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["list", "watch"]}])).await
    }

    pub fn url(&self) -> String {
        format!("https://{}", self.plane.address())
    }

    pub fn ca_data(&self) -> Result<String> {
        Ok(encode(std::fs::read(self.plane.authority_file())?))
    }

    pub fn kubeconfig(&self, user: Value) -> Result<Value> {
        Ok(json!({
            "current-context": "it",
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
            "clusters": [{"name": "it", "cluster": {"server": self.url(), "certificate-authority-data": self.ca_data()?}}],
            "users": [{"name": "it", "user": user}],
        }))
    }

    /// A PediaCluster's spec for resources of this cluster's core group.
    pub fn spec(&self, token: &str, resources: &[&str]) -> Result<Value> {
        let resources = json!([{"group": "", "resources": resources}]);
        Ok(
            json!({"apiserver": self.url(), "caData": self.ca_data()?, "tokenData": encode(token), "syncResources": resources}),
        )
    }

    /// The flags that make this the local cluster, and some more.
    pub fn flags(&self, more: &[&str]) -> Vec<String> {
        let kubeconfig = format!("--kubeconfig={}", self.folder.path().join("kubeconfig").display());
        std::iter::once(kubeconfig).chain(more.iter().map(|&flag| flag.to_owned())).collect()
    }

    pub fn manager(&self, more: &[&str]) -> Result<Catalog> {
        Catalog::start(Database::sqlite()?, "clustersynchro-manager", &self.flags(more), &[])
    }

    pub async fn add_cluster(&self, name: &str, spec: Value) -> Result<()> {
        let version = "cluster.clusterpedia.io/v1alpha2";
        let cluster = json!({"apiVersion": version, "kind": "PediaCluster", "metadata": {"name": name}, "spec": spec});
        self.api().create(&cluster).await.map(drop)
    }

    pub async fn change_cluster(&self, name: &str, spec: Value) -> Result<()> {
        self.api().patch(&format!("{CLUSTERS}/{name}"), &json!({"spec": spec})).await.map(drop)
    }

    /// Waits until a condition has a reason and a text in its message, for the current spec. Returns the status.
    pub async fn await_condition(&self, name: &str, kind: &str, reason: &str, text: &str) -> Result<Value> {
        let path = format!("{CLUSTERS}/{name}");
        await_until(&format!("{kind} of {name} is {reason} with {text:?}"), WAIT_TIMEOUT, || async {
            let cluster = self.api().need(&path).await?;
            let conditions = cluster["status"]["conditions"].as_array().context("no conditions")?;
            let condition =
                conditions.iter().find(|condition| condition["type"] == kind).context("no such condition")?;
            let is_met = condition["reason"] == reason
                && condition["observedGeneration"] == cluster["metadata"]["generation"]
                && condition["message"].as_str().is_some_and(|message| message.contains(text));
            Ok((!is_met).then(|| cluster["status"].to_string()))
        })
        .await?;
        Ok(self.api().need(&path).await?["status"].take())
    }

    pub async fn await_ready(&self, name: &str) -> Result<Value> {
        self.await_condition(name, "Ready", "Ready", "").await
    }

    /// Waits until a cluster's rows of a resource have the names and resource versions of the objects at `path`.
    pub async fn await_same(&self, catalog: &Catalog, cluster: &str, path: &str) -> Result<()> {
        let resource = path.rsplit('/').next().unwrap_or_default();
        await_until(&format!("{cluster} has the objects of {path}"), WAIT_TIMEOUT, || async {
            let list = self.api().need(path).await?;
            let entry = |object: &Value| {
                let metadata = &object["metadata"];
                (format!("{}/{}", metadata["namespace"], metadata["name"]), metadata["resourceVersion"].clone())
            };
            let expected: BTreeMap<_, _> = list["items"].as_array().context("no items")?.iter().map(entry).collect();
            let found: BTreeMap<_, _> = stored(catalog, cluster, resource).await?.iter().map(entry).collect();
            Ok((found != expected).then(|| format!("found {found:?}, expected {expected:?}")))
        })
        .await
        .with_context(|| catalog.process.tail())
    }
}

/// The stored objects of a resource, in the order of their keys.
pub async fn stored(catalog: &Catalog, cluster: &str, resource: &str) -> Result<Vec<Value>> {
    let (_, rows) = catalog.database.rows(cluster).await?;
    let rows = rows.iter().filter(|stored| stored.row.resource.resource == resource);
    rows.map(|stored: &StoredRow| Ok(serde_json::from_str(&stored.row.object.0)?)).collect()
}

/// Waits until the database has no feed, discovery data or row of a cluster.
pub async fn await_forgotten(catalog: &Catalog, cluster: &str) -> Result<()> {
    await_until(&format!("{cluster} is deleted from the database"), WAIT_TIMEOUT, || async {
        let store = catalog.database.store().await?;
        let remains = store.feeds().await?.iter().any(|feed| feed.cluster == cluster)
            || store.kinds().await?.iter().any(|(name, _)| name == cluster)
            || !store.snapshot(cluster).await?.rows_after("", 1).await?.is_empty();
        Ok(remains.then(|| catalog.process.tail()))
    })
    .await
}
