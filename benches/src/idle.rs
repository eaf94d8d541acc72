//! The cost of an idle pair, beside the same clusters without etcd-sync.
//!
//! Each pair has 20,000 objects of 10 kB, and no synchronized namespace runs on the standby. The measurement omits the
//! monitor's hourly deep check. Allocations are etcd's `go_memstats_alloc_bytes_total`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_benches::data;
use etcd_sync_benches::measure::usage;
use etcd_sync_benches::table::thousands;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{KubePair, PairOptions, path};
use etcd_sync_harness::link::Link;
use futures_util::future::{try_join_all, try_join4};
use futures_util::stream;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use crate::report::Target::AtMost;
use crate::report::{MIB, Section};
use crate::run::collect_garbage;
use crate::{Args, WAIT, peers, production_options};

const KEYS: usize = 20_000;
const DATA_BYTES: usize = 10_000;
const PUTS: usize = 100;
const NAMESPACES: usize = 100;
const LEASES: u32 = 300;
const PLAIN_FLAGS: [&str; 2] = ["--prefix=none", "--plain-prefix=/app/"];

/// The default retry period of client-go's leader election.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
const WARM_UP: Duration = Duration::from_secs(10);
/// It contains one renewal of all holds, and one of the garbage collections that Go forces in an idle process.
const WINDOW: Duration = Duration::from_secs(120);

/// Counters of a pair, or their growth per second.
#[derive(Clone, Copy)]
struct Cost {
    primary_cpu_seconds: f64,
    primary_allocated_bytes: f64,
    /// The keys and values of all puts.
    standby_written_bytes: f64,
}

/// Measures four pairs at the same time: plain and Kubernetes, each with and without etcd-sync.
pub async fn measure(args: &Args) -> Result<Section> {
    let keys = args.keys_or(KEYS);
    let megabytes = thousands((keys * DATA_BYTES) as f64 / 1e6);
    let mut section = Section::new(format!("An idle pair with {megabytes} MB of data"));
    let plain = [start_plain(keys).await?, start_plain(keys).await?];
    let kubernetes = [Box::pin(start_kubernetes(keys)).await?, Box::pin(start_kubernetes(keys)).await?];
    let links = [&plain[0], &plain[1], &kubernetes[0].0.link, &kubernetes[1].0.link];
    let programs = tokio::try_join!(start_programs(args, links[0], &PLAIN_FLAGS), start_programs(args, links[2], &[]))?;
    try_join_all(links.map(|link| collect_garbage(&link.primary))).await?;

    let locks = try_join_all(plain.iter().map(|link| rewrite_lock(&link.primary)));
    let leases = try_join_all(kubernetes.iter().map(|(pair, leases)| renew_leases(pair, leases)));
    let costs = try_join4(cost(links[0]), cost(links[1]), cost(links[2]), cost(links[3]));
    let (plain_with, plain_without, with, without) = tokio::select! {
        costs = Box::pin(costs) => costs?,
        Err(error) = locks => return Err(error),
        Err(error) = leases => return Err(error),
    };
    let (_, [_, monitor]) = &programs;
    let holds = monitor.metric("etcd_sync_monitor_holds").await;
    ensure!(holds == Some(LEASES.into()), "the standby has {holds:?} holds");
    for link in [links[0], links[2]] {
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT).await?;
    }
    add(&mut section, "Plain etcd", plain_with, plain_without);
    add(&mut section, &format!("Kubernetes with {LEASES} Leases"), with, without);
    Ok(section)
}

/// Each target limits the amount that etcd-sync adds.
fn add(section: &mut Section, label: &str, with: Cost, without: Cost) {
    let figures = |cost: Cost| {
        let written_per_day = cost.standby_written_bytes * 86_400.0 / 1e6;
        [cost.primary_cpu_seconds * 100.0, cost.primary_allocated_bytes * 60.0 / MIB, written_per_day]
    };
    let rows = [
        ("primary's CPU time", "% of a core", 5.0),
        // One read of all values during the window would exceed this.
        ("primary's allocations", "MiB a minute", 50.0),
        ("written to the standby (extrapolated)", "MB a day", 300.0),
    ];
    for (((what, unit, added_max), value), baseline) in rows.into_iter().zip(figures(with)).zip(figures(without)) {
        let note = format!("measured for {} s, without the hourly deep check", WINDOW.as_secs());
        let figure = section.add(format!("{label}: {what}"), value, unit, note);
        figure.value_target(AtMost(baseline.round() + added_max));
        // A plain standby has no other writer.
        if baseline > 0.0 {
            figure.with_baseline("without etcd-sync", baseline);
        }
    }
}

async fn start_plain(keys: usize) -> Result<Link> {
    let link = Link::start(production_options(), production_options()).await?;
    fill(&link.primary, keys, "/app/").await?;
    Ok(link)
}

