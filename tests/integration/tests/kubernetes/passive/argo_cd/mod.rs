//! The real Argo CD deploys five applications to a third cluster, production, through every way to make a standby.
//!
//! Argo CD elects no leader. If it outlives its objects, it creates Applications for an ApplicationSet that waits. The
//! garbage collector deletes them, and their finalizer deletes the applications. That is a race, so the test also
//! checks its cause: no token of Argo CD's pods may get an empty list.

mod install;
mod programs;

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions};
use etcd_sync_harness::link::ACTING;
use serde_json::json;
use tokio::time::sleep;

use self::install::install;
use self::programs::Programs;
use super::cut_power;
use super::steps::{await_copies, await_pod_block, complete, rejoin, switch_over};
use crate::fixture::{Fixture, Site, Sites, step};
use crate::kubelet::Kubelet;

const NAMESPACE: &str = "argocd";
const APPLICATION_CONTROLLER: &str = "argocd-application-controller";
const SET_CONTROLLER: &str = "argocd-applicationset-controller";
const CONTROLLERS: [&str; 2] = [APPLICATION_CONTROLLER, SET_CONTROLLER];
/// The names of the Applications, and of their ConfigMaps in production.
const APPLICATIONS: [&str; 5] = ["cart", "catalog", "checkout", "payment", "search"];
const APPLICATION_LIST: &str = "/apis/argoproj.io/v1alpha1/namespaces/argocd/applications";
const SET_LIST: &str = "/apis/argoproj.io/v1alpha1/namespaces/argocd/applicationsets";
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time for the garbage collector and a finalizer to delete an application.
const OBSERVATION: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn argo_cd_deletes_no_application() -> Result<()> {
    let production_etcd = Cluster::start(ClusterOptions::default()).await?;
    let production_options = PlaneOptions { controllers: false, ..PlaneOptions::default() };
    let (fixture, production) = tokio::try_join!(
        Fixture::start(),
        ControlPlane::start("production cluster", &production_etcd, production_options),
    )?;
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, folder, .. } = sites;
    let programs = Programs::start(folder).await?;
    let kubelets = [
        Kubelet::register(a, folder, |name| programs.controller(name)).await?,
        Kubelet::register(b, folder, |name| programs.controller(name)).await?,
    ];
    let story = Story { fixture: &fixture, sites, production: &production, kubelets: &kubelets, edits: Cell::new(0) };
    let environment = async { tokio::try_join!(kubelets[0].run(), kubelets[1].run(), forbid_deletions(&production)) };
    let outcome = tokio::select! {
        outcome = Box::pin(story.run(&programs.repository)) => outcome,
        outcome = Box::pin(environment) => outcome.map(drop),
    };
    outcome.inspect_err(|_| eprintln!("{}{}", kubelets[0].tail(), kubelets[1].tail()))
}

struct Story<'a> {
    fixture: &'a Fixture,
    sites: Sites<'a>,
    production: &'a ControlPlane,
    kubelets: &'a [Kubelet<'a>; 2],
    /// Number of edits in production so far.
    edits: Cell<usize>,
}

