//! Keeps the undo log while this replica is the leader.
//!
//! The session passes its watch on the standby to the [`Feed`], which costs etcd nothing more. The [`Writer`] stores the
//! entries in its own task, so commits never wait for it. It opens a second watch only if the session's does not cover
//! the history, as while replication is paused.

mod feed;
mod idle;
mod space;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_undo_log::{Head, LogKeys};
use tokio::task::JoinSet;
use tracing::warn;

use self::writer::Writer;
use crate::Daemon;

pub use self::feed::Feed;

/// The time that a stopping leader has to store its last changes.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

impl Daemon {
    /// Starts the writer for a term of leadership. It stops when the result is dropped.
    pub(crate) fn start_undo_log(&mut self, fence: &Fence) -> JoinSet<()> {
        self.undo_feed = Arc::default();
        let writer = Writer {
            standby: self.standby.clone(),
            fence: fence.clone(),
            scope: Arc::clone(&self.scope),
            config: self.run.settings.rewind,
            quota: self.quota.clone(),
            feed: Arc::clone(&self.undo_feed),
            health: Arc::clone(&self.health),
        };
        JoinSet::from_iter([writer.run()])
    }

    /// Stores the last changes before this replica stops. The standby could compact them before another leader starts.
    pub(crate) async fn flush_undo_log(&self, mut writer: JoinSet<()>) {
        let flush = async {
            let checkpoint = self.standby.get(&self.keys.checkpoint).await?.0;
            self.undo_feed.flush(checkpoint.map_or(StandbyRevision::ZERO, |kv| StandbyRevision(kv.mod_revision)));
            writer.join_next().await;
            Ok::<_, Error>(())
        };
        if !matches!(tokio::time::timeout(FLUSH_TIMEOUT, flush).await, Ok(Ok(()))) {
            warn!("the undo log's last changes are not stored; the next leader reads them from the standby's history");
        }
    }

    /// Creates the head, before the session's first write.
    pub(crate) async fn create_undo_log(&self, fence: &Fence) -> Result<(), Error> {
        let key = LogKeys::new(&self.keys).head;
        let is_absent = Compare::absent(key.clone());
        let success = vec![Op::Put { key, value: Head::new().encode(), lease: 0 }];
        let txn =
            Txn { compares: vec![is_standby(&self.keys), fence.is_leader(), is_absent], success, failure: vec![] };
        let reply = self.standby.txn(txn).await.map_err(|failure| failure.error().clone())?;
        self.undo_feed.begin_at(StandbyRevision(reply.revision));
        Ok(())
    }
}
