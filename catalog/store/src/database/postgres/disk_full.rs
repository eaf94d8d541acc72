//! Tells other processes that the database is full, by holding an advisory lock. Unlike a row, a lock needs no disk space.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::connector::Connector;
use super::lock;

/// The time for which the lock is held after the last failed write. The feeds try again sooner.
const LOCK_DURATION: Duration = Duration::from_secs(30);

/// Acquires the advisory lock that signals a full database. The lock ID is arbitrary.
const LOCK: &str = "SELECT pg_advisory_lock_shared(1702126437, 1)";

/// SQL condition that is true while any process holds the disk-full lock.
pub(crate) const IS_REPORTED_FULL: &str = "EXISTS (SELECT FROM pg_locks JOIN pg_database ON pg_database.oid = database
    WHERE locktype = 'advisory' AND classid = 1702126437 AND objid = 1 AND datname = current_database())";

/// The time of the last write that failed for lack of space, while the lock is held.
#[derive(Clone, Default)]
pub(super) struct DiskFullSignal(Arc<Mutex<Option<Instant>>>);

impl DiskFullSignal {
    /// Signals that the database is full by taking or extending the lock on a dedicated connection.
    pub fn report_full(&self, connector: &Arc<Connector>) {
        if lock(&self.0).replace(Instant::now()).is_some() {
            return;
        }
        let failed = Arc::clone(&self.0);
        let connector = Arc::clone(connector);
        tokio::spawn(async move {
            if let Ok(session) = connector.connect().await
                && let Ok(Ok(())) = tokio::time::timeout(LOCK_DURATION, session.client.batch_execute(LOCK)).await
            {
                while !session.client.is_closed() && lock(&failed).is_some_and(|time| time.elapsed() < LOCK_DURATION) {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
            *lock(&failed) = None;
        });
    }
}
