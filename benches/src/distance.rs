//! Over the link between two sites: as narrow, and as long, as those that the product is made for.

use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use etcd_sync_benches::data;
use etcd_sync_benches::measure::percentile;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_store::Side;

use crate::check::{MONITOR, check};
use crate::first_sync::{Run, copy, etcd_sync};
use crate::report::Section;
use crate::report::Target::{AtLeast, AtMost};
use crate::{Args, WAIT, objects, peers, real, steady};

/// 100 Mbit/s.
pub const BYTES_PER_SECOND: u64 = 12_500_000;
pub const ROUND_TRIP: Duration = Duration::from_millis(100);

pub const KEYS: usize = 100_000;
pub const PLAIN: &str = "--primary-compression=none";

/// Changes that are sent to measure one, and how many a day has: ten a second.
const CHANGES: usize = 3_000;
const CHANGES_A_DAY: f64 = 864_000.0;

/// With objects of a real API server.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("Over 100 Mbit/s, with real objects", "links");
    let items = objects::real(KEYS).await?;
    let (primary, few) = tokio::try_join!(Cluster::start(real()), Cluster::start(real()))?;
    tokio::try_join!(peers::fill(&primary, &items), peers::fill(&few, &items[..1_000]))?;
    let wire = BYTES_PER_SECOND as f64 * KEYS as f64 / data::bytes(&items) as f64;
    let mut rss_bytes = 0;
    for (flags, how) in [(&[][..], ""), (&[PLAIN], ", without gzip")] {
        let (run, bytes) = first_sync(args, &primary, flags).await?;
        let bound = format!("{}; {:.1} s on the wire", run.profile(), bytes / BYTES_PER_SECOND as f64);
        let figure = section
            .add(format!("first sync of 100,000 at 100 ms{how}"), KEYS as f64 / run.wall, "keys/s", bound)
            .beside("the wire", wire);
        if flags.is_empty() {
            figure.target(AtLeast(2.5));
            let raw = pipe(args, &primary, &items).await?;
            let bound = format!("the pipe {}: {:.2} times the wire", raw.profile(), KEYS as f64 / raw.wall / wire);
            section
                .add("… beside a raw pipe with gzip", KEYS as f64 / run.wall, "keys/s", bound)
                .beside("raw pipe", KEYS as f64 / raw.wall);
        }
        rss_bytes = rss_bytes.max(run.rss_bytes);
    }
    // The same values again, all over the keys.
    let changes: Vec<_> = (0..KEYS).map(|number| items[number * 7_919 % KEYS].clone()).collect();
    let (busy, _) = tokio::select! {
        run = first_sync(args, &primary, &[]) => run?,
        ended = steady::paced(&primary, &changes, 100) => bail!("the changes ended first: {:?}", ended.err()),
    };
    section
        .add("first sync of 100,000 at 100 ms and 100 changes/s", KEYS as f64 / busy.wall, "keys/s", busy.profile())
        .beside("the wire", wire);
    section
        .add("first sync of 1,000 at 100 ms", first_sync(args, &few, &[]).await?.0.wall, "s", "round trips")
        .target(AtMost(2.0));
    section.add_memory("synchronizer", rss_bytes.max(busy.rss_bytes));

    let (now, plain) = (costs(args, &items, &[]).await?, costs(args, &items, &[PLAIN]).await?);
    section
        .add(
            "put to visible at 100 ms and 1,000 changes/s, p50",
            now.lag_ms,
            "ms",
            "50 ms on the way, and gzip of each change",
        )
        .beside("without gzip", plain.lag_ms);
    section
        .add("a change, to synchronizer and monitor", now.change, "bytes", "gzip of one object, twice")
        .beside("without gzip", plain.change);
    section
        .add("a `/check`", now.check, "bytes", "the watches' progress meanwhile")
        .beside("all keys without gzip", plain.keys);
    // Before: one watch, all keys every minute. Both compare all values every hour.
    let before = plain.change / 2.0 * CHANGES_A_DAY + 1_440.0 * plain.keys + 24.0 * plain.values;
    let day = now.change * CHANGES_A_DAY + 1_440.0 * now.check + 24.0 * (now.keys + now.values);
    let figure = section.add(
        "a day of 10 changes/s, computed from these",
        day / 1e9,
        "GB",
        "the changes, and all values each hour",
    );
    figure.beside("no gzip, all keys each minute", before / 1e9).target(AtMost(0.33));
    Ok(section)
}

/// The median, and the bytes that one moves.
async fn first_sync(args: &Args, primary: &Cluster, flags: &[&str]) -> Result<(Run, f64)> {
    let (way, mut runs) = (way_to(primary).await?, Vec::new());
    // The wire alone decides that, the same every time.
    let rounds = if flags == [PLAIN] { 1 } else { args.rounds };
    for _ in 0..rounds {
        runs.push(etcd_sync(args, primary, &url(&way), flags).await?);
    }
    Ok((Run::median(runs), way.carried()? as f64 / f64::from(rounds)))
}

async fn pipe(args: &Args, primary: &Cluster, items: &[(Bytes, Bytes)]) -> Result<Run> {
    let (way, pages, mut runs) = (way_to(primary).await?, peers::pages(items, false), Vec::new());
    for _ in 0..args.rounds {
        runs.push(copy(primary, async |standby| peers::far_pipe(&url(&way), standby, &pages).await).await?);
    }
    Ok(Run::median(runs))
}

/// Bytes over the link for each.
struct Costs {
    change: f64,
    check: f64,
    keys: f64,
    values: f64,
    lag_ms: f64,
}

async fn costs(args: &Args, items: &[(Bytes, Bytes)], flags: &[&str]) -> Result<Costs> {
    let link = steady::started(real()).await?;
    let (stored, changes) = items.split_at(items.len() - CHANGES);
    peers::fill(&link.primary, stored).await?;
    let way = way_to(&link.primary).await?;
    let daemon = args.daemon(&url(&way), &link.standby, flags)?;
    daemon.wait_line("Start Sync update", WAIT).await?;
    let monitor = Daemon::start_monitor(
        "127.0.0.1",
        &link.flags_over(&[(Side::Primary, &way)], &[&MONITOR, flags].concat()),
        &[],
    )?;
    await_ready(&monitor, 200, "answering", WAIT).await?;
    let checked = async |parameters| {
        let before = way.carried()?;
        check(&monitor, parameters, 0).await?;
        anyhow::Ok((way.carried()? - before) as f64)
    };
    checked("").await?;
    let (keys, values, check) = (checked("&full=1").await?, checked("&deep=1").await?, checked("").await?);
    let before = way.carried()?;
    let lag_ms = percentile(&mut steady::lags(&link, changes, 1_000).await?, 50.0);
    Ok(Costs { change: (way.carried()? - before) as f64 / CHANGES as f64, check, keys, values, lag_ms })
}

/// A link of 100 Mbit/s and 100 ms.
pub async fn way_to(primary: &Cluster) -> Result<Toxiproxy> {
    Toxiproxy::before(primary, NetworkProfile { round_trip: ROUND_TRIP, bytes_per_second: BYTES_PER_SECOND }).await
}

/// Where the primary is reached over it.
pub fn url(way: &Toxiproxy) -> String {
    format!("http://127.0.0.1:{}", way.port())
}
