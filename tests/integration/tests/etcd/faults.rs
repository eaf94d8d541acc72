//! The daemon reports full disks, lost quorums and primary outages, and recovers automatically.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::load::{Writer, WriterOptions, load};
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_harness::{isolation, soak};

/// Shutdown timeout. A process that waits for a hung member exceeds it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

const KIB: usize = 1024;

/// Disables the reserve, so that streaming reaches etcd's quota.
const NO_RESERVE: &[&str] = &["--standby-quota-reserve=0"];

/// Keys below `prefix` that fill `mib` MiB.
fn filler_items(prefix: &str, mib: usize) -> Vec<Item> {
    (0..mib * 16).map(|i| (format!("{prefix}{i:04}").into_bytes(), vec![b'x'; 64 * KIB])).collect()
}

/// Starts a link whose standby has used most of its quota on unrelated keys.
async fn nearly_full_link() -> Result<Link> {
    let standby = ClusterOptions { quota_bytes: Some(16 << 20), ..Default::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    load(&link.standby.client(), filler_items("/junk/", 9), 1).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    Ok(link)
}

async fn await_nospace(link: &Link, daemon: &Daemon) -> Result<()> {
    let text = "the standby etcd is out of space (alarm NOSPACE)";
    // Keep writing, because etcd checks its database size with a delay and rejects only a later write.
    let options = WriterOptions { per_second: 20.0, delete_percent: 0, ..WriterOptions::new(config_keys(1)) };
    let _writer = Writer::start(link.primary.client(), options);
    await_ready(daemon, 503, text, WAIT_TIMEOUT).await?;
    let line = daemon.wait_line(text, WAIT_TIMEOUT).await?;
    for part in ["ERROR", "compact it", "etcdctl defrag", "etcdctl alarm disarm", "--quota-backend-bytes"] {
        ensure!(line.contains(part), "{part} is not in {line}");
    }
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(1.0));
    assert!(daemon.lines().iter().all(|line| !line.contains("no quorum")), "{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn streaming_pauses_until_full_standby_has_space() -> Result<()> {
    let link = nearly_full_link().await?;
    let daemon = link.daemon(NO_RESERVE)?;
    link.await_equal(WAIT_TIMEOUT).await?;
    load(&link.primary.client(), filler_items("/registry/configmaps/team-a/big-", 9), 1).await?;
    await_nospace(&link, &daemon).await?;
    assert!(link.standby.etcdctl(&["alarm", "list"]).await?.contains("NOSPACE"));
    let (status, _) = daemon.http("/healthz").await?;
    assert_eq!((status, daemon.exited()?), (200, None));
    link.primary.put(&config_keys(2)[1], "has to wait").await?;
    assert!(!link.difference().await?.is_empty(), "there was room after all");

    link.standby.make_space("/junk/").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(0.0));
    Ok(())
}

/// Replication pauses before the quota blocks the standby's API server, and resumes when space is freed.
#[tokio::test]
async fn replication_pauses_at_standby_quota_reserve() -> Result<()> {
    let standby = ClusterOptions { quota_bytes: Some(32 << 20), ..Default::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    load(&link.standby.client(), filler_items("/junk/", 24), 1).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let (per_second, value_bytes) = (8.0, 64 * KIB..64 * KIB + 1);
    let options = WriterOptions { per_second, value_bytes, delete_percent: 0, ..WriterOptions::new(config_keys(100)) };
    let writer = Writer::start(link.primary.client(), options);
    let text = "less than 10% of its quota left (--standby-quota-reserve)";
    await_ready(&daemon, 503, text, WAIT_TIMEOUT).await?;
    let line = daemon.wait_line(text, WAIT_TIMEOUT).await?;
    for part in ["ERROR", "reason=\"quota_reserve\"", "etcdctl defrag", "--quota-backend-bytes"] {
        ensure!(line.contains(part), "{part} is not in {line}");
    }
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(1.0));
    let status = link.run("status", &["--output=json"]).await?;
    assert!(status.stdout.contains(text), "{status:?}");
    // A restarted daemon writes nothing either. The standby's API server can still write.
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let before = link.synchronized_state().await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, text, WAIT_TIMEOUT).await?;
    assert_eq!(link.synchronized_state().await?, before);
    link.standby.put("/registry/events/own", "written").await?;
    assert_eq!(link.standby.etcdctl(&["alarm", "list"]).await?.trim(), "");
    assert_eq!(writer.stop().await?.errors, 0);
    link.primary.put(&config_keys(101)[100], "has to wait").await?;
    assert!(!link.difference().await?.is_empty(), "there was room after all");

    link.standby.make_space("/junk/").await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(0.0));
    let reported = daemon.lines().iter().filter(|line| line.contains(text)).count();
    assert_eq!(reported, 1, "must be logged once: {}", daemon.tail());
    Ok(())
}

