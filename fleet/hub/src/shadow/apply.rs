//! Server-side apply. The parent merges the object into its Manifest and tracks the field managers there. It has no schema for a
//! Manifest's object, so each list has one manager and is replaced as a whole.

use axum::response::Response;
use common_apiserver::status;
use common_text::yaml;
use etcd_sync_fleet_core::distribution::deploy::objects::items;
use etcd_sync_fleet_core::distribution::shadow::managers::migrate;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use serde_json::{Value, json};

use super::call::ShadowRequest;
use super::error::{Error, Result};
use super::parent::{APPLY, parse};
use super::template::{check_size, to_manifest, to_object};
use super::update::{ATTEMPTS_MAX, backoff, check_preconditions};
use super::write::{WriteResult, validate};

/// Applies an object. kube-apiserver authorizes only the verb `patch`, so `may_create` must succeed before an object is created.
pub async fn apply(call: &ShadowRequest<'_>, may_create: impl Future<Output = status::Result<()>>) -> Result<Response> {
    let object = read_object(call)?;
    let manifest = to_manifest(call, object.clone())?;
    let mut may_create = Some(may_create);
    let mut backoff = backoff();
    for _ in 0..ATTEMPTS_MAX {
        let stored = match call.parent.get::<Value>(&call.manifest_path()).await {
            Err(error) if error.is("NotFound") => Value::Null,
            stored => stored?,
        };
        if let Some(may_create) = may_create.take_if(|_| stored.is_null()) {
            may_create.await?;
        }
        if !stored.is_null() {
            check_preconditions(call, &stored["metadata"], &object)?;
        }
        match attempt(call, &stored, manifest.clone()).await {
            Err(Error::Api(code, status)) if is_field_conflict(&status) => {
                return Err(Error::Api(code, with_object_paths(status)));
            }
            Err(error) if error.is("Conflict") => tokio::time::sleep(backoff.next_pause()).await,
            written => {
                return Ok(written?.respond(if stored.is_null() { StatusCode::CREATED } else { StatusCode::OK }));
            }
        }
    }
    Err(call.conflict())
}

/// Validates the result of a dry run, and then stores it, unless the Manifest has changed meanwhile.
async fn attempt(call: &ShadowRequest<'_>, stored: &Value, mut manifest: Value) -> Result<WriteResult> {
    let path = call.manifest_path();
    let is_dry_run = !call.query(&["dryRun"]).is_empty();
    let mut query = call.query(&["fieldManager", "force"]);
    let mut version = stored["metadata"]["resourceVersion"].clone();
    match migrate(stored, &call.parameter("fieldManager")) {
        Some(_) if is_dry_run => query = call.query(&["fieldManager"]) + "&force=true",
        Some(entries) => {
            let patch = json!({"metadata": {"resourceVersion": version, "managedFields": entries}});
            let request = Request::patch(&path).header(CONTENT_TYPE, "application/merge-patch+json");
            let migrated: Value = parse(call.parent.send(request, Some(&patch)).await?).await?;
            version = migrated["metadata"]["resourceVersion"].clone();
        }
        None => {}
    }
    if !stored.is_null() {
        // Send the UID, so that the parent does not recreate a Manifest that was deleted meanwhile.
        manifest["metadata"]["uid"] = stored["metadata"]["uid"].clone();
        manifest["metadata"]["resourceVersion"] = version;
    }
    let merged = send(call, format!("{path}?{query}&dryRun=All"), &manifest).await?;
    check_size(&merged["template"])?;
    let warnings = validate(call, merged["template"].clone()).await?;
    let written = send(call, format!("{path}?{query}&{}", call.query(&["dryRun"])), &manifest).await?;
    Ok(WriteResult { object: to_object(written), warnings })
}

async fn send(call: &ShadowRequest<'_>, url: String, manifest: &Value) -> Result<Value> {
    parse(call.parent.send(Request::patch(url).header(CONTENT_TYPE, APPLY), Some(manifest)).await?).await
}

/// Parses the body as JSON or YAML. Tries JSON first, because kubectl sends it and the YAML parser allows less nesting.
fn read_object(call: &ShadowRequest<'_>) -> Result<Value> {
    let from_yaml = || yaml::parse(str::from_utf8(&call.body).ok()?).ok()?;
    call.json().ok().or_else(from_yaml).ok_or_else(|| {
        Error::bad_request("the body must be one JSON document, or one YAML document with at most 64 levels")
    })
}

fn is_field_conflict(status: &Value) -> bool {
    items(&status["details"]["causes"]).any(|cause| cause["reason"] == "FieldManagerConflict")
}

/// Strips the `.template` prefix from the field paths in a conflict error.
fn with_object_paths(mut status: Value) -> Value {
    status["message"] = status["message"].as_str().unwrap_or_default().replace(" .template.", " .").into();
    for cause in status["details"]["causes"].as_array_mut().into_iter().flatten() {
        if let Some(path) = cause["field"].as_str().and_then(|path| path.strip_prefix(".template")) {
            cause["field"] = path.to_owned().into();
        }
    }
    status
}
