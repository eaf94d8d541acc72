//! The objects that the charts install on the standby are not surplus.

use std::fs;
use std::path::Path;

use etcd_sync_harness::compare::await_true;

use super::*;

const CRDS: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions";

/// The keys and values of the CRDs in the catalog's and the fleet's charts.
fn definitions() -> Result<Vec<(String, Value)>> {
    let charts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../charts");
    let mut definitions = Vec::new();
    for folder in ["etcd-sync-catalog/files", "etcd-sync-fleet/files/crds"] {
        for file in fs::read_dir(charts.join(folder))? {
            let object: Value = serde_saphyr::from_str(&fs::read_to_string(file?.path())?)?;
            if object["kind"] == "CustomResourceDefinition" {
                let name = object["metadata"]["name"].as_str().context("a CRD has a name")?;
                definitions.push((format!("{CRDS}/{name}"), object));
            }
        }
    }
    Ok(definitions)
}

fn object(key: &str, kind: &str, labels: &Value) -> (String, Value) {
    let metadata = json!({"name": key.rsplit('/').next(), "uid": key, "labels": labels});
    (format!("/registry/{key}"), json!({"apiVersion": "v1", "kind": kind, "metadata": metadata}))
}

#[tokio::test]
async fn own_objects_cause_no_warning_and_are_not_pruned() -> Result<()> {
    let (link, _daemon) = start_link_with_daemon(3).await?;
    let (ours, none) = (json!({"app.kubernetes.io/name": "etcd-sync"}), json!({}));
    let mut own = definitions()?;
    ensure!(own.len() >= 15, "the charts' CRDs were not found");
    // A release in a namespace of its own.
    own.extend([
        object("namespaces/clusternet-reserved", "Namespace", &none),
        object("serviceaccounts/clusternet-reserved/default", "ServiceAccount", &none),
        object("namespaces/catalog", "Namespace", &none),
        object("serviceaccounts/catalog/default", "ServiceAccount", &none),
        object("secrets/catalog/sh.helm.release.v1.etcd-sync-catalog.v1", "Secret", &none),
        object("deployments/catalog/etcd-sync-catalog", "Deployment", &ours),
        object("configmaps/catalog/etcd-sync-catalog", "ConfigMap", &ours),
    ]);
    for (key, object) in &own {
        link.standby.put(key, object.to_string()).await?;
    }
    let last_entry = link.keys.local_entry(b"/registry/configmaps/catalog/etcd-sync-catalog");
    let is_recorded = || async { Ok(link.standby.get(&last_entry).await?.is_some()) };
    await_true("the keys are recorded as local", WAIT_TIMEOUT, is_recorded).await?;
    let check = run(&link, "check", &["-o=json"]).await?;
    ensure!(check.code == Some(0) && json_of(&check)?["surplus"] == 0, "{check:?}");

    // The same CRD from another product, and a user's object beside ours, are still surplus.
    let (_, mut upstream) = own[0].clone();
    upstream["metadata"] = json!({"name": "others.clusterpedia.io", "uid": "other"});
    let others =
        [(format!("{CRDS}/others.clusterpedia.io"), upstream), object("configmaps/catalog/notes", "ConfigMap", &none)];
    for (key, object) in &others {
        link.standby.put(key, object.to_string()).await?;
    }
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("pruned.jsonl").display());
    let pruned = run(&link, "prune", &["--yes", &backup]).await?;
    for (key, _) in &others {
        ensure!(link.standby.get(key).await?.is_none(), "{key} was kept: {pruned:?}");
    }
    for (key, _) in &own {
        ensure!(link.standby.get(key).await?.is_some(), "{key} was pruned");
    }

    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let failover = link.run("failover", &["--yes", "--silent-for=1s", &journal]).await?;
    ensure!(failover.is_complete() && failover.contains_text("READY."), "{failover:?}");
    ensure!(!failover.contains_text("prune") && !failover.contains_text("only the standby has"), "{failover:?}");
    Ok(())
}
