//! Runs switchover, rejoin, failover and undo in the chart's console pod, with its permissions and configuration.
//! One node of the first standby is dead.

use std::net::Ipv4Addr;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::{ROLE_PRIMARY, ROLE_STANDBY};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::sites::{ENCRYPTION_FILE, ETCD_PORT, Sites, TOKEN_SECRET, secret};
use etcd_sync_harness::soak;
use serde_json::json;

use crate::bare::NodeCommands;
use crate::helm::Helm;
use crate::live::{CHECK, LiveCluster};
use crate::release::output_text;
use crate::{dead_node, runbook};

const ZONE: &str = "example.test";
const NAME: &str = "global.example.test";
/// The domain's addresses for the initial primary and standby.
const ADDRESSES: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2)];

/// Two sites with their installations and a DNS server.
struct Scenario {
    sites: Sites,
    helm: Helm,
    bind: Bind,
    key: Key,
    /// The installations on the current primary and standby.
    live: [Option<LiveCluster>; 2],
    addresses: [Ipv4Addr; 2],
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_pod_runs_switchover_rejoin_failover_and_undo() -> Result<()> {
    let key = Key::new("switch-key")?;
    let records = "global 1 IN A 10.0.0.1\n".to_owned();
    let zone = Zone::Primary { name: ZONE.into(), records, update: Some(key.name.clone()) };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let sites = Sites::start().await?;
    let mut scenario = Scenario { sites, helm: Helm::new()?, bind, key, live: [None, None], addresses: ADDRESSES };
    let outcome = scenario.run().await;
    scenario.sites.pair.explain(None, outcome)
}

impl Scenario {
    async fn run(&mut self) -> Result<()> {
        for (live, (plane, site)) in self
            .live
            .iter_mut()
            .zip([(&self.sites.pair.primary, &self.sites.primary), (&self.sites.pair.standby, &self.sites.standby)])
        {
            *live = Some(LiveCluster::start(plane, site, &self.bind).await?);
        }
        self.sites.pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;
        dead_node::add(self.sites.pair.standby.api()).await?;
        self.install().await.context("install")?;
        dead_node::strand_pods_of_release(self.sites.pair.standby.api()).await?;
        let change = json!({"podAnnotations": {"example.test/upgraded": "yes"}});
        self.standby()?.helm(&self.helm, "upgrade", &change, &["--reuse-values", "--wait"]).await.context("upgrade")?;
        self.standby()?.await_consistent().await?;
        self.install_on_the_primary().await.context("install on the primary")?;
        let bare = NodeCommands::start(&self.sites).await?;
        bare.check_config_without_console(self.sites.pair.standby.api()).await?;
        bare.check_config_and_commands().await.context("without a pod")?;
        self.failover_refuses_live_primary().await.context("etcd unreachable")?;
        runbook::prepare_node(&self.sites).await.context("prepare a node")?;
        self.switchover().await.context("switchover")?;
        // The chart on the old primary starts replicating without a reinstallation.
        self.rejoin().await.context("rejoin")?;
        self.standby()?.await_consistent().await?;
        let bare = NodeCommands::start(&self.sites).await?;
        bare.config().await.context("without a pod there")?;
        self.failover(&bare).await.context("failover")?;
        self.undo().await.context("undo")?;
        if soak::is_enabled() {
            self.switchover().await.context("switch back")?;
            self.rejoin().await.context("the last rejoin")?;
            self.standby()?.await_consistent().await?;
        }
        let output = runbook::fail_over_in_console(&self.sites).await?;
        ensure!(role(&self.sites, &self.sites.pair.link.standby).await? == ROLE_PRIMARY, "{output}");
        ensure!(self.bind.lookup(NAME).await == [self.addresses[1]], "{output}");
        Ok(())
    }

    fn standby(&self) -> Result<&LiveCluster> {
        self.live[1].as_ref().context("it runs")
    }

    /// Installs on the standby, with the values of the platform's form.
    async fn install(&self) -> Result<()> {
        secret(&self.sites.pair, "console-files", &[("tsig.key", self.key.text().into_bytes())]).await?;
        let values = json!({
            "active_cluster_vip": self.sites.primary.vip.address(),
            "active_cluster_token_secret_ref": TOKEN_SECRET,
            "encryption": {"hostFile": ENCRYPTION_FILE},
            "console": {
                "secret": "console-files",
                "flags": {
                    "domain": NAME, "dns-zone": ZONE, "dns-server": self.bind.address(), "dns-resolver": [self.bind.address()],
                    "dns-from": [self.addresses[0]], "dns-address": [self.addresses[1]], "dns-ttl": "1s",
                    "dns-tsig-key-file": "/etc/etcd-sync-console/tsig.key",
                    // The default is 30 seconds.
                    "silent-for": "2s",
                },
            },
        });
        self.standby()?.install(&self.helm, &values, &["--wait"]).await
    }

    fn swap_roles(&mut self) {
        self.sites.swap_roles();
        self.live.swap(0, 1);
        self.addresses.swap(0, 1);
    }

    /// Installs the chart on the primary, and checks that it reports waiting for a role change.
    async fn install_on_the_primary(&mut self) -> Result<()> {
        self.swap_roles();
        self.sites.prepare().await?;
        self.install().await?;
        let live = self.standby()?;
        let text = live.run_script("kubectl logs -n cpaas-system -l app=etcd-sync").await?;
        ensure!(text.contains("this cluster serves users") && !text.contains("paused"), "{text}");
        let text = output_text(&live.shell(CHECK).await?);
        ensure!(text.contains("use the monitor of the other cluster"), "{text}");
        self.swap_roles();
        Ok(())
    }

