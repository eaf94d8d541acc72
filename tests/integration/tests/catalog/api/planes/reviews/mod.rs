//! The reviews that clients send to the catalog, and those that the catalog sends to its cluster.

mod counts;
mod own;

use anyhow::Result;
use etcd_sync_catalog_core::decode::built_in_kinds;
use etcd_sync_catalog_core::kind::api_version;
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY, STANDBY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions};
use serde_json::{Value, json};

use crate::api::client::await_serving;
use crate::api::seed::{EDGE, Seed, object};

/// The namespaces in which the service account `tenant` has a role. `private` is not replicated.
const NAMESPACES: [&str; 4] = ["shop", "private", "empty", "hidden"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn tenant_is_authorized_correctly_with_few_access_reviews() -> Result<()> {
    let etcd = Cluster::start(ClusterOptions::default()).await?;
    let options = PlaneOptions { controllers: false, aggregation: true, ..PlaneOptions::default() };
    let plane = ControlPlane::start("local", &etcd, options).await?;
    grant_roles(&plane).await?;
    let seed = fill().await?;
    let kubeconfig = format!("--kubeconfig={}", plane.kubeconfig_file().display());
    let flags = [&kubeconfig, "--allowed-proxy-subresources=pods/log"];
    let catalog = Catalog::start(seed.database.clone(), "apiserver", &flags, &[])?;
    await_serving(&catalog).await?;
    plane.aggregate("clusterpedia.io", "v1beta1", catalog.port()).await?;

    counts::with_a_token(&plane, &catalog).await?;
    counts::with_a_certificate(&plane, &catalog).await?;
    own::answers_match_requests(&plane, &catalog).await?;
    own::check_self_reviews_from_kubectl(&plane, &catalog).await?;
    counts::with_a_webhook(&plane, &catalog).await
}

/// Stores an object of every built-in kind, and a few for the tenant.
async fn fill() -> Result<Seed> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let mut objects = Vec::from_iter(built_in_kinds().iter().map(|kind| {
        let of_type = format!("{}/{}", api_version(&kind.resource.group, &kind.versions[0]), kind.kind);
        object(&of_type, if kind.namespaced { "bank/other" } else { "other" })
    }));
    objects.extend(NAMESPACES.map(|name| object("v1/Namespace", name)));
    objects.extend(["v1/Pod", "v1/Secret", "v1/ConfigMap", "apps/v1/Deployment"].map(|kind| object(kind, "shop/web")));
    objects.extend([object("v1/Pod", "private/web"), object("v1/ConfigMap", "hidden/web")]);
    for cluster in [PRIMARY, STANDBY, EDGE] {
        seed.put(cluster, &objects).await?;
    }
    Ok(seed)
}

/// Gives `tenant`, as a service account and as a group, the chart's role for users and a role in its namespaces.
async fn grant_roles(plane: &ControlPlane) -> Result<()> {
    let version = "rbac.authorization.k8s.io/v1";
    let role = |name: &str, rules: Value| json!({"apiVersion": version, "kind": "ClusterRole", "metadata": {"name": name}, "rules": rules});
    let rule = |group: &str, resources: &[&str], names: &[&str], verbs: &[&str]| json!({"apiGroups": [group], "resources": resources, "resourceNames": names, "verbs": verbs});
    let bind = |role: &str, namespace: Option<&str>| {
        json!({
            "apiVersion": version, "kind": if namespace.is_some() { "RoleBinding" } else { "ClusterRoleBinding" },
            "metadata": {"name": role, "namespace": namespace}, "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "tenant"}, {"kind": "Group", "name": "tenant"}],
        })
    };
    let paths = json!([
        rule("clusterpedia.io", &["collectionresources"], &[], &["get", "list"]),
        rule("clusterpedia.io", &["*"], &["api", "apis", "version"], &["get", "watch"]),
        rule("clusterpedia.io", &["resources/site-a", "resources/site-b"], &["clusters"], &["get", "watch", "create"]),
        rule(
            "clusterpedia.io",
            &["resources/authentication.k8s.io", "resources/authorization.k8s.io"],
            &["apis"],
            &["create"]
        ),
    ]);
    let member = json!([
        rule("", &["pods", "pods/log", "pods/exec"], &[], &["*"]),
        rule("", &["endpoints", "nodes", "namespaces"], &[], &["get", "list"]),
        rule("", &["secrets"], &["web"], &["get"]),
        rule("apps", &["*"], &[], &["list"]),
    ]);
    let account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"namespace": "default", "name": "tenant"}});
    let mut objects = Vec::from(NAMESPACES.map(namespace));
    objects.extend([account, role("paths", paths), role("member", member), bind("paths", None)]);
    objects.extend(NAMESPACES.map(|name| bind("member", Some(name))));
    for object in &objects {
        plane.api().create(object).await?;
    }
    await_roles(plane).await
}

async fn await_roles(plane: &ControlPlane) -> Result<()> {
    await_true("the bindings apply", WAIT_TIMEOUT, || async {
        let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": {"groups": ["tenant"],
            "resourceAttributes": {"verb": "list", "group": "clusterpedia.io", "resource": "collectionresources"}}});
        let answer = plane.api().request("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", Some(&review));
        let has_paths = answer.await?.json()?["status"]["allowed"] == true;
        Ok(has_paths && plane.api().is_allowed(("default", "tenant"), "list", "pods", "hidden").await?)
    })
    .await
}
