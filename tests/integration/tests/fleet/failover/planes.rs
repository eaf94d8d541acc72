//! Agents follow their parent through switchovers and failovers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{Registered, Site};
use etcd_sync_harness::kube::{PlaneOptions, path};
use etcd_sync_harness::soak;
use rcgen::KeyPair;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::address::MovingAddress;
use super::applications::Applications;
use super::children::{Children, heartbeat};
use super::parent::{Parent, command, install, installation, synchronize};
use crate::gate;

const RECONNECTION_MAX: Duration = Duration::from_secs(60);

/// Whether the two API servers sign tokens with the same key.
#[derive(Clone, Copy, Debug, PartialEq)]
enum SigningKey {
    Shared,
    Separate,
}

struct Fleet {
    children: Children,
    synchronizer: Daemon,
    primary: Parent,
    standby: Parent,
    /// The address that the agents use.
    address: MovingAddress,
    key: SigningKey,
    clusters: Vec<Registered>,
    applications: Applications,
    folder: TempDir,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_reconnect_to_new_primary_after_parent_switchover_and_failover() -> Result<()> {
    let mut fleet = Fleet::start().await?;
    let outcome = fleet.run().await;
    outcome.with_context(|| [fleet.primary.hub.tail(), fleet.standby.hub.tail(), fleet.synchronizer.tail()].concat())
}

impl Fleet {
    async fn start() -> Result<Fleet> {
        let (primary, standby, child) = tokio::try_join!(
            install("site a"),
            install("site b"),
            Site::start("child", PlaneOptions { controllers: false, ..PlaneOptions::default() }),
        )?;
        let address = MovingAddress::start(&primary).await?;
        let installed = (installation(&primary).await?, installation(&standby).await?);
        let synchronizer = synchronize(&primary, &standby).await?;
        let children = Children::start(child, &address.url, &primary, &standby).await?;
        let peer = format!("--peer-cluster-id={}", children.site.cluster_id(&children.peer).await?);
        let primary = Parent::start(primary, installed.0, &[]).await?;
        let standby = Parent::start(standby, installed.1, &[&peer]).await?;
        let clusters = children.await_connected(&primary).await.with_context(|| primary.hub.tail())?;
        let applications = Applications::deploy(&primary, &children.site, &clusters[1]).await?;
        let folder = tempfile::tempdir()?;
        Ok(Fleet {
            children,
            synchronizer,
            primary,
            standby,
            address,
            key: SigningKey::Shared,
            clusters,
            applications,
            folder,
        })
    }

    async fn run(&mut self) -> Result<()> {
        let one_ca = self.primary.site.await_ready(&self.children.site, &self.children.one_ca).await?;
        let peer = self.standby.site.await_ready(&self.children.site, &self.children.peer).await?;
        // Create the default ServiceAccount without labels, as a controller manager would.
        let metadata = json!({"namespace": peer.namespace, "name": "default"});
        self.standby
            .site
            .create_missing(&[json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})])
            .await?;
        self.only_registrations_are_synchronized().await?;
        self.hub_writes_only_for_its_peer(&self.standby, 0).await.context("on the standby")?;

        let mark = self.children.one_ca.process.mark();
        self.switchover().await.context("switchover with a shared key")?;
        self.children.one_ca.process.wait_line_from(mark, "TLS error", WAIT_TIMEOUT).await?;
        ensure!(self.primary.site.api().get(&heartbeat(&one_ca)).await?.is_none(), "an agent trusted an unknown CA");
        self.a_gate_stops_a_running_hub().await.context("with a gate")?;
        self.children.one_ca.stop().await?;

        self.rejoin(SigningKey::Separate).await?;
        for path in [&peer.path, &format!("/api/v1/namespaces/{}", peer.namespace)] {
            ensure!(self.standby.site.api().get(path).await?.is_none(), "{path} was synchronized");
        }
        self.failover().await.context("failover with separate keys")?;
        let writes = self.standby.hub_writes()?.len();
        self.rejoin(SigningKey::Separate).await?;
        self.hub_writes_only_for_its_peer(&self.standby, writes).await.context("after the rejoin")?;

