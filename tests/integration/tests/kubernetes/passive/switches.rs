//! Every outside action comes from the cluster that is the primary at that time, and a switch creates and destroys
//! nothing. The link has no setting for this.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{Event, Revision};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::kube::objects::{APPS, key_of, namespace};
use etcd_sync_harness::kube::{KubePair, path};
use etcd_sync_harness::link::history;
use serde_json::{Value, json};

use super::cloud::{Cloud, LEASE_DURATION, install_crd};
use super::{LEASE, await_holds, cut_power, holds_of, list_holds};
use crate::fixture::{Fixture, Site, Sites};

/// The namespace of an operator that runs before the first sync.
const EARLY: &str = "early";
/// The namespace of an operator that is installed on a streaming link.
const LATE: &str = "late";
/// Time for a follower to notice an expired Lease, and to act.
const TAKEOVER_TIME: Duration = Duration::from_secs(2);

struct Scenario<'a> {
    pair: &'a KubePair,
    sites: Sites<'a>,
    early: Cloud,
    late: Cloud,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_current_primary_acts_outside() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run_scenario(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run_scenario(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let mut scenario = Scenario { pair: &fixture.pair, sites, early: Cloud::new(EARLY)?, late: Cloud::new(LATE)? };
    scenario.install_before_first_sync().await.context("before the first sync")?;
    let daemon = scenario.grow_during_replication_and_outage().await.context("the first sync, growth and an outage")?;
    scenario.install_on_streaming_link().await.context("an operator that is installed later")?;
    scenario.switch_over().await.context("the switchover")?;
    drop(daemon);
    let daemon = scenario.rejoin().await.context("the rejoin")?;
    scenario.fail_back().await.context("the failover back")?;
    drop(daemon);
    Ok(())
}

impl Scenario<'_> {
    /// Lets the operator lead on both clusters. The standby's has nothing to do, because it lacks the CRD.
    async fn install_before_first_sync(&mut self) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        for site in [a, b] {
            site.plane.api().create(&namespace(EARLY)).await?;
            self.early.start_operator(site)?;
        }
        install_crd(a).await?;
        a.plane.api().create(&cron_job()).await?;
        self.early.create_pool(a, 2).await?;
        self.early.await_leader(b).await?;
        self.early.verify(a, &[1, 2])
    }

    /// Grows the Pool on a healthy link, and again while the synchronizer is down for longer than a Lease lasts.
    async fn grow_during_replication_and_outage(&mut self) -> Result<Daemon> {
        let Sites { a, b, .. } = self.sites;
        let daemon = self.sites.sync(a, b).await?;
        self.early.await_copy(b, 2).await?;
        self.early.resize_pool(a, 4).await?;
        self.early.await_copy(b, 4).await?;

        daemon.kill()?;
        // A leader on the standby would destroy the fifth machine.
        self.early.resize_pool(a, 5).await?;
        tokio::time::sleep(LEASE_DURATION + TAKEOVER_TIME).await;
        self.pair.link.expire_leader().await?;
        let daemon = self.sites.sync(a, b).await?;
        self.early.await_copy(b, 5).await?;
        self.early.verify(a, &[3, 4, 5])?;
        Ok(daemon)
    }

    /// Starts a second operator. The standby's is faster, and leads until the primary has a Lease of that name.
    async fn install_on_streaming_link(&mut self) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        a.plane.api().create(&namespace(LATE)).await?;
        self.late.start_operator(b)?;
        self.late.await_leader(b).await?;
        self.late.start_operator(a)?;
        await_holds(b, &[EARLY, LATE]).await?;
        self.late.await_follower(b).await?;
        self.late.create_pool(a, 1).await?;
        self.late.await_copy(b, 1).await?;
        self.late.verify(a, &[1])
    }

    async fn switch_over(&mut self) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        let cron_job_key = key_of(&cron_job())?;
        let was_live = self.pair.link.standby_history(1).await?.iter().any(|event| *event.key() == cron_job_key);
        ensure!(!was_live, "the CronJob was live on the standby");
        self.verify_no_change(a)?;

        // A switchover that sees the API server stop needs a shorter time without writes.
        let server = format!("--primary-api-server=https://{}", a.plane.address());
        let authority = format!("--primary-api-cacert={}", a.plane.authority_file().display());
        let before = b.etcd.revision().await?;
        let output = self.sites.hand_over(a, b, &["--accept=revisions", &server, &authority]).await?;
        ensure!(output.is_complete(), "{output:?}");
        self.verify_promotion(b, before, 5, 1).await
    }

    /// Makes the old primary the standby. Its operators have kept running, and its API server starts before any
    /// synchronizer does.
    async fn rejoin(&mut self) -> Result<Daemon> {
        let Sites { a, b, .. } = self.sites;
        let output = self.sites.command("rejoin", b, a, &["--yes"]).await?;
        ensure!(output.is_complete(), "{output:?}");
        // A leader on the old primary would destroy the sixth machine.
        self.early.resize_pool(b, 6).await?;
        self.sites.restart_control_plane(a).await?;
        let holds = list_holds(a).await?;
        ensure!(holds == holds_of(&[EARLY, LATE]), "the old primary started with the holds {holds:?}");
        ensure!(a.plane.api().get(&path(&cron_job())?).await?.is_none(), "the CronJob is live on the old primary");

        let daemon = self.sites.sync(b, a).await?;
        self.late.resize_pool(b, 2).await?;
        self.early.await_copy(a, 6).await?;
        self.late.await_copy(a, 2).await?;
        self.early.verify(b, &[6])?;
        self.late.verify(b, &[2])?;
        Ok(daemon)
    }

    async fn fail_back(&mut self) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        cut_power(b)?;
        self.verify_no_change(b)?;
        let before = a.etcd.revision().await?;
        let output = self.sites.command("failover", b, a, &["--yes", "--accept-unchecked"]).await?;
        ensure!(output.is_complete(), "{output:?}");
        self.verify_promotion(a, before, 6, 2).await
    }

    /// Checks that the promoted cluster has taken over Pools of these sizes, without a change of any machine.
    async fn verify_promotion(&mut self, site: Site<'_>, before: Revision, early: usize, late: usize) -> Result<()> {
        let holds = list_holds(site).await?;
        ensure!(holds.is_empty(), "the promotion left the holds {holds:?}");
        site.plane.api().need(&path(&cron_job())?).await?;
        ensure_release_follows_activation(site, before).await?;
        self.early.await_applied(site, early).await?;
        self.late.await_applied(site, late).await?;
        self.verify_no_change(site)
    }

    fn verify_no_change(&mut self, primary: Site<'_>) -> Result<()> {
        self.early.verify(primary, &[])?;
        self.late.verify(primary, &[])
    }
}

/// Checks that the holds were deleted after the CronJob became live, so that a controller starts with all objects.
async fn ensure_release_follows_activation(site: Site<'_>, before: Revision) -> Result<()> {
    let events = history(&site.etcd.client(), before + 1).await?;
    let cron_job_key = key_of(&cron_job())?;
    let activation = events.iter().find(|event| *event.key() == cron_job_key);
    let activation = activation.context("the promotion did not write the CronJob")?.revision();
    for namespace in [EARLY, LATE] {
        let key = format!("/registry/leases/{namespace}/{LEASE}");
        let release = events.iter().find(|event| matches!(event, Event::Delete { .. }) && *event.key() == key);
        let release = release.with_context(|| format!("the promotion did not delete {key}"))?.revision();
        ensure!(release > activation, "{key} was deleted at {release}, and the CronJob became live at {activation}");
    }
    Ok(())
}

/// A CronJob, whose controller no Lease can hold.
fn cron_job() -> Value {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "example.test/main"}]});
    json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "yearly", "namespace": APPS},
        "spec": {"schedule": "@yearly", "jobTemplate": {"spec": {"template": {"spec": pod}}}},
    })
}
