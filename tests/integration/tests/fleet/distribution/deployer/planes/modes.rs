//! One application on two children, in each sync mode, with the shipped rights.

use std::sync::Arc;

use anyhow::{Context, Result};
use etcd_sync_fleet_api::apps::Manifest;
use etcd_sync_fleet_core::distribution::names::RESERVED_NAMESPACE;
use etcd_sync_harness::fleet::Site;
use etcd_sync_harness::kube::{PlaneOptions, objects, path};
use etcd_sync_harness::soak;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::distribution::repository::Repository;
use crate::distribution::support::{APPS, Child, Parent, object};

const SUBSCRIPTION: &str = "/apis/apps.clusternet.io/v1alpha1/namespaces/default/subscriptions/app-demo";
const NAMESPACE: &str = "/api/v1/namespaces/foo";
const DEPLOYED: [&str; 3] = [
    "/apis/apps/v1/namespaces/foo/deployments/my-nginx",
    "/api/v1/namespaces/foo/services/my-nginx-svc",
    "/api/v1/namespaces/abc/configmaps/mysql",
];

/// The sync mode, `AppPusher` and `SocketConnection`.
type Mode = (&'static str, bool, bool);

/// `make test-all` runs only the first round. The other tests of the deployers use Dual mode.
const ROUNDS: [[Mode; 2]; 6] = [
    [("Push", true, false), ("Pull", true, true)],
    [("Dual", true, true), ("Push", false, false)],
    [("Push", true, true), ("Pull", false, false)],
    [("Dual", true, false), ("Dual", false, true)],
    [("Push", false, true), ("Pull", true, false)],
    [("Dual", false, false), ("Pull", false, true)],
];

#[tokio::test(flavor = "multi_thread")]
async fn subscription_deploys_to_two_children_in_push_pull_and_dual_mode() -> Result<()> {
    let site = async || Site::start("child", PlaneOptions { controllers: false, ..PlaneOptions::default() }).await;
    let (parent, first, second, repository) =
        tokio::try_join!(Parent::start(&[]), site(), site(), Repository::start())?;
    let sites = [first, second].map(Arc::new);
    repository.add("mysql", "8.6.2").await?;
    for (round, modes) in ROUNDS.into_iter().enumerate().take(soak::rounds(1, ROUNDS.len())) {
        let children =
            try_join_all(sites.iter().zip(modes).map(|(site, mode)| register(&parent, site, round, mode))).await?;
        subscribe(&parent, &repository, &children).await?;
        for (child, mode) in children.iter().zip(modes) {
            check(&parent, child, mode).await.with_context(|| format!("{mode:?}\n{}", child.agent.tail()))?;
        }
        parent.await_object(SUBSCRIPTION, |it| it["status"]["completedReleases"] == 2).await?;
        parent.site.api().delete(SUBSCRIPTION).await?;
        parent.await_object(SUBSCRIPTION, Value::is_null).await?;
        try_join_all(children.iter().map(check_removal)).await?;
    }
    Ok(())
}

async fn register(parent: &Parent, site: &Arc<Site>, round: usize, (mode, pusher, tunnel): Mode) -> Result<Child> {
    let mode = format!("--cluster-sync-mode={mode}");
    let gates = format!("--feature-gates=AppPusher={pusher},SocketConnection={tunnel}");
    parent.child_in(site, &format!("clusternet-system-{round}"), &[&mode, &gates]).await
}

async fn subscribe(parent: &Parent, repository: &Repository, children: &[Child]) -> Result<()> {
    let labels = json!({"app": "nginx"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "nginx", "image": "nginx"}]}});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "foo", "name": "my-nginx"},
        "spec": {"selector": {"matchLabels": labels}, "template": pod},
    });
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "foo", "name": "my-nginx-svc"},
        "spec": {"selector": labels, "ports": [{"port": 80}]},
    });
    let mut all = vec![objects::namespace(RESERVED_NAMESPACE)];
    for (plural, object) in
        [("namespaces", objects::namespace("foo")), ("deployments", deployment), ("services", service)]
    {
        all.push(json!(Manifest::new(RESERVED_NAMESPACE, plural, object)));
    }
    let chart = json!({"repo": repository.url, "chart": "mysql", "version": "8.6.2", "targetNamespace": "abc"});
    let chart = object("HelmChart", "default", "mysql", chart);
    let subscriber = |child: &Child| json!({"clusterAffinity": {"matchLabels": {"clusters.clusternet.io/cluster-id": child.cluster.id}}});
    let spec = json!({"subscribers": Vec::from_iter(children.iter().map(subscriber)), "feeds": [
        {"apiVersion": APPS, "kind": "HelmChart", "namespace": "default", "name": "mysql"},
        {"apiVersion": "apps/v1", "kind": "Deployment", "namespace": "foo", "name": "my-nginx"},
        {"apiVersion": "v1", "kind": "Service", "namespace": "foo", "name": "my-nginx-svc"},
        {"apiVersion": "v1", "kind": "Namespace", "name": "foo"},
    ]});
    all.extend([chart.clone(), object("Subscription", "default", "app-demo", spec)]);
    parent.site.create_missing(&all).await?;
    parent.await_object(&path(&chart)?, |it| it["status"]["phase"] == "Found").await.map(drop)
}

async fn check(parent: &Parent, child: &Child, (mode, pusher, _): Mode) -> Result<()> {
    for name in ["app-demo-generic", "app-demo-helm"] {
        parent.await_object(&child.path("descriptions", name), |it| it["status"]["phase"] == "Success").await?;
    }
    try_join_all(DEPLOYED.map(|path| child.site.api().need(path))).await?;
    let (namespace, hub_pushes) = (&child.cluster.namespace, pusher && mode != "Pull");
    let token =
        parent.site.api().get(&format!("/api/v1/namespaces/{namespace}/secrets/child-cluster-deployer")).await?;
    assert_eq!(token.is_some(), hub_pushes);

    let describe_output = parent.site.plane.kubectl(&["describe", "desc", "-n", namespace, "app-demo-generic"]).await?;
    assert_row(
        &describe_output,
        &["SuccessfullyDeployed", if hub_pushes { "clusternet-hub" } else { "clusternet-agent" }],
    );
    let tables = parent.site.plane.kubectl(&["get", "desc,hr", "-n", namespace]).await?;
    assert_row(&tables, &["app-demo-generic", "Generic", "Success"]);
    assert_row(&tables, &["app-demo-helm-default-mysql", "8.6.2", "deployed"]);
    assert_row(&child.helm(&["ls", "-n", "abc"]).await?, &["mysql-8.6.2", "deployed"]);
    Ok(())
}

async fn check_removal(child: &Child) -> Result<()> {
    let api = child.site.api();
    assert_eq!(try_join_all(DEPLOYED.map(|path| api.get(path))).await?, [None, None, None]);
    let mut namespace = api.need(NAMESPACE).await?;
    assert_eq!(namespace["status"]["phase"], "Terminating");
    // Finalize the Namespace here, because the child has no controller manager.
    namespace["spec"]["finalizers"] = json!([]);
    api.request("PUT", &format!("{NAMESPACE}/finalize"), Some(&namespace)).await?;
    child.await_object(NAMESPACE, Value::is_null).await.map(drop)
}

fn assert_row(text: &str, words: &[&str]) {
    assert!(text.lines().any(|line| words.iter().all(|word| line.contains(word))), "no line has {words:?}:\n{text}");
}
