//! Time to catch up with a backlog of a million changes, and the memory that this costs the primary's etcd.

use std::time::Instant;

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::{anonymous_memory, peak_memory, usage};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::link::Link;
use futures_util::stream;

use crate::distance::{slow_link_to, url};
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::{Args, WAIT, peers, production_options};

const KEYS: usize = 50_000;
const CHANGES_PER_KEY: usize = 20;
const WRITERS: usize = 128;

/// Measures the catch-up after a backlog with one change per revision, as API servers write them.
pub async fn measure(args: &Args) -> Result<Section> {
    let keys = args.keys_or(KEYS);
    let changes = keys * CHANGES_PER_KEY;
    let mut section = Section::new(format!(
        "Backlog of {} changes to {} keys, over the slow link",
        thousands(changes as f64),
        thousands(keys as f64)
    ));
    let link = Link::start(production_options(), production_options()).await?;
    let items = data::items(keys, 300, Layout::DEFAULT);
    peers::fill(&link.primary, &items).await?;
    let proxy = slow_link_to(&link.primary).await?;
    let catch_up = async || {
        let daemon = args.start_daemon(&url(&proxy), &link.standby, &[])?;
        link.await_caught_up(WAIT).await?;
        Ok(daemon)
    };
    catch_up().await?.terminate(WAIT).await?;
    let change =
        |number: usize| Ok((items[number % keys].0.clone(), items[(number + number / keys + 1) % keys].1.clone()));
    peers::write(&link.primary.client(), stream::iter((0..changes).map(change)), 1, WRITERS).await?;

    let primary = link.primary.process_id(0)?;
    let memory = anonymous_memory(primary)?;
    let began = Instant::now();
    let (daemon, peak_bytes) = peak_memory(primary, catch_up()).await?;
    section
        .add("Time to catch up", began.elapsed().as_secs_f64(), "s", "copies only the differences")
        .target(AtMost(15.0));
    section
        .add("Memory growth of the primary's etcd", peak_bytes.saturating_sub(memory) as f64 / 1e6, "MB", "")
        .target(AtMost(200.0));
    section.add_memory("synchronizer", usage(daemon.id())?.rss_bytes).omit_from_summary();
    let difference = link.difference().await?;
    ensure!(difference.is_empty(), "the standby differs after the backlog:\n{difference}");
    Ok(section)
}
