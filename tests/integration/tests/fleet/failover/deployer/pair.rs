//! A pair whose clusters each run a hub and an agent.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_fleet_core::names::{AGENT_LEASE, HUB_LEASE};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, HUB_USER, NAMESPACE, Program, Registered, Site};
use etcd_sync_harness::kube::{AuditEvent, objects, path};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::super::address::MovingAddress;
use super::super::parent::{command, etcd, install, synchronize};
use super::application::{WORK, await_object};

const GATE: &str = "/api/v1/namespaces/kube-public/configmaps/etcd-sync";

/// The program that deploys to a cluster.
#[derive(Clone, Copy, Debug)]
pub enum Mode {
    /// The hub deploys. It uses no tunnel, so every hub can reach the cluster.
    Push,
    Pull,
}

/// One cluster of the pair.
pub struct Member {
    pub hub: Program,
    pub agent: Program,
    pub site: Site,
    pub cluster: Registered,
}

pub struct Pair {
    synchronizer: Daemon,
    pub primary: Member,
    pub standby: Member,
    address: MovingAddress,
    /// The number of the hub's writes to the standby before that cluster got its role.
    earlier_hub_writes: usize,
    folder: TempDir,
}

impl Pair {
    /// Starts both clusters, and registers them with the primary.
    pub async fn start(mode: Mode) -> Result<Pair> {
        let (primary, standby) = tokio::try_join!(install("site a"), install("site b"))?;
        primary.api().create(&objects::namespace(WORK)).await?;
        let address = MovingAddress::start(&primary).await?;
        let synchronizer = synchronize(&primary, &standby).await?;
        standby.api().need(GATE).await?;

        let folder = tempfile::tempdir()?;
        let authority = |site: &Site| fs::read_to_string(site.plane.authority_file());
        fs::write(folder.path().join("ca.crt"), authority(&primary)? + &authority(&standby)?)?;
        let start = async |site: &Site| {
            let hub = site.hub(&["--feature-gates=SocketConnection=true,Deployer=true", &helm_flag()?]).await?;
            let agent = start_agent(site, &address, &folder, mode).await?;
            let cluster = primary.await_ready(site, &agent).await?;
            anyhow::Ok((hub, agent, cluster))
        };
        let (first, second) = tokio::try_join!(start(&primary), start(&standby))?;
        let member = |site, (hub, agent, cluster)| Member { hub, agent, site, cluster };
        let primary = member(primary, first);
        let standby = member(standby, second);
        Ok(Pair { synchronizer, primary, standby, address, earlier_hub_writes: 0, folder })
    }

    /// The current primary.
    pub fn parent(&self) -> &Site {
        &self.primary.site
    }

    /// Starts an agent that follows the primary.
    pub async fn start_agent(&self, site: &Site, mode: Mode) -> Result<Program> {
        start_agent(site, &self.address, &self.folder, mode).await
    }

    /// Waits until the standby has every earlier write.
    pub async fn await_replicated(&self) -> Result<()> {
        let name = format!("marker-{}", etcd(self.parent()).revision().await?);
        let marker = self.parent().api().create(&objects::config_map(WORK, &name, &[])).await?;
        await_object(&self.standby.site, &path(&marker)?, Value::is_object).await
    }

    /// Stops the synchronizer, so that a failover loses every later write.
    pub async fn interrupt_replication(&self) -> Result<()> {
        self.await_replicated().await?;
        self.synchronizer.terminate(WAIT_TIMEOUT).await.map(drop)
    }

    /// Kills the primary's whole site, and promotes the standby.
    pub async fn failover(&mut self) -> Result<()> {
        self.ensure_standby_hub_wrote_nothing()?;
        self.primary.kill()?;
        etcd(self.parent()).kill_all()?;
        self.switch(&["failover", "--accept-unchecked"]).await?;
        self.swap_roles();
        Ok(())
    }

    pub async fn switchover(&mut self) -> Result<()> {
        self.ensure_standby_hub_wrote_nothing()?;
        self.primary.kill()?;
        self.switch(&["switchover", "--stop-writers-command=true", "--accept=revisions"]).await?;
        self.synchronizer.terminate(WAIT_TIMEOUT).await?;
        self.swap_roles();
        Ok(())
    }

