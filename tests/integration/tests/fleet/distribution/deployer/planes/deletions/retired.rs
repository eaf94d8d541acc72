//! Objects of the old version, which stay until the new version serves. The tests report the pods' readiness.

use anyhow::Result;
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
