//! The evidence of every observer counts, for every command and hook that creates a primary.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::firewall::Firewall;
use etcd_sync_harness::ports;
use etcd_sync_harness::virtual_ip::VirtualIp;
use etcd_sync_pair::Side;
use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::time::sleep;

use super::{FAILOVER, KEY, Sites};
use crate::waiting::{put, volume};

/// The commands must see no answer for this long. The restart of the primary is much shorter.
const SILENT_FOR: u64 = 20;
const RESTART: Duration = Duration::from_secs(5);

/// A pair whose standby has a waiting volume, so that the uninstall hook would promote it.
async fn start_sites(primary: ClusterOptions, standby: ClusterOptions) -> Result<Sites> {
    let sites = Sites::start(primary, standby).await?;
    put(&sites.link.primary, volume("data", "disk-1", None)).await?;
    Ok(sites)
}

/// Runs every command that promotes without the primary. `moment` is the target of the rewind.
async fn try_to_promote(sites: &Sites, moment: i64, silent_for: u64) -> Result<Vec<Output>> {
    let silent_for = format!("--silent-for={silent_for}s");
    let to = format!("--to=revision:{moment}");
    let commands = [&FAILOVER[..], &[&FAILOVER[..], &[&to]].concat(), &["before-uninstall"]].map(<[_]>::to_vec);
    try_join_all(commands.iter().map(async |command| sites.run(&[&command[..], &[&silent_for]].concat()).await)).await
}

async fn ensure_refused(sites: &Sites, outputs: &[Output], reason: &str) -> Result<()> {
    for output in outputs {
        ensure!(output.code == Some(1) && output.contains_text(reason), "{output:?}");
    }
    ensure!(sites.role(&sites.link.standby).await? == "standby", "{outputs:#?}");
    Ok(())
}

/// A pair whose programs all reach the primary at one address, behind a firewall.
struct ObservedPair {
    sites: Sites,
    address: VirtualIp,
    port: u16,
    synchronizer: Daemon,
    /// A revision that the standby has.
    moment: i64,
}

impl ObservedPair {
    async fn start(standby: ClusterOptions) -> Result<ObservedPair> {
        let mut sites = start_sites(ClusterOptions::default(), standby).await?;
        let mut address = VirtualIp::new();
        let port = ports::free(1)?[0];
        address.open(port, sites.link.primary.endpoint(0).replace("http://", "").parse()?).await?;
        sites.reach_at(Side::Primary, &format!("http://{}:{port}", address.address()));
        let synchronizer = sites.synchronize().await?;
        let moment = sites.link.primary.put(KEY, "copied").await?;
        sites.await_value("copied").await?;
        Ok(ObservedPair { sites, address, port, synchronizer, moment })
    }

    async fn filter(&mut self, firewall: Firewall) -> Result<()> {
        self.address.close(self.port).await;
        self.address.firewall = firewall;
        self.address.open(self.port, self.sites.link.primary.endpoint(0).replace("http://", "").parse()?).await
    }

    /// Cuts off the synchronizer alone, for longer than the commands wait. The primary gets one more write.
    async fn cut_off_synchronizer(&mut self) -> Result<()> {
        self.filter(Firewall::Blocks(vec![self.synchronizer.id()])).await?;
        let link = &self.sites.link;
        link.primary.put(KEY, "not copied").await?;
        await_true("the leader records a silence", WAIT_TIMEOUT, || async {
            Ok(link.standby.get(&link.keys.primary_silence).await?.is_some())
        })
        .await?;
        // The first record is written after ten seconds.
        sleep(Duration::from_secs(SILENT_FOR - 8)).await;
        Ok(())
    }

    async fn ensure_restart_is_no_outage(&self) -> Result<()> {
        let primary = &self.sites.link.primary;
        primary.kill_all()?;
        let restart = async {
            sleep(RESTART).await;
            primary.restart_all().await
        };
        let (outputs, ()) = tokio::try_join!(try_to_promote(&self.sites, self.moment, SILENT_FOR), restart)?;
        ensure_refused(&self.sites, &outputs, "the primary is up").await
    }

    async fn ensure_lost_write_is_known(&self) -> Result<()> {
        self.sites.link.primary.kill_all()?;
        let output = self.sites.run(&[&FAILOVER[..], &["--dry-run"]].concat()).await?;
        ensure!(output.contains_text("The primary was 1 revision ahead"), "{output:?}");
        Ok(())
    }
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn contact_of_the_monitor_ends_the_silence() -> Result<()> {
    let mut pair = ObservedPair::start(ClusterOptions::default()).await?;
    let monitor = Daemon::start_monitor("127.0.0.1", &pair.sites.flags, &[])?;
    pair.cut_off_synchronizer().await?;
    pair.ensure_restart_is_no_outage().await?;

    pair.filter(Firewall::AllowsOnly(vec![monitor.id()])).await?;
    let outputs = try_to_promote(&pair.sites, pair.moment, 120).await?;
    ensure_refused(&pair.sites, &outputs, "the monitor still reaches it").await?;
    pair.ensure_lost_write_is_known().await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn monitor_that_may_write_only_its_result_ends_the_silence() -> Result<()> {
    let mut pair = ObservedPair::start(ClusterOptions { auth: true, ..ClusterOptions::default() }).await?;
    let password = pair.sites.folder.path().join("password");
    std::fs::write(&password, "secret")?;
    for command in [
        "role add monitor",
        "role grant-permission monitor read --prefix=true /",
        "role grant-permission monitor readwrite /etcd-sync/default/verdict",
        "user add monitor:secret",
        "user grant-role monitor monitor",
    ] {
        pair.sites.link.standby.etcdctl(&Vec::from_iter(command.split(' '))).await?;
    }
    let mut flags = pair.sites.flags.clone();
    flags.retain(|flag| !flag.starts_with("--standby-user") && !flag.starts_with("--standby-password"));
    flags.extend(["--standby-user=monitor".to_owned(), format!("--standby-password-file={}", password.display())]);
    let _monitor = Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    let link = &pair.sites.link;
    await_true("a result is stored", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.verdict).await?.is_some())
    })
    .await?;
    pair.cut_off_synchronizer().await?;
    pair.ensure_restart_is_no_outage().await?;
    pair.ensure_lost_write_is_known().await
}

