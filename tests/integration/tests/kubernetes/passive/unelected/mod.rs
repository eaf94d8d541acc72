//! An operator that elects no leader is a Deployment of the primary, and its Pools wait on the standby. It destroys
//! every machine that it sees no Pool for, so it must never run where a Pool is hidden.
//!
//! The test checks one invariant all the time. Only the current primary acts outside, nothing outside is destroyed, and
//! no pod's token gets an empty list of Pools.

mod machines;

use std::cell::Cell;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{Event, Revision};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{custom, namespace};
use etcd_sync_harness::kube::{KubePair, path};
use etcd_sync_harness::link::history;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::machines::Machines;
use super::cloud::install_crd;
use super::cut_power;
use super::steps::{await_copies, await_pod_block, complete, rejoin, switch_over};
use crate::fixture::{Fixture, Site, Sites, step};
use crate::kubelet::{Kubelet, Program, deploy, workload};

const NAMESPACE: &str = "machines";
const OPERATOR: &str = "pool-operator";
/// A DaemonSet in the operator's namespace.
const AGENT: &str = "node-agent";
const POOLS: &str = "/apis/dr.example.com/v1/namespaces/machines/pools";
/// The Pool that grows in each step.
const WORKERS: &str = "workers";
/// Number of other Pools, with one machine each. Their activation takes many transactions.
const OTHER_POOLS: usize = 2000;
/// Number of refused pods after which the ReplicaSet controller backs off for 1,000 seconds.
const REFUSALS: usize = 20;
/// Time for the operator's pod to appear after a promotion.
const START_LIMIT: Duration = Duration::from_secs(60);
/// Time for an operator to act when it should not.
const OBSERVATION: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn operator_without_election_acts_only_on_the_primary() -> Result<()> {
    let fixture = Fixture::start().await?;
    let sites = Sites { domain: false, settings: &["--defer=pools.dr.example.com"], ..fixture.sites() };
    let Sites { a, b, folder, .. } = sites;
    let machines = Machines::create(folder)?;
    let kubelets = [
        Kubelet::register(a, folder, |name| program(&machines, a, name)).await?,
        Kubelet::register(b, folder, |name| program(&machines, b, name)).await?,
    ];
    let story = Story { pair: &fixture.pair, sites, machines: &machines, kubelets: &kubelets, workers: Cell::new(1) };
    let environment = async {
        tokio::try_join!(
            kubelets[0].run(),
            kubelets[1].run(),
            kubelets[0].tokens.forbid_empty_list(OPERATOR, POOLS),
            kubelets[1].tokens.forbid_empty_list(OPERATOR, POOLS),
            machines.watch(),
        )
    };
    let outcome = tokio::select! {
        outcome = Box::pin(story.run()) => outcome,
        outcome = Box::pin(environment) => outcome.map(drop),
    };
    outcome.inspect_err(|_| eprintln!("{}{}", kubelets[0].tail(), kubelets[1].tail()))
}

fn program(machines: &Machines, site: Site<'_>, name: &str) -> Result<Program> {
    if name == OPERATOR {
        return Ok(Program { command: machines.operator(site, NAMESPACE)?, health_port: None });
    }
    let mut command = Command::new("sleep");
    command.arg("infinity");
    Ok(Program { command, health_port: None })
}

struct Story<'a> {
    pair: &'a KubePair,
    sites: Sites<'a>,
    machines: &'a Machines,
    kubelets: &'a [Kubelet<'a>; 2],
    /// The size of the Pool [`WORKERS`].
    workers: Cell<usize>,
}

