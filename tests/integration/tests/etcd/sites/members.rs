//! One member is not the site.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::run_command_with;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::haproxy::Haproxy;
use etcd_sync_harness::soak;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;

use super::{FAILOVER, KEY, Sites};

const RESUMPTION_MAX: Duration = Duration::from_secs(20);

fn three_with_tls() -> ClusterOptions {
    ClusterOptions { tls: true, ..ClusterOptions::three() }
}

/// Checks that a write is replicated, that the commands work, and that none takes the primary for dead.
async fn ensure_site_works(sites: &Sites, event: &str) -> Result<()> {
    sites.link.primary.put(KEY, event).await?;
    let written = Instant::now();
    sites.await_value(event).await?;
    ensure!(written.elapsed() < soak::time_limit(RESUMPTION_MAX), "{event}: it took {:?}", written.elapsed());
    // A load balancer gives each call another member.
    for command in ["status", "check"].repeat(soak::rounds(3, 20)) {
        let output = sites.run(&[command]).await?;
        ensure!(output.code == Some(0) && !output.contains_text("etcd-sync failover"), "{event}: {output:?}");
    }
    sites.ensure_failover_is_refused().await.context(event.to_owned())
}

/// Lets the primary's first member fail in each way, and then switches over.
async fn survive_member_faults(mut sites: Sites) -> Result<()> {
    let daemon = sites.synchronize().await?;
    let faults = async {
        sites.link.primary.pause_member(0)?;
        ensure_site_works(&sites, "a member hangs").await?;
        sites.link.primary.kill_member(0)?;
        ensure_site_works(&sites, "a member has no power").await?;
        sites.link.primary.restart_member(0).await?;
        sites.link.primary.isolate_member(0).await?;
        ensure_site_works(&sites, "a member has lost its peers").await?;
        let output = sites.run(&["switchover", "--yes", "--stop-writers-command=true"]).await?;
        ensure!(output.is_complete(), "{output:?}");
        Ok(())
    };
    faults.await.with_context(|| daemon.tail())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn site_with_a_quorum_works_through_a_list_of_members() -> Result<()> {
    survive_member_faults(Sites::start(three_with_tls(), ClusterOptions::default()).await?).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn site_with_a_quorum_works_through_the_address_of_one_member() -> Result<()> {
    let mut sites = Sites::start(three_with_tls(), ClusterOptions::default()).await?;
    sites.reach_at(Side::Primary, &sites.link.primary.endpoint(0));
    survive_member_faults(sites).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn site_with_a_quorum_works_behind_a_load_balancer() -> Result<()> {
    let mut sites = Sites::start(three_with_tls(), ClusterOptions::default()).await?;
    let balancer = Haproxy::in_front_of(&sites.link.primary).await?;
    sites.reach_at(Side::Primary, &balancer.endpoint(&sites.link.primary));
    survive_member_faults(sites).await
}

#[tokio::test]
async fn learners_behind_load_balancers_are_skipped() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    tokio::try_join!(sites.link.primary.add_learner(), sites.link.standby.add_learner())?;
    let balancers =
        tokio::try_join!(Haproxy::in_front_of(&sites.link.primary), Haproxy::in_front_of(&sites.link.standby))?;
    sites.reach_at(Side::Primary, &balancers.0.endpoint(&sites.link.primary));
    sites.reach_at(Side::Standby, &balancers.1.endpoint(&sites.link.standby));
    let daemon = sites.synchronize().await?;
    ensure_site_works(&sites, "learners").await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn members_that_join_later_are_known_after_a_restart() -> Result<()> {
    let options =
        ClusterOptions { extra_args: vec!["--strict-reconfig-check=false".into()], ..ClusterOptions::three() };
    let mut sites = Sites::start(options, ClusterOptions::default()).await?;
    sites.reach_at(Side::Primary, &sites.link.primary.endpoint(0));
    let daemon = sites.synchronize().await?;
    sites.link.primary.replace_member(0).await?;
    let link = &sites.link;
    await_true("the new member is recorded", WAIT_TIMEOUT, || async {
        let record = link.standby.get(&link.keys.primary_addresses).await?.context("no record")?;
        Ok(String::from_utf8_lossy(&record.value).contains(&link.primary.endpoint(0)))
    })
    .await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    sites.ensure_failover_is_refused().await?;
    let _daemon = sites.synchronize().await?;
    ensure_site_works(&sites, "the configured member is gone").await
}

#[tokio::test]
async fn preflight_names_a_standby_member_that_is_not_configured_and_has_no_power() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), three_with_tls()).await?;
    sites.reach_at(Side::Standby, &sites.link.standby.endpoint(0));
    sites.link.standby.kill_member(2)?;
    sites.link.standby.put("elected", "").await?;
    let _daemon = sites.synchronize().await?;
    let output = sites.run(&["preflight"]).await?;
    let member = sites.link.standby.endpoint(2).replace("https://", "");
    ensure!(output.code == Some(1) && output.contains_text(&format!("were not checked: {member}")), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn preflight_names_the_expiring_certificate_of_a_standby_member_that_is_not_configured() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), three_with_tls()).await?;
    sites.reach_at(Side::Standby, &sites.link.standby.endpoint(0));
    sites.link.standby.shorten_certificate(2, 3).await?;
    let _daemon = sites.synchronize().await?;
    let output = sites.run(&["preflight"]).await?;
    let member = sites.link.standby.endpoint(2).replace("https://", "");
    ensure!(output.code == Some(1) && output.contains_text(&format!("{member} expires on")), "{output:?}");
    Ok(())
}

