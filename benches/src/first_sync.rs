//! From an empty standby to one that holds everything.

use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::usage;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::link::registry;
use futures_util::stream;

use crate::report::Section;
use crate::report::Target::{AtLeast, AtMost};
use crate::{Args, WAIT, fenced, peers, real};

const LAYOUTS: [Layout; 3] = [Layout::USUAL, Layout { kinds: 1, namespaces: 200 }, Layout { kinds: 1, namespaces: 1 }];

/// More values than this are left to `BENCH_FULL`, and copied once.
const DEFAULT_BYTES_MAX: usize = 200_000_000;

/// make-mirror is timed for so many: all would take it more than a minute.
const MIRRORED_KEYS: usize = 20_000;

/// One measurement, in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Run {
    pub wall: f64,
    /// Of the primary's etcd, of the standby's, and of what copies.
    pub cpu: [f64; 3],
    pub rss_bytes: u64,
    /// The parts of `wall` before the copy began, and after its last value was written.
    pub start_and_sweep: Option<(f64, f64)>,
}

impl Run {
    /// The one in the middle, with the highest memory of all.
    pub fn median(mut runs: Vec<Run>) -> Run {
        runs.sort_by(|a, b| a.wall.total_cmp(&b.wall));
        Run { rss_bytes: runs.iter().map(|run| run.rss_bytes).max().unwrap_or(0), ..runs[runs.len() / 2] }
    }

    /// Where the cycles went.
    pub fn profile(&self) -> String {
        let [primary, standby, own] = self.cpu;
        let parts = self
            .start_and_sweep
            .map(|(start, sweep)| format!(" (start {start:.2}, sweep {sweep:.2})"))
            .unwrap_or_default();
        format!("{primary:.1} + {standby:.1} + {own:.1} s of CPU in {:.2} s{parts}", self.wall)
    }
}

/// Each size and layout beside the raw pipe.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("First sync", "loopback");
    let sizes =
        [(10_000, 256), (10_000, 1_024), (10_000, 8_192), (100_000, 1_024), (100_000, 8_192), (1_000_000, 1_024)];
    let small = LAYOUTS.into_iter().flat_map(|layout| [(100_000, 256, layout), (1_000_000, 256, layout)]);
    let cases = sizes.into_iter().map(|(keys, bytes)| (keys, bytes, Layout::USUAL)).chain(small);
    let (mut before, mut rss_bytes) = ([Run::default(); 2], 0);
    for (keys, value_bytes, layout) in cases.filter(|(keys, bytes, _)| args.full || keys * bytes < DEFAULT_BYTES_MAX) {
        let rounds = if keys * value_bytes < DEFAULT_BYTES_MAX { args.rounds } else { 1 };
        let [ours, raw, safe] = beside_the_pipes(args, &data::items(keys, value_bytes, layout), rounds).await?;
        let what = format!(
            "{} × {value_bytes} B; kinds {}, namespaces {}",
            thousands(keys as f64),
            layout.kinds,
            layout.namespaces
        );
        let (keys, bound) = (
            keys as f64,
            format!(
                "a fenced pipe reaches {:.2}. Ours {}; the raw pipe {}",
                raw.wall / safe.wall,
                ours.profile(),
                raw.profile()
            ),
        );
        section.add(what, keys / ours.wall, "keys/s", bound).beside("raw pipe", keys / raw.wall).target(AtLeast(0.9));
        if (keys, value_bytes) == (1e5, 1_024) {
            section
                .add(
                    "… its CPU time",
                    ours.cpu[2],
                    "s",
                    format!("the pipe, which decodes nothing, takes {:.2} s", raw.cpu[2]),
                )
                .target(AtMost(0.6));
        }
        if (keys, value_bytes) == (1e6, 256) {
            let mut add = |what, of: fn(&Run) -> f64| {
                let bound = format!(
                    "etcd's index, database and garbage, and our counts; for the pipe the ratio is {:.2}",
                    of(&raw) / of(&before[1]) / 10.0
                );
                section
                    .add(what, of(&ours), "µs", bound)
                    .beside("at 100,000", of(&before[0]) * 10.0)
                    .target(AtMost(1.15));
            };
            add("… time a key", |run| run.wall);
            add("… the primary's CPU a key", |run| run.cpu[0]);
        }
        (before, rss_bytes) = ([ours, raw], rss_bytes.max(ours.rss_bytes));
    }
    section.add_memory("synchronizer", rss_bytes);
    Ok(section)
}

