//! The last releases without holds and without a pod block, on a link that the current build has made passive.

use anyhow::{Result, ensure};
use etcd_sync_core::link::{format, pod_block};
use etcd_sync_core::object::lease::Lease;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, put_all};
use etcd_sync_harness::link::{Link, config_keys};

use crate::build::Build;
use crate::{FIFTH, SIXTH, scenario};

const LEASE: &str = "/registry/leases/shop/operator";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn fifth_release_promotes_only_after_the_link_is_no_longer_passive() -> Result<()> {
    promote_after_rollback(FIFTH, "--passive-standby=false", format::HOLDS).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn sixth_release_promotes_only_after_the_pod_block_is_lifted() -> Result<()> {
    promote_after_rollback(SIXTH, "--run-namespace=*", format::POD_BLOCK).await
}

/// `setting` takes the link below `unknown_format`, the first one that the release cannot read.
async fn promote_after_rollback(release: &'static str, setting: &str, unknown_format: u32) -> Result<()> {
    let earlier = Build::of_release(release)?;
    let current = Build::current()?;
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(20)).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.put("/registry/namespaces/kube-system", r#"{"kind": "Namespace", "metadata": {}}"#).await?;
    }
    link.primary.put(LEASE, Lease { holder: "pod".to_owned(), ..Lease::default() }.encode()).await?;
    current.start_caught_up_daemon(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;

    let failover = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
    for (command, flags) in [("failover", &failover[..]), ("switchover", scenario::SWITCHOVER)] {
        let output = earlier.run(&link, command, flags).await?;
        let role = link.standby.get(&link.keys.role).await?;
        ensure!(!output.is_complete() && role.is_some_and(|role| role.value == "standby"), "{command}: {output:?}");
    }
    let [_, binding] = pod_block::keys("/registry/");
    ensure!(link.standby.get(LEASE).await?.is_some() && link.standby.get(&binding).await?.is_some());

    // Follow the rollback procedure in docs/upgrades.md.
    let daemon = current.daemon(&link, &[setting])?;
    let is_readable = async || Ok(link.checkpoint().await?.is_some_and(|found| found.format < unknown_format));
    await_true("the earlier release can read the record", WAIT_TIMEOUT, is_readable).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    earlier.json(&link, "failover", &failover).await?;
    ensure!(link.standby.get(LEASE).await?.is_none() && link.standby.get(&binding).await?.is_none());
    Ok(())
}
