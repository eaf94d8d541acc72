//! Creation timestamps identify the newly installed cluster of a pair.

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::KubePair;
use etcd_sync_harness::kube::objects::{APPS, config_map, namespace};
use etcd_sync_harness::link::await_ready;
use etcd_sync_pair::Side;

pub async fn first_sync_overwrites_only_the_newer_cluster_without_approval(pair: &KubePair) -> Result<()> {
    let installed: Vec<_> = (0..150).map(|number| config_map(APPS, &format!("settings-{number}"), &[])).collect();
    for plane in [&pair.primary, &pair.standby] {
        plane.api().create(&namespace(APPS)).await?;
        plane.api().create_all(&installed).await?;
        // Creation times have a resolution of one second.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let link = &pair.link;
    let swapped = Daemon::start(&[link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat(), &[])?;
    await_ready(&swapped, 503, "The endpoints may be swapped", WAIT_TIMEOUT).await?;
    swapped.terminate(WAIT_TIMEOUT).await?;

    let daemon = pair.sync(&[]).await?;
    pair.explain(Some(&daemon), pair.await_same(WAIT_TIMEOUT).await)?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("paused")), "{}", daemon.tail());
    Ok(())
}
