//! Continuous writes to a cluster, at a rate that its feed can follow.

use std::time::Duration;

use anyhow::Result;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY};
use etcd_sync_harness::client::Client;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::Cluster;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::fixture::{CONFIG_MAPS, object};

const CHANGES_PER_REVISION: usize = 10;
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The load pauses when it is this many revisions ahead of the feed. Each page of a fill waits for the changes before it, so a
/// fixed rate would stall the fill on a machine that is too slow for that rate.
const LEAD_MAX: Revision = 50;

/// Creates, changes and deletes ConfigMaps at up to 1,000 changes per second, until it is stopped or dropped.
pub struct Load {
    /// Dropping it ends the task.
    running: oneshot::Sender<!>,
    task: JoinHandle<()>,
}

impl Load {
    /// Starts to write to the cluster that the catalog follows as [`PRIMARY`].
    pub fn start(cluster: &Cluster, catalog: &Catalog, seed: u64) -> Load {
        let (running, stopped) = oneshot::channel();
        let task = tokio::spawn(write(cluster.client(), catalog.database.clone(), seed, stopped));
        Load { running, task }
    }

    /// Waits for the last write.
    pub async fn stop(self) -> Result<()> {
        drop(self.running);
        Ok(self.task.await?)
    }
}

async fn write(client: Client, database: Database, seed: u64, mut stopped: oneshot::Receiver<!>) {
    let mut random = Random::new(seed);
    let mut ticks = interval(WRITE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut written = 0;
    let mut followed = 0;
    loop {
        let next_turn = async {
            ticks.tick().await;
            if written >= followed + LEAD_MAX {
                followed = await_position_after(&database, written - LEAD_MAX).await;
            }
        };
        tokio::select! {
            biased;
            _ = &mut stopped => return,
            () = next_turn => {}
        }
        let success = (0..CHANGES_PER_REVISION).map(|lane| change(&mut random, lane)).collect();
        // Ignore errors, because tests kill members under load. They compare only with the changes that etcd applied.
        if let Ok(reply) = client.txn(Txn { success, ..Txn::default() }).await {
            written = reply.revision;
        }
    }
}

/// Waits until the feed has passed a revision, and returns its position. The database may be missing or down meanwhile.
async fn await_position_after(database: &Database, revision: Revision) -> Revision {
    loop {
        match database.feed(PRIMARY).await {
            Ok(feed) if feed.position.revision > revision => return feed.position.revision,
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

fn change(random: &mut Random, lane: usize) -> Op {
    let name = format!("load-{lane}-{}", random.range(0..10));
    let key = format!("{CONFIG_MAPS}{name}").into();
    if random.one_in(4) {
        Op::Delete { key }
    } else {
        Op::Put { key, value: object("ConfigMap", &name, &random.uid()).into(), lease: 0 }
    }
}
