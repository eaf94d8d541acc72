//! Changes that users, controllers and Jobs make on the standby.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::cases::{Case, run_concurrently};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope};
use etcd_sync_harness::kube::objects::{config_map, key_of, namespace};
use etcd_sync_harness::kube::{KubePair, PairOptions, path};
use etcd_sync_harness::link::ACTING;
use serde_json::json;

use super::{REPAIR_TIMEOUT, STABLE_PERIOD, deleted, deployment, object, pair, template};

/// Time limit until a repeatedly edited object counts as contested.
const CONTESTED_TIMEOUT: Duration = Duration::from_secs(60);
/// The text of `/readyz` for one contested object.
const CONTESTED: &str = "keep changing on the standby: labels: 1";
/// Period in which a contested object causes no writes, apart from the periodic retry.
const QUIET_PERIOD: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_changes_are_reverted_except_repeated_edits_and_finished_job_cleanup() -> Result<()> {
    let (pair, nodes) = pair(PairOptions::new()).await?;
    let api = pair.primary.api();
    api.create_all(&["billing", "shop", "labels", "jobs"].map(namespace)).await?;
    let mut objects = vec![deployment("shop", "web", 2), config_map("shop", "settings", &[])];
    objects.extend((0..3).map(|number| deployment("billing", &format!("app-{number}"), 2)));
    objects.extend((0..20).map(|number| config_map("billing", &format!("settings-{number}"), &[])));
    objects.extend(["one", "other"].map(|name| config_map("labels", name, &[])));
    api.create_all(&objects).await?;
    // Wait for a stable status, because a status change on the primary rewrites the whole object.
    await_until("the primary's pods are ready", WAIT_TIMEOUT, || async {
        let found = api.need("/apis/apps/v1/deployments").await?;
        let unready = found["items"].as_array().into_iter().flatten();
        let unready = unready.filter(|one| one["status"]["readyReplicas"] != one["spec"]["replicas"]).count();
        Ok((unready > 0).then(|| format!("{unready} Deployments wait")))
    })
    .await?;
    let daemon = pair.sync(&ACTING).await?;
    pair.caught_up().await?;
    // Pause the primary's node, so that Jobs complete only on the standby.
    nodes[0].pause()?;
    let outcome = run_concurrently([
        Case::new("a namespace is deleted", namespace_deleted(&pair)),
        Case::new("a person scales and edits", check_edits_are_reverted(&pair)),
        Case::new("a controller rewrites a label", check_repeated_edits(&pair, &daemon)),
        Case::new("a Job ends and is removed", check_finished_job_is_not_rerun(&pair)),
    ])
    .await;
    pair.explain(Some(&daemon), outcome)
}

/// Deleting a namespace on the standby must not delete its contents.
async fn namespace_deleted(pair: &KubePair) -> Result<()> {
    let standby = pair.standby.api();
    let api_path = path(&namespace("billing"))?;
    let uid = &pair.primary.api().need(&api_path).await?["metadata"]["uid"];
    let start_revision = pair.link.standby.revision().await?;
    standby.delete(&api_path).await?;
    await_until("the namespace is not deleted any more", REPAIR_TIMEOUT, || async {
        let found = standby.get(&api_path).await?.context("it is gone")?;
        let meta = &found["metadata"];
        Ok((!meta["deletionTimestamp"].is_null() || meta["uid"] != *uid).then(|| meta.to_string()))
    })
    .await?;
    // The namespace controller starts deleting only after a few seconds.
    tokio::time::sleep(STABLE_PERIOD).await;
    let scope = default_scope()?;
    let mut deleted_keys = deleted(pair, start_revision, "/billing/").await?;
    deleted_keys.retain(|key| scope.in_scope(key.as_bytes()));
    ensure!(deleted_keys.is_empty(), "{} objects were deleted with it: {deleted_keys:?}", deleted_keys.len());
    ensure!(standby.need(&api_path).await?["metadata"]["deletionTimestamp"].is_null(), "it is being deleted again");
    Ok(())
}

