//! The columns and cells of the catalog equal those of a real API server.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::decode::built_in_kinds;
use etcd_sync_catalog_core::kind::Kind;
use etcd_sync_catalog_core::table;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::kube::{Api, ControlPlane, PlaneOptions};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::states::States;

/// Each kind with the directory of its keys, and the number of its random objects.
const KINDS: [(&str, &str, usize); 15] = [
    ("Pod", "pods", 600),
    ("Deployment", "deployments", 20),
    ("ReplicaSet", "replicasets", 20),
    ("StatefulSet", "statefulsets", 10),
    ("DaemonSet", "daemonsets", 20),
    ("Job", "jobs", 60),
    ("CronJob", "cronjobs", 20),
    ("Service", "services/specs", 40),
    ("Ingress", "ingress", 40),
    ("Node", "minions", 30),
    ("Namespace", "namespaces", 30),
    ("ConfigMap", "configmaps", 10),
    ("PersistentVolumeClaim", "persistentvolumeclaims", 30),
    ("Event", "events", 40),
    // Kubernetes has no special columns for this kind either.
    ("Role", "roles", 3),
];

/// The objects are written to etcd, because the API would reject an old creation time and most states of a new object.
#[tokio::test]
async fn tables_equal_those_of_the_api_server() -> Result<()> {
    let etcd = Cluster::start(ClusterOptions::default()).await?;
    let plane =
        ControlPlane::start("tables", &etcd, PlaneOptions { controllers: false, ..PlaneOptions::default() }).await?;
    let mut states = States::new(soak::seed()?, now_ms().cast_signed());
    for (name, directory, count) in KINDS {
        let kind = built_in_kinds().iter().find(|kind| kind.kind == name).context("not built in")?;
        let count = soak::rounds(count, 20 * count);
        for index in 0..count {
            let mut object = states.object(name);
            object["apiVersion"] = format!("{}/v1", kind.resource.group).trim_start_matches('/').into();
            object["metadata"]["name"] = format!("object-{index}").into();
            let namespace = if kind.namespaced { "default/" } else { "" };
            object["metadata"]["namespace"] = namespace.trim_end_matches('/').into();
            etcd.put(format!("/registry/{directory}/{namespace}object-{index}"), object.to_string()).await?;
        }
        let rows = compare(plane.api(), kind).await.with_context(|| name)?;
        ensure!(rows.len() >= count, "{name}: only {} rows", rows.len());
        if name == "Pod" {
            let statuses: BTreeSet<&str> = rows.iter().filter_map(|row| row["cells"][2].as_str()).collect();
            ensure!(statuses.len() >= 20, "the pods have too few states: {statuses:?}");
        }
    }
    Ok(())
}

/// Compares the table of a kind, and returns the API server's rows.
async fn compare(api: &Api, kind: &Kind) -> Result<Vec<Value>> {
    let resource = &kind.resource;
    let base = if resource.group.is_empty() { "/api/v1".to_owned() } else { format!("/apis/{}/v1", resource.group) };
    let path = format!("{base}/{}?includeObject=Object", resource.resource);
    let before = now_ms().cast_signed();
    let answer = api.request_as("GET", &path, "application/json;as=Table;v=v1;g=meta.k8s.io", None).await?;
    let after = now_ms().cast_signed() + 1;
    ensure!(answer.status == 200, "{path}: {}", answer.text());
    let live = answer.json()?;

    let without_description =
        |column: &Value| json!([column["name"], column["type"], column["format"], column["priority"]]);
    let columns: Vec<Value> = table::columns(resource).iter().map(without_description).collect();
    let expected: Vec<Value> =
        live["columnDefinitions"].as_array().context("no columns")?.iter().map(without_description).collect();
    assert_eq!(columns[0], json!(["Cluster", "string", "", 0]));
    assert_eq!(columns[1..], expected);

    let rows = live["rows"].as_array().context("no rows")?;
    for row in rows {
        // The server reads its clock for each cell, at some time during the request.
        let times = (before..after).step_by(500).chain([after]);
        let candidates: Vec<_> = times.map(|now| table::cells(resource, "site-a", &row["object"], now)).collect();
        ensure!(candidates[0][0] == "site-a" && candidates[0].len() == columns.len());
        for (index, cell) in row["cells"].as_array().context("no cells")?.iter().enumerate() {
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
    Ok(rows.clone())
}