/// Also returns the primary's Leases.
async fn start_kubernetes(keys: usize) -> Result<(KubePair, Vec<Value>)> {
    let options =
        PairOptions { primary_etcd: production_options(), standby_etcd: production_options(), ..PairOptions::new() };
    let pair = KubePair::start(options).await?;
    let api = pair.primary.api();
    api.create_all(&Vec::from_iter((0..NAMESPACES).map(|number| namespace(&namespace_name(number))))).await?;
    let lease = |number| {
        json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"namespace": namespace_name(number), "name": format!("operator-{number}")},
            "spec": {"holderIdentity": format!("operator-{number}-pod"), "leaseDurationSeconds": 15},
        })
    };
    let leases = api.create_all(&Vec::from_iter((0..LEASES as usize).map(lease))).await?;
    fill(&pair.link.primary, keys, "/registry/configmaps/").await?;
    Ok((pair, leases))
}

fn namespace_name(number: usize) -> String {
    format!("team-{}", number % NAMESPACES)
}

async fn fill(cluster: &Cluster, keys: usize, prefix: &str) -> Result<()> {
    let mut random = Random::new(1);
    let item = |number| {
        let namespace = namespace_name(number);
        let name = format!("settings-{number}");
        let value = data::config_map(&mut random, &namespace, &name, DATA_BYTES);
        Ok((Bytes::from(format!("{prefix}{namespace}/{name}")), value))
    };
    peers::write(&cluster.client(), stream::iter((0..keys).map(item)), PUTS, peers::IN_FLIGHT).await
}

/// Starts the synchronizer and the monitor, and waits for the end of the monitor's first deep check.
async fn start_programs(args: &Args, link: &Link, flags: &[&str]) -> Result<[Daemon; 2]> {
    let daemon = args.start_daemon(&link.primary.endpoint(0), &link.standby, flags)?;
    daemon.wait_line("Start Sync update", WAIT).await?;
    let monitor = link.monitor(flags)?;
    monitor.wait_line("deep=true", WAIT).await?;
    Ok([daemon, monitor])
}

/// Rewrites one key with a lease, as an application does with its lock. Returns only on an error.
async fn rewrite_lock(primary: &Cluster) -> Result<()> {
    let granted = primary.etcdctl(&["lease", "grant", "3600", "--write-out=json"]).await?;
    let lease = serde_json::from_str::<Value>(&granted)?["ID"].as_i64().context("no lease was granted")?;
    loop {
        let put = Op::Put { key: "/app/leader".into(), value: "node-1".into(), lease };
        primary.client().txn(Txn { success: vec![put], ..Txn::default() }).await?;
        sleep(RENEWAL_INTERVAL).await;
    }
}

/// Updates each Lease as its leader does, evenly spread over the interval. Returns only on an error.
async fn renew_leases(pair: &KubePair, leases: &[Value]) -> Result<()> {
    let renew = async |mut lease: Value, number: u32| -> Result<()> {
        let path = path(&lease)?;
        let mut turns = interval_at(Instant::now() + RENEWAL_INTERVAL * number / LEASES, RENEWAL_INTERVAL);
        turns.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            turns.tick().await;
            lease["spec"]["renewTime"] = json!(MicroTime(Timestamp::now()));
            let response = pair.primary.api().request("PUT", &path, Some(&lease)).await?;
            ensure!(response.status == 200, "{path} was not renewed: {}", response.text());
            lease = response.json()?;
        }
    };
    try_join_all(leases.iter().zip(0..).map(|(lease, number)| renew(lease.clone(), number))).await.map(drop)
}

/// The cost per second during the window.
async fn cost(link: &Link) -> Result<Cost> {
    sleep(WARM_UP).await;
    let before = counters(link).await?;
    let began = Instant::now();
    sleep(WINDOW).await;
    let after = counters(link).await?;
    let seconds = began.elapsed().as_secs_f64();
    Ok(Cost {
        primary_cpu_seconds: (after.primary_cpu_seconds - before.primary_cpu_seconds) / seconds,
        primary_allocated_bytes: (after.primary_allocated_bytes - before.primary_allocated_bytes) / seconds,
        standby_written_bytes: (after.standby_written_bytes - before.standby_written_bytes) / seconds,
    })
}

async fn counters(Link { primary, standby, .. }: &Link) -> Result<Cost> {
    Ok(Cost {
        primary_cpu_seconds: usage(primary.process_id(0)?)?.cpu.as_secs_f64(),
        primary_allocated_bytes: primary.metric("go_memstats_alloc_bytes_total").await?,
        standby_written_bytes: standby.metric("etcd_debugging_mvcc_total_put_size_in_bytes").await?,
    })
}