async fn check_edits_are_reverted(pair: &KubePair) -> Result<()> {
    let (web, settings) =
        ("/apis/apps/v1/namespaces/shop/deployments/web", "/api/v1/namespaces/shop/configmaps/settings");
    let edits = [
        (web, json!({"spec": {"replicas": 0}})),
        (web, json!({"metadata": {"labels": {"app": "other", "more": "yes"}}})),
        (settings, json!({"data": {"mode": "fancy"}})),
    ];
    for (api_path, edit) in edits {
        pair.standby.api().patch(api_path, &edit).await?;
        await_until("the edit is taken back", REPAIR_TIMEOUT, || async {
            let (wanted, found) =
                tokio::try_join!(pair.primary.api().need(api_path), pair.standby.api().need(api_path))?;
            let same =
                ["/metadata/labels", "/spec", "/data"].iter().all(|part| wanted.pointer(part) == found.pointer(part));
            Ok((!same).then(|| format!("{edit} is still there")))
        })
        .await?;
    }
    Ok(())
}

/// A controller of the standby writes a label every second.
async fn check_repeated_edits(pair: &KubePair, daemon: &Daemon) -> Result<()> {
    let object = config_map("labels", "one", &[]);
    let (api_path, key) = (format!("{}?fieldManager=relabeler", path(&object)?), key_of(&object)?);
    let relabeler = async {
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        loop {
            ticks.tick().await;
            pair.standby.api().patch(&api_path, &json!({"metadata": {"labels": {"by": "relabeler"}}})).await?;
        }
        #[expect(unreachable_code)]
        anyhow::Ok(())
    };
    let observer = async {
        await_until("the object is contested", CONTESTED_TIMEOUT, || async {
            let (_, ready) = daemon.http("/readyz").await?;
            Ok((!ready.contains(CONTESTED)).then_some(ready))
        })
        .await?;
        let start_revision = pair.link.standby.revision().await?;
        tokio::time::sleep(QUIET_PERIOD).await;
        let repairs = pair.synchronized(start_revision + 1).await?.iter().filter(|event| *event.key() == key).count();
        ensure!(repairs <= 1, "it was repaired {repairs} times in {QUIET_PERIOD:?}");
        let (_, ready) = daemon.http("/readyz").await?;
        ensure!(ready.contains(CONTESTED), "/readyz says nothing of it: {ready}");
        let status = pair.link.run("status", &[]).await?;
        ensure!(status.contains_text("by relabeler"), "status does not name who keeps changing it: {status:?}");
        Ok(())
    };
    tokio::select! {
        ended = relabeler => ended,
        seen = observer => seen,
    }
}

/// A Job that the standby has completed and removed does not run again, although the primary still has it.
async fn check_finished_job_is_not_rerun(pair: &KubePair) -> Result<()> {
    let spec = json!({"ttlSecondsAfterFinished": 1, "template": template("report", "Never")});
    let job = object("batch/v1", "Job", "jobs", "report", spec);
    pair.primary.api().create(&job).await?;
    let api_path = path(&job)?;
    let start_revision = pair.link.standby.revision().await?;
    await_true("the standby has run and removed it", WAIT_TIMEOUT, || async {
        Ok(!deleted(pair, start_revision, "/jobs/jobs/report").await?.is_empty())
    })
    .await?;
    tokio::time::sleep(STABLE_PERIOD * 2).await;
    let made = pair.standby.audit()?.into_iter().filter(|event| {
        (&event.verb[..], &event.resource[..], &event.namespace[..]) == ("create", "pods", "jobs")
            && event.status == 201
    });
    let made = made.count();
    ensure!(made == 1, "the standby has run it {made} times");
    ensure!(pair.primary.api().get(&api_path).await?.is_some(), "the primary has ended it: nothing was tried");
    let missed = &pair.check(&[]).await?["localMissedKeys"];
    ensure!(!missed.to_string().contains("/jobs/jobs/report"), "missed: {missed}");
    let entry = pair.link.keys.waiting_entry(&key_of(&job)?);
    ensure!(pair.link.standby.get(entry).await?.is_some(), "the promotion cannot put it in place: nothing waits");
    Ok(())
}
