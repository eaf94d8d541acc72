//! The etcd client against real clusters.

use std::time::Duration;

use anyhow::Result;
use common_etcd::{Compression, Etcd, Options, WatchMessage};
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_pair::Side;

/// With a token from before the restore, etcd waits for a Raft index that it may never reach.
#[tokio::test]
async fn password_authenticated_client_works_after_etcd_restore() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions { auth: true, ..ClusterOptions::default() }).await?;
    let mut options = cluster.store_options(Side::Primary);
    options.request_timeout = Duration::from_secs(2);
    let client = Etcd::new(options)?;
    cluster.put(b"a", b"1").await?;
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("snapshot.db");
    cluster.snapshot_save(&snapshot).await?;
    for number in 0..20 {
        cluster.put(b"b", format!("{number}").as_bytes()).await?;
    }
    let has_read = || async { Ok(client.get(b"b").await?.0.is_some()) };
    await_true("the client has a token", WAIT_TIMEOUT, has_read).await?;
    cluster.restore_in_place(&snapshot).await?;
    await_true("the client reads the restored cluster", WAIT_TIMEOUT, || async {
        Ok(client.get(b"b").await.is_ok_and(|(found, _)| found.is_none()))
    })
    .await
}

/// etcd sends no progress to a watch that starts after its latest revision. Such a watch must not appear dead.
#[tokio::test]
async fn watch_on_idle_cluster_gets_progress_and_misses_nothing() -> Result<()> {
    for version in [EtcdVersion::V3_6, EtcdVersion::V3_5] {
        let cluster = Cluster::start(ClusterOptions { version, ..ClusterOptions::default() }).await?;
        let head = cluster.put(b"/registry/a", b"1").await?;
        cluster.compact(head).await?;
        let client = cluster.store(Side::Primary)?;
        let mut watch = client.watch(KeyRange::prefix(b"/registry/"), head + 1).await?;
        let reported = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await??;
        assert_eq!(reported, WatchMessage::Progress { revision: head });
        let next = cluster.put(b"/registry/a", b"2").await?;
        let reported = loop {
            match tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await?? {
                WatchMessage::Progress { revision } => assert_eq!(revision, head),
                WatchMessage::Events { events, .. } => break events,
            }
        };
        assert_eq!(reported.iter().map(Event::revision).collect::<Vec<_>>(), [next]);
    }
    Ok(())
}

/// If events retained the buffer, 20,000 small changes would use 150 MiB.
#[tokio::test]
async fn watch_event_does_not_retain_receive_buffer() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let client = Etcd::new(Options { compression: Compression::Gzip, ..cluster.store_options(Side::Primary) })?;
    let revision = cluster.put(b"/registry/a", b"small").await?;
    let mut watch = client.watch(KeyRange::prefix(b"/registry/"), revision).await?;
    let mut events = loop {
        if let WatchMessage::Events { events, .. } = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await?? {
            break events;
        }
    };
    let Some(Event::Put(kv)) = events.pop() else { panic!("a put") };
    assert_eq!(kv.value.try_into_mut().map(|value| value.capacity()), Ok(b"small".len()));
    Ok(())
}
