//! PUT and PATCH, for objects and their `scale` subresource.

use std::time::Duration;

use axum::response::Response;
use common_apiserver::status::{Status, document};
use common_runtime::retry::Backoff;
use etcd_sync_fleet_core::distribution::deploy::objects::items;
use http::{Method, StatusCode};
use json_patch::PatchOperation;
use serde_json::{Value, json};

use super::call::ShadowRequest;
use super::error::{Error, Result};
use super::template::{check_depth, check_size, to_object};
use super::write::replace;

/// The maximum number of attempts per request when writes conflict.
pub const ATTEMPTS_MAX: usize = 10;
const OPERATIONS_MAX: usize = 1_000;
/// The limit on `copy` and `move` operations per JSON patch. Each can double the object's size or depth, and needs a
/// size check.
const COPIES_MAX: usize = 20;

/// Changes an object or its scale, and starts again if another writer was faster.
pub async fn update(call: &ShadowRequest<'_>, is_scale: bool) -> Result<Response> {
    let mut backoff = backoff();
    for _ in 0..ATTEMPTS_MAX {
        let stored = call.manifest().await?;
        let mut object = to_object(stored.clone());
        let field = if is_scale { Some(replicas_field(call, &object).await?) } else { None };
        match &field {
            Some(field) => {
                let changed = apply_request_body(call, scale(&object, field), true).await?;
                set_replicas(&mut object, field, &changed)?;
            }
            None => object = apply_request_body(call, object, false).await?,
        }
        match replace(call, &stored, object).await {
            Ok(mut written) => {
                if let Some(field) = &field {
                    written.object = scale(&written.object, field);
                }
                return Ok(written.respond(StatusCode::OK));
            }
            Err(error) if error.is("Conflict") => tokio::time::sleep(backoff.next_pause()).await,
            Err(error) => return Err(error),
        }
    }
    Err(call.conflict())
}

/// Returns an object's scale.
pub async fn get_scale(call: &ShadowRequest<'_>) -> Result<Response> {
    let object = to_object(call.manifest().await?);
    Ok(document(&scale(&object, &replicas_field(call, &object).await?)))
}

/// The pauses between two attempts.
pub fn backoff() -> Backoff {
    Backoff::exponential(Duration::from_millis(10), Duration::from_millis(500))
}

/// Refuses an object that names another UID or version than the `current` metadata.
pub fn check_preconditions(call: &ShadowRequest<'_>, current: &Value, object: &Value) -> Result<()> {
    let differs =
        |name: &str| object["metadata"][name].as_str().is_some_and(|it| !it.is_empty() && current[name] != it);
    if differs("uid") || differs("resourceVersion") { Err(call.conflict()) } else { Ok(()) }
}

/// Applies the request's body, and checks the preconditions in it.
async fn apply_request_body(call: &ShadowRequest<'_>, mut object: Value, is_scale: bool) -> Result<Value> {
    let current = object["metadata"].clone();
    match call.media_type() {
        _ if call.head.method == Method::PUT => object = call.object()?,
        "application/strategic-merge-patch+json" if !is_scale => {
            let schemas = call.resources.schemas(call.parent, &call.resource_of(&object).await?).await?;
            object = schemas.patch(object, &call.json()?).map_err(|error| Error::bad_request(error.to_string()))?;
        }
        "application/merge-patch+json" | "application/strategic-merge-patch+json" => {
            json_patch::merge(&mut object, &call.json()?)
        }
        "application/json-patch+json" => apply_operations(&mut object, call.json()?)?,
        _ => return Err(Error::media_type("send a JSON patch, a JSON merge patch or a strategic merge patch")),
    }
    check_preconditions(call, &current, &object).map(|()| object)
}

fn apply_operations(object: &mut Value, patch: Value) -> Result<()> {
    let operations: Vec<PatchOperation> = serde_json::from_value(patch)
        .map_err(|_| Error::bad_request("a JSON patch must be a list of valid operations"))?;
    let is_copy = |operation: &PatchOperation| matches!(operation, PatchOperation::Copy(_) | PatchOperation::Move(_));
    if operations.len() > OPERATIONS_MAX || operations.iter().filter(|it| is_copy(it)).count() > COPIES_MAX {
        return Err(Error::bad_request(format!(
            "the limit is {OPERATIONS_MAX} operations, of which {COPIES_MAX} may copy or move"
        )));
    }
    for (index, operation) in operations.iter().enumerate() {
        check_depth(operation.path().count())?;
        json_patch::patch(object, std::slice::from_ref(operation))
            .map_err(|error| Error::bad_request(format!("operation {index} of the patch failed: {}", error.kind)))?;
        if is_copy(operation) {
            check_size(object)?;
        }
    }
    Ok(())
}

/// The dotted path of the number of replicas. A custom resource declares it in its definition.
async fn replicas_field(call: &ShadowRequest<'_>, object: &Value) -> Result<String> {
    let resource = call.resource_of(object).await?;
    if !resource.group.contains('.') {
        return Ok("spec.replicas".to_owned());
    }
    let url = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{}.{}", resource.plural, resource.group);
    let definition: Value = call.parent.get(&url).await?;
    let version = items(&definition["spec"]["versions"])
        .find(|it| it["name"].as_str() == resource.api_version.rsplit('/').next());
    let path = version.and_then(|version| version["subresources"]["scale"]["specReplicasPath"].as_str());
    Ok(path.ok_or_else(Status::unknown_path)?.trim_start_matches('.').to_owned())
}

fn scale(object: &Value, field: &str) -> Value {
    let names = ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"];
    let metadata = Value::from_iter(names.map(|name| (name, object["metadata"][name].clone())));
    let spec = json!({"replicas": field.split('.').fold(object, |value, key| &value[key]).as_i64().unwrap_or(1)});
    json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata, "spec": spec, "status": {"replicas": 0}})
}

fn set_replicas(object: &mut Value, field: &str, scale: &Value) -> Result<()> {
    // Go clients omit `replicas` if it is zero.
    let replicas = scale["spec"].get("replicas").map_or(Some(0), Value::as_u64);
    let replicas = replicas.filter(|&number| scale["kind"] == "Scale" && i32::try_from(number).is_ok());
    let replicas = replicas
        .ok_or_else(|| Error::bad_request("send a Scale whose spec.replicas is a 32-bit integer of 0 or more"))?;
    json_patch::merge(object, &field.rsplit('.').fold(json!(replicas), |value, key| json!({key: value})));
    Ok(())
}
