//! Times the monitor's full comparisons against a raw read of both clusters, and its incremental checks under load.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Items};
use etcd_sync_benches::measure::{percentile, usage};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::link::{Link, await_ready};
use serde_json::Value;

use crate::fixtures::{Fixtures, Pair};
use crate::report::Target::AtMost;
use crate::report::{MONITOR_MEMORY_TARGET, Section};
use crate::run::{Run, timed};
use crate::{Args, WAIT, peers, steady};

const CHECKS: usize = 300;
const SURPLUS: usize = 1_000;

/// Flags for a monitor without rate limits and scheduled checks.
const MONITOR: [&str; 6] = [
    "--check-keys-per-second=0",
    "--check-bytes-per-second=0",
    "--check-timeout=10m",
    "--check-interval=1d",
    "--deep-check-interval=0",
    "--members-check-interval=0",
];

/// Measures the largest pair while its synchronizer streams.
pub async fn measure(args: &Args, fixtures: &mut Fixtures) -> Result<Section> {
    let [_, keys] = args.size_limits();
    let mut section = Section::new(format!("The monitor's `/check` with {} keys", thousands(keys as f64)));
    let pair = fixtures.take_pair(keys).await?;
    let daemon = pair.synchronize(args).await?;
    let monitor = start_monitor(&pair.link.flags(&[])).await?;
    full_checks(&mut section, args, &pair, &monitor).await?;
    incremental_checks(&mut section, &pair, &monitor).await?;
    section.add_memory("monitor", usage(monitor.id())?.rss_bytes).target(MONITOR_MEMORY_TARGET);
    daemon.terminate(WAIT).await?;
    fixtures.keep_pair(pair);
    Ok(section)
}

/// Starts a monitor, and waits for its first comparison.
pub async fn start_monitor(flags: &[String]) -> Result<Daemon> {
    let monitor = Daemon::start_monitor("127.0.0.1", &[flags, &MONITOR.map(str::to_owned)].concat(), &[])?;
    await_ready(&monitor, 200, "answering", WAIT).await?;
    check(&monitor, "", 0).await?;
    Ok(monitor)
}

/// Returns the milliseconds of one check, which must find this many surplus keys and no other difference.
pub async fn check(monitor: &Daemon, parameters: &str, surplus: usize) -> Result<f64> {
    let started_at = Instant::now();
    let (status, body) = monitor.http_with(&format!("/check?format=json{parameters}"), &[], WAIT).await?;
    let took = started_at.elapsed();
    ensure!(status == 200, "{status}: {body}");
    let report: Value = serde_json::from_str(&body)?;
    ensure!(report["complete"] == true && report["surplus"] == surplus, "{report:#}");
    Ok(took.as_secs_f64() * 1e3)
}

async fn full_checks(section: &mut Section, args: &Args, pair: &Pair, monitor: &Daemon) -> Result<()> {
    let Link { primary, standby, .. } = &pair.link;
    for (what, parameter) in [("All keys (`?full=1`)", "&full=1"), ("All values (`?deep=1`)", "&deep=1")] {
        let pages = peers::pages(&pair.items, parameter == "&full=1");
        let mut ours = Vec::new();
        let mut raw = Vec::new();
        for _ in 0..args.rounds {
            let read = async { tokio::try_join!(peers::raw_read(primary, &pages), peers::raw_read(standby, &pages)) };
            raw.push(timed(primary, standby, std::process::id(), read).await?.0);
            ours.push(timed(primary, standby, monitor.id(), check(monitor, parameter, 0)).await?.0);
        }
        let [ours, raw] = [ours, raw].map(Run::median);
        section
            .add(what, ours.wall, "s", ours.profile_beside(&raw))
            .with_baseline("raw reads", raw.wall)
            .target(AtMost(1.5));
    }
    Ok(())
}

/// Adds surplus keys to the standby, checks under load, and deletes them again.
async fn incremental_checks(section: &mut Section, Pair { link, items }: &Pair, monitor: &Daemon) -> Result<()> {
    let surplus: Items =
        (0..SURPLUS).map(|number| (format!("/registry/configmaps/own/{number}").into(), "own".into())).collect();
    peers::fill(&link.standby, &surplus).await?;
    let first = check(monitor, "", SURPLUS).await?;
    section.add("Time to report 1,000 new differences", first / 1e3, "s", "").target(AtMost(2.0)).omit_from_summary();
    let checks = async {
        let mut times = Vec::new();
        let mut turn = tokio::time::interval(Duration::from_millis(50));
        for _ in 0..CHECKS {
            turn.tick().await;
            times.push(check(monitor, "", SURPLUS).await?);
        }
        Ok(times)
    };
    let changes = data::updates(items, CHECKS * 50, u8::MAX);
    let (mut times, _) = tokio::try_join!(checks, steady::put_at_rate(&link.primary, &changes, 1_000))?;
    let note = "300 checks with 1,000 surplus keys, and no false alarm";
    section
        .add("Incremental check at 1,000 changes/s, p99", percentile(&mut times, 99.0), "ms", note)
        .target(AtMost(500.0));
    for (key, _) in &surplus {
        link.standby.delete(key).await?;
    }
    check(monitor, "", 0).await.map(drop)
}
