//! One parent is also the management cluster, and the primary of three standbys.

mod cluster_api;
mod example;
mod node;
mod primary;
mod standby;

use anyhow::{Context, Result};
use futures_util::future::try_join_all;

use self::node::Pods;
use self::primary::Primary;
use self::standby::Standby;

/// Further flags of each standby's agent.
const MODES: [&[&str]; 3] = [&[], &["--cluster-sync-mode=Push", "--feature-gates=AppPusher=true"], &[]];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn three_cluster_api_clusters_register_and_install_the_synchronizer_chart() -> Result<()> {
    roll_out(Pods::AgentAndHook).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn three_standbys_are_upgraded_in_stages_and_a_version_that_breaks_the_link_stops_at_the_first() -> Result<()> {
    roll_out(Pods::All).await
}

async fn roll_out(pods: Pods) -> Result<()> {
    let mut primary = Primary::start(pods).await?;
    let contents = cluster_api::cluster_resource_set_is_created_in_both_api_versions(&mut primary.parent).await?;
    let standbys = (0..).zip(MODES).map(|(index, flags)| Standby::start(&primary, index, pods, &contents, flags));
    let standbys = try_join_all(standbys).await?;
    let logs = || standbys.iter().map(Standby::logs).collect::<String>();
    example::installs_upgrades_and_uninstalls(&primary, &standbys, pods).await.with_context(logs)
}
