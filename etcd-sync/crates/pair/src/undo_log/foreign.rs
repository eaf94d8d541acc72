//! Finds the changes that the standby's controllers make during a rewind.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_etcd::{Error, Etcd, Watch, WatchError, WatchMessage};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::Assembler;
use futures_util::TryStreamExt;

use super::LogError;

/// Keys, each with its value before another client first changed it. `None` if that client created it.
pub type ForeignChanges = BTreeMap<Bytes, Option<KeyValue>>;

/// A watch for other clients' changes of keys in scope. It has no previous values, which would cost etcd a read for each of
/// the rewind's own writes.
pub struct ForeignWatch<'a> {
    standby: &'a Etcd,
    keys: &'a StateKeys,
    scope: &'a Scope,
    /// The watch, or the error that ended it.
    watch: Result<Watch, WatchError>,
    assembler: Assembler,
    seen: StandbyRevision,
    first_changes: BTreeMap<Bytes, StandbyRevision>,
}

impl<'a> ForeignWatch<'a> {
    /// Begins after a revision of the standby.
    pub async fn open(
        standby: &'a Etcd,
        keys: &'a StateKeys,
        scope: &'a Scope,
        after: StandbyRevision,
    ) -> ForeignWatch<'a> {
        let watch = standby.watch_ranges(&scope.standby_ranges(), (after + 1).get()).await;
        let assembler = Assembler::new(after + 1);
        ForeignWatch { standby, keys, scope, watch, assembler, seen: after, first_changes: BTreeMap::new() }
    }

    /// Reads the watch while `work` runs. etcd needs far more time to deliver the same events as a backlog.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                () = self.read_message(), if self.watch.is_ok() => {}
            }
        }
    }

    /// Returns the changes up to now, and the revision at which they end. Returns `None` if they are compacted.
    pub async fn finish(mut self) -> Result<Option<(ForeignChanges, StandbyRevision)>, LogError> {
        let until = self.standby.identity().await?.revision;
        while self.seen < StandbyRevision(until) && self.watch.is_ok() {
            self.read_message().await;
        }
        match self.watch {
            Ok(_) => {}
            Err(WatchError::Compacted { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let reads =
            self.first_changes.iter().map(|(key, revision)| ReadRange::single(key.clone(), false, revision.get() - 1));
        match self.standby.read_many(reads.collect()).map_ok(|mut page| page.kvs.pop()).try_collect::<Vec<_>>().await {
            Ok(values) => Ok(Some((self.first_changes.into_keys().zip(values).collect(), self.seen))),
            Err(Error::Compacted { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn read_message(&mut self) {
        let Ok(watch) = &mut self.watch else { return };
        let revisions = match watch.next().await {
            Ok(WatchMessage::Events { events, complete, .. }) => self.assembler.on_events(&events, &[], complete),
            Ok(WatchMessage::Progress { revision }) => vec![self.assembler.on_progress(StandbyRevision(revision))],
            Err(error) => {
                self.watch = Err(error);
                return;
            }
        };
        for revision in revisions {
            self.seen = revision.revision;
            let changed = || revision.events.iter().map(|(event, _)| event.key());
            if !changed().any(|key| self.keys.marks_own_revision(key)) {
                for key in changed().filter(|key| self.scope.in_scope(key)) {
                    self.first_changes.entry(Bytes::copy_from_slice(key)).or_insert(revision.revision);
                }
            }
        }
    }
}
