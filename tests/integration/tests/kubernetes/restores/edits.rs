//! Edits that cannot simply be reverted. The API server is the reference for those that validation refuses.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{GROUP, crd, custom};
use etcd_sync_harness::kube::path;
use serde_json::{Value, json};

use super::Operator;

/// The results for which the API server must refuse the earlier object.
const INVALID: [&str; 3] = ["immutable-field", "resized", "stored-version"];

struct Edit {
    path: String,
    /// A part of the object's key.
    directory: &'static str,
    patch: Value,
    expected: &'static str,
}

pub async fn make_and_revert(operator: &Operator<'_>) -> Result<()> {
    let api = operator.application.api();
    let name = &operator.application.name;
    let kind = format!("Widget{}", name.replace('-', ""));
    let definition = api.create(&crd(&kind, "Namespaced")).await?;
    let create = async |object: Value| {
        await_true("the version is served", WAIT_TIMEOUT, || async { Ok(api.create(&object).await.is_ok()) }).await
    };
    create(custom(&kind, name, "old", &[])).await?;
    let to = format!("--to=revision:{}", operator.link.primary.revision().await?);
    let edits = edits(name, &definition)?;
    for edit in &edits {
        let mut earlier = api.need(&edit.path).await?;
        api.patch(&edit.path, &edit.patch).await?;
        let status = loop {
            earlier["metadata"]["resourceVersion"] = api.need(&edit.path).await?["metadata"]["resourceVersion"].take();
            match api.request("PUT", &format!("{}?dryRun=All", edit.path), Some(&earlier)).await?.status {
                409 => {}
                status => break status,
            }
        };
        ensure!((status == 422) == INVALID.contains(&edit.expected), "{}: {status}", edit.path);
    }
    let scheduled = json!({"status": {"lastScheduleTime": "2026-01-01T00:00:00Z"}});
    api.patch(&format!("/apis/batch/v1/namespaces/{name}/cronjobs/app/status"), &scheduled).await?;
    let mut new = custom(&kind, name, "new", &[]);
    new["apiVersion"] = json!(format!("{GROUP}/v2"));
    create(new).await?;

    let output = operator.restore(&[&to, "--revert-edits", "--jobs=skip", "-o=json"]).await?;
    let document: Value = serde_json::from_str(&output.stdout)?;
    let result = document["result"].as_array().with_context(|| format!("{output:?}"))?;
    for Edit { directory, expected, .. } in &edits {
        let found = result.iter().find(|item| item["key"].to_string().contains(&format!("/{directory}/")));
        ensure!(found.is_some_and(|item| item["state"] == *expected), "{directory}: {found:?}, not {expected}");
    }
    ensure!(output.code == Some(1), "{output:?}");
    Ok(())
}

fn edits(name: &str, definition: &Value) -> Result<Vec<Edit>> {
    let edit = |group: &str, directory: &'static str, patch: Value, expected| Edit {
        path: format!("{group}/v1/namespaces/{name}/{directory}/app"),
        directory,
        patch,
        expected,
    };
    let version = |name: &str, is_stored: bool| {
        let mut version = definition["spec"]["versions"][0].clone();
        version["name"] = json!(name);
        version["storage"] = json!(is_stored);
        version
    };
    let template = json!({"spec": {"template": {"metadata": {"annotations": {"release": "bad"}}}}});
    let larger = json!({"spec": {"resources": {"requests": {"storage": "2Gi"}}}});
    let term = json!({"matchExpressions": [{"key": "zone", "operator": "Exists"}]});
    Ok(vec![
        edit("/api", "configmaps", json!({"data": {"mode": "bad"}}), "reverted"),
        edit("/api", "services", json!({"spec": {"ports": [{"port": 81}]}}), "reverted"),
        edit("/api", "secrets", json!({"immutable": true}), "immutable-field"),
        edit("/api", "persistentvolumeclaims", larger, "resized"),
        edit("/apis/apps", "deployments", template.clone(), "reverted"),
        edit("/apis/apps", "daemonsets", template, "template-generation"),
        edit("/apis/apps", "statefulsets", json!({"spec": {"replicas": 1}}), "deletes-claims"),
        edit("/apis/batch", "cronjobs", json!({"spec": {"schedule": "0 0 2 1 *"}}), "declined"),
        Edit {
            path: format!("/api/v1/persistentvolumes/{name}"),
            directory: "persistentvolumes",
            patch: json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}),
            expected: "immutable-field",
        },
        Edit {
            path: path(definition)?,
            directory: "customresourcedefinitions",
            patch: json!({"spec": {"versions": [version("v1", false), version("v2", true)]}}),
            expected: "stored-version",
        },
    ])
}
