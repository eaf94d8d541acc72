//! A slow cluster is not dead.

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::{Daemon, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;

use super::{FAILOVER, Sites};

#[tokio::test]
#[ignore = "runs in make soak"]
async fn standby_with_a_slow_disk_is_promoted() -> Result<()> {
    let standby = ClusterOptions { no_fsync: false, ..ClusterOptions::default() };
    let sites = Sites::start(ClusterOptions::default(), standby).await?;
    let _daemon = sites.synchronize().await?;
    sites.link.primary.kill_all()?;
    let _slow_disk = sites.link.standby.slow_down_disk(0, Duration::from_secs(1)).await?;
    let output = run_command_with(&sites.args(&FAILOVER), &[], 2 * WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(sites.role(&sites.link.standby).await? == "primary");
    Ok(())
}

/// Reads take as long as writes, because they wait for the writes before them.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn standby_that_needs_four_seconds_for_each_request_is_promoted() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let _daemon = sites.synchronize().await?;
    sites.link.primary.kill_all()?;
    let options = RelayOptions { round_trip: Duration::from_secs(4), ..RelayOptions::default() };
    let relay = Relay::in_front_of(&sites.link.standby, options).await?;
    sites.flags = [sites.link.primary.flags(Side::Primary), vec![relay.flag(Side::Standby)]].concat();
    let output = run_command_with(&sites.args(&FAILOVER), &[], 4 * WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(sites.role(&sites.link.standby).await? == "primary");
    Ok(())
}

/// The source's role takes longer to read than the time limit for its first answer.
#[tokio::test]
async fn synchronizer_between_two_standbys_pauses_at_once_despite_a_slow_source() -> Result<()> {
    let sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let link = &sites.link;
    sites.synchronize().await?.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(&link.keys.role, "standby").await?;
    let slow = NetworkProfile { round_trip: Duration::from_millis(1_800), ..NetworkProfile::NEAR };
    let proxy = Toxiproxy::in_front_of(&link.primary, slow).await?;
    let daemon = Daemon::start(&link.flags_over(&[(Side::Primary, &proxy)], &["--follow-roles"]), &[])?;
    daemon.wait_line("paused: ", WAIT_TIMEOUT).await?;
    ensure!(daemon.lines().iter().all(|line| !line.contains("restarting")), "{}", daemon.tail());
    Ok(())
}