impl Story<'_> {
    async fn run(&self) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        step("installation", self.install(a)).await?;
        let daemon = step("first sync", self.first_sync(a, b)).await?;
        let daemon = step("stopped synchronizer", self.stop_synchronizer(daemon, a, b)).await?;
        step("failover after a power cut", self.fail_over_after_power_cut(a, b)).await?;
        step("undo", self.undo(a, b)).await?;
        step("switchover", self.switch_over(a, b)).await?;
        drop(daemon);
        step("return of the old primary's API server", self.return_before_rejoin(b, a)).await?;
        let daemon = step("rejoin after the switchover", self.rejoin(b, a)).await?;
        step("failover that the old operator survives", self.fail_over_with_survivor(b, a)).await?;
        drop(daemon);
        b.etcd.restart_all().await?;
        step("rejoin after the failover", self.rejoin(a, b)).await?;
        self.machines.check()
    }

    async fn install(&self, primary: Site<'_>) -> Result<()> {
        let api = primary.plane.api();
        self.machines.allow(&[primary])?;
        install_crd(primary).await?;
        api.create(&namespace(NAMESPACE)).await?;
        let mut pools: Vec<Value> = (0..OTHER_POOLS).map(|number| pool(&format!("pool-{number:04}"))).collect();
        pools.push(pool(WORKERS));
        api.create_all(&pools).await?;
        deploy(api, "Deployment", NAMESPACE, OPERATOR).await?;
        deploy(api, "DaemonSet", NAMESPACE, AGENT).await?;
        self.machines.await_applied(primary, WORKERS, 1).await
    }

    async fn first_sync(&self, primary: Site<'_>, standby: Site<'_>) -> Result<Daemon> {
        let daemon = self.sites.sync(primary, standby).await?;
        self.expect_standby(standby).await?;
        exhaust_retries(primary, standby).await?;
        let pools = standby.plane.api().need(POOLS).await?;
        ensure!(pools["items"] == json!([]), "the Pools do not wait");
        Ok(daemon)
    }

    async fn stop_synchronizer(&self, daemon: Daemon, primary: Site<'_>, standby: Site<'_>) -> Result<Daemon> {
        daemon.kill()?;
        self.grow(primary).await?;
        sleep(OBSERVATION).await;
        self.expect_standby(standby).await?;
        self.pair.link.expire_leader().await?;
        self.sites.sync(primary, standby).await
    }

    async fn fail_over_after_power_cut(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        await_copies(from, to).await?;
        cut_power(from)?;
        self.kubelet(from).kill_processes();
        self.fail_over(from, to).await
    }

    /// Fails over while the old primary's worker node keeps running.
    async fn fail_over_with_survivor(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        await_copies(from, to).await?;
        cut_power(from)?;
        self.fail_over(from, to).await?;
        self.outgrow_survivor(to, from).await
    }

    async fn fail_over(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        self.machines.allow(&[to])?;
        let before = to.etcd.revision().await?;
        complete(&self.sites, "failover", from, to, &["--accept-unchecked"]).await?;
        self.expect_promotion(to, before).await
    }

    /// Undoes the failover while the promoted cluster's API server and operator run.
    async fn undo(&self, primary: Site<'_>, promoted: Site<'_>) -> Result<()> {
        // Both clusters are primaries until the undo, and have the same Pools.
        self.machines.allow(&[primary, promoted])?;
        primary.etcd.restart_all().await?;
        self.sites.restart_control_plane(primary).await?;
        complete(&self.sites, "undo", primary, promoted, &[]).await?;
        self.kubelet(promoted).ensure_stopped(OPERATOR)?;
        self.machines.allow(&[primary])?;
        self.grow(primary).await?;
        self.expect_standby(promoted).await?;
        await_copies(primary, promoted).await
    }

    async fn switch_over(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        self.machines.allow(&[to])?;
        let before = to.etcd.revision().await?;
        switch_over(&self.sites, from, to).await?;
        self.expect_promotion(to, before).await?;
        self.outgrow_survivor(to, from).await
    }

    /// Creates a machine that the old primary's operator, which has outlived its API server, has no Pool for.
    async fn outgrow_survivor(&self, primary: Site<'_>, old: Site<'_>) -> Result<()> {
        ensure!(self.kubelet(old).count(OPERATOR) == 1, "the old primary's operator has not survived");
        self.grow(primary).await
    }

    async fn return_before_rejoin(&self, primary: Site<'_>, old: Site<'_>) -> Result<()> {
        self.sites.restart_control_plane(old).await?;
        self.kubelet(old).await_stopped(OPERATOR).await?;
        self.grow(primary).await?;
        sleep(OBSERVATION).await;
        self.expect_standby(old).await?;
        old.plane.kill_controllers()?;
        old.plane.kill_apiserver()
    }

    /// Rejoins the old primary. Its API server starts before any synchronizer does.
    async fn rejoin(&self, primary: Site<'_>, old: Site<'_>) -> Result<Daemon> {
        rejoin(&self.sites, primary, old).await?;
        self.kubelet(old).await_stopped(OPERATOR).await?;
        let daemon = self.sites.sync(primary, old).await?;
        self.grow(primary).await?;
        self.expect_standby(old).await?;
        Ok(daemon)
    }

    /// Adds a machine, which shows that the primary's operator works.
    async fn grow(&self, primary: Site<'_>) -> Result<()> {
        let size = self.workers.get() + 1;
        self.workers.set(size);
        primary.plane.api().patch(&path(&pool(WORKERS))?, &json!({"spec": {"size": size}})).await?;
        self.machines.await_applied(primary, WORKERS, size).await?;
        let count = self.machines.count()?;
        ensure!(count == OTHER_POOLS + size, "there are {count} machines");
        Ok(())
    }

    /// Checks that the operator's Deployment is visible and has no pod, and that no earlier pod's token works.
    async fn expect_standby(&self, site: Site<'_>) -> Result<()> {
        let deployment = site.plane.api().need(&path(&workload("Deployment", NAMESPACE, OPERATOR))?).await?;
        ensure!(deployment["spec"]["replicas"] == 1, "the Deployment was scaled");
        await_pod_block(site, NAMESPACE).await?;
        self.kubelet(site).tokens.await_void(OPERATOR).await?;
        ensure!(!has_operator_pod(site).await?, "the operator has a pod on site {}", site.name);
        self.kubelet(site).await_stopped(AGENT).await?;
        self.kubelet(site).ensure_stopped(OPERATOR)
    }

    /// Checks that the operator starts soon after a promotion, and only when all Pools are live.
    async fn expect_promotion(&self, site: Site<'_>, before: Revision) -> Result<()> {
        await_true("the operator has a pod", START_LIMIT, || has_operator_pod(site)).await?;
        self.machines.await_applied(site, WORKERS, self.workers.get()).await?;
        self.kubelet(site).await_ready(AGENT).await?;
        let events = history(&site.etcd.client(), before + 1).await?;
        let pod_prefix = format!("/registry/pods/{NAMESPACE}/{OPERATOR}-");
        let is_put_below =
            |event: &Event, prefix: &str| matches!(event, Event::Put(_)) && event.key().starts_with(prefix.as_bytes());
        let start = events.iter().position(|event| is_put_below(event, &pod_prefix)).context("no Pod was written")?;
        let live =
            events[..start].iter().filter(|event| is_put_below(event, "/registry/dr.example.com/pools/")).count();
        ensure!(live > OTHER_POOLS, "the operator's pod was created when only {live} Pools were live");
        Ok(())
    }

    fn kubelet(&self, site: Site<'_>) -> &Kubelet<'_> {
        &self.kubelets[usize::from(site.name == self.sites.b.name)]
    }
}

