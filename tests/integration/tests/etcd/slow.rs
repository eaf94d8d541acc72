//! A copy finishes over a slow link, and resumes after short outages.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until, dump};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT};
use etcd_sync_harness::link::{Link, registry};
use etcd_sync_harness::load::load;
use etcd_sync_harness::soak::rounds;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;

const SYNCED: &str = "Start Sync update";

/// Timeout for a first sync over a slow link, several times the transfer time.
const SLOW_SYNC_TIMEOUT: Duration = Duration::from_secs(600);

/// `count` keys with values of `bytes` bytes. `letter` determines their sort order.
fn items(letter: char, count: usize, bytes: usize) -> Vec<Item> {
    let key = |i| format!("/registry/configmaps/team-{letter}/settings-{i:05}").into_bytes();
    (0..count).map(|i| (key(i), format!("{i:0bytes$}").into_bytes())).collect()
}

/// A proxy to the cluster's only member.
async fn start_proxy(cluster: &Cluster, round_trip_ms: u64, bytes_per_second: u64) -> Result<Toxiproxy> {
    let round_trip = Duration::from_millis(round_trip_ms);
    Toxiproxy::in_front_of(cluster, NetworkProfile { round_trip, bytes_per_second }).await
}

/// Starts a daemon that reaches one side over a slow link.
fn daemon_over(link: &Link, side: Side, proxy: &Toxiproxy, more: &[&str]) -> Result<Daemon> {
    Daemon::start(&link.flags_over(&[(side, proxy)], more), &[])
}

fn copies_started(daemon: &Daemon) -> usize {
    daemon.lines().iter().filter(|line| line.contains("sync begins") || line.contains("difference begins")).count()
}

async fn first_sync_over(round_trip_ms: u64, bytes_per_second: u64, items: Vec<Item>) -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let loaded = load(&link.primary.client(), items, 4).await?;
    let proxy = start_proxy(&link.primary, round_trip_ms, bytes_per_second).await?;
    let started = Instant::now();
    let daemon = daemon_over(&link, Side::Primary, &proxy, &[])?;
    daemon.wait_line(SYNCED, SLOW_SYNC_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    let at_least = loaded.bytes as u64 / bytes_per_second;
    println!("{} keys, {} bytes: {:?}, at least {at_least} s", loaded.keys, loaded.bytes, started.elapsed());
    link.verify(&Keys::new()).await?;
    ensure!(copies_started(&daemon) == 1, "it began again:\n{}", daemon.tail());
    Ok(())
}

/// A page of 2,000 small keys or of 100 large ones would exceed the request timeout.
#[tokio::test]
async fn first_sync_completes_at_1_mbit_with_300_ms_latency() -> Result<()> {
    let mut all = items('a', rounds(4_000, 30_000), 200);
    all.extend(items('b', 80, 20_000));
    first_sync_over(300, 125_000, all).await
}

/// The first page with large values is requested with a limit that was tuned for small ones.
#[tokio::test]
async fn first_sync_completes_at_10_mbit_when_large_values_follow_small_ones() -> Result<()> {
    let mut all = items('a', 5_000, 200);
    all.extend(items('b', rounds(900, 5_000), 20_000));
    first_sync_over(20, 1_250_000, all).await
}

/// Small responses queue behind large range responses for many seconds.
#[tokio::test]
async fn saturated_link_is_not_reported_as_hung_primary() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), items('a', 3_000, 12_000), 4).await?;
    let proxy = start_proxy(&link.primary, 20, 250_000).await?;
    let daemon = daemon_over(&link, Side::Primary, &proxy, &["--primary-compression=none"])?;
    await_true("25 seconds' worth has come", SLOW_SYNC_TIMEOUT, || async {
        Ok(proxy.bytes_forwarded()? > 25 * 250_000)
    })
    .await?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("endpoint failed")), "{}", daemon.tail());
    Ok(())
}

/// A full transaction takes longer to send than the timeout for a small one.
#[tokio::test]
async fn first_sync_completes_over_1_mbit_connection_to_standby() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), items('a', rounds(150, 1_000), 10_000), 4).await?;
    let proxy = start_proxy(&link.standby, 20, 1_250_000).await?;
    proxy.limit_upstream(125_000).await?;
    let daemon = daemon_over(&link, Side::Standby, &proxy, &[])?;
    daemon.wait_line(SYNCED, SLOW_SYNC_TIMEOUT).await?;
    link.verify(&Keys::new()).await?;
    ensure!(copies_started(&daemon) == 1, "it began again:\n{}", daemon.tail());
    Ok(())
}

