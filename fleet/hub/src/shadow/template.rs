//! Converts between objects and their Manifests. No I/O.

use common_apiserver::status::{Status, quoted};
use etcd_sync_fleet_api::apps::{Feed, Manifest};
use etcd_sync_fleet_core::distribution::depth;
use etcd_sync_fleet_core::distribution::names::MAX_MANIFEST_BYTES;
use etcd_sync_fleet_core::distribution::shadow::labels;
use etcd_sync_fleet_core::names::is_label;
use http::StatusCode;
use kube::api::ObjectMeta;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::ShadowRequest;
use super::error::{Error, Result};

/// The metadata that an object takes from its Manifest.
const INHERITED_METADATA_FIELDS: [&str; 5] =
    ["uid", "resourceVersion", "generation", "creationTimestamp", "deletionTimestamp"];
/// Metadata fields that are removed before storing. A child would garbage-collect an object whose owner UID it does not
/// have.
const DROPPED_METADATA_FIELDS: [&str; 4] =
    ["managedFields", "ownerReferences", "selfLink", "deletionGracePeriodSeconds"];

const NAME_BYTES_MAX: usize = 253;
/// The nesting limit of an object. It keeps a list of Manifests within the JSON parser's 128 levels.
const DEPTH_MAX: usize = 100;

/// The object in a Manifest, as clients see it.
pub fn to_object(mut manifest: Value) -> Value {
    let mut object = manifest["template"].take();
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        let field = |name: &&str| Some(((*name).to_owned(), manifest["metadata"].get(name)?.clone()));
        metadata.extend(INHERITED_METADATA_FIELDS.iter().filter_map(field));
    }
    object
}

/// Checks that an object is the one for which the request was authorized, and returns a new Manifest for it.
pub fn to_manifest(call: &ShadowRequest<'_>, mut object: Value) -> Result<Value> {
    let found = Feed::of(&object);
    let resource = &call.resource;
    if found.kind != resource.kind || found.group() != resource.group || found.version().is_empty() {
        return Err(Error::bad_request(format!("the object must be a {} of {}", resource.kind, resource.api_version)));
    }
    if resource.group == "multicluster.x-k8s.io" && resource.kind == "ServiceImport" {
        return Err(Error::bad_request("a ServiceImport belongs in the parent itself; create it without the plugin"));
    }
    check_name(call, &found)?;
    let (Ok(typed), Some(Value::Object(metadata))) =
        (ObjectMeta::deserialize(&object["metadata"]), object.get_mut("metadata"))
    else {
        return Err(Error::bad_request(
            "the metadata has a value of the wrong type; labels and annotations must be strings",
        ));
    };
    metadata.retain(|key, _| {
        key != "namespace" && !INHERITED_METADATA_FIELDS.iter().chain(&DROPPED_METADATA_FIELDS).any(|name| name == key)
    });
    metadata.extend(resource.is_namespaced.then(|| ("namespace".to_owned(), call.namespace.into())));
    object.as_object_mut().and_then(|object| object.remove("status"));
    check_size(&object)?;
    let mut manifest = json!(Manifest::new(call.reserved_namespace, &resource.plural, object));
    for (key, value) in typed.labels.unwrap_or_default() {
        if !is_label(&key, &value) {
            return Err(Error::bad_request(format!("the label {} has an invalid key or value", quoted(&key))));
        }
        manifest["metadata"]["labels"][labels::key(&key)] = value.into();
    }
    Ok(manifest)
}

/// Gives a new Manifest the version of the stored one, and the metadata that others have added to it.
pub fn inherit_metadata(manifest: &mut Value, stored: &Value) {
    let new_metadata = std::mem::replace(&mut manifest["metadata"], stored["metadata"].clone());
    let merged = &mut manifest["metadata"]["labels"];
    if let Value::Object(merged) = merged {
        merged.retain(|key, _| !key.starts_with(labels::PREFIX));
    }
    json_patch::merge(merged, &new_metadata["labels"]);
}

/// Refuses an object that is too large or too deep.
pub fn check_size(object: &Value) -> Result<()> {
    check_depth(depth(object))?;
    let size = object.to_string().len();
    if size > MAX_MANIFEST_BYTES {
        let message =
            format!("the object has {size} bytes, and the limit of a Manifest is {} MiB", MAX_MANIFEST_BYTES >> 20);
        return Err(Status::new(StatusCode::PAYLOAD_TOO_LARGE, message).into());
    }
    Ok(())
}

/// Refuses too many levels of nesting.
pub fn check_depth(levels: usize) -> Result<()> {
    if levels > DEPTH_MAX {
        return Err(Error::bad_request(format!("the object is nested deeper than the limit of {DEPTH_MAX} levels")));
    }
    Ok(())
}

fn check_name(call: &ShadowRequest<'_>, found: &Feed) -> Result<()> {
    let name = found.name.as_str();
    let is_forbidden = |character: char| character.is_control() || "/%".contains(character);
    let problem = if name.is_empty() {
        "set metadata.name; generateName is not supported, because feeds refer to names".to_owned()
    } else if name.len() > NAME_BYTES_MAX || matches!(name, "." | "..") || name.contains(is_forbidden) {
        format!("metadata.name must be a path segment of at most {NAME_BYTES_MAX} bytes")
    } else if !call.name.is_empty() && name != call.name {
        "metadata.name does not match the name in the URL".to_owned()
    } else if call.resource.is_namespaced && !found.namespace.is_empty() && found.namespace != call.namespace {
        "metadata.namespace does not match the namespace in the URL".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::bad_request(problem))
}
