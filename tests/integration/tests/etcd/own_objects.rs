//! The standby's own objects under the names of the primary's. `kubernetes::live::volumes` adds real controllers.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use serde_json::{Value, json};

use crate::passive::stream;
use crate::passive::switches::{FORCED, run};

const NAMESPACE: &str = "/registry/namespaces/shop";
const CLAIM: &str = "/registry/persistentvolumeclaims/shop/data";
const CRON_JOB: &str = "/registry/cronjobs/shop/report";
const TARGET: &str = "/registry/longhorn.io/backuptargets/shop/default";
const BACKUP: &str = "/registry/longhorn.io/backupvolumes/shop/nightly";
const DISK: &str = "/registry/longhorn.io/volumes/shop/disk";
const REPLICA: &str = "/registry/longhorn.io/replicas/shop/disk-1";

/// An object whose UID is its name and that of the `site`.
fn object(site: &str, key: &str, kind: &str) -> Value {
    let name = key.rsplit('/').next().unwrap_or_default();
    let api_version = if key.contains("longhorn.io") { "longhorn.io/v1beta2" } else { "v1" };
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "uid": format!("{site}-{name}")}})
}

fn owned_by(mut object: Value, owner: &Value) -> Value {
    let Value::Object(metadata) = &owner["metadata"] else { return object };
    let reference = json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": metadata["name"], "uid": metadata["uid"]});
    object["metadata"]["ownerReferences"] = json!([reference]);
    object["metadata"]["finalizers"] = json!(["longhorn.io"]);
    object
}

async fn put(cluster: &Cluster, key: &str, object: &Value) -> Result<()> {
    cluster.put(key, object.to_string()).await.map(drop)
}

fn volume_key(site: &str) -> String {
    format!("/registry/persistentvolumes/of-{site}")
}

/// Creates [`CLAIM`] as the field manager `manager`, and its volume.
async fn bind(cluster: &Cluster, site: &str, manager: &str) -> Result<()> {
    let mut claim = object(site, CLAIM, "PersistentVolumeClaim");
    claim["metadata"]["annotations"] = json!({"pv.kubernetes.io/bind-completed": "yes"});
    claim["metadata"]["managedFields"] = json!([{"manager": manager}, {"manager": "kube-controller-manager"}]);
    claim["spec"] = json!({"volumeName": format!("of-{site}")});
    let mut volume = object(site, &volume_key(site), "PersistentVolume");
    let reference = json!({"namespace": "shop", "name": "data", "uid": claim["metadata"]["uid"]});
    volume["spec"] = json!({"claimRef": reference, "persistentVolumeReclaimPolicy": "Delete"});
    put(cluster, &volume_key(site), &volume).await?;
    put(cluster, CLAIM, &claim).await
}

/// The site that made the value under a key, if there is one.
async fn site_of(cluster: &Cluster, key: impl AsRef<[u8]>) -> Result<Option<String>> {
    let Some(kv) = cluster.get(key.as_ref()).await? else { return Ok(None) };
    let object: Value = serde_json::from_slice(&kv.value)?;
    Ok(object["metadata"]["uid"].as_str().and_then(|uid| uid.split('-').next()).map(str::to_owned))
}

async fn is_from(cluster: &Cluster, key: &str, site: &str) -> Result<bool> {
    Ok(site_of(cluster, key).await?.as_deref() == Some(site))
}

async fn saved_site(link: &Link, run: &str, reason: Reason, key: &str) -> Result<Option<String>> {
    site_of(&link.standby, link.keys.saved_run_entry(&Origin { run: run.to_owned(), reason }, key.as_bytes())).await
}

async fn start_pair() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put(&link.primary, NAMESPACE, &object("a", NAMESPACE, "Namespace")).await?;
    Ok(link)
}

async fn await_local(link: &Link, key: &str) -> Result<()> {
    let is_listed = || async { Ok(link.standby.get(link.keys.local_entry(key.as_bytes())).await?.is_some()) };
    await_true("the ledger has the key", WAIT_TIMEOUT, is_listed).await
}

