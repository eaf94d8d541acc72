//! A first sync over the slow link while the primary changes.

use anyhow::Result;
use etcd_sync_benches::data::Items;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;

use crate::distance::{slow_link_to, url};
use crate::fixtures::Pair;
use crate::report::Section;
use crate::report::Target::AtLeast;
use crate::run::{Run, copy, etcd_sync};
use crate::{Args, fenced, peers, production_options, steady};

const CHANGES_PER_SECOND: usize = 100;
/// Distance between the items of consecutive changes, which spreads them over all keys.
const STRIDE: usize = 7_919;

/// Measures etcd-sync and the fenced gzip pipe under the same load.
pub async fn measure(args: &Args, items: &Items) -> Result<Section> {
    let keys = items.len() as f64;
    let mut section = Section::new(format!(
        "First sync of {} real objects over the slow link, at {CHANGES_PER_SECOND} changes/s",
        thousands(keys)
    ));
    let primary = Pair::start(production_options(), items.clone()).await?.link.primary;
    let proxy = slow_link_to(&primary).await?;
    let pages = peers::pages(items, false);
    let sweep = peers::pages(items, true);
    let url = url(&proxy);
    let mut ours = Vec::new();
    let mut pipe = Vec::new();
    let mut earlier = Vec::new();
    for _ in 0..args.rounds {
        let piped = copy(&primary, async |standby| fenced::gzip_pipe(&url, standby, &pages, &sweep).await);
        pipe.push(under_load(&primary, items, piped).await?);
        if let Some(args) = args.for_earlier_release() {
            earlier.push(under_load(&primary, items, etcd_sync(&args, &primary, &url, &[])).await?);
        }
        ours.push(under_load(&primary, items, etcd_sync(args, &primary, &url, &[])).await?);
    }
    let [ours, pipe] = [ours, pipe].map(Run::median);
    section
        .add("Rate", keys / ours.wall, "keys/s", ours.profile_beside(&pipe))
        .with_baseline("gzip pipe (fenced)", keys / pipe.wall)
        .target(AtLeast(0.8));
    if !earlier.is_empty() {
        section.add_beside_release("Rate", [ours, Run::median(earlier), pipe].map(|run| keys / run.wall), "keys/s");
    }
    section.add_memory("synchronizer", ours.rss_bytes);
    Ok(section)
}

/// Runs `work` while the primary's items are written again, one per revision.
pub async fn under_load<T>(primary: &Cluster, items: &Items, work: impl Future<Output = Result<T>>) -> Result<T> {
    let changes: Items = (0..items.len()).map(|number| items[number * STRIDE % items.len()].clone()).collect();
    let mut work = Box::pin(work);
    loop {
        tokio::select! {
            output = &mut work => return output,
            written = steady::put_at_rate(primary, &changes, CHANGES_PER_SECOND) => written?,
        };
    }
}
