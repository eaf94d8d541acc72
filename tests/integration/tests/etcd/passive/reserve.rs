//! Holds are renewed only while that is needed, and never inside the standby's reserve.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::holds::RENEWAL_INTERVAL_MS;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::await_ready;

use super::switches::run;
use super::{API_SERVER, LEASE, start_pair_with, stream};

const QUOTA_BYTES: u64 = 32 << 20;
const TWO_RENEWALS: Duration = Duration::from_millis(2 * RENEWAL_INTERVAL_MS);

#[tokio::test]
async fn nothing_is_renewed_without_an_api_server_or_written_inside_the_reserve() -> Result<()> {
    let link = start_pair_with(ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..Default::default() }).await?;
    let daemon = stream(&link, &["--standby-quota-reserve=50", "--run-namespace=shop"]).await?;
    let last_renewal = async || anyhow::Ok(link.standby.get(LEASE).await?.context("there is no hold")?.mod_revision);
    let first = last_renewal().await?;
    tokio::time::sleep(TWO_RENEWALS).await;
    ensure!(last_renewal().await? == first, "the hold was renewed without an API server");
    link.standby.put_leased(API_SERVER, "").await?;
    await_true("the hold is renewed", WAIT_TIMEOUT, || async { Ok(last_renewal().await? > first) }).await?;

    while link.standby.database_bytes().await? < QUOTA_BYTES / 100 * 55 {
        link.standby.put("/junk", vec![b'x'; 256 << 10]).await?;
    }
    await_ready(&daemon, 503, "--standby-quota-reserve", WAIT_TIMEOUT).await?;
    // An outage would otherwise make the leader record the primary's silence every two seconds.
    link.primary.kill_all()?;
    tokio::time::sleep(TWO_RENEWALS).await;
    let before = link.standby.revision().await?;
    tokio::time::sleep(2 * TWO_RENEWALS).await;
    let written = link.standby_history(before).await?.into_iter().filter(|event| event.revision() > before);
    let written: Vec<_> = written.map(|event| event.key().clone()).collect();
    ensure!(written.is_empty(), "{written:?}");

    let failover = run(&link, "failover", None, &["--yes", "--accept-unchecked", "--silent-for=1s"]).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    Ok(())
}
