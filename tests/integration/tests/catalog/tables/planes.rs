//! The columns, cells and field selectors of the catalog equal those of a real API server.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::decode::built_in_kinds;
use etcd_sync_catalog_core::kind::{Kind, api_version};
use etcd_sync_catalog_core::table;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::kube::{Api, ControlPlane, PlaneOptions, etcd_key};
use etcd_sync_harness::load::load;
use etcd_sync_harness::soak;
use etcd_sync_harness::tools::KubernetesVersion;
use serde_json::{Value, json};

use super::selectors;
use super::states::States;

/// Maximum number of random objects of a kind on which field selectors are compared.
const SELECTED_MAX: usize = 20;

/// The kinds that Kubernetes 1.34 does not serve in the catalog's version, which is that of 1.36.
const NOT_IN_1_34: [&str; 8] = [
    "DeviceTaintRule",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "PodCertificateRequest",
    "PodGroup",
    "ResourcePoolStatusRequest",
    "StorageVersionMigration",
    "Workload",
];
/// The kinds whose tables have changed since 1.34. Only `make soak` compares them.
const OTHER_TABLE_IN_1_34: [&str; 4] = ["IngressClass", "Node", "Pod", "ServiceAccount"];

/// The number of random objects of a kind.
fn sample_size(kind: &str) -> usize {
    match kind {
        "Pod" => 600,
        "Job" | "HorizontalPodAutoscaler" => 60,
        "Service" | "Ingress" | "Event" | "Endpoints" => 40,
        "Node" | "Namespace" | "PersistentVolume" | "PersistentVolumeClaim" => 30,
        // Create none of these, because the API server would try to serve the resources that they define.
        "APIService" | "CustomResourceDefinition" => 0,
        _ => 20,
    }
}

/// The objects are written to etcd, because the API would reject an old creation time and most states of a new object.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn tables_and_field_selectors_equal_those_of_the_api_server() -> Result<()> {
    let etcd = Cluster::start(ClusterOptions::default()).await?;
    // The random objects are not valid, so nothing in the API server may act on them.
    let plugins =
        "MutatingAdmissionPolicy,MutatingAdmissionWebhook,ValidatingAdmissionPolicy,ValidatingAdmissionWebhook";
    let options = PlaneOptions {
        controllers: false,
        feature_gates: "AllAlpha=true,AllBeta=true,CoordinatedLeaderElection=false".to_owned(),
        apiserver_args: vec![
            "--runtime-config=api/all=true".to_owned(),
            format!("--disable-admission-plugins={plugins}"),
        ],
        ..PlaneOptions::default()
    };
    let plane = ControlPlane::start("tables", &etcd, options).await?;
    let spec = json!({"group": "example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "service": {"namespace": "default", "name": "absent"}});
    let metadata = json!({"name": "v1.example.com"});
    let service =
        json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": metadata, "spec": spec});
    plane.api().create(&service).await?;
    let mut states = States::new(soak::seed()?, now_ms().signed());
    let is_1_34 = plane.options().version == KubernetesVersion::V1_34;
    let is_served = |kind: &&Kind| !(is_1_34 && NOT_IN_1_34.contains(&kind.kind.as_str()));
    let kinds: Vec<&Kind> = built_in_kinds().iter().filter(is_served).collect();
    for kind in &kinds {
        let (name, resource) = (kind.kind.as_str(), &kind.resource);
        let count = soak::rounds(sample_size(name), 20 * sample_size(name));
        let mut items = Vec::new();
        for index in 0..count {
            let (mut object, own_name) = (states.object(name), format!("object-{index}"));
            let namespace = kind.namespaced.then_some("default");
            object["apiVersion"] = api_version(&resource.group, &kind.versions[0]).into();
            (object["metadata"]["namespace"], object["metadata"]["name"]) = (namespace.into(), own_name.clone().into());
            if index >= SELECTED_MAX {
                object["metadata"]["labels"][selectors::SKIPPED] = "true".into();
            }
            let key = etcd_key(&resource.group, &resource.resource, namespace, &own_name);
            items.push((key.into(), object.to_string().into()));
        }
        // Write the last key in its own transaction, because the API server's cache reports a revision as current after
        // its first key.
        let last = items.split_off(count.saturating_sub(1));
        for items in [items, last] {
            load(&etcd.client(), items, 1).await?;
        }
        if is_1_34 && OTHER_TABLE_IN_1_34.contains(&name) {
            continue;
        }
        let rows = compare(plane.api(), kind).await.with_context(|| name)?;
        ensure!(rows.len() >= count, "{name}: only {} rows", rows.len());
        if name == "Pod" {
            let statuses: BTreeSet<&str> = rows.iter().filter_map(|row| row["cells"][2].as_str()).collect();
            ensure!(statuses.len() >= 20, "the pods have too few states: {statuses:?}");
        }
    }
    selectors::compare(plane.api(), &kinds).await
}

/// Compares the table of a kind, and returns the API server's rows.
async fn compare(api: &Api, kind: &Kind) -> Result<Vec<Value>> {
    let resource = &kind.resource;
    let root = if resource.group.is_empty() { "api" } else { "apis" };
    let version = api_version(&resource.group, &kind.versions[0]);
    let path = format!("/{root}/{version}/{}?includeObject=Object", resource.resource);
    let before = now_ms().signed();
    let answer = api.request_as("GET", &path, "application/json;as=Table;v=v1;g=meta.k8s.io", None).await?;
    let after = now_ms().signed() + 1;
    ensure!(answer.status == 200, "{path}: {}", answer.text());
    let live = answer.json()?;

    let without_description =
        |column: &Value| json!([column["name"], column["type"], column["format"], column["priority"]]);
    let columns: Vec<Value> = table::columns(resource).iter().map(without_description).collect();
    let expected: Vec<Value> =
        live["columnDefinitions"].as_array().context("no columns")?.iter().map(without_description).collect();
    assert_eq!(columns[0], json!(["Cluster", "string", "", 0]));
    ensure!(columns[1..] == expected, "the columns are {columns:?}, not {expected:?}");

    let rows = live["rows"].as_array().cloned().unwrap_or_default();
    for row in &rows {
        // Ages depend on when the API server read its clock for each cell, so accept any time during the request.
        let times = (before..after).step_by(500).chain([after]);
        let candidates: Vec<_> = times.map(|now| table::cells(resource, "site-a", &row["object"], now)).collect();
        ensure!(candidates[0][0] == "site-a" && candidates[0].len() == columns.len());
        // The row of an IPAddress has one cell more than its table has columns.
        for (index, cell) in row["cells"].as_array().context("no cells")?.iter().take(expected.len()).enumerate() {
            let matches = candidates.iter().any(|cells| cells[index + 1] == *cell);
            ensure!(
                matches,
                "{} is {}, not {cell}, for {}",
                expected[index][0],
                candidates[0][index + 1],
                row["object"]
            );
        }
        let summary = |condition: &Value| json!([condition["type"], condition["status"], condition["reason"]]);
        let conditions: Vec<_> = table::conditions(resource, &row["object"]).iter().map(summary).collect();
        assert_eq!(conditions, row["conditions"].as_array().into_iter().flatten().map(summary).collect::<Vec<_>>());
    }
    Ok(rows)
}