impl Story<'_> {
    async fn run(&self, repository: &str) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        step("installation", self.install(a, repository)).await?;
        step("first sync with settings that let the copies act", self.start_warm_standby(a, b)).await?;
        tokio::select! {
            outcome = self.make_standbys() => outcome,
            outcome = self.forbid_empty_lists(a) => outcome,
            outcome = self.forbid_empty_lists(b) => outcome,
        }
    }

    async fn make_standbys(&self) -> Result<()> {
        let Sites { a, b, .. } = self.sites;
        let daemon = step("change to the default settings", self.make_passive(a, b)).await?;
        step("failover", self.fail_over(a, b)).await?;
        step("undo", self.undo(a, b)).await?;
        step("switchover", self.switch_over(a, b)).await?;
        drop(daemon);
        step("rejoin", self.rejoin(b, a)).await
    }

    async fn install(&self, primary: Site<'_>, repository: &str) -> Result<()> {
        install(primary.plane, self.production, repository).await?;
        self.await_applications().await
    }

    /// Runs a synchronizer until the standby's copy of Argo CD runs and has its objects.
    async fn start_warm_standby(&self, primary: Site<'_>, standby: Site<'_>) -> Result<()> {
        let daemon = self.with_settings(&ACTING).sync(primary, standby).await?;
        self.await_controllers(standby).await?;
        await_copies(primary, standby).await?;
        sleep(OBSERVATION).await;
        daemon.terminate(WAIT_TIMEOUT).await.map(drop)
    }

    async fn make_passive(&self, primary: Site<'_>, standby: Site<'_>) -> Result<Daemon> {
        let sites = self.with_settings(&["--run-namespace=none"]);
        let daemon = sites.sync(primary, standby).await?;
        self.expect_roles(primary, standby).await?;
        Ok(daemon)
    }

    async fn fail_over(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        await_copies(from, to).await?;
        cut_power(from)?;
        self.kubelet(from).kill_processes();
        complete(&self.sites, "failover", from, to, &["--accept-unchecked"]).await?;
        self.expect_correction(to).await
    }

    /// Undoes the failover while the promoted cluster's API server and Argo CD run.
    async fn undo(&self, primary: Site<'_>, promoted: Site<'_>) -> Result<()> {
        primary.etcd.restart_all().await?;
        self.sites.restart_control_plane(primary).await?;
        complete(&self.sites, "undo", primary, promoted, &[]).await?;
        self.expect_roles(primary, promoted).await?;
        await_copies(primary, promoted).await
    }

    async fn switch_over(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        switch_over(&self.sites, from, to).await?;
        self.expect_correction(to).await
    }

    /// Rejoins the old primary, whose Argo CD has outlived its API server.
    async fn rejoin(&self, primary: Site<'_>, old: Site<'_>) -> Result<()> {
        let survivors = CONTROLLERS.map(|controller| self.kubelet(old).count(controller));
        ensure!(survivors == [1, 1], "the old primary's Argo CD has not survived");
        rejoin(&self.sites, primary, old).await?;
        let _daemon = self.sites.sync(primary, old).await?;
        self.expect_roles(primary, old).await
    }

    /// Checks that Argo CD works on the primary, and has neither pods nor objects on the standby.
    async fn expect_roles(&self, primary: Site<'_>, standby: Site<'_>) -> Result<()> {
        sleep(OBSERVATION).await;
        await_pod_block(standby, NAMESPACE).await?;
        for controller in CONTROLLERS {
            self.kubelet(standby).await_stopped(controller).await?;
            self.kubelet(standby).tokens.await_void(controller).await?;
        }
        for collection in [APPLICATION_LIST, SET_LIST] {
            ensure!(standby.plane.api().get(collection).await?.is_none(), "site {} serves {collection}", standby.name);
        }
        self.expect_correction(primary).await?;
        ensure_no_deletion(self.production)
    }

    /// Edits an application in production, and waits until Argo CD has reverted that. Each call takes another one,
    /// because Argo CD backs off when it must correct the same application again.
    async fn expect_correction(&self, primary: Site<'_>) -> Result<()> {
        self.await_controllers(primary).await?;
        let name = APPLICATIONS[self.edits.replace(self.edits.get() + 1) % APPLICATIONS.len()];
        self.production.api().patch(&config_path(name), &json!({"data": {"mode": "edited"}})).await?;
        self.await_applications().await
    }

    async fn await_controllers(&self, site: Site<'_>) -> Result<()> {
        for controller in CONTROLLERS {
            self.kubelet(site).await_ready(controller).await?;
        }
        Ok(())
    }

    /// Waits until production has all applications, as they are in the repository.
    async fn await_applications(&self) -> Result<()> {
        for name in APPLICATIONS {
            await_true(&format!("production has the application {name}"), WAIT_TIMEOUT, || async {
                Ok(self.production.api().need(&config_path(name)).await?["data"]["mode"] == "plain")
            })
            .await?;
        }
        Ok(())
    }

    async fn forbid_empty_lists(&self, site: Site<'_>) -> Result<()> {
        let tokens = &self.kubelet(site).tokens;
        tokio::try_join!(
            tokens.forbid_empty_list(APPLICATION_CONTROLLER, APPLICATION_LIST),
            tokens.forbid_empty_list(SET_CONTROLLER, SET_LIST),
        )
        .map(drop)
    }

    fn with_settings<'a>(&'a self, settings: &'a [&'a str]) -> Sites<'a> {
        Sites { settings, ..self.fixture.sites() }
    }

    fn kubelet(&self, site: Site<'_>) -> &Kubelet<'_> {
        &self.kubelets[usize::from(site.name == self.sites.b.name)]
    }
}

fn config_path(application: &str) -> String {
    format!("/api/v1/namespaces/default/configmaps/{application}")
}

/// Runs until an application is deleted in production.
async fn forbid_deletions(production: &ControlPlane) -> Result<()> {
    loop {
        ensure_no_deletion(production)?;
        sleep(CHECK_INTERVAL).await;
    }
}

fn ensure_no_deletion(production: &ControlPlane) -> Result<()> {
    for event in production.audit()? {
        if event.resource == "configmaps" && event.verb.starts_with("delete") {
            bail!("{} deleted the application {} in production", event.agent, event.name);
        }
    }
    Ok(())
}
