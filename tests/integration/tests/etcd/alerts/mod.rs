//! Checks the chart's alerts and their documentation against the exported metrics.

mod docs;
mod rules;

use std::path::{Path, PathBuf};

use anyhow::Result;
use etcd_sync_core::link::state::ROLE_PRIMARY;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::exposition::Exposition;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use tokio::sync::OnceCell;

/// Metrics of both programs, scraped both while values are known and while they are unknown.
#[derive(Default)]
struct ExportedMetrics {
    monitor: Exposition,
    daemon: Exposition,
    pages: Vec<String>,
}

async fn exported() -> Result<&'static ExportedMetrics> {
    static EXPORTED: OnceCell<ExportedMetrics> = OnceCell::const_new();
    EXPORTED.get_or_try_init(scrape).await
}

async fn scrape() -> Result<ExportedMetrics> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], b"1").await?;
    let mut exported = ExportedMetrics::default();
    let monitor = link.monitor(&["--check-interval=1s", "--primary-name=site-a", "--standby-name=site-b"])?;
    exported.monitor.add(&fetch_metrics_text(&monitor).await?)?;
    let leader = link.daemon(&[])?;
    leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let candidate = link.daemon(&[])?;
    await_ready(&candidate, 200, "", WAIT_TIMEOUT).await?;
    // Write a filtered key, so that the counter of skipped keys is exported.
    link.primary.put(b"/registry/pods/apps/cluster-local", b"1").await?;
    await_above(&leader, "etcd_sync_skipped_total").await?;
    await_above(&monitor, "etcd_sync_monitor_checked_keys").await?;
    await_above(&monitor, "etcd_sync_monitor_protected").await?;
    for daemon in [&leader, &candidate] {
        let page = fetch_metrics_text(daemon).await?;
        exported.daemon.add(&page)?;
        exported.pages.push(page);
    }
    let monitor_page = fetch_metrics_text(&monitor).await?;
    exported.monitor.add(&monitor_page)?;
    exported.pages.push(monitor_page);
    // Promote the standby, to export the role series that silences the alerts after a promotion.
    link.standby.put(&link.keys.role, ROLE_PRIMARY).await?;
    await_above(&monitor, "etcd_sync_monitor_role{role=\"primary\"}").await?;
    link.standby.kill_all()?;
    await_until("the standby is seen as away", WAIT_TIMEOUT, || async {
        let up = monitor.metric("etcd_sync_monitor_reachable{side=\"standby\"}").await;
        Ok((up != Some(0.0)).then(|| format!("{up:?}")))
    })
    .await?;
    let unknown = fetch_metrics_text(&monitor).await?;
    exported.monitor.add(&unknown)?;
    exported.pages.push(unknown);
    Ok(exported)
}

async fn fetch_metrics_text(program: &Daemon) -> Result<String> {
    await_until("it answers", WAIT_TIMEOUT, || async {
        Ok(program.http("/metrics").await.err().map(|error| error.to_string()))
    })
    .await?;
    Ok(program.http("/metrics").await?.1)
}

async fn await_above(program: &Daemon, metric: &str) -> Result<()> {
    await_until(&format!("{metric} is above 0"), WAIT_TIMEOUT, || async {
        let value = program.metric(metric).await;
        Ok((!value.is_some_and(|value| value > 0.0)).then(|| format!("{value:?}")))
    })
    .await
}

fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}