    /// Makes the old primary the standby, and starts its programs. Only its etcd must be running.
    pub async fn rejoin(&mut self) -> Result<()> {
        let backup = tempfile::tempdir()?;
        self.switch(&["rejoin", &format!("--backup={}/saved.jsonl", backup.path().display())]).await?;
        self.synchronizer = synchronize(&self.primary.site, &self.standby.site).await?;
        self.earlier_hub_writes = self.standby.hub_writes()?.len();
        self.standby.start_with_hub().await?;
        self.standby.start_agent().await
    }

    /// Returns to the old primary, which must be running. The promoted cluster's programs run all the time.
    pub async fn undo(&mut self) -> Result<()> {
        self.swap_roles();
        command(&self.primary.site, &self.standby.site, &["undo", "--yes"]).await.context("undo")?;
        self.synchronizer = synchronize(&self.primary.site, &self.standby.site).await?;
        self.await_replicated().await?;
        self.earlier_hub_writes = self.standby.hub_writes()?.len();
        Ok(())
    }

    pub fn ensure_standby_hub_wrote_nothing(&self) -> Result<()> {
        let writes = self.standby.hub_writes()?.split_off(self.earlier_hub_writes);
        ensure!(writes.is_empty(), "the standby's hub wrote: {writes:#?}");
        ensure!(!self.primary.hub_writes()?.is_empty(), "the audit log lacks the writes of the primary's hub");
        Ok(())
    }

    pub fn tail(&self) -> String {
        let programs = [&self.primary.hub, &self.primary.agent, &self.standby.hub, &self.standby.agent];
        programs.map(Program::tail).concat() + &self.synchronizer.tail()
    }

    async fn switch(&self, args: &[&str]) -> Result<()> {
        let journal = format!("--journal-folder={}", self.folder.path().display());
        let all = [args, &["--yes", &journal]].concat();
        command(&self.primary.site, &self.standby.site, &all).await.map(drop).with_context(|| args[0].to_owned())
    }

    fn swap_roles(&mut self) {
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.address.move_to(&self.primary.site);
    }
}

impl Member {
    /// Kills everything but etcd.
    pub fn kill(&self) -> Result<()> {
        self.site.plane.kill_apiserver()?;
        self.hub.kill()?;
        self.agent.kill()
    }

    /// Starts the API server and the hub again.
    pub async fn start_with_hub(&mut self) -> Result<()> {
        self.site.plane.start_apiserver().await?;
        self.release_lease(HUB_LEASE).await?;
        self.hub.restart().await?;
        self.site.route(&self.hub).await
    }

    pub async fn start_agent(&mut self) -> Result<()> {
        self.release_lease(AGENT_LEASE).await?;
        self.agent.restart().await
    }

    /// Frees the Lease of a killed program, so that the next process leads at once.
    async fn release_lease(&self, name: &str) -> Result<()> {
        let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{name}");
        self.site.api().patch(&lease, &json!({"spec": {"holderIdentity": null}})).await.map(drop)
    }

    /// The hub's attempts to write, except those to Leases and Events, which are never synchronized.
    fn hub_writes(&self) -> Result<Vec<AuditEvent>> {
        let is_write = |event: &AuditEvent| event.user == HUB_USER && !event.resource.ends_with("reviews");
        Ok(self.site.plane.audit()?.into_iter().filter(is_write).collect())
    }
}

async fn start_agent(site: &Site, address: &MovingAddress, folder: &TempDir, mode: Mode) -> Result<Program> {
    site.install_agent(NAMESPACE, &address.url, BOOTSTRAP_TOKEN).await?;
    let authorities = format!("--cluster-reg-ca-file={}", folder.path().join("ca.crt").display());
    let mode = format!("--cluster-sync-mode={mode:?}");
    let gates = "--feature-gates=AppPusher=true,SocketConnection=false";
    site.start_agent(NAMESPACE, &[&authorities, &mode, gates, "--cluster-heartbeat-frequency=2s", &helm_flag()?]).await
}

fn helm_flag() -> Result<String> {
    Ok(format!("--helm-path={}", tools::helm(HelmVersion::V4_3)?.display()))
}
