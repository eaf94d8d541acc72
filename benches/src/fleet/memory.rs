//! The hub's peak memory as its fleet grows.
//!
//! The peak includes one proxied request per tunnel, a scrape and the page's data. Busy tunnels can buffer more.

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::{anonymous_memory, usage};
use etcd_sync_benches::table::mib;
use etcd_sync_harness::fleet::Site;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::TUNNEL_GATE;
use super::child::{Child, INTERVAL};
use crate::report::Section;
use crate::report::Target::AtMost;

const MEMORY_MIB_MAX: f64 = 64.0;
const CONCURRENCY: usize = 16;

/// Measures one hub with `clusters` links, and then with ten times as many.
pub async fn measure(section: &mut Section, clusters: usize) -> Result<()> {
    let parent = Site::parent().await?;
    let hub = parent.hub(&[TUNNEL_GATE]).await?;
    let process = hub.process.id();
    let mut children = Vec::new();
    for size in [clusters, clusters * 10] {
        let starts = stream::iter(children.len()..size).map(|number| Child::start(&parent, number));
        children
            .extend(starts.buffer_unordered(CONCURRENCY).try_collect::<Vec<_>>().await.with_context(|| hub.tail())?);
        let before = usage(process)?.cpu;
        tokio::time::sleep(INTERVAL).await;
        let cpu_percent = (usage(process)?.cpu - before).div_duration_f64(INTERVAL) * 100.0;

        let requests = stream::iter(&mut children).map(|child| child.verify(&parent));
        requests.buffer_unordered(CONCURRENCY).try_collect::<()>().await.with_context(|| hub.tail())?;
        let healthy = format!("etcd_sync_fleet_links{{health=\"healthy\"}} {size}\n");
        ensure!(hub.process.http("/metrics").await?.1.contains(&healthy), "not all links are healthy\n{}", hub.tail());
        ensure!(hub.process.http("/api/links").await?.0 == 200, "the page has no data");

        let note = format!(
            "{} MiB anonymous; {cpu_percent:.1}% of a core without traffic",
            mib(anonymous_memory(process)? as f64)
        );
        let peak = usage(process)?.rss_bytes as f64 / 1_048_576.0;
        let figure = section.add(format!("Peak memory with {size} links and tunnels"), peak, "MiB", note);
        if size == clusters {
            figure.value_target(AtMost(MEMORY_MIB_MAX));
        }
    }
    Ok(())
}
