//! The time from a write to etcd until the catalog's API returns it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::percentile;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::{MissedTickBehavior, interval, sleep_until};

use super::server::{PODS, Server};
use super::workload::Workload;
use crate::WAIT;
use crate::report::Section;
use crate::report::Target::AtMost;

const RATE: u32 = 1_000;
const SECONDS: u32 = 10;
/// Every Nth change rewrites the pod that the client polls.
const PROBE_EVERY: usize = 10;
/// Long enough to keep the polling below the API's limit of 200 requests per second.
const POLL_INTERVAL: Duration = Duration::from_millis(6);
/// The distance between two changed objects, which scatters the changes over the data set.
const STRIDE: usize = 7_919;

/// Rewrites objects at a fixed rate, and polls one of them.
pub async fn measure(section: &mut Section, server: &Server, etcd: &Cluster, workload: &Workload) -> Result<()> {
    let items = &workload.items;
    let probe = items.iter().find(|(key, _)| key.starts_with(b"/registry/pods/")).context("there is no pod")?;
    let (namespace, name) = str::from_utf8(&probe.0["/registry/pods/".len()..])?.split_once('/').context("no name")?;
    let path = PODS.replace("/pods", &format!("/namespaces/{namespace}/pods/{name}"));
    let changes = RATE * SECONDS;
    let last_revision = etcd.revision().await? + i64::from(changes);
    let began = Instant::now();

    let due = stream::iter(1..=changes).then(|number| async move {
        sleep_until((began + Duration::from_secs(number.into()) / RATE).into()).await;
        number as usize
    });
    let writes = due.map(|number| async move {
        let is_probe = number % PROBE_EVERY == 0;
        let (key, value) = if is_probe { probe } else { &items[number * STRIDE % items.len()] };
        let sent = Instant::now();
        anyhow::Ok((is_probe, etcd.put(key, value).await?, sent))
    });
    let write = async {
        let writes: Vec<_> = writes.buffer_unordered(RATE as usize).try_collect().await?;
        // A final write to the polled pod ends the polling.
        etcd.put(&probe.0, &probe.1).await?;
        Ok(writes)
    };
    let poll = async {
        let mut seen = Vec::<(i64, Instant)>::new();
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while seen.last().is_none_or(|(revision, _)| *revision <= last_revision) {
            ensure!(began.elapsed() < WAIT, "the catalog did not return the last change");
            ticks.tick().await;
            let pod = server.api.need(&path).await?;
            let revision = pod["metadata"]["resourceVersion"].as_str().context("the pod has no resourceVersion")?;
            seen.push((revision.parse()?, Instant::now()));
        }
        Ok(seen)
    };
    let (writes, seen) = tokio::try_join!(write, poll)?;

    let lag = |&(_, revision, sent): &(bool, i64, Instant)| {
        (seen[seen.partition_point(|(seen, _)| *seen < revision)].1 - sent).as_secs_f64() * 1e3
    };
    let mut lags: Vec<f64> = writes.iter().filter(|(is_probe, ..)| *is_probe).map(lag).collect();
    for (percent, target) in [(50.0, 50.0), (99.0, 250.0)] {
        let description = format!("etcd write to HTTPS at 1,000 changes/s, p{percent}");
        let note = format!("{} samples; includes batching and polling", thousands(lags.len() as f64));
        section.add(description, percentile(&mut lags, percent), "ms", note).value_target(AtMost(target));
    }
    Ok(())
}
