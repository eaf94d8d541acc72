//! Saves the values that clients write to the old primary during the rejoin. A watch sees all of them, even those that
//! the copy overwrites at once.

use std::pin::pin;

use anyhow::{Context, Result, bail};
use common_etcd::{Etcd, WatchError, WatchMessage};
use common_runtime::{retry, task};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Event, KeyValue};
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::{Decision, Scope};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Duration, interval, timeout};
use tracing::warn;

use super::Rejoin;
use super::plan::{CompactedRange, Terms};
use crate::saved::backup::Backup;
use crate::saved::file::SavedFileWriter;

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The time limit for the watch to deliver its last events.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two syncs of the file. With a sync for each revision, the watch would fall behind a busy cluster.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The writes of other clients during the command.
#[derive(Clone, Debug, Default)]
pub struct LateWrites {
    /// The destination of the values, which are in its file. `None` if no value was written.
    pub backup: Option<Backup>,
    pub written: u64,
    pub deleted: u64,
    /// The revisions that were compacted before the watch could read them.
    pub compacted: Option<CompactedRange>,
}

/// A task that watches and saves other clients' writes.
#[derive(Debug)]
pub struct WriteRecorder {
    task: JoinHandle<Result<LateWrites>>,
    until: watch::Sender<StandbyRevision>,
    terms: Terms,
}

impl WriteRecorder {
    /// Keeps saving while `work` runs, and then until the watch reaches the revision that `end` returns.
    ///
    /// If a write cannot be saved, this cancels `work`, which would overwrite it, and fails.
    pub async fn record_during<T>(
        mut self,
        work: impl Future<Output = T>,
        end: impl AsyncFnOnce() -> Result<StandbyRevision>,
    ) -> Result<(T, LateWrites)> {
        let command = self.terms.command.name();
        let target = self.terms.target;
        let done = tokio::select! {
            done = work => done,
            ended = &mut self.task => {
                let error = task::output(ended).await.err().with_context(|| format!("the watch on the {target} ended early"))?;
                return Err(error.context(format!("new writes to the {target} cannot be saved, so the copy was stopped")));
            }
        };
        self.until.send_replace(end().await?);
        match timeout(DRAIN_TIMEOUT, &mut self.task).await {
            Ok(ended) => Ok((done, task::output(ended).await?)),
            Err(_) => bail!("the {target} does not respond, so writes to it during the {command} may not be saved"),
        }
    }
}

impl Rejoin<'_> {
    /// Starts saving the old primary's writes from the revision `from`. They are saved beside `backup`.
    pub(super) fn record_writes(&self, backup: &Backup, cluster: ClusterId, from: StandbyRevision) -> WriteRecorder {
        let (until, receiver) = watch::channel(StandbyRevision::MAX);
        let work = RecorderTask {
            etcd: self.pair.standby.clone(),
            scope: std::sync::Arc::clone(&self.config.scope),
            keys: self.pair.keys.clone(),
            backup: backup.clone(),
            cluster,
            from,
            reason: if self.terms.is_discard() { Reason::Discarded } else { Reason::WrittenMeanwhile },
            file: None,
            revision_events: Vec::new(),
            processed_revision: from - 1,
            writes: LateWrites::default(),
        };
        WriteRecorder { task: tokio::spawn(work.run(receiver)), until, terms: self.terms }
    }
}

struct RecorderTask {
    etcd: Etcd,
    scope: std::sync::Arc<Scope>,
    keys: StateKeys,
    backup: Backup,
    cluster: ClusterId,
    from: StandbyRevision,
    reason: Reason,
    file: Option<SavedFileWriter>,
    /// The events of the current revision.
    revision_events: Vec<Event>,
    /// The last revision that was fully processed.
    processed_revision: StandbyRevision,
    writes: LateWrites,
}

impl RecorderTask {
    async fn run(mut self, mut until: watch::Receiver<StandbyRevision>) -> Result<LateWrites> {
        let wanted = until.clone();
        while self.processed_revision < *wanted.borrow() {
            let ended = tokio::select! {
                ended = self.watch(&wanted) => ended?,
                // An error means that the sender was dropped.
                changed = until.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => break,
                },
            };
            // Drop a partly received revision, because the next watch delivers it again.
            self.revision_events.clear();
            match ended {
                None => {}
                Some(WatchError::Compacted { compact_revision, .. }) => {
                    let from = self.writes.compacted.map_or(self.processed_revision, |earlier| earlier.from);
                    self.writes.compacted = Some(CompactedRange { from, to: StandbyRevision(compact_revision + 1) });
                    self.processed_revision = self.processed_revision.max(StandbyRevision(compact_revision));
                }
                Some(error) => {
                    warn!(%error, "cannot watch the cluster that becomes the standby; retrying");
                    tokio::time::sleep(retry::jitter(RETRY_DELAY)).await;
                }
            }
        }
        if let Some(file) = self.file.take() {
            file.finish()?;
        }
        Ok(self.writes)
    }

    /// Processes events up to the revision `until`, or until the watch fails.
    async fn watch(&mut self, until: &watch::Receiver<StandbyRevision>) -> Result<Option<WatchError>> {
        let mut watch =
            match self.etcd.watch_ranges(&self.scope.standby_ranges(), (self.processed_revision + 1).get()).await {
                Ok(watch) => watch,
                Err(error) => return Ok(Some(error)),
            };
        let mut sync_timer = interval(SYNC_INTERVAL);
        while self.processed_revision < *until.borrow() {
            let mut next = pin!(watch.next());
            let message = loop {
                tokio::select! {
                    message = &mut next => break message,
                    _ = sync_timer.tick() => self.file.as_mut().map_or(Ok(()), SavedFileWriter::sync)?,
                }
                sync_timer.reset();
            };
            match message {
                Ok(WatchMessage::Events { events, complete, .. }) => {
                    for event in events {
                        if self.revision_events.first().is_some_and(|first| first.revision() != event.revision()) {
                            self.finish_revision()?;
                        }
                        self.revision_events.push(event);
                    }
                    if complete {
                        self.finish_revision()?;
                    }
                }
                Ok(WatchMessage::Progress { revision }) => {
                    self.processed_revision = self.processed_revision.max(StandbyRevision(revision))
                }
                Err(error) => return Ok(Some(error)),
            }
        }
        Ok(None)
    }

    /// Saves the writes of a complete revision, unless a synchronizer made them.
    fn finish_revision(&mut self) -> Result<()> {
        let is_own_revision = self.revision_events.iter().any(|event| self.keys.marks_own_revision(event.key()));
        for event in std::mem::take(&mut self.revision_events) {
            self.processed_revision = self.processed_revision.max(StandbyRevision(event.revision()));
            match event {
                _ if is_own_revision => {}
                Event::Put(kv) if self.scope.decide_kv(&kv) == Decision::InScope => {
                    self.writes.written += 1;
                    self.save(&kv)?;
                }
                Event::Delete { key, .. } if self.scope.in_scope(&key) => self.writes.deleted += 1,
                _ => {}
            }
        }
        if let Some(file) = &mut self.file {
            file.flush()?;
        }
        Ok(())
    }

    fn save(&mut self, kv: &KeyValue) -> Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let backup = self.backup.for_later_values()?;
                let file = backup.begin(self.cluster, self.from.get(), 0)?.keep_on_drop();
                self.writes.backup = Some(backup);
                none.insert(file)
            }
        };
        file.add(kv, self.reason)
    }
}
