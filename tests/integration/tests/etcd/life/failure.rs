//! The failure of one member of three.

use std::time::Duration;

use anyhow::Result;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::soak;
use tokio::time::{Instant, sleep_until};

use super::plan::Fault;

/// The time that each `fdatasync` takes on a slow disk.
const SYNC_DELAY: Duration = Duration::from_millis(500);

pub struct Failure {
    pub member: usize,
    fault: Fault,
    began: Instant,
    /// The program that slows down the disk.
    tracer: Option<Process>,
}

impl Failure {
    pub async fn begin(etcd: &mut Cluster, member: usize, fault: Fault) -> Result<Failure> {
        etcd.avoid_member(Some(member));
        let mut tracer = None;
        match fault {
            Fault::NoPower => etcd.kill_member(member)?,
            Fault::NoPeers => etcd.isolate_member(member).await?,
            Fault::Hang => etcd.pause_member(member)?,
            Fault::Learner => etcd.replace_with_learner(member).await?,
            Fault::SlowDisk => tracer = Some(etcd.slow_down_disk(member, SYNC_DELAY).await?),
        }
        // A write during the election may be applied much later, so it must not be one that the model follows.
        etcd.put("/heartbeat", "").await?;
        Ok(Failure { member, fault, began: Instant::now(), tracer })
    }

    pub async fn end(self, etcd: &mut Cluster) -> Result<()> {
        match self.fault {
            Fault::NoPower | Fault::NoPeers => etcd.restart_member(self.member).await?,
            Fault::Hang => {
                sleep_until(self.began + soak::seconds(0, 20)).await;
                etcd.resume_member(self.member)?;
            }
            Fault::Learner => etcd.promote_learner(self.member).await?,
            Fault::SlowDisk => drop(self.tracer),
        }
        etcd.avoid_member(None);
        // The member may call an election when it returns.
        etcd.etcdctl_at(self.member, &["get", "/heartbeat"]).await?;
        etcd.put("/heartbeat", "").await.map(drop)
    }
}