/// The quota is exhausted between two periodic size checks.
#[tokio::test]
async fn quota_reserve_accounts_for_writes_since_last_database_size_check() -> Result<()> {
    check_pause_before_the_quota(ClusterOptions::default()).await
}

#[tokio::test]
async fn quota_reserve_is_kept_on_etcd_3_5_without_a_setting() -> Result<()> {
    check_pause_before_the_quota(ClusterOptions { version: EtcdVersion::V3_5, ..Default::default() }).await
}

async fn check_pause_before_the_quota(standby: ClusterOptions) -> Result<()> {
    let standby = ClusterOptions { quota_bytes: Some(16 << 20), ..standby };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let (per_second, value_bytes) = (80.0, 100_000..100_001);
    let options = WriterOptions { per_second, value_bytes, delete_percent: 0, ..WriterOptions::new(config_keys(1)) };
    let _writer = Writer::start(link.primary.client(), options);
    let line = daemon.wait_line("paused: ", WAIT_TIMEOUT).await?;
    ensure!(line.contains("reason=\"quota_reserve\""), "{line}");
    link.standby.put("/registry/events/own", "written").await?;
    assert_eq!(link.standby.etcdctl(&["alarm", "list"]).await?.trim(), "");
    Ok(())
}

/// A backlog fills each transaction, and its manifest is one large value that etcd copies with the next writes.
#[tokio::test]
async fn quota_reserve_holds_during_a_backlog_of_large_edits() -> Result<()> {
    const QUOTA_BYTES: u64 = 16 << 20;
    let standby = ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..Default::default() };
    let (link, key) = (Link::start(ClusterOptions::default(), standby).await?, &config_keys(1)[0]);
    link.primary.put(key, "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    for edit in 0..200 {
        link.primary.put(key, vec![edit; 100 * KIB]).await?;
    }
    // These keys exceed the quota even if the edits are merged after the undo log has given way.
    load(&link.primary.client(), filler_items("/registry/configmaps/team-a/big-", 16), 1).await?;
    let daemon = link.daemon(&[])?;
    let line = daemon.wait_line("paused: ", WAIT_TIMEOUT).await?;
    ensure!(line.contains("reason=\"quota_reserve\""), "{line}");
    for event in 0..5 {
        link.standby.put(format!("/registry/events/own-{event}"), "written").await?;
        // A hash makes etcd commit its database, which updates the size.
        link.standby.etcdctl(&["endpoint", "hashkv"]).await?;
    }
    let size = link.standby.database_bytes().await?;
    ensure!(size <= QUOTA_BYTES / 100 * 95, "more than half of the reserve is used: {size}");
    Ok(())
}

/// A daemon that starts during the alarm cannot even become the leader.
#[tokio::test]
async fn first_sync_and_startup_wait_until_full_standby_has_space() -> Result<()> {
    let link = nearly_full_link().await?;
    load(&link.primary.client(), filler_items("/registry/configmaps/team-a/big-", 9), 1).await?;
    let daemon = link.daemon(NO_RESERVE)?;
    await_nospace(&link, &daemon).await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let daemon = link.daemon(NO_RESERVE)?;
    await_nospace(&link, &daemon).await?;
    link.standby.make_space("/junk/").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(0.0));
    Ok(())
}

/// A small tmpfs. Mounting it requires root.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// etcd allocates 128 MiB for its log at the start.
    const SIZE: &str = "size=200m";

    fn mount() -> Result<SmallDisk> {
        isolation::require("mounts")?;
        let folder = tempfile::tempdir()?;
        let mount =
            Command::new("mount").args(["-t", "tmpfs", "-o", Self::SIZE, "tmpfs"]).arg(folder.path()).status()?;
        ensure!(mount.success(), "mount needs root");
        Ok(SmallDisk(folder))
    }

    fn filler(&self) -> PathBuf {
        self.0.path().join("filler")
    }

    fn fill(&self) -> Result<()> {
        let mut file = File::create(self.filler())?;
        while file.write(&[0; 64 * KIB]).is_ok_and(|written| written > 0) {}
        Ok(())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because the member may still have its files open.
        let _ = Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}

