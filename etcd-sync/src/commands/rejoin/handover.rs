//! Hands a link over from a command's embedded synchronizer to one that runs with `--follow-roles`.

use std::time::Duration;

use etcd_sync_config::Config;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::is_streaming;
use etcd_sync_pair::record::snapshot::read_snapshot;
use tokio::time::{sleep, timeout};

use super::plan::RejoinResult;

/// How long to wait for the synchronizer to read the roles, restart and win the election.
const TIMEOUT: Duration = Duration::from_secs(8);
const INTERVAL: Duration = Duration::from_millis(200);

/// Records in `done` whether a synchronizer starts streaming within a few seconds. Call it after the run is closed and
/// the embedded synchronizer has stopped, because a synchronizer with `--follow-roles` waits for both.
pub async fn hand_over(config: &Config, pair: &Pair, done: &mut RejoinResult) {
    if !config.follow_roles || done.final_comparison.is_none() {
        return;
    }
    let streams = async {
        while !read_snapshot(&pair.standby, &pair.keys).await.is_ok_and(|record| is_streaming(&record)) {
            sleep(INTERVAL).await;
        }
    };
    done.synchronizer = timeout(TIMEOUT, Box::pin(streams)).await.is_ok();
}