#[tokio::test]
async fn own_claim_stays_through_a_failover_and_the_old_primary_keeps_its_own() -> Result<()> {
    let link = start_pair().await?;
    bind(&link.primary, "a", "helm").await?;
    // Even the StatefulSet controller's claim stays if it is older than the pair.
    bind(&link.standby, "b", "kube-controller-manager").await?;
    let plan = link.run("plan", &[]).await?;
    ensure!(
        plan.is_complete() && plan.contains_text("own bound claim") && !plan.contains_text("destroyed"),
        "{plan:?}"
    );
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;

    let daemon = stream(&link, &[]).await?;
    bind(&link.primary, "a", "kubectl-edit").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let check = link.run("check", &["--deep"]).await?;
    ensure!(check.is_complete() && is_from(&link.standby, CLAIM, "b").await?, "{check:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;

    let failover = run(&link, "failover", None, &FORCED).await?;
    ensure!(failover.is_complete() && failover.contains_text("2 objects saved and omitted"), "{failover:?}");
    ensure!(is_from(&link.standby, CLAIM, "b").await? && site_of(&link.standby, volume_key("a")).await?.is_none());
    assert_eq!(saved_site(&link, "activation", Reason::Omitted, &volume_key("a")).await?.as_deref(), Some("a"));

    let link = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.is_complete(), "{rejoin:?}");
    let _daemon = stream(&link, &[]).await?;
    ensure!(is_from(&link.standby, CLAIM, "a").await? && is_from(&link.standby, &volume_key("a"), "a").await?);
    Ok(())
}

#[tokio::test]
async fn later_claim_of_the_primary_replaces_only_one_that_was_made_for_a_copy() -> Result<()> {
    for (manager, site) in [("volsync", "b"), ("kube-controller-manager", "a")] {
        let link = start_pair().await?;
        let _daemon = stream(&link, &[]).await?;
        bind(&link.standby, "b", manager).await?;
        await_local(&link, CLAIM).await?;
        bind(&link.primary, "a", manager).await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        ensure!(is_from(&link.standby, CLAIM, site).await?, "{manager}");

        link.standby.delete(CLAIM).await?;
        await_true("the primary's claim is live", WAIT_TIMEOUT, || is_from(&link.standby, CLAIM, "a")).await?;
    }
    Ok(())
}

#[tokio::test]
async fn replacement_that_would_orphan_an_object_with_a_finalizer_needs_an_approval() -> Result<()> {
    for is_streaming in [false, true] {
        let link = start_pair().await?;
        let running = if is_streaming { Some(stream(&link, &[]).await?) } else { None };
        let own = object("b", TARGET, "BackupTarget");
        put(&link.standby, TARGET, &own).await?;
        put(&link.standby, BACKUP, &owned_by(object("b", BACKUP, "BackupVolume"), &own)).await?;
        if is_streaming {
            await_local(&link, TARGET).await?;
        }
        put(&link.primary, TARGET, &object("a", TARGET, "BackupTarget")).await?;
        let daemon = running.map_or_else(|| link.daemon(&[]), Ok)?;
        await_ready(&daemon, 503, &format!("would then delete {BACKUP}"), WAIT_TIMEOUT).await?;
        let plan = link.run("plan", &[]).await?;
        ensure!(plan.code == Some(1) && plan.contains_text("whose finalizers"), "{plan:?}");
        ensure!(is_from(&link.standby, TARGET, "b").await?);

        let folder = tempfile::tempdir()?;
        let file = folder.path().join("saved");
        let accept = link.run("accept", &["--yes", &format!("--backup={}", file.display())]).await?;
        ensure!(accept.is_complete() && accept.contains_text(BACKUP), "{accept:?}");
        await_true("the copy arrives", WAIT_TIMEOUT, || is_from(&link.standby, TARGET, "a")).await?;
        let saved = std::fs::read_to_string(file)?;
        ensure!(saved.contains(TARGET) && saved.contains(BACKUP), "{saved}");
    }
    Ok(())
}

