//! The reports that a rollout relies on, from a child with its controllers.

use anyhow::{Result, ensure};
use etcd_sync_fleet_core::distribution::names::REFRESH_ANNOTATION;
use etcd_sync_harness::kube::path;
use serde_json::{Value, json};

use super::case::Case;

pub async fn token_and_unused_claim(case: Case<'_>) -> Result<()> {
    case.create_namespace().await?;
    let mut token = case.object("v1", "Secret", "token", Value::Null);
    token["type"] = json!("kubernetes.io/service-account-token");
    token["metadata"]["annotations"] = json!({"kubernetes.io/service-account.name": "robot"});
    case.fixture.deploy(&case.description("a", &[&token]), "Failure", "waits for its ServiceAccount").await?;

    let account = case.object("v1", "ServiceAccount", "robot", Value::Null);
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "late"},
        "provisioner": "dr.example.com/none", "volumeBindingMode": "WaitForFirstConsumer",
    });
    let mut unused = case.claim("unused");
    unused["spec"]["storageClassName"] = json!("late");
    let description = case.description("a", &[&token, &unused, &case.claim("unbound"), &account, &class]);
    case.deploy(&description).await?;
    let observation = refresh(case, &description, "1").await?;
    ensure!(problems(&observation) == json!({"unbound": "NotBound"}), "{observation}");
    Ok(())
}

/// No node runs the pods, so a Job succeeds only without completions, and fails only by its deadline.
pub async fn expired_jobs(case: Case<'_>) -> Result<()> {
    case.create_namespace().await?;
    let job = |name: &str, mut spec: Value| {
        spec["ttlSecondsAfterFinished"] = json!(0);
        spec["template"] =
            json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "none"}]}});
        case.object("batch/v1", "Job", name, spec)
    };
    let jobs = [
        job("succeeded", json!({"completions": 0})),
        job("failed", json!({"activeDeadlineSeconds": 1, "parallelism": 0})),
        job("running", json!({})),
        job("suspended", json!({"suspend": true})),
    ];
    let description = case.description("a", &jobs.each_ref());
    case.deploy(&description).await?;
    for finished in &jobs[..2] {
        case.fixture.child.await_object(&path(finished)?, Value::is_null).await?;
    }
    refresh(case, &description, "1").await?;
    let expected = json!({"failed": "JobFailed", "running": "JobNotComplete"});
    let is_remembered = |object: &Value| object["reason"] == "JobComplete" && object["run"].is_string();
    let is_expected = |stored: &Value| {
        let observation = &stored["status"]["observation"];
        problems(observation) == expected && observation["objects"].as_array().into_iter().flatten().any(is_remembered)
    };
    case.fixture.child.await_object(&path(&description)?, is_expected).await.map(drop)
}

pub async fn missing_crd_is_temporary(case: Case<'_>) -> Result<()> {
    case.create_namespace().await?;
    let mut invalid = case.deployment("invalid", Value::Null);
    invalid["spec"]["replicas"] = json!(-1);
    for (object, is_temporary) in [(case.custom("Missing", "early", &[]), true), (invalid, false)] {
        for (holder, phase) in
            [(case.description("a", &[&object]), "Failure"), (case.release("b", &[&object]), "failed")]
        {
            let status = case.fixture.deploy(&holder, phase, "").await?;
            ensure!((status["isTemporary"] == true) == is_temporary, "{status}");
        }
    }
    case.fixture.uninstall(&case.release("b", &[])).await
}

pub async fn pinned_release_beside_hanging_one(case: Case<'_>) -> Result<()> {
    for version in ["1.0.0", "1.1.0"] {
        case.fixture.repository.add("ranged", version).await?;
    }
    let mut pinned = case.release("pinned", &[]);
    pinned["spec"]["chart"] = json!("ranged");
    pinned["spec"]["version"] = json!("0.x , =1.0.0|| 1.0.0 - 2.0.0, =1.0.0");
    case.deploy(&pinned).await?;

    let mut hanging = case.release("hanging", &[&case.deployment("never", Value::Null)]);
    hanging["spec"]["wait"] = json!(true);
    hanging["spec"]["timeoutSeconds"] = json!(3600);
    case.fixture.put(&hanging).await?;
    case.await_pod("never").await?;
    case.fixture.api().delete(&path(&case.config_map("pinned"))?).await?;
    let observation = refresh(case, &pinned, "1").await?;
    ensure!(
        observation["chartVersion"] == "1.0.0" && observation["objects"][0]["health"] == "NotFound",
        "{observation}"
    );
    Ok(())
}

/// Asks for a new observation as the hub does, and returns it.
async fn refresh(case: Case<'_>, holder: &Value, request: &str) -> Result<Value> {
    let path = path(holder)?;
    case.fixture.api().patch(&path, &json!({"metadata": {"annotations": {REFRESH_ANNOTATION: request}}})).await?;
    let is_answered = |stored: &Value| stored["status"]["observation"]["observedRefresh"] == request;
    Ok(case.fixture.child.await_object(&path, is_answered).await?["status"]["observation"].take())
}

/// The reason of each object that is not current, by name.
fn problems(observation: &Value) -> Value {
    let unhealthy =
        observation["objects"].as_array().into_iter().flatten().filter(|object| object["health"] != "Current");
    unhealthy.map(|object| (object["name"].as_str().unwrap_or_default(), object["reason"].clone())).collect()
}