/// The copy resumes after each of three commits with an unknown outcome.
#[tokio::test]
async fn copy_resumes_after_standby_outages() -> Result<()> {
    const KEYS: usize = 20_000;
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), items('a', KEYS, 500), 4).await?;
    let proxy = start_proxy(&link.standby, 60, 100_000_000).await?;
    let daemon = daemon_over(&link, Side::Standby, &proxy, &["--transactions-in-flight=4"])?;
    for part in 1..=3 {
        let done = (KEYS * part / 6) as f64;
        await_until("a part is copied", WAIT_TIMEOUT, || async {
            let copied = daemon.metric("etcd_sync_copy_keys_done").await;
            Ok((copied.unwrap_or(0.0) < done).then(|| format!("{copied:?} of {done}")))
        })
        .await?;
        proxy.close().await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let phase = link.checkpoint().await?.map(|checkpoint| checkpoint.phase.name());
        ensure!(phase == Some("first-sync"), "the copy was over too soon: {phase:?}");
        proxy.open().await?;
    }
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.verify(&Keys::new()).await?;
    ensure!(copies_started(&daemon) == 1, "it began again:\n{}", daemon.tail());
    ensure!(daemon.lines().iter().any(|line| line.contains("a commit failed")), "no commit failed:\n{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn copy_respects_its_rate_limit() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let loaded = load(&link.primary.client(), items('a', 4_000, 1_000), 4).await?;
    for (flag, seconds) in
        [("--copy-bytes-per-second=800K", loaded.bytes as f64 / 819_200.0), ("--copy-writes-per-second=1000", 4.0)]
    {
        let daemon = link.daemon(&[flag])?;
        daemon.wait_line("first sync begins", WAIT_TIMEOUT).await?;
        let started_at = Instant::now();
        daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
        let took = started_at.elapsed().as_secs_f64();
        println!("{flag}: {took:.1} s, at least {seconds:.1}");
        // The rate limit allows a burst of half a second.
        ensure!(took > seconds - 1.0, "{flag}: {} bytes in {took:.1} s", loaded.bytes);
        link.verify(&Keys::new()).await?;
        daemon.kill()?;
        link.standby.etcdctl(&["del", "--prefix", "/"]).await?;
    }
    Ok(())
}

/// The standby keeps only one second of history, and the search for surplus keys takes longer.
#[tokio::test]
async fn surplus_key_scan_completes_despite_standby_compactions() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let items = items('a', 30_000, 10);
    // Put a local key into each page of the standby, so that the sweep must read the primary again.
    let own: Vec<Item> =
        items.iter().step_by(500).map(|(key, value)| ([&key[..], b"-own"].concat(), value.clone())).collect();
    load(&link.primary.client(), items, 4).await?;
    load(&link.standby.client(), own, 1).await?;
    let local = dump(&link.standby.client(), &registry(), 0).await?;
    let compacting = async {
        let mut tick = tokio::time::interval(Duration::from_millis(200));
        let mut revisions = VecDeque::new();
        loop {
            tick.tick().await;
            link.standby.put("/elsewhere/key", "the standby's").await?;
            revisions.push_back(link.standby.revision().await?);
            if revisions.len() > 5
                && let Some(revision) = revisions.pop_front()
            {
                link.standby.compact(revision).await?;
            }
        }
    };
    let syncing = async {
        let daemon = link.daemon(&["--copy-bytes-per-second=300K"])?;
        daemon.wait_line("checking surplus keys", WAIT_TIMEOUT).await?;
        let began = Instant::now();
        daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
        let took = began.elapsed();
        ensure!(took > Duration::from_millis(1_800), "the sweep took only {took:?}: this proves nothing");
        link.primary.put("/registry/configmaps/team-a/last", "the primary's").await?;
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
        link.verify(&local).await?;
        ensure!(copies_started(&daemon) == 1, "it began again:\n{}", daemon.tail());
        Ok(())
    };
    tokio::select! {
        failed = compacting => failed,
        synced = syncing => synced,
    }
}

/// A new connection needs several round trips, which together exceed the time limit of the first reading of the roles.
#[tokio::test]
async fn synchronizer_that_follows_the_roles_starts_with_a_slow_primary() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let proxy = start_proxy(&link.primary, 1_800, 1_000_000).await?;
    let daemon = daemon_over(&link, Side::Primary, &proxy, &["--follow-roles"])?;
    let line = daemon.wait_line("the roles of the clusters", WAIT_TIMEOUT).await?;
    ensure!(line.contains("following the roles"), "{}", daemon.tail());
    Ok(())
}

/// Only the slow cluster's role shows that the link is reversed.
#[tokio::test]
async fn monitor_that_follows_the_roles_starts_with_a_slow_standby() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&link.keys.role, "standby").await?;
    let proxy = start_proxy(&link.primary, 1_800, 1_000_000).await?;
    let flags = link.flags_over(&[(Side::Primary, &proxy)], &["--follow-roles"]);
    let monitor = Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    let line = monitor.wait_line("following the roles", WAIT_TIMEOUT).await?;
    ensure!(line.contains(&format!("primary={:?}", link.standby.endpoint(0))), "{}", monitor.tail());
    Ok(())
}
