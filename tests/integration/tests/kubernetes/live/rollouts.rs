//! The Deployment and CronJob controllers of both clusters race to create the same objects.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use etcd_sync_harness::cases::{Case, run_concurrently};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{KubePair, Kwok, PairOptions, path};
use etcd_sync_harness::link::ACTING;
use etcd_sync_harness::tools::KubernetesVersion;
use serde_json::{Value, json};

use super::finalizer::finalizer_removed_on_standby;
use super::{REPAIR_TIMEOUT, await_no_differences, deployment, every_pod_has_its_owner, object, pair, template};

const DEPLOYMENTS: usize = 5;
const ROLLOUTS: usize = 3;
/// Delay between rollouts.
const ROLLOUT_INTERVAL: Duration = Duration::from_secs(2);
/// Time for Jobs to run once they are due.
const JOB_RUN_TIME: Duration = Duration::from_secs(12);

/// During a platform upgrade the standby is newer, and its different defaults change ReplicaSet names. The test needs
/// the real 1.34 release, because a newer release that emulates 1.34 keeps its own defaults.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn rollouts_converge_on_a_newer_standby() -> Result<()> {
    let (pair, _nodes, daemon) = start_synchronized_pair(KubernetesVersion::V1_34).await?;
    pair.explain(Some(&daemon), check_rollouts(&pair, 0).await)
}

/// Both clusters generate the same names with different UIDs, also for CronJobs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn rollouts_converge_on_a_standby_of_the_same_version() -> Result<()> {
    let (pair, _nodes, daemon) = start_synchronized_pair(KubernetesVersion::default()).await?;
    let outcome = run_concurrently([
        Case::new("Deployments and CronJobs", check_rollouts(&pair, 6)),
        Case::new("a finalizer holds it on the primary only", finalizer_removed_on_standby(&pair)),
    ]);
    pair.explain(Some(&daemon), outcome.await)
}

async fn start_synchronized_pair(primary: KubernetesVersion) -> Result<(KubePair, [Kwok; 2], Daemon)> {
    let mut options = PairOptions::new();
    options.primary.version = primary;
    let (pair, nodes) = pair(options).await?;
    let daemon = pair.sync(&ACTING).await?;
    Ok((pair, nodes, daemon))
}

async fn check_rollouts(pair: &KubePair, crons: usize) -> Result<()> {
    let api = pair.primary.api();
    api.create(&namespace("apps")).await?;
    let names: Vec<String> = (0..DEPLOYMENTS).map(|number| format!("web-{number}")).collect();
    let deployments: Vec<Value> = names.iter().map(|name| deployment("apps", name, 2)).collect();
    api.create_all(&deployments).await?;
    let job = json!({"spec": {"template": template("cron", "Never")}});
    let cron = json!({"schedule": "* * * * *", "jobTemplate": job});
    let cron_jobs =
        (0..crons).map(|number| object("batch/v1", "CronJob", "apps", &format!("cron-{number}"), cron.clone()));
    api.create_all(&cron_jobs.collect::<Vec<_>>()).await?;
    pair.caught_up().await?;
    await_same_replica_sets(pair, DEPLOYMENTS).await?;
    for round in 1..=ROLLOUTS {
        let annotations = json!({"rolled": format!("{round}")});
        let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        for deployment in &deployments {
            api.patch(&path(deployment)?, &patch).await?;
        }
        tokio::time::sleep(ROLLOUT_INTERVAL).await;
    }
    await_same_replica_sets(pair, DEPLOYMENTS * (ROLLOUTS + 1)).await?;
    if crons > 0 {
        let second = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() % 60;
        tokio::time::sleep(Duration::from_secs(60 - second) + JOB_RUN_TIME).await;
        let jobs = pair.standby.api().need("/apis/batch/v1/jobs").await?;
        ensure!(jobs["items"].as_array().is_some_and(|jobs| jobs.len() >= crons), "no Jobs were made");
    }
    every_pod_has_its_owner(&pair.standby).await?;
    await_no_differences(pair).await
}

/// Waits until both clusters have `expected` ReplicaSets, with the same names and UIDs.
async fn await_same_replica_sets(pair: &KubePair, expected: usize) -> Result<()> {
    let place = "/apis/apps/v1/namespaces/apps/replicasets";
    await_until(&format!("both sides have the same {expected} ReplicaSets"), REPAIR_TIMEOUT, || async {
        let (primary, standby) = tokio::try_join!(pair.primary.api().need(place), pair.standby.api().need(place))?;
        let [primary, standby] = [primary, standby].map(|list| {
            let items = list["items"].as_array().into_iter().flatten().map(|item| &item["metadata"]);
            let mut all: Vec<String> = items.map(|meta| format!("{} {}", meta["name"], meta["uid"])).collect();
            all.sort();
            all
        });
        let surplus = standby.iter().filter(|one| !primary.contains(one)).count();
        let same = primary.len() == expected && primary == standby;
        Ok((!same).then(|| format!("{} there, {} here, {surplus} of them others", primary.len(), standby.len())))
    })
    .await
}