/// etcd exits when its file system is full. Replication resumes after space is freed and etcd restarts.
#[tokio::test]
async fn replication_resumes_after_standby_disk_was_full() -> Result<()> {
    let disk = SmallDisk::mount()?;
    let extra_args = vec![format!("--data-dir={}", disk.0.path().join("m0.data").display())];
    let standby = ClusterOptions { extra_args, ..Default::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    link.await_equal(WAIT_TIMEOUT).await?;

    disk.fill()?;
    load(&link.primary.client(), filler_items("/registry/configmaps/team-a/big-", 8), 1).await?;
    await_true("the standby's etcd ends", WAIT_TIMEOUT, || async { Ok(!link.standby.healthy(0).await) }).await?;
    await_ready(&daemon, 503, "standby", WAIT_TIMEOUT).await?;
    let (status, _) = daemon.http("/healthz").await?;
    assert_eq!((status, daemon.exited()?), (200, None));

    std::fs::remove_file(disk.filler())?;
    link.standby.restart_all().await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await
}

#[tokio::test]
async fn replication_resumes_when_standby_regains_quorum() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::three()).await?;
    let keys = config_keys(50);
    for key in &keys {
        link.primary.put(key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let mark = daemon.mark();
    link.standby.kill_member(0)?;
    link.standby.kill_member(1)?;
    for key in &keys {
        link.primary.put(key, "second").await?;
    }
    let line = daemon.wait_line_from(mark, "has no quorum", WAIT_TIMEOUT).await?;
    ensure!(line.contains("standby") && line.contains("bring back a majority of its members"), "{line}");
    let (status, _) = daemon.http("/healthz").await?;
    assert_eq!((status, daemon.exited()?), (200, None));
    await_until("/readyz reports the failure", WAIT_TIMEOUT, || async {
        let (status, body) = daemon.http("/readyz").await?;
        Ok((status != 503).then_some(body))
    })
    .await?;
    link.standby.restart_member(1).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    assert!(daemon.lines().iter().all(|line| !line.contains("NOSPACE")), "{}", daemon.tail());
    Ok(())
}

/// Also checks that a replica is not ready before it has joined the election.
#[tokio::test]
async fn hung_standby_blocks_neither_startup_nor_shutdown() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::three()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    link.standby.pause_member(2)?;
    // Wait for a possible leader election.
    await_true("the other members have a leader", WAIT_TIMEOUT, || async {
        Ok(link.standby.healthy(0).await && link.standby.healthy(1).await)
    })
    .await?;
    // Allow three attempts. A busy machine may delay one start, but a daemon that waits for the hung member would be
    // slow every time.
    let (mut starts, mut daemon) = (Vec::new(), link.daemon(&[])?);
    loop {
        let started = Instant::now();
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        starts.push(started.elapsed());
        if started.elapsed() < Duration::from_secs(5) {
            break;
        }
        ensure!(starts.len() < 3, "one of three members delayed the start: {starts:?}");
        daemon.terminate(WAIT_TIMEOUT).await?;
        daemon = link.daemon(&[])?;
    }

    for member in 0..2 {
        link.standby.pause_member(member)?;
    }
    let started = Instant::now();
    assert_eq!(daemon.terminate(WAIT_TIMEOUT).await?.code(), Some(0), "{}", daemon.tail());
    let elapsed = started.elapsed();
    ensure!(elapsed < soak::time_limit(SHUTDOWN_TIMEOUT), "the leader took {elapsed:?} to end");

    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "connecting", WAIT_TIMEOUT).await?;
    // The reason appears once the first request has timed out.
    await_until("/readyz says what is wrong", WAIT_TIMEOUT, || async {
        let (status, body) = daemon.http("/readyz").await?;
        ensure!(status == 503, "{status}: {body}");
        Ok((!body.contains("the standby etcd")).then_some(body))
    })
    .await?;
    let started = Instant::now();
    assert_eq!(daemon.terminate(WAIT_TIMEOUT).await?.code(), Some(0), "{}", daemon.tail());
    let elapsed = started.elapsed();
    ensure!(elapsed < soak::time_limit(SHUTDOWN_TIMEOUT), "{elapsed:?} to end while it was no candidate yet");
    Ok(())
}