/// Beside make-mirror, and beside what the standby takes when nobody reads.
pub async fn beside_others(args: &Args) -> Result<Section> {
    let mut section = Section::new("First sync of 100,000 × 1 KiB, and what the standby likes", "loopback");
    let unsorted = data::items(100_000, 1_024, Layout::USUAL);
    let (primary, keys, mut sorted) = (Cluster::start(real()).await?, unsorted.len() as f64, unsorted.clone());
    peers::fill(&primary, &unsorted).await?;
    sorted.sort();
    let ours = etcd_sync(args, &primary, &primary.endpoint(0), &[]).await?;
    section
        .add("beside make-mirror", keys / ours.wall, "keys/s", ours.profile())
        .beside("make-mirror", mirror_rate(&primary, &sorted[..MIRRORED_KEYS]).await?)
        .target(AtLeast(10.0));
    let (puts, at_once) = (peers::TXN_PUTS, peers::IN_FLIGHT);
    for (order, items, puts, at_once) in [
        ("sorted", &sorted, puts, at_once),
        ("unsorted", &unsorted, puts, at_once),
        ("sorted", &sorted, 32, at_once),
        ("sorted", &sorted, puts, 1),
        ("sorted", &sorted, puts, 32),
    ] {
        let items = stream::iter(items.iter().cloned().map(Ok));
        let run = copy(&primary, async |standby| peers::write(&standby.client(), items, puts, at_once).await).await?;
        let what = format!("beside {puts} puts a transaction, {at_once} at once, {order}");
        section
            .add(what, keys / ours.wall, "keys/s", format!("the ingest {}", run.profile()))
            .beside("ingest", keys / run.wall);
    }
    Ok(section)
}

/// Keys a second, until make-mirror has copied these: the first of the primary, in their order.
async fn mirror_rate(primary: &Cluster, first: &[(Bytes, Bytes)]) -> Result<f64> {
    let (standby, last) = (Cluster::start(real()).await?, &first[first.len() - 1].0);
    let (began, _mirror) = (Instant::now(), peers::make_mirror(&primary.endpoint(0), &standby)?);
    await_true("make-mirror has come so far", WAIT, || async { Ok(standby.get(last).await?.is_some()) }).await?;
    Ok(first.len() as f64 / began.elapsed().as_secs_f64())
}

/// etcd-sync, the raw pipe and the fenced one, in turns.
async fn beside_the_pipes(args: &Args, items: &[(Bytes, Bytes)], rounds: u8) -> Result<[Run; 3]> {
    let (primary, pages, sweep) =
        (Cluster::start(real()).await?, peers::pages(items, false), peers::pages(items, true));
    peers::fill(&primary, items).await?;
    // Or whoever goes first pays for what the fill has left to do.
    peers::raw_read(&primary, &pages).await?;
    let (mut ours, mut raw, mut safe) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..rounds {
        raw.push(copy(&primary, async |standby| peers::raw_pipe(&primary, standby, &pages).await).await?);
        ours.push(etcd_sync(args, &primary, &primary.endpoint(0), &[]).await?);
        safe.push(
            copy(&primary, async |standby| fenced::pipe(&primary.client(), &standby.client(), &pages, &sweep).await)
                .await?,
        );
    }
    Ok([ours, raw, safe].map(Run::median))
}

/// From the start of the process to `Start Sync update`. `url` leads to the primary.
pub async fn etcd_sync(args: &Args, primary: &Cluster, url: &str, flags: &[&str]) -> Result<Run> {
    let (mut cpu, mut rss_bytes, mut start_and_sweep) = (0.0, 0, None);
    let run = copy(primary, async |standby| {
        let (began, daemon) = (Instant::now(), args.daemon(url, standby, flags)?);
        let at = async |line| daemon.wait_line(line, WAIT).await.map(|_| began.elapsed().as_secs_f64());
        let (start, copied) = (at("first sync begins").await?, at("all values are copied").await?);
        start_and_sweep = Some((start, at("Start Sync update").await? - copied));
        let used = usage(daemon.id())?;
        (cpu, rss_bytes) = (used.cpu.as_secs_f64(), used.rss_bytes);
        Ok(())
    })
    .await?;
    Ok(Run { cpu: [run.cpu[0], run.cpu[1], cpu], rss_bytes, start_and_sweep, ..run })
}

/// Measures what fills a new standby.
pub async fn copy(primary: &Cluster, work: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<Run> {
    let standby = Cluster::start(real()).await?;
    let run = timed([primary.process_id(0)?, standby.process_id(0)?, std::process::id()], work(&standby)).await?;
    let (there, here) = (primary.client().count(&registry()).await?, standby.client().count(&registry()).await?);
    ensure!(there == here, "a copy of {there} keys ended with {here}");
    Ok(run)
}

/// How long something takes, and these processes meanwhile.
pub async fn timed(ids: [u32; 3], work: impl Future<Output = Result<()>>) -> Result<Run> {
    let cpu = || ids.iter().map(|&id| Ok(usage(id)?.cpu.as_secs_f64())).collect::<Result<Vec<f64>>>();
    let (before, began) = (cpu()?, Instant::now());
    work.await?;
    let (wall, after) = (began.elapsed().as_secs_f64(), cpu()?);
    Ok(Run { wall, cpu: std::array::from_fn(|index| after[index] - before[index]), ..Run::default() })
}
