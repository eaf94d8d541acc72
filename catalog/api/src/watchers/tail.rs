//! Caches the newest change log segments for all watches. Only a watch that lags behind the cache reads the database.

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_catalog_store::{Content, Segment, Store};
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::registry::{Registration, Registry};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum bytes of objects loaded by one read of the change log.
const READ_BYTES_MAX: i64 = 4 << 20;
/// The pause after a failure of the database.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The limits of the segments in memory.
const SEGMENTS_MAX: usize = 5_000;
const OBJECT_BYTES_MAX: i64 = 16 << 20;

/// The newest segments of the log.
#[derive(Default)]
pub struct Tail(Sender<RecentSegments>);

/// Consecutive segments.
#[derive(Default)]
pub struct RecentSegments {
    /// The position before the first segment; `None` while the log is not being read.
    start: Option<i64>,
    segments: VecDeque<Arc<SharedSegment>>,
    object_bytes: i64,
}

/// A log segment with a cache of rewritten objects that all watches share.
pub struct SharedSegment {
    pub segment: Segment,
    /// The old and the new version of each change, with the change's position as their `resourceVersion`.
    pub rows_with_log_position: Vec<[OnceLock<Box<StoredRow>>; 2]>,
}

/// The relation of a position to the segments in memory.
pub enum Lookup {
    /// The segment that follows the position.
    Next(Arc<SharedSegment>),
    /// The position is the end of the log.
    End,
    /// The position is beyond the cached log tail. This persists if the database is down or has lost the position.
    Ahead,
    /// The changes after the position are not cached and must be read from the database.
    Missing,
}

impl Tail {
    /// Subscribes to the cached log segments.
    pub fn subscribe(&self) -> Receiver<RecentSegments> {
        self.0.subscribe()
    }

    /// Polls the log while there are watches, without end.
    pub async fn follow(&self, store: &Store, registry: &Registry) {
        loop {
            let running = registry.running();
            crate::metrics::record_watches(running.len());
            if running.is_empty() {
                self.0.send_replace(RecentSegments::default());
                registry.added().await;
                continue;
            }
            let polled = timeout(READ_TIMEOUT, self.poll(store, running)).await;
            match polled.map_err(|error| error.to_string()).and_then(|it| it.map_err(|error| error.to_string())) {
                Ok(true) => {}
                Ok(false) => sleep(POLL_INTERVAL).await,
                Err(error) => {
                    // Clear the cache, so that each watch reads the database itself and reports the failure to its
                    // client.
                    debug!(error, "cannot read the change log");
                    self.0.send_replace(RecentSegments::default());
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Reads the next segments. Returns whether so much was read that more is likely to follow.
    async fn poll(
        &self,
        store: &Store,
        running: Vec<Arc<Registration>>,
    ) -> Result<bool, etcd_sync_catalog_store::Error> {
        let interests: HashSet<_> = running.iter().map(|one| (&one.resource, one.cluster.as_deref())).collect();
        let is_watched = |cluster: &str, resource: &GroupResource| {
            interests.contains(&(resource, None)) || interests.contains(&(resource, Some(cluster)))
        };
        let end = self.0.borrow().end();
        let segments = match end {
            Some(end) => store.read_log(end, READ_BYTES_MAX, is_watched).await?,
            None => None,
        };
        let Some(segments) = segments else {
            self.0
                .send_replace(RecentSegments { start: Some(store.log_position().await?), ..RecentSegments::default() });
            return Ok(false);
        };
        let segments = Vec::from_iter(segments.into_iter().map(SharedSegment::new));
        let is_large_batch =
            segments.len() >= 500 || segments.iter().map(|it| loaded_bytes(it)).sum::<i64>() >= 1 << 20;
        if !segments.is_empty() {
            self.0.send_modify(|recent| segments.into_iter().for_each(|segment| recent.push(segment)));
        }
        Ok(is_large_batch)
    }
}

impl RecentSegments {
    /// Looks a position up. Only an exact match counts, because a lost commit's position can lie between two segments.
    pub fn after(&self, position: i64) -> Lookup {
        match self.end() {
            Some(end) if position == end => Lookup::End,
            Some(end) if position < end => {
                let previous = self.segments.binary_search_by_key(&position, |shared| shared.segment.last);
                let index = if self.start == Some(position) { Some(0) } else { previous.ok().map(|index| index + 1) };
                index.map_or(Lookup::Missing, |index| Lookup::Next(Arc::clone(&self.segments[index])))
            }
            _ => Lookup::Ahead,
        }
    }

    fn end(&self) -> Option<i64> {
        self.segments.back().map(|shared| shared.segment.last).or(self.start)
    }

    fn push(&mut self, shared: Arc<SharedSegment>) {
        self.object_bytes += loaded_bytes(&shared);
        self.segments.push_back(shared);
        while (self.segments.len() > SEGMENTS_MAX || self.object_bytes > OBJECT_BYTES_MAX)
            && let Some(oldest) = self.segments.pop_front()
        {
            self.object_bytes -= loaded_bytes(&oldest);
            self.start = Some(oldest.segment.last);
        }
    }
}

impl SharedSegment {
    /// Prepares a segment for watches.
    pub fn new(segment: Segment) -> Arc<SharedSegment> {
        let count = if let Content::Changes(changes) = &segment.content { changes.len() } else { 0 };
        Arc::new(SharedSegment { segment, rows_with_log_position: (0..count).map(|_| Default::default()).collect() })
    }
}

fn loaded_bytes(shared: &SharedSegment) -> i64 {
    if let Content::Changes(_) = shared.segment.content { shared.segment.object_bytes } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_finds_cached_segments_only_at_segment_boundaries() {
        let mut recent = RecentSegments { start: Some(5), ..RecentSegments::default() };
        for last in [10, 20, 30] {
            let content = Content::Changes(Vec::new());
            let object_bytes = OBJECT_BYTES_MAX / 2;
            let cluster = String::new();
            recent.push(SharedSegment::new(Segment {
                first: last - 1,
                last,
                cluster,
                resource: None,
                object_bytes,
                content,
            }));
        }
        let describe = |position| match recent.after(position) {
            Lookup::Next(shared) => shared.segment.last.to_string(),
            Lookup::End => "end".to_owned(),
            Lookup::Ahead => "ahead".to_owned(),
            Lookup::Missing => "missing".to_owned(),
        };
        assert_eq!(
            [5, 10, 15, 19, 20, 30, 31].map(describe),
            ["missing", "20", "missing", "missing", "30", "end", "ahead"]
        );
    }
}
