//! A standby that is far behind may resync, even if the primary has not compacted its history.

use etcd_sync_harness::compare::await_until;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common_etcd::{Etcd, WatchMessage};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_pair::Side;
use etcd_sync_session::RESYNC_BACKLOG_MIN;
use futures_util::{StreamExt, TryStreamExt, stream};

/// A transaction size that etcd accepts.
const LARGE_TXN_OPS: usize = 125;

/// Small enough that etcd's batches of 1,000 revisions need no fragments. Fragmenting small events takes seconds,
/// because etcd measures the fragment after each event (`sendFragments` in server/etcdserver/api/v3rpc/watch.go).
const SMALL_TXN_OPS: usize = 20;

/// etcd applies transactions one at a time, and fails a request that has waited for 7 seconds.
const PENDING_CHANGES_MAX: usize = 500;

const PENDING_TXNS_MAX: usize = 64;

/// Changes few keys very often; returns the revision before the first change.
async fn write_backlog(
    cluster: &Cluster,
    keys: usize,
    changes: usize,
    at_once: usize,
    size: usize,
) -> Result<Revision> {
    let before = cluster.put(b"/registry/first", b"").await?;
    let client = cluster.client();
    let txns = (0..changes / at_once).map(|number| {
        let keys = (0..at_once).map(move |i| (number * at_once + i) % keys);
        let put = move |key| Op::Put {
            key: format!("/registry/busy/{key:04}").into(),
            value: Bytes::from(vec![b'x'; size]),
            lease: 0,
        };
        let txn = Txn { success: keys.map(put).collect(), ..Txn::default() };
        let client = client.clone();
        async move { client.txn(txn).await.map(drop) }
    });
    let pending_txns = (PENDING_CHANGES_MAX / at_once).clamp(1, PENDING_TXNS_MAX);
    stream::iter(txns).buffer_unordered(pending_txns).try_collect::<()>().await?;
    Ok(before)
}

/// etcd reads the whole backlog of a watch before it sends anything, so the watch is silent for longer than its usual
/// timeout.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn watch_with_long_backlog_does_not_time_out() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let start = write_backlog(&cluster, 500, 200_000, LARGE_TXN_OPS, 1_000).await? + 1;
    let head = cluster.revision().await?;
    let mut options = cluster.store_options(Side::Primary);
    options.watch_silence = Duration::from_millis(150);
    let client = Etcd::new(options)?;
    let started_at = Instant::now();
    let mut watch = client.watch(KeyRange::prefix(b"/registry/"), start).await?;
    let mut longest = Duration::ZERO;
    loop {
        let requested_at = Instant::now();
        let message = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await?;
        longest = longest.max(requested_at.elapsed());
        match message? {
            WatchMessage::Events { events, .. } if events.last().is_some_and(|event| event.revision() >= head) => break,
            WatchMessage::Events { .. } => {}
            WatchMessage::Progress { revision } => bail!("progress at {revision} before the last change at {head}"),
        }
    }
    eprintln!("longest silence {longest:?}, all after {:?}", started_at.elapsed());
    Ok(())
}

/// Changes that a cluster has sent to watches, or read for them.
pub async fn watched_events(cluster: &Cluster) -> Result<f64> {
    cluster.metric("etcd_debugging_mvcc_events_total").await
}

/// A link that has caught up and is stopped while few keys of its primary are changed very often.
async fn fall_behind(changes: usize, at_once: usize) -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(50) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    write_backlog(&link.primary, 500, changes, at_once, 50).await?;
    link.primary.delete(&config_keys(1)[0]).await?;
    Ok(link)
}

/// To stream the backlog, etcd would have to load all of it into memory.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn long_backlog_on_few_keys_causes_resync() -> Result<()> {
    let link = fall_behind(RESYNC_BACKLOG_MIN as usize + 1_000, 1).await?;
    let before = watched_events(&link.primary).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.wait_line("comparing all keys is faster than applying the backlog", WAIT_TIMEOUT).await?;
    let sent = watched_events(&link.primary).await? - before;
    ensure!(sent < 1_000.0, "the primary sent {sent} changes:\n{}", daemon.tail());
    Ok(())
}