#[tokio::test]
async fn own_value_is_saved_before_streaming_or_a_resync_replaces_it() -> Result<()> {
    let link = start_pair().await?;
    let keys = ["streamed", "copied"].map(|name| format!("/registry/configmaps/shop/{name}"));
    let daemon = stream(&link, &[]).await?;
    for key in &keys {
        put(&link.standby, key, &object("b", key, "ConfigMap")).await?;
        await_local(&link, key).await?;
    }
    put(&link.primary, &keys[0], &object("a", &keys[0], "ConfigMap")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    put(&link.primary, &keys[1], &object("a", &keys[1], "ConfigMap")).await?;
    link.primary.put("/other", "").await?;
    link.primary.compact(link.primary.revision().await?).await?;
    let _daemon = stream(&link, &[]).await?;
    for key in &keys {
        ensure!(is_from(&link.standby, key, "a").await?, "{key}");
        assert_eq!(saved_site(&link, "synchronizer", Reason::Own, key).await?.as_deref(), Some("b"), "{key}");
    }
    Ok(())
}

#[tokio::test]
async fn object_without_data_is_saved_and_gives_way_to_a_waiting_one() -> Result<()> {
    let link = start_pair().await?;
    put(&link.primary, CRON_JOB, &object("a", CRON_JOB, "CronJob")).await?;
    let daemon = stream(&link, &[]).await?;
    put(&link.standby, CRON_JOB, &object("b", CRON_JOB, "CronJob")).await?;
    let is_removed = || async { Ok(site_of(&link.standby, CRON_JOB).await?.is_none()) };
    await_true("the standby's CronJob is removed", WAIT_TIMEOUT, is_removed).await?;
    assert_eq!(saved_site(&link, "synchronizer", Reason::Own, CRON_JOB).await?.as_deref(), Some("b"));
    daemon.terminate(WAIT_TIMEOUT).await?;

    put(&link.standby, CRON_JOB, &object("c", CRON_JOB, "CronJob")).await?;
    let check: Value = serde_json::from_str(&link.run("check", &["-o", "json"]).await?.stdout)?;
    ensure!(check["mismatchedKeys"] == json!([CRON_JOB]), "{check:#}");
    link.primary.kill_all()?;
    let failover = run(&link, "failover", None, &FORCED[..2]).await?;
    ensure!(failover.is_complete() && is_from(&link.standby, CRON_JOB, "a").await?, "{failover:?}");
    assert_eq!(saved_site(&link, "activation", Reason::Own, CRON_JOB).await?.as_deref(), Some("c"));
    Ok(())
}

#[tokio::test]
async fn dependents_wait_with_an_owner_whose_name_is_taken_and_the_advice_keeps_the_data() -> Result<()> {
    let link = start_pair().await?;
    let original = object("a", DISK, "Volume");
    put(&link.primary, DISK, &original).await?;
    put(&link.primary, REPLICA, &owned_by(object("a", REPLICA, "Replica"), &original)).await?;
    put(&link.standby, DISK, &object("b", DISK, "Volume")).await?;
    let plan = link.run("plan", &[]).await?;
    ensure!(plan.contains_text("its own object under the name of a waiting one"), "{plan:?}");
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;

    link.primary.kill_all()?;
    let failover = run(&link, "failover", None, &FORCED[..2]).await?;
    ensure!(failover.contains_text("etcd-sync activate --rule 'exclude key=KEY'"), "{failover:?}");
    ensure!(site_of(&link.standby, REPLICA).await?.is_none(), "the dead site's replica is live");

    let activate = link.run("activate", &[&format!("--rule=exclude key={DISK}")]).await?;
    ensure!(activate.is_complete() && activate.contains_text("2 objects saved and omitted"), "{activate:?}");
    ensure!(is_from(&link.standby, DISK, "b").await? && site_of(&link.standby, REPLICA).await?.is_none());
    saved_site(&link, "activation", Reason::Omitted, REPLICA).await?.context("the replica is not saved").map(drop)
}
