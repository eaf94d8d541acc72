//! The shipped policies and the manual's example, from `kubectl apply` to a search.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::run_program;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{Program, SOCKETS, shipped};
use etcd_sync_harness::kube::path;
use serde_json::{Value, json};

use super::fixture::{CLUSTERS, Fixture, LIFECYCLES, POLICIES};
use crate::policies::samples::{self, encode, secret};

const READY: &str = "Ready=True";
const REJECTED: &str = "Validated=False…401";
const GATE: &str = "--feature-gates=SocketConnection=true";

#[tokio::test]
#[ignore = "runs in make soak"]
async fn policies_import_clusters_that_kubectl_can_search() -> Result<()> {
    let f = &Fixture::start("run", &[]).await?;
    let spec = json!({"containers": [{"name": "web", "image": "web"}]});
    for object in [
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}}),
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"namespace": "default", "name": "default"}}),
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "default", "name": "web"}, "spec": spec}),
    ] {
        f.put(&object).await?;
    }
    let mut sources = vec![
        ("default-shop", cluster_api(f).await.context("Cluster API")?),
        ("karmada-push", karmada(f).await.context("Karmada")?),
        ("vc-default-team", vcluster(f).await.context("vcluster")?),
        ("example-lab", example(f).await.context("the example")?),
    ];
    f.site.install_hub().await?;
    let hub = f.site.hub(&[GATE]).await?;
    let agent = f.site.agent("clusternet-system-a", &f.site, &[GATE, "--cluster-reg-name=edge"]).await?;
    sources.push(("edge", clusternet(f, &agent).await.with_context(|| hub.tail() + &agent.tail())?));
    search(f, sources.iter().map(|(name, _)| *name).collect()).await.context("kubectl")?;
    agent.kill()?;
    child_without_a_tunnel(f, &sources[4].1).await.context("no tunnel")?;
    f.ensure_hidden(&f.token).await?;
    hub.kill()?;

    for (name, source) in &sources {
        f.api().delete(source).await?;
        f.await_deleted(name).await?;
    }
    let store = f.catalog.database.store().await?;
    await_true("the rows are deleted", WAIT_TIMEOUT, || async { Ok(store.feeds().await?.is_empty()) }).await?;
    f.catalog.stop().await
}

async fn install(f: &Fixture, verb: &str, file: &str) -> Result<()> {
    let file = shipped(&format!("deploy/clusterimportpolicy/{file}.yaml"));
    f.site.plane.kubectl(&[verb, "-f", &file.to_string_lossy()]).await.map(drop)
}

/// Writes a Secret with a wrong token and then with the right one, and waits for the effect of each.
async fn follows_secret(f: &Fixture, name: &str, secret: impl Fn(&str) -> Value) -> Result<()> {
    for (token, condition) in [("wrong", REJECTED), (&f.token, READY)] {
        f.put(&secret(token)).await?;
        f.await_condition(CLUSTERS, name, condition).await?;
    }
    Ok(())
}

async fn cluster_api(f: &Fixture) -> Result<String> {
    let login =
        |token: &str| secret("default", "shop-kubeconfig", &[("value", &f.kubeconfig(json!({"token": token})))]);
    install(f, "apply", "cluster_api").await?;
    f.await_condition(POLICIES, "cluster-api", "Validated=False…Install its CRDs").await?;
    let mut crd = samples::crd("cluster.x-k8s.io", "v1beta1", "Namespaced");
    f.put(&crd).await?;
    f.put(&samples::cluster_api("v1beta1", "shop", "False")).await?;
    f.await_not_created("default-shop", "ReferenceResourceNotFound…default/shop-kubeconfig").await?;
    f.put(&login("wrong")).await?;
    f.await_not_created("default-shop", "WaitCreationCondition").await?;
    f.put(&samples::cluster_api("v1beta1", "shop", "True")).await?;
    f.await_condition(CLUSTERS, "default-shop", REJECTED).await?;

    // An upgrade of Cluster API that removes the old version keeps the PediaCluster.
    let before = f.cluster("default-shop").await?;
    crd["spec"]["versions"] = samples::versions(&["v1beta1", "v1beta2"]);
    f.put(&crd).await?;
    f.await_object(LIFECYCLES, "default-shop", "v1beta2", |it| it["spec"]["source"]["version"] == "v1beta2").await?;
    follows_secret(f, "default-shop", login).await?;
    assert_eq!(f.cluster("default-shop").await?["metadata"]["uid"], before["metadata"]["uid"]);
    path(&samples::cluster_api("v1beta2", "shop", "True"))
}

async fn karmada(f: &Fixture) -> Result<String> {
    f.put(&samples::crd("cluster.karmada.io", "v1alpha1", "Cluster")).await?;
    f.put(&secret("default", "member", &[("token", "wrong")])).await?;
    install(f, "create", "karmada").await?;
    for (name, mode, ready) in [("pull", "Pull", "True"), ("push", "Push", "False")] {
        f.put(&samples::karmada(name, &f.site.url(), mode, ready)).await?;
        f.await_not_created(&format!("karmada-{name}"), "WaitCreationCondition").await?;
    }
    let source = samples::karmada("push", &f.site.url(), "Push", "True");
    f.put(&source).await?;
    f.await_not_created("karmada-push", "FailedRender…no caBundle").await?;
    follows_secret(f, "karmada-push", |token| secret("default", "member", &[("token", token), ("caBundle", &f.ca)]))
        .await?;
    path(&source)
}