/// Waits until the monitor has told `cluster` that the other one is up.
async fn await_sighting(sites: &Sites, cluster: &Cluster) -> Result<()> {
    let is_recorded = || async { Ok(cluster.get(&sites.link.keys.primary_sighting).await?.is_some()) };
    await_true("the monitor records a sighting", WAIT_TIMEOUT, is_recorded).await
}

#[tokio::test]
async fn contact_of_the_monitor_stops_an_activation() -> Result<()> {
    let mut pair = ObservedPair::start(ClusterOptions::default()).await?;
    pair.synchronizer.terminate(WAIT_TIMEOUT).await?;
    pair.sites.link.standby.put(&pair.sites.link.keys.role, "primary").await?;
    let monitor = Daemon::start_monitor("127.0.0.1", &pair.sites.flags, &[])?;
    pair.filter(Firewall::AllowsOnly(vec![monitor.id()])).await?;
    let sites = &pair.sites;
    await_sighting(sites, &sites.link.standby).await?;
    for output in try_join_all([sites.run(&["activate"]), sites.run(&["before-uninstall"])]).await? {
        ensure!(output.code == Some(1) && output.contains_text("the monitor still reaches it"), "{output:?}");
    }
    ensure!(sites.link.standby.get("/registry/persistentvolumes/data").await?.is_none());
    Ok(())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn contact_of_the_monitor_stops_a_reclaim() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let mut address = VirtualIp::new();
    let port = ports::free(1)?[0];
    let new_primary = sites.link.standby.endpoint(0).replace("http://", "").parse()?;
    address.open(port, new_primary).await?;
    sites.reach_at(Side::Standby, &format!("http://{}:{port}", address.address()));
    let synchronizer = sites.synchronize().await?;
    let switched = sites.run(&["switchover", "--yes", "--stop-writers-command=true"]).await?;
    ensure!(switched.is_complete(), "{switched:?}");
    synchronizer.terminate(WAIT_TIMEOUT).await?;
    // The new primary's own address is private to its site.
    let key = &sites.link.keys.primary_addresses;
    let mut record: Value = serde_json::from_slice(&sites.link.primary.get(key).await?.context("no record")?.value)?;
    record["members"] = Value::Array(Vec::new());
    sites.link.primary.put(key, record.to_string()).await?;

    let monitor = Daemon::start_monitor("127.0.0.1", &sites.flags, &[])?;
    address.close(port).await;
    address.firewall = Firewall::AllowsOnly(vec![monitor.id()]);
    address.open(port, new_primary).await?;
    await_sighting(&sites, &sites.link.primary).await?;
    let refused = sites.run(&["undo", "--reclaim", "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("the monitor still reaches it"), "{refused:?}");
    ensure!(sites.role(&sites.link.primary).await?.starts_with("demoted:"), "{refused:?}");

    sites.link.standby.kill_all()?;
    let reclaimed = sites.run(&["undo", "--reclaim", "--yes"]).await?;
    ensure!(reclaimed.code == Some(3), "{reclaimed:?}");
    Ok(())
}

#[tokio::test]
async fn contact_of_a_command_ends_the_silence() -> Result<()> {
    let mut pair = ObservedPair::start(ClusterOptions::default()).await?;
    pair.cut_off_synchronizer().await?;
    pair.sites.ensure_failover_is_refused().await?;
    pair.ensure_restart_is_no_outage().await
}

async fn await_recorded(sites: &Sites, member: &str) -> Result<()> {
    await_true("the new member is recorded", WAIT_TIMEOUT, || async {
        let record = sites.link.standby.get(&sites.link.keys.primary_addresses).await?.context("no record")?;
        let record: Value = serde_json::from_slice(&record.value)?;
        Ok(record["members"].as_array().is_some_and(|members| members.contains(&member.into())))
    })
    .await
}

#[tokio::test]
async fn every_program_records_new_members_while_replication_is_paused() -> Result<()> {
    let options =
        ClusterOptions { extra_args: vec!["--strict-reconfig-check=false".into()], ..ClusterOptions::default() };
    let mut sites = start_sites(options, ClusterOptions::default()).await?;
    let daemon = sites.synchronize().await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    sites.link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    sites.link.primary.put("/other", "").await?;
    sites.link.primary.compact(sites.link.primary.revision().await?).await?;
    let daemon = Daemon::start(&sites.flags, &[])?;
    daemon.wait_line("paused: ", WAIT_TIMEOUT).await?;

    sites.link.primary.add_member().await?;
    await_recorded(&sites, &sites.link.primary.endpoint(1)).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    sites.link.primary.replace_member(0).await?;
    // A rewind would stop a primary that it can reach, instead of refusing.
    let outputs = [sites.run(&FAILOVER).await?, sites.run(&["before-uninstall"]).await?];
    ensure_refused(&sites, &outputs, "the primary is up").await?;

    let status = run_command(&sites.args(&["status"])).await?;
    await_recorded(&sites, &sites.link.primary.endpoint(0)).await.with_context(|| format!("{status:?}"))?;
    let _monitor = Daemon::start_monitor("127.0.0.1", &sites.flags, &[])?;
    sites.link.primary.add_member().await?;
    await_recorded(&sites, &sites.link.primary.endpoint(2)).await
}
