//! Copies and comparisons on etcd 3.7, with `RangeStream` and with pages.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Items, Layout};
use etcd_sync_benches::measure::{Usage, usage};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::link::Link;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools::{self, EtcdVersion};

use crate::distance::{slow_link_to, url};
use crate::fixtures::{Pair, VALUE_BYTES};
use crate::load::under_load;
use crate::report::{MEMORY_TARGET, MIB, Section};
use crate::run::{Run, etcd_sync_into, timed};
use crate::{Args, WAIT, production_options};

const KEYS: usize = 100_000;
/// Interval between two samples of a command's memory and CPU time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Rounds with `RangeStream`, and rounds with pages.
type Rounds = [Vec<Run>; 2];

/// Alternates between `RangeStream` and paged reads.
pub async fn measure(args: &Args, real_objects: &Items) -> Result<Section> {
    let mut section = Section::new("etcd 3.7 with RangeStream");
    let modes = [args.clone(), args.with_env("ETCD_SYNC_RANGE_STREAM", "off")];
    let turns = || (0..args.rounds).flat_map(|_| modes.iter().enumerate());
    let [mut copies, mut deep_checks, mut far_copies] = <[Rounds; 3]>::default();

    let keys = args.keys_or(KEYS);
    let mut pair = Pair::start(etcd_3_7(), data::with_namespaces(keys, VALUE_BYTES, Layout::DEFAULT)).await?;
    for (mode, args) in turns() {
        pair.link.standby = Cluster::start(etcd_3_7()).await?;
        let Link { primary, standby, .. } = &pair.link;
        copies[mode].push(etcd_sync_into(args, primary, standby, &primary.endpoint(0), &[]).await?);
    }
    let daemon = pair.synchronize(args).await?;
    for (mode, args) in turns() {
        deep_checks[mode].push(deep_check(args, &pair.link).await?);
    }
    drop((daemon, pair));

    let primary = Pair::start(etcd_3_7(), real_objects.clone()).await?.link.primary;
    let proxy = slow_link_to(&primary).await?;
    for (mode, args) in turns() {
        let standby = Cluster::start(etcd_3_7()).await?;
        let url = url(&proxy);
        let sync = etcd_sync_into(args, &primary, &standby, &url, &[]);
        far_copies[mode].push(under_load(&primary, real_objects, sync).await?);
    }

    let keys = thousands(keys as f64);
    add(&mut section, &format!("First sync of {keys} keys"), copies);
    add(&mut section, "First sync over the slow link under load", far_copies);
    add(&mut section, &format!("`check --deep` of {keys} keys"), deep_checks);
    Ok(section)
}

fn etcd_3_7() -> ClusterOptions {
    ClusterOptions { version: EtcdVersion::V3_7, ..production_options() }
}

fn add(section: &mut Section, label: &str, rounds: Rounds) {
    let [stream, pages] = rounds.map(Run::median);
    section
        .add(format!("{label}: time"), stream.wall, "s", stream.profile_beside(&pages))
        .with_baseline("pages", pages.wall);
    section.add(format!("{label}: primary's CPU time"), stream.cpu[0], "s", "").with_baseline("pages", pages.cpu[0]);
    section
        .add(format!("{label}: peak memory"), stream.rss_bytes as f64 / MIB, "MiB", "")
        .with_baseline("pages", pages.rss_bytes as f64 / MIB)
        .value_target(MEMORY_TARGET)
        .omit_from_summary();
}

/// Measures `etcd-sync check --deep`, which must find no difference.
async fn deep_check(args: &Args, link: &Link) -> Result<Run> {
    let mut command = Command::new(tools::etcd_sync()?);
    command.env_clear().envs(args.env.iter().copied()).stdin(Stdio::null()).stdout(Stdio::null());
    command.args(["check", "--timeout=10m"]).args(link.flags(&["--deep"]));
    let (mut run, used) = timed(&link.primary, &link.standby, std::process::id(), last_usage(command)).await?;
    run.cpu[2] = used.cpu.as_secs_f64();
    run.rss_bytes = used.rss_bytes;
    Ok(run)
}

/// Runs the check to its end, and returns the last sample of its usage.
async fn last_usage(command: Command) -> Result<Usage> {
    let began = Instant::now();
    let mut process = Process::spawn("etcd-sync check", command)?;
    let mut used = usage(process.id())?;
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        // The sample fails once the process has ended.
        used = usage(process.id()).unwrap_or(used);
        if let Some(status) = process.exited()? {
            ensure!(status.success(), "etcd-sync check failed ({status})");
            return Ok(used);
        }
        ensure!(began.elapsed() < WAIT, "etcd-sync check took longer than {WAIT:?}");
    }
}