    /// A failover must be refused if the primary's etcd is unreachable but its API server still answers.
    async fn failover_refuses_live_primary(&mut self) -> Result<()> {
        self.sites.primary.vip.close(ETCD_PORT).await;
        let run = self.standby()?.shell("kubectl etcd-sync failover --yes").await?;
        let text = output_text(&run);
        ensure!(
            run.status.code() == Some(1)
                && text.contains("the primary is up: its API server")
                && text.contains("is ready"),
            "{}: {text}",
            run.status
        );
        ensure!(role(&self.sites, &self.sites.pair.link.standby).await? == ROLE_STANDBY, "{text}");
        let Sites { primary, pair, .. } = &mut self.sites;
        primary.open_etcd(&pair.link.primary).await?;
        self.standby()?.await_consistent().await
    }

    /// Switches a healthy pair, and stops the primary's API server once the primary is demoted.
    async fn switchover(&mut self) -> Result<()> {
        let pair = &self.sites.pair;
        let stops = async {
            await_until("the primary is marked", WAIT_TIMEOUT * 2, || async {
                let role = role(&self.sites, &pair.link.primary).await?;
                Ok((!role.starts_with(b"demoted:")).then(|| "it is not".to_owned()))
            })
            .await?;
            pair.primary.kill_controllers()?;
            pair.primary.kill_apiserver()
        };
        let run = async {
            ensure_output_contains(
                &self.standby()?.shell("kubectl etcd-sync switchover --yes --accept=revisions").await?,
                "The switchover is complete",
            )
        };
        let (text, ()) = tokio::try_join!(run, stops)?;
        ensure!(self.bind.lookup(NAME).await == [self.addresses[1]], "{text}");
        ensure!(text.contains("1 pod restarted and ready"), "{text}");
        ensure!(role(&self.sites, &pair.link.standby).await? == ROLE_PRIMARY, "{text}");
        Ok(())
    }

    /// Rejoins from the new primary's console, with an unchanged configuration.
    async fn rejoin(&mut self) -> Result<()> {
        let run = self.standby()?.shell("kubectl etcd-sync rejoin --yes").await?;
        ensure_output_contains(&run, "The rejoin is complete")?;
        self.swap_roles();
        let pair = &self.sites.pair;
        ensure!(role(&self.sites, &pair.link.standby).await? == ROLE_STANDBY);
        pair.standby.start_apiserver().await?;
        pair.standby.start_controllers()
    }

    /// Kills the primary, kills the failover command during the promotion, and resumes it.
    async fn failover(&mut self, bare: &NodeCommands) -> Result<()> {
        let pair = &self.sites.pair;
        pair.primary.kill_controllers()?;
        pair.primary.kill_apiserver()?;
        pair.link.primary.kill_all()?;
        // Stop the standby's API server, to check that the node's files work while the console pod is unreachable. Stop
        // the controllers too: they exit if they lose the API server during startup, and no kubelet restarts them here.
        pair.standby.kill_controllers()?;
        pair.standby.kill_apiserver()?;
        bare.ensure_plan_has_step(&["failover", "--accept=api-servers"], "dns-switch").await?;
        pair.standby.start_apiserver().await?;
        pair.standby.start_controllers()?;
        let live = self.standby()?;
        let killed = async {
            await_until("the promotion begins", WAIT_TIMEOUT * 2, || async {
                let role = role(&self.sites, &pair.link.standby).await?;
                Ok((role != ROLE_PRIMARY).then(|| "not yet".to_owned()))
            })
            .await?;
            live.kwok.kill_commands()
        };
        let line = "kubectl etcd-sync failover --yes";
        let (run, killed) = tokio::join!(live.shell(line), killed);
        let text = output_text(&run?);
        killed.with_context(|| text.clone())?;
        ensure!(!text.contains("The failover is complete"), "it was not killed: {text}");
        let text = ensure_output_contains(&live.shell(line).await?, "The failover is complete")?;
        ensure!(self.bind.lookup(NAME).await == [self.addresses[1]], "{text}");
        // The journal must name the kubectl user, not the pod.
        let journal = live.run_script("kubectl etcd-sync journal").await?;
        let user = live.run_script("kubectl auth whoami -o jsonpath='{.status.userInfo.username}'").await?;
        ensure!(!user.is_empty() && journal.contains(&user), "{user} is not in {journal}");
        Ok(())
    }

    /// Restarts the old primary, and undoes the failover.
    async fn undo(&mut self) -> Result<()> {
        let pair = &self.sites.pair;
        pair.link.primary.restart_all().await?;
        pair.primary.start_apiserver().await?;
        pair.primary.start_controllers()?;
        ensure_output_contains(
            &self.standby()?.shell("kubectl etcd-sync undo --yes").await?,
            "This cluster is the standby again",
        )?;
        ensure!(self.bind.lookup(NAME).await == [self.addresses[0]]);
        self.standby()?.await_consistent().await
    }
}

async fn role(sites: &Sites, etcd: &Cluster) -> Result<Vec<u8>> {
    let role = etcd.get(&sites.pair.link.keys.role).await?;
    Ok(role.map(|role| role.value.to_vec()).unwrap_or_default())
}

/// Detects success by the output, because kwok does not pass on exit codes.
fn ensure_output_contains(run: &Output, words: &str) -> Result<String> {
    let text = output_text(run);
    ensure!(text.contains(words), "{}: {text}", run.status);
    Ok(text)
}
