//! The cost of the undo log, and the time of a rewind.
//!
//! Only edits are rewound. A rewind that creates or deletes owners, dependents, namespaces or CRDs also waits for the
//! standby's controllers.

use std::time::Instant;

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::{median, percentile, usage};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::compare::{Difference, dump};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::link::registry;

use crate::fixtures::{Pair, VALUE_BYTES};
use crate::report::Target::AtMost;
use crate::report::{LAG_TARGET, Section};
use crate::run::{Run, etcd_sync, etcd_sync_into};
use crate::switch::{Journal, run_to_completion};
use crate::{Args, WAIT, peers, production_options, steady};

const KEYS: usize = 100_000;
const CHANGES_PER_SECOND: usize = 1_000;

/// The duration of the updates in a round.
const LAG_SECONDS: u8 = 10;

/// The flags with and without an undo log.
const VARIANTS: [&[&str]; 2] = [&[], &["--rewind-window=0"]];
const WITHOUT: &str = "without the log";

pub async fn measure(args: &Args) -> Result<Section> {
    let keys = args.keys_or(KEYS);
    let mut section = Section::new(format!("The undo log, with {} keys", thousands(keys as f64)));
    let mut pair = Pair::start(production_options(), data::with_namespaces(keys, VALUE_BYTES, Layout::DEFAULT)).await?;
    let mut syncs = [Vec::new(), Vec::new()];
    let mut lags = Vec::new();
    for _ in 0..args.rounds {
        for (index, flags) in VARIANTS.into_iter().enumerate() {
            syncs[index].push(etcd_sync(args, &pair.link.primary, &pair.link.primary.endpoint(0), flags).await?);
        }
        lags.push(percentile(&mut update_lags(args).await?, 99.0));
    }
    let [with, without] = syncs.map(Run::median);
    section
        .add("First sync", with.wall, "s", with.profile_beside(&without))
        .with_baseline(WITHOUT, without.wall)
        .target(AtMost(1.3));
    let name = format!("Lag of {} updates/s, p99", thousands(CHANGES_PER_SECOND as f64));
    let note = format!("rounds: {lags:.2?}");
    section.add(name, median(lags.into_iter()).unwrap_or_default(), "ms", note).target(LAG_TARGET);

    pair.link.standby = Cluster::start(production_options()).await?;
    etcd_sync_into(args, &pair.link.primary, &pair.link.standby, &pair.link.primary.endpoint(0), &[]).await?;
    let (journal, whole, rss_bytes) = rewind(args, &pair).await?;
    let note = format!("the whole command takes {whole:.2} s");
    section
        .add("Rewinding one change of every key", journal.seconds("rewind", "rewind")?, "s", note)
        .with_baseline("first sync", with.wall)
        .target(AtMost(2.0));
    section
        .add(
            "Planning that rewind and saving the newer values",
            journal.seconds("stop-replication", "save-newer")?,
            "s",
            "",
        )
        .with_baseline("first sync", with.wall);
    section.add_memory("synchronizer", rss_bytes.max(with.rss_bytes));
    Ok(section)
}

/// Measures the lag of updates, because a created key has no previous value to record.
async fn update_lags(args: &Args) -> Result<Vec<f64>> {
    let items = data::items(CHANGES_PER_SECOND, 1_024, Layout::DEFAULT);
    let link = steady::start_link(production_options()).await?;
    peers::fill(&link.primary, &items).await?;
    let daemon = args.start_daemon(&link.primary.endpoint(0), &link.standby, &[])?;
    daemon.wait_line("Start Sync update", WAIT).await?;
    let mut lags = Vec::new();
    for version in 0..LAG_SECONDS {
        lags.extend(steady::lags(&link, &data::updates(&items, items.len(), version), CHANGES_PER_SECOND).await?);
    }
    Ok(lags)
}

/// Changes every key, and fails over to the revision before. Returns the journal, the seconds of the whole
/// command, and the synchronizer's peak memory.
async fn rewind(args: &Args, pair: &Pair) -> Result<(Journal, f64, u64)> {
    let link = &pair.link;
    let daemon = pair.synchronize(args).await?;
    let folder = tempfile::tempdir()?;
    let expected = dump(&link.primary.client(), &registry(), 0).await?;
    let revision = link.primary.revision().await?;
    // Smaller steps keep the backlog short. A long one would be caught up by a resync, which ends the log.
    for changes in data::updates(&pair.items, pair.items.len(), 0).chunks(5_000) {
        peers::fill(&link.primary, changes).await?;
        link.await_caught_up(WAIT).await?;
    }
    let rss_bytes = usage(daemon.id())?.rss_bytes;
    let journal = folder.path().join("journal");
    let flags = [
        &format!("--to=revision:{revision}")[..],
        &format!("--backup={}", folder.path().join("newer.jsonl").display()),
        &format!("--journal-folder={}", journal.display()),
        "--stop-writers-command=true",
        "--accept-unchecked",
    ];
    let started_at = Instant::now();
    run_to_completion(link, "failover", &flags).await?;
    let whole = started_at.elapsed().as_secs_f64();
    let difference = Difference::between(&expected, &dump(&link.standby.client(), &registry(), 0).await?);
    ensure!(difference.is_empty(), "the rewound standby differs:\n{difference}");
    Ok((Journal::read(&journal)?, whole, rss_bytes))
}
