//! What a verdict costs: from the changes, and by comparing everything, beside reading both sides once.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Items, Layout};
use etcd_sync_benches::measure::{percentile, usage};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::link::{Link, await_ready};
use serde_json::Value;

use crate::first_sync::{Run, timed};
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::{Args, WAIT, peers, real, steady};

const CHECKS: usize = 300;
const PLANTED: usize = 1_000;

/// Without limits of the pace, and only when it is asked.
pub const MONITOR: [&str; 6] = [
    "--check-keys-per-second=0",
    "--check-bytes-per-second=0",
    "--check-timeout=10m",
    "--check-interval=1d",
    "--deep-check-interval=0",
    "--members-check-interval=0",
];

/// With a synchronizer that streams.
pub async fn measure(args: &Args) -> Result<Section> {
    let (title, keys) =
        if args.full { ("`/check`, 1,000,000 keys", 1_000_000) } else { ("`/check`, 200,000 keys", 200_000) };
    let mut section = Section::new(title, "loopback");
    let (link, items) = (Link::start(real(), real()).await?, data::items(keys, 256, Layout::USUAL));
    peers::fill(&link.primary, &items).await?;
    let daemon = args.daemon(&link.primary.endpoint(0), &link.standby, &[])?;
    daemon.wait_line("Start Sync update", WAIT).await?;
    let monitor = link.monitor(&MONITOR)?;
    await_ready(&monitor, 200, "answering", WAIT).await?;
    check(&monitor, "", 0).await?;

    let (primary, standby) = (link.primary.process_id(0)?, link.standby.process_id(0)?);
    for (what, parameter, most) in [("all keys, `?full=1`", "&full=1", 1.1), ("all values, `?deep=1`", "&deep=1", 1.3)]
    {
        let (pages, mut ours, mut raw) = (peers::pages(&items, parameter == "&full=1"), Vec::new(), Vec::new());
        for _ in 0..args.rounds {
            let read = async {
                tokio::try_join!(peers::raw_read(&link.primary, &pages), peers::raw_read(&link.standby, &pages))
                    .map(drop)
            };
            raw.push(timed([primary, standby, std::process::id()], read).await?);
            ours.push(
                timed([primary, standby, monitor.id()], async { check(&monitor, parameter, 0).await.map(drop) })
                    .await?,
            );
        }
        let (ours, raw) = (Run::median(ours), Run::median(raw));
        let bound = format!("{}; the reads {}", ours.profile(), raw.profile());
        section.add(what, ours.wall, "s", bound).beside("raw reads", raw.wall).target(AtMost(most));
    }

    let planted: Items =
        (0..PLANTED).map(|number| (format!("/registry/configmaps/own/{number}").into(), "own".into())).collect();
    peers::fill(&link.standby, &planted).await?;
    let first = check(&monitor, "", PLANTED).await?;
    section
        .add("1,000 planted differences are reported after", first / 1e3, "s", "one read of each")
        .target(AtMost(2.0));
    let checks = async {
        let (mut times, mut turn) = (Vec::new(), tokio::time::interval(Duration::from_millis(50)));
        for _ in 0..CHECKS {
            turn.tick().await;
            times.push(check(&monitor, "", PLANTED).await?);
        }
        Ok(times)
    };
    let changes: Items = items.windows(2).take(CHECKS * 50).map(|two| (two[0].0.clone(), two[1].1.clone())).collect();
    let (mut times, _) = tokio::try_join!(checks, steady::paced(&link.primary, &changes, 1_000))?;
    let bound = "a read of the standby's record, and the JSON";
    section.add(
        "300 checks with these at 1,000 changes/s, no false alarm: p50",
        percentile(&mut times, 50.0),
        "ms",
        bound,
    );
    section.add("… p99", percentile(&mut times, 99.0), "ms", bound).target(AtMost(50.0));
    section.add_memory("monitor", usage(monitor.id())?.rss_bytes);
    Ok(section)
}

/// One verdict, in milliseconds; it must have so many surplus keys, and no other difference.
pub async fn check(monitor: &Daemon, parameters: &str, surplus: usize) -> Result<f64> {
    let began = Instant::now();
    let (status, body) = monitor.http_with(&format!("/check?format=json{parameters}"), &[], WAIT).await?;
    let took = began.elapsed();
    ensure!(status == 200, "{status}: {body}");
    let report: Value = serde_json::from_str(&body)?;
    ensure!(report["complete"] == true && report["surplus"] == surplus, "{report:#}");
    Ok(took.as_secs_f64() * 1e3)
}
