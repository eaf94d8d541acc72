//! Steady state: replication lag.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::{median, percentile, usage};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::link::{Link, registry};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::{sleep_until, timeout};

use crate::report::{LAG_TARGET, Section};
use crate::{Args, WAIT, peers, production_options};

/// Duration of each round.
const SECONDS: usize = 4;

#[derive(Clone, Copy, PartialEq)]
enum Mirror {
    EtcdSync,
    Etcdctl,
}

/// Compares with make-mirror, for one and three members. The lower rate is one that make-mirror sustains on any
/// machine.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("Lag from a put on the primary until the standby shows it");
    let mut rss_bytes = 0;
    // Three-member clusters get only one round, because they start slowly.
    for (members, rate, times) in [(1, 1_000, args.rounds), (3, 1_000, 1), (1, 200, args.rounds)] {
        let items = data::items(SECONDS * rate, 1_024, Layout::DEFAULT);
        let mut rounds = [Vec::new(), Vec::new()];
        for mirror in (0..times).flat_map(|_| [Mirror::EtcdSync, Mirror::Etcdctl]) {
            let link = start_link(ClusterOptions { members, ..production_options() }).await?;
            let url = link.primary.endpoint(0);
            let daemon =
                (mirror == Mirror::EtcdSync).then(|| args.start_daemon(&url, &link.standby, &[])).transpose()?;
            let _mirror = (mirror == Mirror::Etcdctl).then(|| peers::make_mirror(&url, &link.standby)).transpose()?;
            // Wait for streaming, because the first key reaches the standby before the first sync has ended.
            if let Some(daemon) = &daemon {
                daemon.wait_line("Start Sync update", WAIT).await?;
            }
            rounds[mirror as usize].push(lags(&link, &items, rate).await?);
            rss_bytes =
                rss_bytes.max(daemon.map(|daemon| usage(daemon.id())).transpose()?.map_or(0, |used| used.rss_bytes));
        }
        let cluster = if members == 1 { String::new() } else { format!(" with {members} members") };
        for percent in [50.0, 99.0] {
            let [ours, mirror] = rounds
                .each_mut()
                .map(|all| median(all.iter_mut().map(|lags| percentile(lags, percent))).unwrap_or_default());
            let figure =
                section.add(format!("{} changes/s{cluster}, p{percent}", thousands(rate as f64)), ours, "ms", "");
            figure.with_baseline("make-mirror", mirror).value_target(LAG_TARGET);
            if members > 1 {
                figure.omit_from_summary();
            }
        }
    }
    section.add_memory("synchronizer", rss_bytes).omit_from_summary();
    Ok(section)
}

const FIRST_KEY: &str = "/registry/configmaps/probe/first";

/// A primary with one key, and an empty standby.
pub async fn start_link(options: ClusterOptions) -> Result<Link> {
    let link = Link::start(options.clone(), options).await?;
    link.primary.put(FIRST_KEY, "1").await?;
    Ok(link)
}

/// Puts `rate` items per second without waiting for responses. Returns the time at which each was sent.
pub async fn put_at_rate(primary: &Cluster, items: &[(Bytes, Bytes)], rate: usize) -> Result<HashMap<Bytes, Instant>> {
    let started_at = Instant::now();
    let due = stream::iter(items.iter().zip(0..)).then(|(item, number)| async move {
        sleep_until((started_at + Duration::from_secs(number) / rate as u32).into()).await;
        item
    });
    let put = due.map(|(key, value)| async move {
        let sent = Instant::now();
        primary.put(key, value).await.map(|_| (key.clone(), sent))
    });
    put.buffer_unordered(1_000).try_collect().await
}

/// Returns the lag of each item, in milliseconds.
pub async fn lags(link: &Link, items: &[(Bytes, Bytes)], rate: usize) -> Result<Vec<f64>> {
    await_true("the first copy is done", WAIT, || async { Ok(link.standby.get(FIRST_KEY).await?.is_some()) }).await?;
    let mut watch = link.standby.client().watch(registry(), link.standby.revision().await? + 1).await?;
    let observe_changes = async {
        let mut seen = Vec::new();
        while seen.len() < items.len() {
            let events = timeout(WAIT, watch.next()).await.context("a change never came")??;
            seen.extend(events.iter().map(|event| (event.key().clone(), Instant::now())));
        }
        Ok(seen)
    };
    let (sent, seen) = tokio::try_join!(put_at_rate(&link.primary, items, rate), observe_changes)?;
    Ok(seen.iter().map(|(key, at)| (*at - sent[key]).as_secs_f64() * 1e3).collect())
}