/// A synchronized link with a low lag limit for readiness.
async fn link_with_low_lag_limit(keys: &[Bytes]) -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&keys[0], "first").await?;
    let daemon = link.daemon(&["--ready-lag=3s"])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    await_small_lag(&daemon).await?;
    Ok((link, daemon))
}

async fn await_small_lag(daemon: &Daemon) -> Result<()> {
    await_until("the lag is small", WAIT_TIMEOUT, || async {
        let lag = daemon.metric("etcd_sync_lag_seconds").await;
        Ok((!lag.is_some_and(|lag| lag < 3.0)).then(|| format!("{lag:?}")))
    })
    .await
}

/// Waits until the steadily rising lag reflects the outage.
async fn await_lag(daemon: &Daemon, seconds: f64) -> Result<()> {
    let seen = std::sync::Mutex::new(0.0);
    await_until("the lag grows", WAIT_TIMEOUT, || async {
        let lag = daemon.metric("etcd_sync_lag_seconds").await.unwrap_or(f64::NAN);
        // The lag must be a number during an outage.
        ensure!(!lag.is_nan(), "the lag is NaN");
        let mut seen = seen.lock().expect("no panic while it is held");
        assert!(lag >= *seen, "the lag fell from {seen} to {lag} while nothing was received");
        *seen = lag;
        Ok((lag < seconds).then(|| format!("{lag} s")))
    })
    .await
}

#[tokio::test]
async fn replication_resumes_after_primary_hang() -> Result<()> {
    let keys = config_keys(20);
    let (link, daemon) = link_with_low_lag_limit(&keys).await?;
    link.primary.pause_member(0)?;
    await_ready(&daemon, 503, "s behind the primary", WAIT_TIMEOUT).await?;
    await_lag(&daemon, 8.0).await?;
    assert_eq!(daemon.exited()?, None);
    link.primary.resume_member(0)?;
    for key in &keys {
        link.primary.put(key, "second").await?;
    }
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    await_small_lag(&daemon).await?;
    Ok(())
}

#[tokio::test]
async fn streaming_resumes_after_primary_restart() -> Result<()> {
    let keys = config_keys(20);
    let (link, daemon) = link_with_low_lag_limit(&keys).await?;
    let options = WriterOptions { per_second: 200.0, ..WriterOptions::new(keys.clone()) };
    let writer = Writer::start(link.primary.client(), options);
    await_true("something is written", WAIT_TIMEOUT, || async { Ok(writer.transactions() > 100) }).await?;
    link.primary.kill_member(0)?;
    await_ready(&daemon, 503, "s behind the primary", WAIT_TIMEOUT).await?;
    let line = daemon.wait_line("cannot connect to the primary etcd", WAIT_TIMEOUT).await?;
    ensure!(line.contains("WARN") && line.contains(&link.primary.endpoint(0)), "{line}");
    link.primary.restart_member(0).await?;
    let before = writer.transactions();
    await_true("writes resume", WAIT_TIMEOUT, || async { Ok(writer.transactions() > before + 100) }).await?;
    writer.stop().await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    // The history is intact, so no resync was needed.
    let copies = daemon.lines().iter().filter(|line| line.contains("sync begins") || line.contains("resync")).count();
    assert_eq!(copies, 1, "{}", daemon.tail());
    Ok(())
}

/// A copy is expensive: a primary that is away for a moment does not make it start again.
#[tokio::test]
async fn copy_continues_after_primary_restart() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let keys = (0..20_000).map(|i| (format!("/registry/configmaps/team-a/c-{i:05}").into_bytes(), vec![b'x'; 1_000]));
    load(&link.primary.client(), keys.collect(), 4).await?;
    let daemon = link.daemon(&["--transactions-in-flight=1"])?;
    // Suspend the daemon until the primary is down, with most pages unread.
    let copied = async || Ok(link.standby.get(&link.keys.copied).await?.is_some());
    daemon.run_in_slices("something is copied", copied).await?;
    link.primary.kill_member(0)?;
    daemon.resume()?;
    daemon.wait_line("a read failed; retrying", WAIT_TIMEOUT).await?;
    link.primary.restart_member(0).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let has_restarted = daemon.lines().iter().any(|line| line.contains("restarting replication"));
    assert!(!has_restarted, "the copy started again: {}", daemon.tail());
    Ok(())
}
