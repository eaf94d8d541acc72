//! Every selectable field of every built-in kind selects the same objects as in a real API server.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_core::kind::{Kind, api_version};
use etcd_sync_harness::catalog::{Database, PRIMARY};
use etcd_sync_harness::kube::Api;
use serde_json::Value;

use crate::api::client::{RESOURCES, Server, encode};
use crate::api::seed::Seed;

/// The names beside those of the metadata that `GetAttrs` or a field label conversion has in Kubernetes 1.31 to 1.37.
const FIELDS: &[(&str, &str)] = &[
    ("CertificateSigningRequest", "spec.signerName"),
    ("ClusterTrustBundle", "spec.signerName"),
    ("Event", "involvedObject.kind involvedObject.namespace involvedObject.name involvedObject.uid"),
    ("Event", "involvedObject.apiVersion involvedObject.resourceVersion involvedObject.fieldPath"),
    ("Event", "regarding.kind regarding.namespace regarding.name regarding.uid"),
    ("Event", "regarding.apiVersion regarding.resourceVersion regarding.fieldPath"),
    ("Event", "reason reportingComponent reportingController source type"),
    ("Job", "status.successful"),
    ("LeaseCandidate", "spec.leaseName"),
    ("Namespace", "name status.phase"),
    ("Node", "spec.unschedulable"),
    ("PersistentVolume", "name"),
    ("PersistentVolumeClaim", "name"),
    ("Pod", "spec.host spec.hostNetwork spec.nodeName spec.restartPolicy spec.schedulerName spec.serviceAccountName"),
    ("Pod", "status.nominatedNodeName status.phase status.podIP status.podIPs"),
    ("PodCertificateRequest", "spec.nodeName spec.podName spec.signerName"),
    ("ReplicaSet", "status.replicas"),
    ("ReplicationController", "status.replicas"),
    ("ResourceSlice", "spec.driver spec.nodeName spec.pool.name"),
    ("Secret", "type"),
    ("Service", "spec.clusterIP spec.type"),
];

/// Values to try beside those that the objects have at the field's path.
const VALUES: &[(&str, &[&str])] = &[
    ("source", &["kubelet", "scheduler"]),
    ("spec.host", &["n1"]),
    ("spec.hostNetwork", &["false"]),
    ("spec.unschedulable", &["false"]),
    ("status.podIPs", &["10.1.0.1"]),
    ("status.replicas", &["0"]),
    ("status.successful", &["0", "1"]),
];

const METADATA: &str = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";

/// The label of the objects that the comparison omits to save time.
pub const SKIPPED: &str = "skipped";

/// Copies the API server's objects into a catalog, and sends the same selectors to both.
pub async fn compare(api: &Api, kinds: &[&Kind]) -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let server = Server::start(&seed.database, &[]).await?;
    let mut differences = Vec::new();
    let mut compared = 0;
    for kind in kinds {
        let version = api_version(&kind.resource.group, &kind.versions[0]);
        let objects = list(api, kind, &version).await?;
        seed.put(PRIMARY, &objects).await?;
        let mut paths = selections(kind, &version, &objects);
        if kind.kind == "Event" {
            paths.extend(selections(kind, "events.k8s.io/v1", &list(api, kind, "events.k8s.io/v1").await?));
        }
        let copied = names(&objects);
        for (path, ours) in paths.iter().zip(get_all(&server, &paths).await?) {
            let live = api.request_as("GET", path, METADATA, None).await?;
            if live.status == 400 && ["not supported", "not a known field"].iter().any(|it| live.text().contains(it)) {
                continue;
            }
            ensure!(live.status == 200 && ours["kind"] != "Status", "{path}: {:.300}\n{ours}", live.text());
            let expected = &names(items(&live.json()?)) & &copied;
            let found = names(items(&ours));
            if found != expected {
                differences.push(format!("{path}: {} objects instead of {}", found.len(), expected.len()));
            }
            compared += 1;
        }
    }
    ensure!(differences.is_empty(), "{differences:#?}");
    ensure!(compared > 350, "the API server accepted only {compared} selectors");
    Ok(())
}

/// The requests that select by each field of a kind.
fn selections(kind: &Kind, version: &str, objects: &[Value]) -> Vec<String> {
    let Some(last) = objects.last() else { return Vec::new() };
    let mut selectors = Vec::new();
    for field in ["name", "namespace"] {
        let value = last["metadata"][field].as_str().unwrap_or_default();
        selectors.extend(["=", "!="].map(|operator| format!("metadata.{field}{operator}{value}")));
    }
    for field in FIELDS.iter().filter(|(name, _)| *name == kind.kind).flat_map(|(_, fields)| fields.split(' ')) {
        let pointer = format!("/{}", field.replace('.', "/"));
        let stored = objects.iter().filter_map(|object| match object.pointer(&pointer)? {
            Value::String(text) => Some(text.clone()),
            value @ (Value::Bool(_) | Value::Number(_)) => Some(value.to_string()),
            _ => None,
        });
        let more = VALUES.iter().filter(|(name, _)| *name == field).flat_map(|(_, values)| values.iter().copied());
        for value in stored.chain(more.chain([""]).map(str::to_owned)).collect::<BTreeSet<_>>() {
            selectors.extend(["=", "!="].map(|operator| format!("{field}{operator}{value}")));
        }
    }
    selectors
        .iter()
        .map(|selector| format!("{}&fieldSelector={}", list_path(kind, version), encode(selector)))
        .collect()
}

/// Sends requests to the catalog on one connection.
async fn get_all(server: &Server, paths: &[String]) -> Result<Vec<Value>> {
    if paths.is_empty() {
        return Ok(Vec::new());
    }
    let mut curl =
        server.admin.header(&format!("Accept: {METADATA}")).command(&format!("{RESOURCES}{{{}}}", paths.join(",")));
    let output = curl.output().await?;
    let lists: Vec<Value> =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter().collect::<Result<_, _>>()?;
    ensure!(lists.len() == paths.len(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(lists)
}

async fn list(api: &Api, kind: &Kind, version: &str) -> Result<Vec<Value>> {
    let list = api.get(&list_path(kind, version)).await?.context("the kind is not served")?;
    let mut objects = items(&list).to_vec();
    for object in &mut objects {
        object["apiVersion"] = version.into();
        object["kind"] = kind.kind.as_str().into();
    }
    Ok(objects)
}

fn list_path(kind: &Kind, version: &str) -> String {
    let root = if version.contains('/') { "apis" } else { "api" };
    format!("/{root}/{version}/{}?labelSelector=!{SKIPPED}", kind.resource.resource)
}

fn items(list: &Value) -> &[Value] {
    list["items"].as_array().map_or(&[], Vec::as_slice)
}

fn names(objects: &[Value]) -> BTreeSet<String> {
    objects.iter().map(|it| format!("{}/{}", it["metadata"]["namespace"], it["metadata"]["name"])).collect()
}
