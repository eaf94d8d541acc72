//! Differences that arise between the preflight and the step `compare`.

use anyhow::Result;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{LIVE_OBJECTS, Link};
use serde_json::json;

use super::fixture::{INCREMENTAL, Switchover, freeze, skip_changes};

/// Jobs are live, so that they can finish on the standby.
const SCOPE: [&str; 4] = ["--prefix=/registry/", "--plain-prefix=/app/", "--rule=exclude mice.acme.io", LIVE_OBJECTS];
const KEYS: [&str; 4] = ["/app/a", "/registry/configmaps/apps/b", "/registry/configmaps/apps/c", VOLUME];
const VOLUME: &str = "/registry/persistentvolumes/d";

#[tokio::test]
async fn incremental_comparison_detects_keys_missing_on_standby() -> Result<()> {
    let link = start_link_with_frozen_replication().await?;
    let [deleted, leased, restored, _] = KEYS;
    let [created, unleased] = ["/app/created", "/app/unleased"];
    link.primary.put_leased(unleased, "first").await?;
    skip_changes(&link).await?;
    let switchover = Switchover::start(&link, &[&SCOPE[..], &["--reviewed=locks"]].concat()).await?;
    link.standby.delete(deleted).await?;
    link.standby.put_leased(leased, "first").await?;
    link.standby.delete(restored).await?;
    link.standby.delete(link.keys.waiting_entry(VOLUME.as_bytes())).await?;
    link.primary.put(created, "first").await?;
    link.primary.put(unleased, "first").await?;
    link.primary.put_leased("/app/session", "first").await?;
    link.standby.put(restored, "first").await?;
    skip_changes(&link).await?;
    let missing = format!("5 keys are missed ({deleted}, {created}, {unleased}, {leased}, {VOLUME})");
    switchover.finish("standby", &[&missing, INCREMENTAL]).await
}

#[tokio::test]
async fn incremental_comparison_reports_new_and_earlier_value_differences() -> Result<()> {
    let link = start_link_with_frozen_replication().await?;
    let [edited, skipped, both, _] = KEYS;
    let switchover = Switchover::start(&link, &SCOPE).await?;
    link.standby.put(edited, "edited").await?;
    link.primary.put(skipped, "second").await?;
    link.primary.put(both, "second").await?;
    link.standby.put(both, "edited").await?;
    link.standby.put(link.keys.waiting_entry(VOLUME.as_bytes()), "edited").await?;
    skip_changes(&link).await?;
    switchover.finish("standby", &[&format!("4 values differ ({})", KEYS.join(", ")), INCREMENTAL]).await?;

    let resumed = Switchover::start(&link, &[&SCOPE[..], &["--accept-mismatched=4"]].concat()).await?;
    link.standby.put(edited, "first").await?;
    resumed.finish("standby", &[&format!("3 values differ ({})", KEYS[1..].join(", ")), INCREMENTAL]).await
}

#[tokio::test]
async fn absent_job_is_reported_missing_once_its_completion_record_is_removed() -> Result<()> {
    let link = start_link_with_frozen_replication().await?;
    let job = "/registry/jobs/apps/done";
    let entry = link.keys.edited_entry(job.as_bytes());
    let value = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "done", "uid": "j"}});
    link.primary.put(job, value.to_string()).await?;
    link.standby.put(&entry, Finished { finished_uid: "j".into() }.encode()).await?;
    skip_changes(&link).await?;
    let switchover = Switchover::start(&link, &SCOPE).await?;
    link.standby.delete(&entry).await?;
    skip_changes(&link).await?;
    switchover.finish("standby", &[&format!("missed ({job})"), INCREMENTAL]).await
}

/// The owner's kind is Mouse. Only its CRD maps that kind to the excluded resource `mice`.
#[tokio::test]
async fn incremental_comparison_includes_keys_brought_into_scope_by_crd_deletion() -> Result<()> {
    let link = start_link_with_frozen_replication().await?;
    let crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/mice.acme.io";
    let spec = json!({"group": "acme.io", "scope": "Namespaced", "names": {"kind": "Mouse", "plural": "mice"}});
    let owner = json!({"apiVersion": "acme.io/v1", "kind": "Mouse", "name": "m", "uid": "m"});
    let metadata = json!({"name": "b", "uid": "b", "ownerReferences": [owner]});
    link.primary
        .put(KEYS[1], json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string())
        .await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.put(crd, json!({"spec": spec}).to_string()).await?;
    }
    skip_changes(&link).await?;
    let switchover = Switchover::start(&link, &SCOPE).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.delete(crd).await?;
    }
    skip_changes(&link).await?;
    switchover.finish("standby", &[&format!("1 value differs ({})", KEYS[1]), INCREMENTAL]).await
}

async fn start_link_with_frozen_replication() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in KEYS {
        link.primary.put(key, "first").await?;
    }
    let daemon = link.daemon(&SCOPE)?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    freeze(&link, &daemon).await?;
    Ok(link)
}
