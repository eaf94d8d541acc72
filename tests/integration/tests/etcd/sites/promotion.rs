//! No command creates a second primary.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::black_hole::BlackHole;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, run_command, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::haproxy::Haproxy;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::{ports, soak};
use etcd_sync_pair::Side;
use serde_json::Value;

use super::{FAILOVER, KEY, Sites};

async fn start_behind_balancer() -> Result<(Sites, Haproxy, Daemon)> {
    start_behind_balancer_with(ClusterOptions::three()).await
}

async fn start_behind_balancer_with(primary: ClusterOptions) -> Result<(Sites, Haproxy, Daemon)> {
    let mut sites = Sites::start(primary, ClusterOptions::default()).await?;
    let balancer = Haproxy::in_front_of(&sites.link.primary).await?;
    sites.reach_at(Side::Primary, &balancer.endpoint(&sites.link.primary));
    let daemon = sites.synchronize().await?;
    Ok((sites, balancer, daemon))
}

fn nowhere() -> Result<String> {
    Ok(format!("http://127.0.0.1:{}", ports::free(1)?[0]))
}

#[tokio::test]
async fn loss_of_the_load_balancer_is_no_outage() -> Result<()> {
    let (sites, balancer, _daemon) = start_behind_balancer().await?;
    drop(balancer);
    sites.ensure_failover_is_refused().await
}

#[tokio::test]
async fn switchover_continues_through_the_members_if_the_virtual_ip_goes_away() -> Result<()> {
    let (sites, balancer, daemon) = start_behind_balancer().await?;
    let lose_address = async {
        drop(balancer);
        sites.link.primary.put(KEY, "last").await.map(drop)
    };
    let output = sites.switch_over_during(&[], lose_address).await?;
    ensure!(output.is_complete(), "{output:?}\n{}", daemon.tail());
    sites.await_value("last").await
}

