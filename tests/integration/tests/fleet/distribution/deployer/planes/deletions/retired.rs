//! Objects of the old version, which stay until the new version serves. The tests report the pods' readiness.

use anyhow::{Result, ensure};
use etcd_sync_harness::kube::path;
use serde_json::{Value, json};

use super::case::Case;

/// Builds a Description or a HelmRelease with these objects.
type Holder<'a> = fn(Case<'a>, &str, &[&Value]) -> Value;

pub async fn claim<'a>(case: Case<'a>, holder: Holder<'a>) -> Result<()> {
    let version = |claim: &str| {
        let mut web = case.deployment("web", json!([{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]));
        web["spec"]["template"]["metadata"]["labels"]["claim"] = json!(claim);
        holder(case, "app", &[&web, &case.claim(claim)])
    };
    case.create_namespace().await?;
    case.deploy(&version("first")).await?;
    make_ready(case, "claim=first").await?;
    case.deploy(&version("second")).await?;
    case.check_kept(&case.claim("first"), &format!("the new Deployment {}/web", case.namespace)).await?;
    make_ready(case, "claim=second").await?;
    await_gone(case, &case.claim("first")).await?;
    let is_finished = |holder: &Value| holder["status"]["replacements"][0].is_null();
    case.fixture.child.await_object(&path(&version("second"))?, is_finished).await?;

    case.deploy(&holder(case, "app", &[&case.deployment("web", Value::Null)])).await?;
    case.check_kept(&case.claim("second"), &format!("old pods of Deployment {}/web", case.namespace)).await
}

pub async fn workload<'a>(case: Case<'a>, holder: Holder<'a>) -> Result<()> {
    let [first, second, third] = ["first", "second", "third"].map(|name| case.deployment(name, Value::Null));
    let unready = |name: &str| format!("the new Deployment {}/{name} is not ready yet", case.namespace);
    case.create_namespace().await?;
    case.deploy(&holder(case, "app", &[&first])).await?;
    make_ready(case, "app=first").await?;
    case.fixture.child.await_object(&path(&first)?, |live| live["status"]["readyReplicas"] == 1).await?;
    case.deploy(&holder(case, "app", &[&second])).await?;
    case.check_kept(&first, &unready("second")).await?;
    make_ready(case, "app=second").await?;
    await_gone(case, &first).await?;

    let last = holder(case, "app", &[&third]);
    case.deploy(&last).await?;
    case.check_kept(&second, &unready("third")).await?;
    case.fixture.uninstall(&last).await?;
    case.check_gone(&[&second, &third]).await
}

pub async fn chart(case: Case<'_>) -> Result<()> {
    let subscription = json!({"namespace": "default", "name": case.namespace});
    let origin =
        json!({"subscription": subscription, "uid": case.namespace, "generation": 1, "clusterUid": "", "base": ""});
    let release = |name: &str| {
        let mut release = case.release(name, &[&case.deployment(name, Value::Null)]);
        release["metadata"]["annotations"] = json!({"fleet.etcd-sync.io/origin": origin.to_string()});
        release
    };
    let (old, workload) = (path(&release("old"))?, case.deployment("old", Value::Null));
    case.deploy(&release("old")).await?;
    make_ready(case, "app=old").await?;
    case.fixture.child.await_object(&path(&workload)?, |live| live["status"]["readyReplicas"] == 1).await?;
    case.deploy(&release("new")).await?;
    case.fixture.api().patch(&old, &json!({"spec": {"uninstall": true}})).await?;
    let waits = |it: &Value| it["status"]["description"].to_string().contains("the new chart new is not ready");
    case.fixture.child.await_object(&old, waits).await?;
    ensure!(case.is_live(&workload).await?, "the old chart was uninstalled");
    make_ready(case, "app=new").await?;
    await_gone(case, &workload).await
}

pub async fn failed_installation(case: Case<'_>) -> Result<()> {
    let [left, wanted, invalid] = ["left", "wanted", "Not_valid"].map(|name| case.config_map(name));
    case.fixture.deploy(&case.release("app", &[&left, &wanted, &invalid]), "failed", "").await?;
    ensure!(case.is_live(&left).await?, "the failed attempt created nothing");
    case.deploy(&case.release("app", &[&wanted])).await?;
    await_gone(case, &left).await?;
    ensure!(case.is_live(&wanted).await?, "a wanted object was deleted");
    Ok(())
}

async fn make_ready(case: Case<'_>, selector: &str) -> Result<()> {
    let pods = format!("/api/v1/namespaces/{}/pods", case.namespace);
    let selected = format!("{pods}?labelSelector={selector}");
    let list = case.fixture.child.await_object(&selected, |list| list["items"][0].is_object()).await?;
    let name = list["items"][0]["metadata"]["name"].as_str().unwrap_or_default();
    let status = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
    case.fixture.api().patch(&format!("{pods}/{name}/status"), &status).await.map(drop)
}

async fn await_gone(case: Case<'_>, object: &Value) -> Result<()> {
    case.fixture.child.await_object(&path(object)?, Value::is_null).await.map(drop)
}
