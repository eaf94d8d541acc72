//! `helm uninstall` with waiting volumes fails while the primary is up, and promotes the standby once the primary is
//! down.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::APPS;
use etcd_sync_harness::kube::{Api, static_volume};
use etcd_sync_harness::sites::Sites;

use serde_json::json;

use crate::helm::{Helm, succeeded};
use crate::release::output_text;
use crate::release::{Release, role};
use crate::sites::uninstall;
use crate::upgrade::run;
use crate::{CHART, NAMESPACE, file};

const CLAIM: &str = "/api/v1/namespaces/apps/persistentvolumeclaims/data";
const VOLUME: &str = "/api/v1/persistentvolumes/data";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uninstall_activates_deferred_volumes_only_if_primary_is_down() -> Result<()> {
    let (sites, helm) = (Sites::start().await?, Helm::new()?);
    let outcome = uninstall_with_waiting_volume(&sites, &helm).await;
    sites.pair.explain(None, outcome)
}

async fn uninstall_with_waiting_volume(sites: &Sites, helm: &Helm) -> Result<()> {
    let pair = &sites.pair;
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    primary.create(&static_volume("data", "manual", "disk-1")).await?;
    let spec = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "manual", "resources": {"requests": {"storage": "1Gi"}}});
    let metadata = json!({"name": "data", "namespace": APPS});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec});
    primary.create(&claim).await?;
    await_phase(primary, CLAIM, "Bound").await.context("on the primary")?;

    let values = helm.write_values_file("form.yaml", &sites.minimal_values())?;
    run(sites, helm, &["install", "--set=console.flags.silent-for=2s"], &file(CHART), &values).await?;
    let release = Release::installed(pair, &sites.standby.node).await?;
    let daemon = release.synchronizer("etcd-sync-64f8d-aaaaa").await?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    pair.caught_up().await?;
    ensure!(standby.get(VOLUME).await?.is_none(), "it does not wait");

    let (output, job) = uninstall(sites, helm).await?;
    ensure!(!output.status.success() && job.status.code() == Some(1), "{output:?} {}", output_text(&job));
    ensure!(output_text(&job).contains("the primary is up: its etcd accepts"), "{}", output_text(&job));
    standby.need(&format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/etcd-sync")).await?;
    ensure!(role(pair).await? == "standby" && standby.get(VOLUME).await?.is_none());
    let credential = standby.need(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/etcd-sync-standby-etcd")).await?;
    ensure!(credential["metadata"]["ownerReferences"].is_null(), "{}", credential["metadata"]);

    follow_rollback_advice(sites, helm, &output_text(&job)).await?;

    // The newest revision is now a refused one, whose values neither the hook nor the rollback may use.
    let upgrade = ["upgrade", "--set=config.rewind-window=30d,link=mistyped"];
    let refused = run(sites, helm, &upgrade, &file(CHART), &values).await.err().context("the window is accepted")?;
    ensure!(format!("{refused:#}").contains("rewind-window"), "{refused:#}");
    let (_, job) = uninstall(sites, helm).await?;
    follow_rollback_advice(sites, helm, &output_text(&job)).await?;

    // The hook promotes only a standby that is known to have every key.
    let _monitor = release.monitor("etcd-sync-monitor-5d4c7-aaaaa").await?;
    await_until("the monitor has stored its result", WAIT_TIMEOUT, || async {
        Ok(pair.link.standby.get(&pair.link.keys.verdict).await?.is_none().then(|| "no result".to_owned()))
    })
    .await?;

    // If the API server still answered, the promotion would need a confirmation.
    pair.primary.kill_controllers()?;
    pair.primary.kill_apiserver()?;
    pair.link.primary.kill_all()?;
    let (output, job) = uninstall(sites, helm).await?;
    ensure!(output.status.success(), "{output:?} {}", output_text(&job));
    ensure!(output_text(&job).contains("promoted at its revision"), "{}", output_text(&job));
    ensure!(output_text(&job).contains("Checking for 2s"), "{}", output_text(&job));
    ensure!(role(pair).await? == "primary");
    for place in [CLAIM, VOLUME] {
        await_phase(standby, place, "Bound").await.context("on the standby")?;
    }
    Ok(())
}

/// Runs the Helm command in the hook's `log`. The release must then be deployed, with unchanged settings.
async fn follow_rollback_advice(sites: &Sites, helm: &Helm, log: &str) -> Result<()> {
    let plane = &sites.pair.standby;
    let settings = format!("/api/v1/namespaces/{NAMESPACE}/configmaps/etcd-sync-config");
    let before = plane.api().need(&settings).await?;
    let advice = log.lines().find_map(|line| line.strip_prefix("  helm ")).with_context(|| log.to_owned())?;
    succeeded(helm.command_for_cluster(plane, &Vec::from_iter(advice.split(' ')))?.output()?)?;
    let listed = succeeded(helm.command_for_cluster(plane, &["list", "--deployed", "--short"])?.output()?)?;
    assert_eq!(String::from_utf8(listed.stdout)?.trim(), "etcd-sync");
    assert_eq!(plane.api().need(&settings).await?["data"], before["data"]);
    Ok(())
}

async fn await_phase(api: &Api, place: &str, phase: &str) -> Result<()> {
    await_until(&format!("{place} is {phase}"), WAIT_TIMEOUT, || async {
        let found = api.get(place).await?.map(|object| object["status"]["phase"].clone());
        Ok((found != Some(json!(phase))).then(|| format!("{found:?}")))
    })
    .await
}
