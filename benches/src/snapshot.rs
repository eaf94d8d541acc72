//! Compares `rewind show` with reading the same namespace from a temporary etcd.
//!
//! The file is in the page cache for both.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_benches::data;
use etcd_sync_benches::measure::{median, usage};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::tools;
use futures_util::stream;

use crate::report::Section;
use crate::report::Target::{AtLeast, AtMost};
use crate::{Args, peers, production_options};

/// Three of these values fill a page of 4 KiB, so the snapshot has just over 1 GiB.
const KEYS: usize = 800_000;
const DATA_BYTES: usize = 1_000;
const NAMESPACES: usize = 200;
const PUTS: usize = 128;

pub async fn measure(args: &Args) -> Result<Section> {
    let keys = args.keys_or(KEYS);
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("snapshot.db");
    write_snapshot(&file, keys).await?;

    let mut seconds = [Vec::new(), Vec::new()];
    let mut rss_bytes = 0;
    for _ in 0..args.rounds {
        let (time, memory) = show(&file, keys)?;
        seconds[0].push(time);
        rss_bytes = rss_bytes.max(memory);
        seconds[1].push(restore_and_get(&file, keys).await?);
    }
    let note = format!("rounds: {:.2?}; baseline: {:.2?}", seconds[0], seconds[1]);
    let [ours, peer] = seconds.map(|times| median(times.into_iter()).unwrap_or_default());
    let mebibytes = (file.metadata()?.len() >> 20) as f64;
    let mut section =
        Section::new(format!("A snapshot of {} MiB, with {} keys", thousands(mebibytes), thousands(keys as f64)));
    section
        .add("`rewind show` of one namespace, with the checksum", mebibytes / ours, "MiB/s", note)
        .with_baseline("`etcdutl snapshot restore`, etcd and `etcdctl get`", mebibytes / peer)
        .target(AtLeast(3.0));
    section.add("Peak memory of `rewind show`", (rss_bytes >> 20) as f64, "MiB", "").value_target(AtMost(128.0));
    Ok(section)
}

async fn write_snapshot(file: &Path, keys: usize) -> Result<()> {
    let etcd = Cluster::start(ClusterOptions { no_fsync: true, ..production_options() }).await?;
    let mut random = Random::new(1);
    let items = (0..keys).map(|number| Ok(config_map(&mut random, number)));
    peers::write(&etcd.client(), stream::iter(items), PUTS, peers::IN_FLIGHT).await?;
    etcd.snapshot_save(file).await
}

fn config_map(random: &mut Random, number: usize) -> (Bytes, Bytes) {
    let namespace = format!("team-{}", number % NAMESPACES);
    let name = format!("settings-{number}");
    let value = data::config_map(random, &namespace, &name, DATA_BYTES);
    (format!("/registry/configmaps/{namespace}/{name}").into(), value)
}

/// Returns the seconds and the peak memory.
fn show(file: &Path, keys: usize) -> Result<(f64, u64)> {
    let output = file.with_extension("yaml");
    let mut command = Command::new(tools::etcd_sync()?);
    command.args(["rewind", "show", "--namespace=team-0", "--from"]).arg(file).stdout(File::create(&output)?);
    let started_at = Instant::now();
    let mut process = command.spawn()?;
    let mut rss_bytes = 0;
    while process.try_wait()?.is_none() {
        // The process may end between these two calls.
        rss_bytes = usage(process.id()).map_or(rss_bytes, |usage| usage.rss_bytes);
        std::thread::sleep(Duration::from_millis(2));
    }
    let seconds = started_at.elapsed().as_secs_f64();
    let shown = std::fs::read_to_string(output)?.matches("\ndata:\n").count();
    ensure!(process.wait()?.success() && shown == keys.div_ceil(NAMESPACES), "{shown} objects were shown");
    Ok((seconds, rss_bytes))
}

async fn restore_and_get(file: &Path, keys: usize) -> Result<f64> {
    let started_at = Instant::now();
    let etcd = Cluster::restore(file, production_options()).await?;
    let found = etcd.etcdctl(&["get", "--prefix", "/registry/configmaps/team-0/", "--write-out=json"]).await?;
    let seconds = started_at.elapsed().as_secs_f64();
    ensure!(found.matches("\"key\"").count() == keys.div_ceil(NAMESPACES), "etcdctl has not found the namespace");
    Ok(seconds)
}
