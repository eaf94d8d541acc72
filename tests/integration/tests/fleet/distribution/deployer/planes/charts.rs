//! HelmReleases and HelmCharts.

use anyhow::Result;
use etcd_sync_fleet_core::distribution::deploy::history::DEPLOYER_LABEL;
use etcd_sync_harness::kube::{objects, path};
use serde_json::{Value, json};

use super::fixture::{Fixture, SECRET};
use crate::distribution::repository::LOGIN;
use crate::distribution::support::{APPS, object};

pub async fn failures(it: &Fixture) -> Result<()> {
    let status = it.deploy(&it.release("web", json!({"text": SECRET})), "deployed", "").await?;
    assert_eq!(status["version"], 1);

    let rejected = json!([{"name": "added"}, {"name": "rejected", "labels": {"a": format!("{SECRET}!")}}]);
    for (values, reason) in [
        (json!({"fail": SECRET}), "cannot use *** or ***"),
        (json!([SECRET]), "must be a JSON object"),
        (json!({"text": "new", "extra": rejected}), "rolled back to revision"),
    ] {
        it.deploy(&it.release("web", values), "failed", reason).await?;
        assert_eq!(it.text("web").await?, SECRET, "{reason}");
        assert_eq!(it.read("secrets", "added").await?, Value::Null);
    }

    // Helm would keep the old values when it gets none.
    let mut release = it.release("web", json!({}));
    (release["spec"]["skipCRDs"], release["spec"]["replaceCRDs"]) = (json!(false), json!(true));
    it.deploy(&release, "deployed", "").await?;
    assert_eq!(it.text("web").await?, "default");
    it.api().need(&path(&objects::crd("Gear", "Namespaced"))?).await.map(drop)
}

pub async fn ownership(it: &Fixture) -> Result<()> {
    let install =
        ["install", "db", "app", "--skip-crds", "--set=text=local", "--repo", &it.repository.url, "-n", it.namespace];
    it.child.helm(&install).await?;
    let first = it.release("db", json!({"text": "first"}));
    it.deploy(&first, "failed", "someone else installed").await?;
    it.uninstall(&first).await?;
    assert_eq!(it.text("db").await?, "local");

    let label = format!("{DEPLOYER_LABEL}={}", it.child.cluster.namespace);
    it.child.site.plane.kubectl(&["label", "secret", "-n", it.namespace, "-l", "owner=helm,name=db", &label]).await?;
    it.deploy(&first, "deployed", "").await?;

    let mut second = it.release("db-too", json!({"text": "second"}));
    second["spec"]["releaseName"] = json!("db");
    it.deploy(&second, "failed", "deploys the same release").await?;
    second["spec"] = first["spec"].clone();
    assert_eq!(it.deploy(&second, "deployed", "").await?["version"], 2);
    it.uninstall(&first).await?;
    assert_eq!(it.text("db").await?, "first");
    it.uninstall(&second).await?;
    assert_eq!(it.text("db").await?, Value::Null);
    Ok(())
}

/// The Description creates the Namespace even if the release comes first, and keeps it while the release exists.
pub async fn listed_namespace(it: &Fixture) -> Result<()> {
    let name = format!("{}-listed", it.namespace);
    let (namespace, mut release) = (objects::namespace(&name), it.release("inside", json!({})));
    release["spec"]["targetNamespace"] = json!(name);
    it.deploy(&it.description("listed", &[&namespace, &json!({})]), "Failure", "needs a valid").await?;
    it.deploy(&release, "failed", "has not created the Namespace").await?;
    let description = it.description("listed", &[&namespace]);
    it.deploy(&description, "Success", "").await?;
    it.deploy(&release, "deployed", "").await?;
    it.uninstall(&description).await?;
    assert_eq!(it.api().need(&path(&namespace)?).await?["status"]["phase"], "Active");

    it.deploy(&description, "Success", "").await?;
    it.api().patch(&path(&release)?, &json!({"spec": {"uninstall": true}})).await?;
    it.uninstall(&description).await?;
    assert_eq!(it.api().get(&format!("/api/v1/namespaces/{name}/configmaps/inside")).await?, None);
    assert_eq!(it.api().need(&path(&namespace)?).await?["status"]["phase"], "Terminating");
    Ok(())
}

pub async fn credentials(it: &Fixture) -> Result<()> {
    let spec = json!({
        "repo": format!("{}/private", it.repository.url), "chart": "app", "targetNamespace": it.namespace,
        "chartPullSecret": {"namespace": "kube-system", "name": "login"},
    });
    let mut chart = object("HelmChart", it.namespace, "private", spec);
    it.deploy(&chart, "NotFound", "in the HelmChart's namespace").await?;
    let login = |password: &str| {
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": it.namespace, "name": "login"},
            "stringData": {"username": LOGIN.0, "password": password},
        })
    };
    it.put(&login(SECRET)).await?;
    chart["spec"]["chartPullSecret"]["namespace"] = json!(it.namespace);
    it.deploy(&chart, "NotFound", "check repo and chartPullSecret").await?;
    it.put(&login(LOGIN.1)).await?;
    it.deploy(&chart, "Found", "").await?;
    chart["spec"]["repo"] = json!(it.repository.add_to_registry("app", "1.0.0")?);
    (chart["spec"]["version"], chart["spec"]["plainHTTP"]) = (json!("1.0.0"), json!(true));
    it.deploy(&chart, "Found", "").await?;

    let spec = json!({
        "subscribers": [{"clusterAffinity": {"matchLabels": {"clusters.clusternet.io/cluster-id": it.child.cluster.id}}}],
        "feeds": [{"apiVersion": APPS, "kind": "HelmChart", "namespace": it.namespace, "name": "private"}],
    });
    it.put(&object("Subscription", it.namespace, it.namespace, spec)).await?;
    let description = it.child.path("descriptions", &format!("{}-helm", it.namespace));
    it.child.await_object(&description, |it| it["status"]["phase"] == "Success").await?;
    assert_eq!(it.text("private").await?, "default");
    Ok(())
}
