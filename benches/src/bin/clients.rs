//! Compares the ranges, transactions and watches of `common-etcd` with those of the crate `etcd-client`. Both run the same read,
//! copy and watch, each in a separate process.
//!
//! `cargo run --release -p etcd-sync-benches --bin clients` measures both. `clients ours|etcd-client WORK` runs one
//! measurement.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use clap::{Parser, ValueEnum};
use common_etcd::{Etcd, WatchMessage};
use etcd_client::{GetOptions, TxnOp, WatchOptions};
use etcd_sync_benches::data;
use etcd_sync_benches::measure::{self, median, usage};
use etcd_sync_benches::table::{self, mib, ratio, thousands};
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision, successor};
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::load::load;
use etcd_sync_pair::Side;
use tokio::task::JoinSet;

const PREFIX: &[u8] = b"/registry/";
const PAGE_KEYS: i64 = 1_000;
const TXN_PUTS: usize = 125;
/// Concurrent writers of single changes.
const WRITERS: usize = 64;

/// Compares the two clients.
#[derive(Clone, Debug, Parser)]
struct Args {
    /// Measure only this client, once, in this process
    #[arg(requires = "work")]
    client: Option<ClientKind>,
    /// Workload to run
    work: Option<Work>,
    /// URL of the etcd to read from
    #[arg(long, default_value = "")]
    from: String,
    /// URL of the etcd to write to
    #[arg(long, default_value = "")]
    to: String,
    /// Revision to read at, or to watch from
    #[arg(long, default_value_t = 0)]
    revision: Revision,
    /// Number of keys, and of changes
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// Bytes of each value
    #[arg(long, default_value_t = 1_024)]
    value_bytes: usize,
    /// Rounds, interleaved
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ClientKind {
    Ours,
    EtcdClient,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Work {
    /// Read all pages sequentially, at one revision
    Read,
    /// Read all pages, and write them to an empty cluster
    Copy,
    /// Watch a history with one change per revision
    Watch,
    /// Watch a history with a hundred changes per revision
    WatchWide,
}

const WORKS: [Work; 4] = [Work::Read, Work::Copy, Work::Watch, Work::WatchWide];

/// Wall time, CPU time and peak memory of one process.
#[derive(Clone, Copy, Debug)]
struct Run {
    which: ClientKind,
    work: Work,
    figures: [f64; 3],
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    match (args.client, args.work) {
        (Some(client), Some(work)) => measure_client(client, work, &args).await,
        _ => compare_clients(&args).await,
    }
}

/// Runs one workload, and prints its measurements.
async fn measure_client(client: ClientKind, work: Work, args: &Args) -> Result<()> {
    let since = Instant::now();
    let (seen, bytes) = match (client, work) {
        (ClientKind::Ours, Work::Read) => ours::copy(args, false).await?,
        (ClientKind::Ours, Work::Copy) => ours::copy(args, true).await?,
        (ClientKind::Ours, Work::Watch | Work::WatchWide) => ours::watch(args).await?,
        (ClientKind::EtcdClient, Work::Read) => theirs::copy(args, false).await?,
        (ClientKind::EtcdClient, Work::Copy) => theirs::copy(args, true).await?,
        (ClientKind::EtcdClient, Work::Watch | Work::WatchWide) => theirs::watch(args).await?,
    };
    let wall = since.elapsed();
    ensure!(seen == args.keys && bytes == args.keys * args.value_bytes, "{seen} keys, {bytes} bytes of values");
    let used = usage(std::process::id())?;
    println!("{} {} {}", wall.as_secs_f64(), used.cpu.as_secs_f64(), used.rss_bytes);
    Ok(())
}

mod ours {
    //! The workloads, implemented with `common-etcd`.

    use super::*;

    fn etcd(side: Side, url: &str) -> Result<Etcd> {
        Ok(Etcd::new(etcd_sync_pair::options(side, vec![url.to_owned()]))?)
    }

    pub async fn copy(args: &Args, write: bool) -> Result<(usize, usize)> {
        let from = etcd(Side::Primary, &args.from)?;
        let to = if write { Some(etcd(Side::Standby, &args.to)?) } else { None };
        let mut seen = 0;
        let mut bytes = 0;
        let mut range = KeyRange::prefix(PREFIX);
        loop {
            let request =
                ReadRange { range: range.clone(), limit: PAGE_KEYS, keys_only: false, revision: args.revision };
            let page = from.read(request).await?;
            seen += page.kvs.len();
            bytes += page.kvs.iter().map(|kv| kv.value.len()).sum::<usize>();
            let last = page.kvs.last().context("an empty page")?.key.clone();
            if let Some(to) = &to {
                put(to, page.kvs).await?;
            }
            if !page.more {
                return Ok((seen, bytes));
            }
            range = range.from(successor(&last));
        }
    }

    async fn put(to: &Etcd, mut kvs: Vec<KeyValue>) -> Result<()> {
        let mut running = JoinSet::new();
        while !kvs.is_empty() {
            let some = kvs.drain(..TXN_PUTS.min(kvs.len()));
            let success = some.map(|kv| Op::Put { key: kv.key, value: kv.value, lease: 0 }).collect();
            let to = to.clone();
            running.spawn(async move { to.txn(Txn { success, ..Txn::default() }).await.map(drop) });
        }
        while let Some(ended) = running.join_next().await {
            ended??;
        }
        Ok(())
    }

    pub async fn watch(args: &Args) -> Result<(usize, usize)> {
        let from = etcd(Side::Primary, &args.from)?;
        let mut watch = from.watch(KeyRange::prefix(PREFIX), args.revision).await?;
        let mut seen = 0;
        let mut bytes = 0;
        while seen < args.keys {
            let WatchMessage::Events { events, .. } = watch.next().await? else { continue };
            seen += events.len();
            for event in &events {
                let Event::Put(kv) = event else { bail!("nothing was deleted") };
                bytes += kv.value.len();
            }
        }
        Ok((seen, bytes))
    }
}

mod theirs {
    //! The workloads, implemented with `etcd-client`. Like `common-etcd`, they accept messages above 4 MiB and request watch
    //! fragments.

    use super::*;

    async fn etcd(url: &str) -> Result<etcd_client::Client> {
        Ok(etcd_client::Client::connect([url], None).await?)
    }

    pub async fn copy(args: &Args, write: bool) -> Result<(usize, usize)> {
        let mut from = etcd(&args.from).await?.kv_client().max_decoding_message_size(usize::MAX);
        let to = if write { Some(etcd(&args.to).await?) } else { None };
        let mut seen = 0;
        let mut bytes = 0;
        let mut start = PREFIX.to_vec();
        let end = KeyRange::prefix(PREFIX).end.to_vec();
        loop {
            let options = GetOptions::new().with_range(end.clone()).with_limit(PAGE_KEYS).with_revision(args.revision);
            let mut page = from.get(start, Some(options)).await?;
            let kvs = page.take_kvs();
            seen += kvs.len();
            bytes += kvs.iter().map(|kv| kv.value().len()).sum::<usize>();
            start = successor(kvs.last().context("an empty page")?.key()).to_vec();
            if let Some(to) = &to {
                put(to, kvs).await?;
            }
            if !page.more() {
                return Ok((seen, bytes));
            }
        }
    }

    async fn put(to: &etcd_client::Client, mut kvs: Vec<etcd_client::KeyValue>) -> Result<()> {
        let mut running = JoinSet::new();
        while !kvs.is_empty() {
            let some = kvs.drain(..TXN_PUTS.min(kvs.len())).map(etcd_client::KeyValue::into_key_value);
            let puts: Vec<TxnOp> = some.map(|(key, value)| TxnOp::put(key, value, None)).collect();
            let mut to = to.clone();
            running.spawn(async move { to.txn(etcd_client::Txn::new().and_then(puts)).await.map(drop) });
        }
        while let Some(ended) = running.join_next().await {
            ended??;
        }
        Ok(())
    }

    pub async fn watch(args: &Args) -> Result<(usize, usize)> {
        let mut client = etcd(&args.from).await?.watch_client().max_decoding_message_size(usize::MAX);
        let options = WatchOptions::new().with_prefix().with_start_revision(args.revision).with_fragment();
        let mut watch = client.watch(PREFIX, Some(options)).await?;
        let mut seen = 0;
        let mut bytes = 0;
        while seen < args.keys {
            let answer = watch.message().await?.context("the watch ended")?;
            seen += answer.events().len();
            bytes += answer.events().iter().filter_map(|event| event.kv()).map(|kv| kv.value().len()).sum::<usize>();
        }
        Ok((seen, bytes))
    }
}

/// Prepares two clusters with the same keys and two histories, runs every process, and prints the table.
async fn compare_clients(args: &Args) -> Result<()> {
    println!(
        "{} keys and as many changes, values of {} bytes, pages of {PAGE_KEYS} keys; {} rounds, interleaved",
        thousands(args.keys as f64),
        args.value_bytes,
        args.rounds
    );
    println!("{}", measure::machine()?);
    let options = || ClusterOptions { no_fsync: false, save_cpu: false, ..ClusterOptions::default() };
    let (wide, narrow) = tokio::try_join!(Cluster::start(options()), Cluster::start(options()))?;
    let items = data::items(args.keys, args.value_bytes, data::Layout::DEFAULT);
    let all = items.iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
    load(&wide.client(), all, 4).await?;
    put_individually(&narrow, items).await?;
    let head = wide.revision().await?;

    let mut runs = Vec::new();
    for _ in 0..args.rounds {
        for work in WORKS {
            for which in [ClientKind::Ours, ClientKind::EtcdClient] {
                let to = if work == Work::Copy { Some(Cluster::start(options()).await?) } else { None };
                let (from, revision) = match work {
                    Work::Read | Work::Copy => (&wide, head),
                    Work::Watch => (&narrow, 1),
                    Work::WatchWide => (&wide, 1),
                };
                let figures = run_client_process(which, work, args, from, to.as_ref(), revision)?;
                runs.push(Run { which, work, figures });
            }
        }
    }
    report(&runs);
    Ok(())
}

/// Changes every key, each in a revision of its own.
async fn put_individually(cluster: &Cluster, items: Vec<(Bytes, Bytes)>) -> Result<()> {
    let items = std::sync::Arc::new(std::sync::Mutex::new(items.into_iter()));
    let mut writers = JoinSet::new();
    for _ in 0..WRITERS {
        let client = cluster.client();
        let items = items.clone();
        writers.spawn(async move {
            loop {
                let next = items.lock().expect("no writer panics").next();
                let Some((key, value)) = next else { return anyhow::Ok(()) };
                client.txn(Txn { success: vec![Op::Put { key, value, lease: 0 }], ..Txn::default() }).await?;
            }
        });
    }
    while let Some(ended) = writers.join_next().await {
        ended??;
    }
    Ok(())
}

/// Runs one process to its end.
fn run_client_process(
    which: ClientKind,
    work: Work,
    args: &Args,
    from: &Cluster,
    to: Option<&Cluster>,
    revision: Revision,
) -> Result<[f64; 3]> {
    let mut command = Command::new(std::env::current_exe()?);
    for value in [which.to_possible_value(), work.to_possible_value()] {
        command.arg(value.context("every value has a name")?.get_name());
    }
    command.args([format!("--keys={}", args.keys), format!("--value-bytes={}", args.value_bytes)]);
    command.args([format!("--from={}", from.endpoint(0)), format!("--revision={revision}")]);
    command.args(to.map(|to| format!("--to={}", to.endpoint(0))));
    let output = command.output().context("start a process")?;
    ensure!(output.status.success(), "{which:?} {work:?}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout)?;
    let figures: Vec<f64> = text.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
    figures.try_into().ok().context("a process prints three figures")
}

fn report(runs: &[Run]) {
    let head = ["", "ours", "etcd-client", "", "CPU", "etcd-client", "", "peak RSS", "etcd-client", ""];
    let mut rows = vec![head.map(String::from)];
    let units: [fn(f64) -> String; 3] =
        [|wall| format!("{wall:.2} s"), |cpu| format!("{cpu:.2} s"), |rss| format!("{} MiB", mib(rss))];
    for work in WORKS {
        let mut row = vec![format!("{work:?}")];
        for (figure, unit) in units.iter().enumerate() {
            let of = |which| {
                let of = runs.iter().filter(|run| (run.which, run.work) == (which, work));
                median(of.map(|run| run.figures[figure]))
            };
            let ours = of(ClientKind::Ours);
            let theirs = of(ClientKind::EtcdClient);
            row.extend([ours, theirs].map(|value| value.map_or("-".into(), unit)));
            row.push(ratio(theirs, ours));
        }
        rows.extend(row.try_into().ok());
    }
    table::print(&rows);
    println!("Medians; after each pair, how many times ours etcd-client is. Beside that, etcd does its own work.");
}