async fn vcluster(f: &Fixture) -> Result<String> {
    f.put(&secret("default", "vc-config-team", &[("config.yaml", "{}")])).await?;
    f.put(&samples::vcluster("team", "")).await?;
    install(f, "create", "vcluster").await?;
    f.await_not_created("vc-default-team", "WaitCreationCondition").await?;
    ensure!(f.api().get(&format!("{LIFECYCLES}/vc-default-config-team")).await?.is_none());
    let login = |user| samples::vcluster("team", &f.kubeconfig(user));
    for (field, value) in
        [("exec", json!({"command": "false"})), ("auth-provider", json!({"name": "a"})), ("tokenFile", json!("a"))]
    {
        f.put(&login(json!({field: value}))).await?;
        f.await_condition(CLUSTERS, "vc-default-team", &format!("Validated=False…{field}, which is not allowed"))
            .await?;
    }
    follows_secret(f, "vc-default-team", |token| login(json!({"token": token}))).await?;
    path(&login(json!({})))
}

async fn example(f: &Fixture) -> Result<String> {
    let ((role, policy), source) = (samples::documented()?, samples::custom("lab", &f.site.url(), "True"));
    for object in [&samples::crd("platform.example.com", "v1", "Cluster"), &role, &policy, &source] {
        f.put(object).await?;
    }
    follows_secret(f, "example-lab", |token| secret("default", "login", &[("token", token), ("ca.crt", &f.ca)]))
        .await?;
    path(&source)
}

/// The catalog's account cannot list pods, and the child's token cannot use the proxy, so the import works only if each
/// credential is sent to the right server.
async fn clusternet(f: &Fixture, agent: &Program) -> Result<String> {
    let child = f.site.await_ready(&f.site, agent).await?;
    install(f, "apply", "clusternet").await?;
    f.await_not_created(&child.name, "ReferenceResourceNotFound…child-cluster-deployer").await?;
    follows_secret(f, "edge", |token| secret(&child.namespace, "child-cluster-deployer", &[("token", token)])).await?;
    let socket = format!("{SOCKETS}/{}/proxy/direct", child.id);
    assert_eq!(f.cluster("edge").await?["status"]["apiserver"], socket);

    // The catalog must not send its own credentials to an absolute URL, or to a local path outside the hub's proxy.
    let ca = encode(&std::fs::read_to_string(f.site.plane.authority_file())?);
    for (server, condition) in
        [(f.site.url() + &socket, "=False…403"), (socket + "/../../../../../..", "must be a URL")]
    {
        let spec = json!({"apiserver": server, "caData": ca, "tokenData": encode(&f.token), "syncResources": []});
        let (version, metadata) = ("cluster.clusterpedia.io/v1alpha2", json!({"name": "other"}));
        f.put(&json!({"apiVersion": version, "kind": "PediaCluster", "metadata": metadata, "spec": spec})).await?;
        f.await_condition(CLUSTERS, "other", condition).await?;
    }
    f.api().delete(&format!("{CLUSTERS}/other")).await?;
    Ok(child.path)
}

async fn child_without_a_tunnel(f: &Fixture, child: &str) -> Result<()> {
    let path_as_url = f.cluster("edge").await?["spec"]["apiserver"].take();
    for (url, condition) in [(path_as_url, "Updating=False…HTTPS URL"), (f.site.url().into(), "Updating=True")] {
        f.api()
            .patch(&format!("{child}/status"), &json!({"status": {"useSocket": false, "apiserverURL": url}}))
            .await?;
        f.await_condition(LIFECYCLES, "edge", condition).await?;
    }
    f.await_condition(CLUSTERS, "edge", READY).await?;
    let spec = &f.cluster("edge").await?["spec"];
    ensure!(spec["apiserver"] == f.site.url() && spec["caData"].is_string());
    Ok(())
}

async fn search(f: &Fixture, clusters: BTreeSet<&str>) -> Result<()> {
    let plane = &f.site.plane;
    let tables = plane.kubectl(&["get", "clusterimportpolicy,pediaclusterlifecycle,pediacluster"]).await?;
    let tables = Vec::from_iter(tables.split_whitespace()).join(" ");
    for text in [
        "NAME VALIDATED RECONCILING AGE",
        "NAME CREATED UPDATING AGE",
        "/vcluster Success",
        "/edge PediaClusterCreated",
    ] {
        ensure!(tables.contains(text), "{tables}");
    }
    ensure!(
        plane.kubectl(&["describe", "pediaclusterlifecycle", "karmada-pull"]).await?.contains("WaitCreationCondition")
    );

    plane.aggregate("clusterpedia.io", "v1beta1", f.catalog.port()).await?;
    let (folder, admin) = (tempfile::tempdir()?, plane.kubeconfig_file().display().to_string());
    let entries = f.catalog.command(&["kubeconfig", "--kubeconfig", &admin]).await?;
    ensure!(entries.code == Some(0), "{entries:?}");
    std::fs::write(folder.path().join("catalog.yaml"), entries.stdout)?;
    let (home, kubectl) = (folder.path().display().to_string(), plane.options().version.program("kubectl")?);
    let env = [("HOME", &*home), ("KUBECONFIG", &format!("{home}/catalog.yaml:{admin}"))];
    for (resource, object) in [("no", "n1"), ("po -A", "web"), ("ns", "kube-system")] {
        let args = Vec::from_iter(format!("--cluster clusterpedia get {resource}").split(' ').map(str::to_owned));
        let output = run_program(&kubectl, &args, &env, WAIT_TIMEOUT).await?;
        let words = Vec::from_iter(output.stdout.split_whitespace());
        let found = BTreeSet::from_iter(words.windows(2).filter(|pair| pair[1] == object).map(|pair| pair[0]));
        ensure!(found == clusters, "{output:?}");
    }
    Ok(())
}