#[tokio::test]
async fn switchover_behind_kube_vip_needs_the_members_own_addresses() -> Result<()> {
    let unreachable = ports::free(3)?.into_iter().map(|port| ([127, 0, 0, 1], port).into()).collect();
    for advertised in [Vec::new(), unreachable] {
        let are_reachable = advertised.is_empty();
        let (sites, _balancer, _daemon) =
            start_behind_balancer_with(ClusterOptions { advertised, ..ClusterOptions::three() }).await?;
        sites.link.primary.put("/registry/leases/kube-system/plndr-cp-lock", "").await?;
        let output = sites.run(&["switchover", "--dry-run"]).await?;
        if are_reachable {
            ensure!(output.code == Some(0), "{output:?}");
            continue;
        }
        ensure!(output.code == Some(1) && output.contains_text("reached through kube-vip"), "{output:?}");
        let output = sites.run(&["switchover", "--dry-run", "--accept=client-port"]).await?;
        ensure!(output.code == Some(0), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn switchover_stops_if_the_old_primary_was_reclaimed_meanwhile() -> Result<()> {
    let sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let _daemon = sites.synchronize().await?;
    let reclaim = async {
        let mut args =
            ["undo", "--reclaim", "--yes", "--despite-live-primary=lose its writes"].map(str::to_owned).to_vec();
        args.extend(sites.link.primary.flags(Side::Primary));
        args.push(format!("--standby-endpoints={}", nowhere()?));
        let output = run_command(&args).await?;
        ensure!(output.code == Some(3), "{output:?}");
        Ok(())
    };
    let output = sites.switch_over_during(&[], reclaim).await?;
    ensure!(output.code == Some(1) && output.contains_text("no longer marked as demoted"), "{output:?}");
    let abandoned = sites.run(&["journal", "--abandon"]).await?;
    ensure!(abandoned.code == Some(0), "{abandoned:?}");
    assert_eq!(
        [sites.role(&sites.link.primary).await?, sites.role(&sites.link.standby).await?],
        ["primary", "standby"]
    );
    Ok(())
}

/// The flags for an API server of the primary that does not run.
fn stopped_api_server(sites: &Sites) -> Result<[String; 2]> {
    let token = sites.folder.path().join("token");
    std::fs::write(&token, "token")?;
    let server = format!("--active-cluster-vip=127.0.0.1:{}", ports::free(1)?[0]);
    Ok([server, format!("--primary-api-token-file={}", token.display())])
}

/// The configured API server is stopped, and that of another node renews its lease.
#[tokio::test]
async fn switchover_waits_for_every_api_server() -> Result<()> {
    let sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let _daemon = sites.synchronize().await?;
    let [server, token] = stopped_api_server(&sites)?;
    let words = [
        "switchover",
        "--yes",
        "--stop-writers-command=true",
        "--writers-timeout=12s",
        "--accept=api-servers",
        &server,
        &token,
    ];
    let renew = async {
        loop {
            sites.link.primary.put_leased("/registry/masterleases/10.0.0.2", "").await?;
            tokio::time::sleep(Duration::from_secs(6)).await;
        }
    };
    let output = tokio::select! {
        biased;
        failed = renew => failed,
        output = sites.run(&words) => output,
    }?;
    ensure!(output.code == Some(1) && output.contains_text("the API server 10.0.0.2 still runs"), "{output:?}");
    ensure!(sites.role(&sites.link.standby).await? == "standby");
    Ok(())
}

async fn await_recorded_silence(sites: &Sites, silence: Duration) -> Result<()> {
    await_true("the silence is recorded", WAIT_TIMEOUT, || async {
        let Some(stored) = sites.link.standby.get(&sites.link.keys.primary_silence).await? else { return Ok(false) };
        let record: Value = serde_json::from_slice(&stored.value)?;
        Ok(record["silentMs"].as_u64().is_some_and(|ms| Duration::from_millis(ms) >= silence))
    })
    .await
}

/// The operator stops the API servers by hand. Without a proof, the wait of 15 seconds would exceed the timeout.
#[tokio::test]
async fn switchover_waits_briefly_once_the_leases_of_the_api_servers_are_gone() -> Result<()> {
    let sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let _daemon = sites.synchronize().await?;
    let lease = "/registry/masterleases/127.0.0.1";
    sites.link.primary.put_leased(lease, "").await?;
    let [server, token] = stopped_api_server(&sites)?;
    let words = ["switchover", "--yes", "--writers-timeout=14s", "--accept=api-servers", &server, &token];
    let running = Terminal::start(&sites.args(&words))?;
    running.wait_for("Stop all writes", WAIT_TIMEOUT).await?;
    sites.link.primary.delete(lease).await?;
    let (_, shown) = running.wait(WAIT_TIMEOUT).await?;
    ensure!(sites.role(&sites.link.standby).await? == "primary", "{shown}");
    Ok(())
}

/// The primary's site drops all packets, as after a power cut.
#[tokio::test]
async fn failover_credits_the_silence_that_the_leader_has_seen() -> Result<()> {
    let mut sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let api_server = nowhere()?;
    sites.flags.push(api_server.replace("http://", "--primary-api-server="));
    let _daemon = sites.synchronize().await?;
    sites.link.primary.kill_all()?;
    let _dropped = [BlackHole::at(&sites.link.primary.endpoint(0)).await?, BlackHole::at(&api_server).await?];
    await_recorded_silence(&sites, Duration::from_secs(30)).await?;
    let began = std::time::Instant::now();
    let output = run_command_with(&sites.args(&FAILOVER), &[("ETCD_SYNC_SILENT_FOR", "")], WAIT_TIMEOUT).await?;
    println!("the whole failover took {:?}:\n{}", began.elapsed(), output.stderr);
    ensure!(output.is_complete() && output.contains_text("That time counts"), "{output:?}");
    ensure!(began.elapsed() < soak::time_limit(Duration::from_secs(10)));
    Ok(())
}

#[tokio::test]
async fn a_stale_record_of_silence_gives_no_credit() -> Result<()> {
    let sites = Sites::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let daemon = sites.synchronize().await?;
    sites.link.primary.kill_all()?;
    await_recorded_silence(&sites, Duration::ZERO).await?;
    daemon.kill()?;
    let key = &sites.link.keys.primary_silence;
    let mut record: Value = serde_json::from_slice(&sites.link.standby.get(key).await?.context("no record")?.value)?;
    record["silentMs"] = 3_600_000.into();
    sites.link.standby.put(key, record.to_string()).await?;

    let running = Terminal::start_with(&sites.args(&FAILOVER), &[("ETCD_SYNC_SILENT_FOR", "150s")])?;
    running.wait_for("that the primary is down", WAIT_TIMEOUT).await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    sites.link.primary.restart_all().await?;
    let (status, shown) = running.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && shown.contains("the primary is up") && !shown.contains("counts"), "{shown}");
    Ok(())
}