/// No command has run in the pod before its member and the whole primary fail.
#[tokio::test]
async fn failover_in_a_console_whose_member_is_down_uses_the_other_members() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), three_with_tls()).await?;
    sites.synchronize().await?.terminate(WAIT_TIMEOUT).await?;
    sites.reach_at(Side::Standby, &sites.link.standby.endpoint(0));
    let home = [("HOME", sites.folder.path().to_str().context("the path is not UTF-8")?)];
    let _console = Terminal::start_with(&sites.args(&["console"]), &home)?;
    let remembered = sites.folder.path().join(".local/state/etcd-sync/members");
    await_true("the console knows the members", WAIT_TIMEOUT, || async { Ok(remembered.exists()) }).await?;

    sites.link.primary.kill_all()?;
    sites.link.standby.kill_member(0)?;
    sites.link.standby.put("elected", "").await?;
    let output = run_command_with(&sites.args(&FAILOVER), &home, WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(sites.role(&sites.link.standby).await? == "primary");
    Ok(())
}

/// Each watch has its own connection, so the load balancer sends one of three to the member that hangs.
#[tokio::test]
async fn switchover_passes_its_preflight_while_a_member_behind_the_load_balancer_hangs() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::three(), ClusterOptions::default()).await?;
    let balancer = Haproxy::in_front_of(&sites.link.primary).await?;
    sites.reach_at(Side::Primary, &balancer.endpoint(&sites.link.primary));
    sites.link.primary.pause_member(0)?;
    sites.link.primary.put("elected", "").await?;
    let _daemon = sites.synchronize().await?;
    for _ in 0..soak::rounds(3, 30) {
        let output = sites.run(&["switchover", "--dry-run"]).await?;
        ensure!(output.code == Some(0), "{output:?}");
    }
    Ok(())
}

/// The first connection of a command may reach the member that hangs. Finding another takes several round trips, and the
/// handshake must not time out before that.
#[tokio::test]
async fn command_leaves_a_member_that_hangs_in_the_handshake_behind_a_distant_load_balancer() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), three_with_tls()).await?;
    let balancer = Haproxy::in_front_of(&sites.link.standby).await?;
    let distant = NetworkProfile { round_trip: Duration::from_millis(400), ..NetworkProfile::NEAR };
    let network = Toxiproxy::start(balancer.port(), distant).await?;
    sites.reach_at(Side::Standby, &format!("https://127.0.0.1:{}", network.port()));
    sites.link.standby.pause_member(0)?;
    sites.link.standby.put("elected", "").await?;
    for _ in 0..soak::rounds(3, 30) {
        let output = sites.run(&["journal"]).await?;
        ensure!(output.code == Some(0), "{output:?}");
    }
    Ok(())
}
