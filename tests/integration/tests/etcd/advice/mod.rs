//! Each situation of a pair is reached on real etcds. Following the printed advice must end with a healthy pair that has
//! the data of the cluster that served users.

mod operator;
mod promotions;
mod replication;
mod runs;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::await_ready;

pub use self::operator::shell_words;
use self::operator::{Operator, advice_heading_for, commands, data};

/// Kills the primary, and fails over as `status` advises.
async fn fail_over(operator: &mut Operator) -> Result<()> {
    operator.link.primary.kill_all()?;
    let premise = format!("If {} is down", operator.link.primary.endpoint(0));
    operator.follow_status_advice("primary-down", &premise).await
}

/// Rejoins the old primary and starts replication in the new direction. Use it when users have moved to the promoted
/// cluster.
async fn keep_promoted(operator: &mut Operator, state: &str) -> Result<()> {
    let expected = data(&operator.link.standby).await?;
    operator.follow_status_advice(state, &advice_heading_for(&operator.link.standby)).await?;
    operator.follow_status_advice("synchronizer-stopped", "").await?;
    operator.assert_healthy(&operator.link.standby, &expected).await
}
