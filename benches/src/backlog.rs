//! A daemon that was away for a million changes: how long until it has caught up, and what that costs the primary's etcd in memory.

use std::time::Instant;

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::{most_memory, own_memory, usage};
use etcd_sync_harness::link::Link;
use futures_util::stream;

use crate::distance::{url, way_to};
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::{Args, WAIT, peers, real};

const KEYS: usize = 50_000;
const CHANGES: usize = 1_000_000;
const WRITERS: usize = 128;

/// One change a revision, as API servers make them.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("Backlog of 1,000,000 changes to 50,000 keys, over 100 Mbit/s and 100 ms", "links");
    let (link, items) = (Link::start(real(), real()).await?, data::items(KEYS, 300, Layout::USUAL));
    peers::fill(&link.primary, &items).await?;
    let way = way_to(&link.primary).await?;
    let catch_up = async || {
        let daemon = args.daemon(&url(&way), &link.standby, &[])?;
        link.await_caught_up(WAIT).await?;
        Ok(daemon)
    };
    catch_up().await?.terminate(WAIT).await?;
    let change =
        |number: usize| Ok((items[number % KEYS].0.clone(), items[(number + number / KEYS + 1) % KEYS].1.clone()));
    peers::write(&link.primary.client(), stream::iter((0..CHANGES).map(change)), 1, WRITERS).await?;

    let primary = link.primary.process_id(0)?;
    let (memory, began) = (own_memory(primary)?, Instant::now());
    let (daemon, most) = most_memory(primary, catch_up()).await?;
    section.add("caught up after", began.elapsed().as_secs_f64(), "s", "one copy by difference").target(AtMost(15.0));
    section
        .add("the primary's etcd grew by", most.saturating_sub(memory) as f64 / 1e6, "MB", "garbage of the pages")
        .target(AtMost(200.0));
    section.add_memory("synchronizer", usage(daemon.id())?.rss_bytes);
    let difference = link.difference().await?;
    ensure!(difference.is_empty(), "the standby differs after the backlog:\n{difference}");
    Ok(section)
}