/// Sampling the latest revisions detects large transactions, which Kubernetes never makes.
#[tokio::test]
async fn backlog_of_large_transactions_causes_resync() -> Result<()> {
    let link = fall_behind(2 * RESYNC_BACKLOG_MIN as usize, LARGE_TXN_OPS).await?;
    write_backlog(&link.primary, 500, 10 * LARGE_TXN_OPS, LARGE_TXN_OPS, 50).await?;
    let before = watched_events(&link.primary).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.wait_line("comparing all keys is faster than applying the backlog", WAIT_TIMEOUT).await?;
    let sent = watched_events(&link.primary).await? - before;
    ensure!(sent < 10_000.0, "the primary sent {sent} changes:\n{}", daemon.tail());
    Ok(())
}

/// If the sample underestimates the backlog, streaming detects its real size.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn underestimated_backlog_causes_resync() -> Result<()> {
    let link = fall_behind(3 * RESYNC_BACKLOG_MIN as usize, SMALL_TXN_OPS).await?;
    write_backlog(&link.primary, 500, 50, 1, 50).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.wait_line("the backlog is much longer than estimated from its revisions", WAIT_TIMEOUT).await?;
    daemon.wait_line("comparing all keys is faster than applying the backlog", WAIT_TIMEOUT).await?;
    let state = daemon.lines();
    let resync_count = state.iter().filter(|line| line.contains("resync by difference begins")).count();
    assert_eq!(resync_count, 1, "{}", daemon.tail());
    Ok(())
}

/// An hour of typical load causes no resync.
#[tokio::test]
async fn short_backlog_is_streamed() -> Result<()> {
    let link = fall_behind(5_000, 1).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let copied = daemon.lines().iter().any(|line| line.contains("resync by difference begins"));
    ensure!(!copied, "{}", daemon.tail());
    Ok(())
}

/// etcd splits a backlog into messages of up to its `--max-request-bytes`. With a high value, one message exceeds the
/// client's response limit.
#[tokio::test]
async fn replication_catches_up_despite_oversized_watch_response() -> Result<()> {
    let primary =
        ClusterOptions { extra_args: vec![format!("--max-request-bytes={}", 100 << 20)], ..Default::default() };
    let link = Link::start(primary, ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    for key in config_keys(80) {
        link.primary.put(&key, vec![b'x'; 1_000_000]).await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn status_fails_while_a_backlog_makes_no_progress() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&["--leader-ttl=60s"])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    daemon.pause()?;
    link.primary.put(&config_keys(1)[0], "second").await?;
    let lease = format!("{:x}", link.candidates().await?[0].lease);
    let status_is = async |code, text: &str| {
        // Renew the lease, to simulate a live leader whose stream is stuck.
        link.standby.etcdctl(&["lease", "keep-alive", "--once", &lease]).await?;
        let output = link.run("status", &[]).await?;
        if output.code == Some(code) && output.contains_text(text) {
            return Ok(None);
        }
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        Ok(Some(format!("{output:?}")))
    };
    await_until("status fails", WAIT_TIMEOUT, || status_is(1, "STALLED")).await?;
    // Simulate a leader that got stuck directly after its first sync, and so has recorded no contact with the primary.
    link.standby.delete(&link.keys.primary_contact).await?;
    await_until("status fails without a recorded contact", WAIT_TIMEOUT, || status_is(1, "STALLED")).await?;
    daemon.resume()?;
    await_until("status passes", WAIT_TIMEOUT, || status_is(0, "")).await
}

#[tokio::test]
async fn status_fails_while_a_copy_makes_no_progress() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(200) {
        link.primary.put(&key, vec![b'x'; 100_000]).await?;
    }
    // After its first pages, the copy waits for many minutes.
    let daemon = link.daemon(&["--copy-bytes-per-second=1K"])?;
    await_until("status advises to wait", WAIT_TIMEOUT, || async {
        let output = link.run("status", &[]).await?;
        Ok((!output.contains_text("STATE: copying")).then(|| format!("{output:?}")))
    })
    .await?;
    let is_stalled = || async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let output = link.run("status", &[]).await?;
        let is_reported = output.code == Some(1)
            && ["STALLED", "first-sync", "STATE: stalled"].iter().all(|text| output.contains_text(text));
        Ok((!is_reported).then(|| format!("{output:?}\n{}", daemon.tail())))
    };
    await_until("status fails", WAIT_TIMEOUT, is_stalled).await
}
