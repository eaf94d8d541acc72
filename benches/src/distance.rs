//! First syncs, lag and traffic over a slow link between two sites.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use etcd_sync_benches::data;
use etcd_sync_benches::measure::percentile;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;

use crate::check::{check, start_monitor};
use crate::fixtures::Pair;
use crate::report::Section;
use crate::report::Target::{AtLeast, AtMost};
use crate::run::{Run, copy, etcd_sync};
use crate::{Args, WAIT, peers, production_options, steady};

/// 100 Mbit/s.
pub const BYTES_PER_SECOND: u64 = 12_500_000;
pub const ROUND_TRIP: Duration = Duration::from_millis(100);

pub const NO_COMPRESSION_FLAG: &str = "--primary-compression=none";

/// Number of changes over which the traffic per change is averaged.
const CHANGES: usize = 3_000;
/// Ten changes per second, the assumed load for the daily traffic.
const CHANGES_PER_DAY: f64 = 864_000.0;

/// Measures first syncs and traffic over the slow link.
pub async fn measure(args: &Args, items: &[(Bytes, Bytes)]) -> Result<Section> {
    let mut section = Section::new(format!("The slow link with {} real objects", thousands(items.len() as f64)));
    first_syncs(&mut section, args, items).await?;
    traffic(&mut section, args, items).await?;
    Ok(section)
}

/// A link of 100 Mbit/s and 100 ms.
pub async fn slow_link_to(primary: &Cluster) -> Result<Toxiproxy> {
    Toxiproxy::in_front_of(primary, NetworkProfile { round_trip: ROUND_TRIP, bytes_per_second: BYTES_PER_SECOND }).await
}

/// The URL of the primary behind this proxy.
pub fn url(proxy: &Toxiproxy) -> String {
    format!("http://127.0.0.1:{}", proxy.port())
}

async fn first_syncs(section: &mut Section, args: &Args, items: &[(Bytes, Bytes)]) -> Result<()> {
    let primary = Pair::start(production_options(), items.to_vec()).await?.link.primary;
    let small_primary = Pair::start(production_options(), items[..1_000].to_vec()).await?.link.primary;
    let (proxy, small_proxy) = tokio::try_join!(slow_link_to(&primary), slow_link_to(&small_primary))?;
    let pages = peers::pages(items, false);
    let mut ours = Vec::new();
    let mut raw = Vec::new();
    let mut small = Vec::new();
    for _ in 0..args.rounds {
        raw.push(copy(&primary, async |standby| peers::gzip_pipe(&url(&proxy), standby, &pages).await).await?);
        ours.push(etcd_sync(args, &primary, &url(&proxy), &[]).await?);
        small.push(etcd_sync(args, &small_primary, &url(&small_proxy), &[]).await?);
    }
    let [ours, raw, small] = [ours, raw, small].map(Run::median);
    // One round is enough, because the bandwidth decides the time.
    let plain = etcd_sync(args, &primary, &url(&proxy), &[NO_COMPRESSION_FLAG]).await?;

    let keys = items.len() as f64;
    let line_rate = BYTES_PER_SECOND as f64 * keys / data::bytes(items) as f64;
    section
        .add("First sync without load", keys / ours.wall, "keys/s", ours.profile())
        .with_baseline("line rate", line_rate)
        .target(AtLeast(2.5));
    section
        .add("First sync without load: time", ours.wall, "s", ours.profile_beside(&raw))
        .with_baseline("raw gzip pipe", raw.wall)
        .omit_from_summary();
    section
        .add("First sync without load or gzip", keys / plain.wall, "keys/s", plain.profile())
        .with_baseline("line rate", line_rate)
        .omit_from_summary();
    section.add("First sync of only 1,000 objects", small.wall, "s", small.profile()).target(AtMost(2.0));
    section.add_memory("synchronizer", ours.rss_bytes.max(plain.rss_bytes)).omit_from_summary();
    Ok(())
}

async fn traffic(section: &mut Section, args: &Args, items: &[(Bytes, Bytes)]) -> Result<()> {
    let gzip = measure_traffic_costs(args, items, &[]).await?;
    let plain = measure_traffic_costs(args, items, &[NO_COMPRESSION_FLAG]).await?;
    section
        .add("Lag at 1,000 changes/s, p50", gzip.lag_ms, "ms", "includes 50 ms of network delay")
        .with_baseline("without gzip", plain.lag_ms);
    section
        .add("Traffic per change", gzip.change, "bytes", "to the synchronizer and the monitor together")
        .with_baseline("without gzip", plain.change)
        .omit_from_summary();
    section
        .add("Traffic per incremental check", gzip.check, "bytes", "")
        .with_baseline("all keys without gzip", plain.keys)
        .omit_from_summary();
    // The measured traffic per change covers two watches, but the polling baseline needs only one. The baseline also
    // reads all keys every minute. Both designs compare all values every hour.
    let polling = plain.change / 2.0 * CHANGES_PER_DAY + 1_440.0 * plain.keys + 24.0 * plain.values;
    let day = gzip.change * CHANGES_PER_DAY + 1_440.0 * gzip.check + 24.0 * (gzip.keys + gzip.values);
    section
        .add("Traffic per day at 10 changes/s (computed)", day / 1e9, "GB", "includes hourly comparisons of all values")
        .with_baseline("polling", polling / 1e9)
        .target(AtMost(0.33));
    Ok(())
}

/// Bytes sent over the link for each operation.
struct Costs {
    change: f64,
    check: f64,
    keys: f64,
    values: f64,
    lag_ms: f64,
}

async fn measure_traffic_costs(args: &Args, items: &[(Bytes, Bytes)], flags: &[&str]) -> Result<Costs> {
    let link = steady::start_link(production_options()).await?;
    let (stored, changes) = items.split_at(items.len() - CHANGES.min(items.len() / 2));
    peers::fill(&link.primary, stored).await?;
    let proxy = slow_link_to(&link.primary).await?;
    let daemon = args.start_daemon(&url(&proxy), &link.standby, flags)?;
    daemon.wait_line("Start Sync update", WAIT).await?;
    // The monitor has its own proxy, so that the synchronizer's background reads do not count for a check.
    let monitor_proxy = slow_link_to(&link.primary).await?;
    let monitor = start_monitor(&link.flags_over(&[(Side::Primary, &monitor_proxy)], flags)).await?;
    let bytes_of_check = async |parameters| {
        let before = monitor_proxy.bytes_forwarded()?;
        check(&monitor, parameters, 0).await?;
        anyhow::Ok((monitor_proxy.bytes_forwarded()? - before) as f64)
    };
    let keys = bytes_of_check("&full=1").await?;
    let values = bytes_of_check("&deep=1").await?;
    let check = bytes_of_check("").await?;
    let bytes_of_both = || anyhow::Ok(proxy.bytes_forwarded()? + monitor_proxy.bytes_forwarded()?);
    let before = bytes_of_both()?;
    let lag_ms = percentile(&mut steady::lags(&link, changes, 1_000).await?, 50.0);
    Ok(Costs { change: (bytes_of_both()? - before) as f64 / changes.len() as f64, check, keys, values, lag_ms })
}