fn pool(name: &str) -> Value {
    custom("Pool", NAMESPACE, name, &[])
}

async fn has_operator_pod(site: Site<'_>) -> Result<bool> {
    let pods = format!("/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app%3D{OPERATOR}");
    Ok(site.plane.api().need(&pods).await?["items"] != json!([]))
}

/// Brings the standby's ReplicaSet controller to its longest back-off, as on a standby that has run for an hour. Each
/// change of the ReplicaSet makes it try again, and each refusal doubles its delay.
async fn exhaust_retries(primary: Site<'_>, standby: Site<'_>) -> Result<()> {
    let collection = format!("/apis/apps/v1/namespaces/{NAMESPACE}/replicasets");
    let list = primary.plane.api().need(&collection).await?;
    let name = list["items"][0]["metadata"]["name"].as_str().context("there is no ReplicaSet")?;
    let replica_set = format!("{collection}/{name}");
    for round in (0..REFUSALS).map(|round| round.to_string()) {
        primary.plane.api().patch(&replica_set, &json!({"metadata": {"annotations": {"round": round}}})).await?;
        await_true("the standby has the changed ReplicaSet", WAIT_TIMEOUT, || async {
            Ok(standby.plane.api().need(&replica_set).await?["metadata"]["annotations"]["round"] == round)
        })
        .await?;
    }
    Ok(())
}