        if soak::is_enabled() {
            self.switchover().await.context("switchover with separate keys")?;
            self.rejoin(SigningKey::Shared).await?;
            self.failover().await.context("failover with a shared key")?;
            self.rejoin(SigningKey::Shared).await?;
        }
        self.children.await_connected(&self.primary).await.map(drop)
    }

    async fn only_registrations_are_synchronized(&self) -> Result<()> {
        let consistent =
            await_until("the standby has all registrations, and nothing else differs", WAIT_TIMEOUT, || async {
                for cluster in &self.clusters {
                    ensure!(self.standby.site.api().need(&cluster.path).await?["status"].is_object(), "no status yet");
                }
                let output = command(&self.primary.site, &self.standby.site, &["check", "-o", "json"]).await?;
                let report: Value = serde_json::from_str(&output.stdout)?;
                Ok((report["missed"] != 0 || report["surplus"] != 0).then_some(output.stdout))
            });
        consistent.await?;
        self.primary.ensure_installation_is_unchanged().await?;
        self.standby.ensure_installation_is_unchanged().await
    }

    /// Checks that the hub marks only its peer cluster as Unknown when heartbeats stop, although other clusters are
    /// overdue too.
    async fn hub_writes_only_for_its_peer(&self, parent: &Parent, earlier_writes: usize) -> Result<()> {
        let Children { site, peer: agent, .. } = &self.children;
        let peer = parent.site.await_ready(site, agent).await?;
        let (api, lease) = (parent.site.api(), heartbeat(&peer));
        let last = api.get(&lease).await?;
        await_true("the peer has the newest heartbeat", WAIT_TIMEOUT, || async { Ok(api.get(&lease).await? != last) })
            .await?;
        agent.process.pause()?;
        await_silent(parent, &peer).await?;
        agent.process.resume()?;
        parent.site.await_ready(site, agent).await?;
        let writes = parent.hub_writes()?.split_off(earlier_writes);
        ensure!(!writes.is_empty(), "the audit log lacks the hub's writes");
        for write in writes {
            let is_local =
                write.namespace == peer.namespace || write.name == peer.namespace || write.name.contains(&peer.id);
            ensure!(is_local, "the hub wrote a synchronized object: {write:?}");
        }
        Ok(())
    }

    async fn a_gate_stops_a_running_hub(&self) -> Result<()> {
        let (agent, cluster, mark) = (&self.children.agents[0], &self.clusters[0], self.primary.hub.process.mark());
        let gate = path(&self.primary.site.api().create(&gate()).await?)?;
        self.primary.hub.process.wait_line_from(mark, "only cluster-local", WAIT_TIMEOUT).await?;
        // Existing tunnels still work.
        self.children.await_connected(&self.primary).await?;
        agent.process.pause()?;
        self.hub_writes_only_for_its_peer(&self.primary, self.primary.hub_writes()?.len()).await?;

        self.primary.site.api().delete(&gate).await?;
        await_silent(&self.primary, cluster).await?;
        agent.process.resume()
    }

    async fn switchover(&mut self) -> Result<()> {
        let stop_request_file = self.folder.path().join("stop");
        let stop = format!(
            "--stop-writers-command=touch {0}; while [ -e {0} ]; do sleep 0.1; done",
            stop_request_file.display()
        );
        let operator = async {
            await_true("the writers are asked to stop", WAIT_TIMEOUT, || async { Ok(stop_request_file.exists()) })
                .await?;
            self.primary.kill()?;
            Ok(std::fs::remove_file(&stop_request_file)?)
        };
        let args = ["switchover", &stop, "--accept=revisions"];
        tokio::try_join!(self.switch(&args), operator)?;
        self.move_address().await
    }

    async fn failover(&mut self) -> Result<()> {
        self.primary.etcd().kill_all()?;
        self.switch(&["failover", "--accept-unchecked"]).await?;
        // The failed primary comes back with its old role, so the agents must switch sites although their connections
        // still work.
        self.primary.etcd().restart_all().await?;
        self.children.await_connected(&self.primary).await?;
        self.move_address().await?;
        self.standby.kill()
    }

    async fn rejoin(&mut self, key: SigningKey) -> Result<()> {
        let backup = tempfile::tempdir()?;
        self.switch(&["rejoin", &format!("--backup={}/saved.jsonl", backup.path().display())]).await?;
        self.synchronizer = synchronize(&self.primary.site, &self.standby.site).await?;
        self.key = key;
        let key = if key == SigningKey::Shared {
            self.primary.signing_key()?
        } else {
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?
        };
        self.standby.restart_as_standby(&key).await?;
        self.only_registrations_are_synchronized().await.context("after the rejoin")
    }

    async fn switch(&self, args: &[&str]) -> Result<()> {
        let journal = format!("--journal-folder={}", self.folder.path().display());
        command(&self.primary.site, &self.standby.site, &[args, &["--yes", &journal]].concat()).await.map(drop)
    }

    /// Sends the agents to the promoted cluster. They must keep their identities, and get new tokens.
    async fn move_address(&mut self) -> Result<()> {
        self.synchronizer.terminate(WAIT_TIMEOUT).await?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        let mut old_tokens = Vec::new();
        for agent in &self.children.agents {
            let token = self.children.token(agent).await?;
            ensure!(
                self.primary.accepts(&token).await? == (self.key == SigningKey::Shared),
                "an old token, {:?}",
                self.key
            );
            old_tokens.push(token);
        }
        self.address.move_to(&self.primary.site);
        let moved_at = Instant::now();
        ensure!(self.children.await_connected(&self.primary).await? == self.clusters, "the registrations have changed");
        ensure!(moved_at.elapsed() <= soak::time_limit(RECONNECTION_MAX), "the agents took {:?}", moved_at.elapsed());
        println!("all agents reached the new hub in {:?}", moved_at.elapsed());
        for (agent, old) in self.children.agents.iter().zip(&old_tokens) {
            let is_old =
                || async { Ok((self.children.token(agent).await? == *old).then(|| "it has the old one".to_owned())) };
            agent.await_until("the agent has a token of the new hub", is_old).await?;
        }
        self.applications.ensure_installed(&self.primary, &self.children.site).await
    }
}

async fn await_silent(parent: &Parent, cluster: &Registered) -> Result<()> {
    let is_ready = || async {
        let condition = &parent.site.api().need(&cluster.path).await?["status"]["conditions"][0];
        Ok((condition["status"] != "Unknown").then(|| condition.to_string()))
    };
    parent.hub.await_until("the hub reports the cluster as silent", is_ready).await
}
