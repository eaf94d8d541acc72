//! A deferred CronJob runs its Jobs only on the current primary, before and after a promotion.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{namespace, owned_by};
use etcd_sync_harness::kube::{KubePair, path};
use etcd_sync_harness::link::LIVE_OBJECTS;
use serde_json::{Value, json};

use super::{object, template};
use crate::fixture::{Fixture, Sites};

const NAMESPACE: &str = "deferred";
const DEFER: &str = "--defer=cronjobs.batch";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn a_deferred_cron_job_runs_on_the_primary_only() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = fail_over_and_undo(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn fail_over_and_undo(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let (Sites { a, b, .. }, pair) = (&sites, &fixture.pair);
    let api = a.plane.api();
    api.create(&namespace(NAMESPACE)).await?;
    let spec = json!({"schedule": "* * * * *", "jobTemplate": {"spec": {"template": template("nightly", "Never")}}});
    let cron_job = api.create(&object("batch/v1", "CronJob", NAMESPACE, "nightly", spec)).await?;
    // Create Jobs like `kubectl create job --from`, one before the first sync and one during streaming.
    let job = |name: &str| {
        let mut job = object("batch/v1", "Job", NAMESPACE, name, json!({"template": template(name, "Never")}));
        job["metadata"]["ownerReferences"] = json!([owned_by(&cron_job)]);
        job
    };
    api.create(&job("early")).await?;
    // Without the profile, CronJobs would wait anyway.
    let daemon = pair.sync(&[DEFER, LIVE_OBJECTS]).await?;
    api.create(&job("late")).await?;
    pair.caught_up().await?;
    let report = pair.check(&[DEFER]).await?;
    ensure!(report["missed"] == 0 && report["surplus"] == 0 && report["waiting"].as_u64() >= Some(3), "{report}");
    ensure_no_live_jobs(pair).await.context("before the promotion")?;

    a.plane.kill_controllers()?;
    a.plane.kill_apiserver()?;
    a.etcd.kill_all()?;
    drop(daemon);
    ensure_no_live_jobs(pair).await.context("when the primary is gone")?;
    let output = sites.command("failover", *a, *b, &["--yes", "--accept-unchecked", DEFER]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let live = b.plane.api().need(&path(&cron_job)?).await?;
    ensure!(live["metadata"]["uid"] == cron_job["metadata"]["uid"], "another CronJob: {live}");
    await_until("the new primary runs the CronJob", WAIT_TIMEOUT, || async {
        let jobs = b.plane.api().need(&format!("/apis/batch/v1/namespaces/{NAMESPACE}/jobs")).await?;
        let names: Vec<&Value> =
            jobs["items"].as_array().into_iter().flatten().map(|job| &job["metadata"]["name"]).collect();
        let is_new = |name: &&Value| name.as_str().is_some_and(|name| name.starts_with("nightly-"));
        let both = names.iter().filter(|name| ["early", "late"].iter().any(|old| **name == old)).count() == 2;
        Ok((!both || !names.iter().any(is_new)).then(|| format!("{names:?}")))
    })
    .await?;
    undo(fixture, &sites, &cron_job).await
}

/// Undoes the failover, and checks that the CronJob is deferred again.
async fn undo(fixture: &Fixture, sites: &Sites<'_>, cron_job: &Value) -> Result<()> {
    let (Sites { a, b, .. }, pair) = (sites, &fixture.pair);
    a.etcd.restart_all().await?;
    a.plane.start_apiserver().await?;
    a.plane.start_controllers()?;
    let daemon = pair.daemon(&[DEFER])?;
    let output = sites.command("undo", *a, *b, &["--yes", DEFER]).await?;
    ensure!(output.code == Some(3), "{output:?}");
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    pair.caught_up().await?;
    let live = b.plane.api().get(&path(cron_job)?).await?;
    ensure!(live.is_none(), "the CronJob still runs there");
    await_until("nothing is missed", WAIT_TIMEOUT, || async {
        let report = pair.check(&[DEFER]).await?;
        Ok((report["missed"] != 0 || report["surplus"] != 0).then(|| report.to_string()))
    })
    .await
}

/// Checks that no CronJob or Job was ever live on the standby.
async fn ensure_no_live_jobs(pair: &KubePair) -> Result<()> {
    for event in pair.link.standby_history(1).await? {
        let is_job =
            [&b"/registry/cronjobs/"[..], b"/registry/jobs/"].iter().any(|range| event.key().starts_with(range));
        ensure!(!(is_job && matches!(event, Event::Put(_))), "{}", String::from_utf8_lossy(event.key()));
    }
    Ok(())
}
