//! Replication between different Kubernetes and etcd versions.

use anyhow::Result;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, single};
use etcd_sync_harness::kube::objects::create_crds;
use etcd_sync_harness::kube::{KubePair, PairOptions, prepare_garbage_collector};
use etcd_sync_harness::soak;
use etcd_sync_harness::tools::{EtcdVersion, KubernetesVersion};

use crate::owners::{ensure_never_collected, prepare};
use crate::workloads;

const OWNERS: usize = 24;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn older_primary_replicates_to_newer_standby() -> Result<()> {
    check_mixed_versions(
        (KubernetesVersion::older(), EtcdVersion::V3_5),
        (KubernetesVersion::default(), EtcdVersion::V3_6),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_primary_replicates_to_older_standby() -> Result<()> {
    check_mixed_versions(
        (KubernetesVersion::default(), EtcdVersion::V3_6),
        (KubernetesVersion::older(), EtcdVersion::V3_5),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn oldest_supported_versions_replicate() -> Result<()> {
    let versions = (KubernetesVersion::V1_31, EtcdVersion::V3_5_21);
    check_mixed_versions(versions, versions).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn newest_supported_versions_replicate() -> Result<()> {
    let versions = (KubernetesVersion::V1_37, EtcdVersion::V3_7);
    check_mixed_versions(versions, versions).await
}

async fn check_mixed_versions(
    primary: (KubernetesVersion, EtcdVersion),
    standby: (KubernetesVersion, EtcdVersion),
) -> Result<()> {
    let (primary_etcd, standby_etcd) = (single(primary.1), single(standby.1));
    let mut options = PairOptions { primary_etcd, standby_etcd, ..PairOptions::new() };
    (options.primary.version, options.standby.version) = (primary.0, standby.0);
    let pair = KubePair::start(options).await?;
    create_crds(pair.primary.api()).await?;
    let family = prepare(&pair, OWNERS).await?;
    prepare_garbage_collector(&pair.standby).await?;
    workloads::create(&pair).await?;
    workloads::await_dependents(&pair).await?;

    let daemon = pair.sync(&[]).await?;
    let outcome = async {
        workloads::change(&pair).await?;
        tokio::time::sleep(soak::seconds(8, 15)).await;
        pair.caught_up().await?;
        // Template hashes differ between releases, so the standby's controllers may create local objects with other
        // names.
        let hashed = |key: &str| key.contains("/controllerrevisions/") || key.contains("/replicasets/");
        pair.await_same_except(WAIT_TIMEOUT, hashed).await?;
        ensure_never_collected(&pair, &family).await?;
        workloads::only_status_differs(&pair, false).await.map(drop)
    };
    pair.explain(Some(&daemon), outcome.await)
}
