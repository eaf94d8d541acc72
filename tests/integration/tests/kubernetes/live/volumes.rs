//! Volumes with reclaim policy Delete, and a driver in each cluster. The standby's driver gets no calls for the
//! primary's volumes, and every claim is bound after a failover.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{ControlPlane, DriverCall, NODE, VolumeDriver, path, static_volume, storage_class};
use etcd_sync_harness::link::history;
use serde_json::{Value, json};

use super::{STABLE_PERIOD, object, template};
use crate::fixture::{Fixture, Sites};

/// Namespaces, named after their storage class: static, immediate and wait-for-first-consumer.
const CLASSES: [&str; 3] = ["by-hand", "at-once", "when-needed"];
/// The number of static volumes: five for the StatefulSets, one for a recreated claim, and one unclaimed.
const STATIC: usize = 7;
/// Prefix of the primary's volume handles.
const PRIMARY: &str = "primary/";

/// Maps a claim's namespace and name to its UID and volume handle.
type BoundClaims = BTreeMap<String, (String, String)>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volumes_are_deferred_until_promotion() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = check_volume_failover(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn check_volume_failover(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let (primary, standby) = (VolumeDriver::start(a.plane, "primary")?, VolumeDriver::start(b.plane, "standby")?);
    let api = a.plane.api();
    api.create(&storage_class("at-once", "Immediate")).await?;
    api.create(&storage_class("when-needed", "WaitForFirstConsumer")).await?;
    let by_hand = (0..STATIC)
        .map(|number| static_volume(&format!("by-hand-{number}"), "by-hand", &format!("{PRIMARY}by-hand-{number}")));
    api.create_all(&by_hand.collect::<Vec<_>>()).await?;
    api.create_all(&CLASSES.map(namespace)).await?;

    // Create some claims before the first sync, and others during streaming.
    api.create_all(&CLASSES.map(|class| stateful_set("old", class))).await?;
    await_claims_bound(a.plane, 6).await?;
    let daemon = sites.sync(a, b).await?;
    api.create_all(&CLASSES.map(|class| stateful_set("new", class))).await?;
    await_claims_bound(a.plane, 12).await?;
    for class in CLASSES {
        api.patch(&path(&stateful_set("new", class))?, &json!({"spec": {"replicas": 3}})).await?;
    }
    let before = await_claims_bound(a.plane, 15).await?;
    for class in CLASSES {
        api.delete(&format!("/api/v1/namespaces/{class}/persistentvolumeclaims/data-old-1")).await?;
        api.delete(&format!("/api/v1/namespaces/{class}/pods/old-1")).await?;
    }
    await_until("the claims are made again", WAIT_TIMEOUT, || async {
        let now = await_claims_bound(a.plane, 15).await?;
        let old = CLASSES.iter().filter(|class| {
            let claim = format!("{class}/data-old-1");
            now.get(&claim) == before.get(&claim)
        });
        let old = old.count();
        Ok((old > 0).then(|| format!("{old} are the old ones")))
    })
    .await?;
    fixture.pair.caught_up().await?;
    b.plane.api().delete(&path(&namespace("at-once"))?).await?;
    tokio::time::sleep(STABLE_PERIOD).await;

    ensure_no_primary_volume_deleted(&standby, "before the promotion")?;
    await_until("the standby's driver has left nothing of its own", WAIT_TIMEOUT / 3, || async {
        let remaining_handles = standby.remaining_handles();
        Ok((!remaining_handles.is_empty())
            .then(|| format!("{} volumes: {remaining_handles:?}", remaining_handles.len())))
    })
    .await?;

    let expected = await_claims_bound(a.plane, 15).await?;
    fixture.pair.caught_up().await?;
    check_preflight_finds_pods_and_cordons(&sites).await?;
    drop(primary);
    a.plane.kill_controllers()?;
    a.plane.kill_apiserver()?;
    a.etcd.kill_all()?;
    drop(daemon);
    let output = sites.command("failover", a, b, &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete() && output.contains_text("cut its access to the storage"), "{output:?}");
    await_until("every claim has the primary's volume", WAIT_TIMEOUT / 3, || async {
        let found = bound_claims(b.plane).await?;
        let other = expected.iter().filter(|(claim, volume)| found.get(*claim) != Some(volume));
        let other: Vec<&String> = other.map(|(claim, _)| claim).collect();
        Ok((!other.is_empty()).then(|| format!("{} of {} have not: {other:?}", other.len(), expected.len())))
    })
    .await?;
    // The controllers have seen all volumes now. Give them time to make any delayed call to the driver.
    tokio::time::sleep(STABLE_PERIOD).await;
    ensure_no_primary_volume_deleted(&standby, "after the promotion")?;
    ensure!(
        standby.remaining_handles().is_empty(),
        "the standby has volumes of its own: {:?}",
        standby.remaining_handles()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_discarded_promotion_destroys_no_volume() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = discard(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn discard(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, folder, .. } = sites;
    let (_primary, standby) = (VolumeDriver::start(a.plane, "primary")?, VolumeDriver::start(b.plane, "standby")?);
    let api = a.plane.api();
    api.create_all(&[storage_class("at-once", "Immediate"), namespace("at-once")]).await?;
    api.create(&stateful_set("old", "at-once")).await?;
    let before = await_claims_bound(a.plane, 2).await?;
    let _daemon = sites.sync(a, b).await?;
    fixture.pair.caught_up().await?;
    let flags = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
    let output = sites.command("failover", a, b, &flags).await?;
    ensure!(output.is_complete(), "{output:?}");

    // Create claims on the promoted standby, and replace one on the original primary.
    b.plane.api().create(&stateful_set("test", "at-once")).await?;
    api.delete("/api/v1/namespaces/at-once/persistentvolumeclaims/data-old-1").await?;
    api.delete("/api/v1/namespaces/at-once/pods/old-1").await?;
    await_until("the claim is replaced", WAIT_TIMEOUT, || async {
        Ok((await_claims_bound(a.plane, 2).await? == before).then(String::new))
    })
    .await?;
    await_claims_bound(b.plane, 4).await?;
    b.plane.kill_controllers()?;
    b.plane.kill_apiserver()?;
    let start = b.etcd.revision().await?;
    let (cluster, file) = (b.etcd.endpoint(0), folder.join("saved.jsonl").display().to_string());
    let flags = ["--yes", "--stop-discarded-command=true", "--cluster", &cluster, "--save-to", &file];
    let output = sites.command("discard", a, b, &flags).await?;
    ensure!(output.code == Some(0) && output.contains_text("4 objects waiting again"), "{output:?}");

    let history = history(&b.etcd.client(), start + 1).await?;
    let revisions = |prefix: &'static str| {
        history.iter().filter(move |event| event.key().starts_with(prefix.as_bytes())).map(Event::revision)
    };
    let last_volume = revisions("/registry/persistentvolumes/").max().context("no volume changed")?;
    let first_claim = revisions("/registry/persistentvolumeclaims/").min().context("no claim changed")?;
    ensure!(last_volume < first_claim, "a claim changed at {first_claim}, and a volume at {last_volume}");
    sites.restart_control_plane(b).await?;
    tokio::time::sleep(STABLE_PERIOD).await;
    ensure_no_primary_volume_deleted(&standby, "after the discard")?;
    ensure!(bound_claims(b.plane).await?.is_empty(), "a volume is live on the standby");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_uses_the_replicated_volume_of_the_standby() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = fail_over_onto_replica(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn fail_over_onto_replica(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let (_primary, standby) = (VolumeDriver::start(a.plane, "primary")?, VolumeDriver::start(b.plane, "standby")?);
    let spec = stateful_set("", "at-once")["spec"]["volumeClaimTemplates"][0]["spec"].clone();
    let claim = object("v1", "PersistentVolumeClaim", "at-once", "data", spec);
    for site in [a, b] {
        site.plane.api().create_all(&[storage_class("at-once", "Immediate"), namespace("at-once")]).await?;
        site.plane.api().create(&claim).await?;
    }
    await_claims_bound(a.plane, 1).await?;
    let replica = await_claims_bound(b.plane, 1).await?;
    let plan = sites.command("plan", a, b, &[]).await?;
    ensure!(plan.is_complete() && plan.contains_text("own bound claim"), "{plan:?}");

    let _daemon = sites.sync(a, b).await?;
    fixture.pair.caught_up().await?;
    let check = sites.command("check", a, b, &[]).await?;
    ensure!(check.is_complete(), "{check:?}");
    let flags = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
    let failover = sites.command("failover", a, b, &flags).await?;
    ensure!(failover.is_complete() && failover.contains_text("2 objects saved and omitted"), "{failover:?}");
    tokio::time::sleep(STABLE_PERIOD).await;
    ensure!(bound_claims(b.plane).await? == replica, "the standby's claim has another volume");
    let calls = standby.calls();
    ensure!(!calls.iter().any(|call| matches!(call, DriverCall::Delete(_))), "{calls:?}");
    Ok(())
}

/// Checks the decoding of pods and nodes as an API server stores them.
async fn check_preflight_finds_pods_and_cordons(sites: &Sites<'_>) -> Result<()> {
    sites.b.plane.kubectl(&["cordon", NODE]).await?;
    let output = sites.command("preflight", sites.a, sites.b, &["--verbose"]).await?;
    ensure!(output.contains_text(&format!("will activate: at-once/new-0 on {NODE}, ")), "{output:?}");
    ensure!(output.contains_text(&format!("kubectl uncordon {NODE}")), "{output:?}");
    sites.b.plane.kubectl(&["uncordon", NODE]).await.map(drop)
}

/// A StatefulSet with two replicas and a claim for each.
fn stateful_set(name: &str, class: &str) -> Value {
    let claim = json!({
        "metadata": {"name": "data"},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": {"requests": {"storage": "1Gi"}},
        },
    });
    let spec = json!({
        "replicas": 2, "serviceName": name, "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": name}}, "template": template(name, "Always"), "volumeClaimTemplates": [claim],
    });
    object("apps/v1", "StatefulSet", class, name, spec)
}

/// Fails if the driver was asked to delete one of the primary's volumes.
fn ensure_no_primary_volume_deleted(driver: &VolumeDriver, when: &str) -> Result<()> {
    let calls = driver.calls().into_iter().filter_map(|call| match call {
        DriverCall::Delete(handle) => Some(handle).filter(|handle| handle.starts_with(PRIMARY)),
        DriverCall::Create(_) => None,
    });
    let calls: Vec<String> = calls.collect();
    ensure!(calls.is_empty(), "{when} the standby's driver was asked to delete {}: {calls:?}", calls.len());
    Ok(())
}

/// Waits until `expected` claims are bound.
async fn await_claims_bound(plane: &ControlPlane, expected: usize) -> Result<BoundClaims> {
    await_until(&format!("{expected} claims are bound"), WAIT_TIMEOUT, || async {
        let found = bound_claims(plane).await?.len();
        Ok((found != expected).then(|| format!("{found} are")))
    })
    .await?;
    bound_claims(plane).await
}

/// The claims and volumes that reference each other and are in phase Bound.
async fn bound_claims(plane: &ControlPlane) -> Result<BoundClaims> {
    let api = plane.api();
    let (claims, volumes) =
        tokio::try_join!(api.need("/api/v1/persistentvolumeclaims"), api.need("/api/v1/persistentvolumes"))?;
    let volumes = volumes["items"].as_array().context("a list")?;
    let mut found = BoundClaims::new();
    for claim in claims["items"].as_array().context("a list")? {
        let meta = &claim["metadata"];
        let volume = volumes.iter().find(|volume| volume["metadata"]["name"] == claim["spec"]["volumeName"]);
        let Some(volume) = volume.filter(|volume| volume["spec"]["claimRef"]["uid"] == meta["uid"]) else { continue };
        if [claim, volume].iter().all(|one| one["status"]["phase"] == "Bound") && meta["deletionTimestamp"].is_null() {
            let text = |value: &Value| value.as_str().map(str::to_owned).context("a text");
            let name = format!("{}/{}", text(&meta["namespace"])?, text(&meta["name"])?);
            found.insert(name, (text(&meta["uid"])?, text(&volume["spec"]["csi"]["volumeHandle"])?));
        }
    }
    Ok(found)
}
