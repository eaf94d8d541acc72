//! Groups the primary's ordered changes into transactions. Whole revisions share a transaction while they fit, and a
//! larger revision is split, with an offset in the checkpoint. The deletion and the recreation of a key never share a
//! transaction.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_undo_log::{Change, ChangeKind, Version};

/// One change to make on the standby.
#[derive(Clone, PartialEq, Eq)]
pub enum Write {
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
    /// Stores the value as a waiting object ([`etcd_sync_core::link::waiting`]).
    Wait {
        /// The object's key, not that of the waiting entry.
        key: Bytes,
        value: Bytes,
        live: LiveAction,
    },
    /// Deletes the live object, and keeps the waiting value.
    DeleteLive {
        key: Bytes,
    },
    /// Deletes the waiting value, and keeps the live object.
    DeleteWaiting {
        key: Bytes,
    },
}

/// The action on a key's live object when a waiting value is stored for that key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiveAction {
    /// Keep the object, because it may be local.
    Keep,
    /// Delete the object, because it is a synchronized copy.
    Delete,
    /// Delete the object only if the given revision, at which the primary created it, is already applied. Otherwise the
    /// object cannot be a synchronized copy.
    DeleteIfApplied(PrimaryRevision),
}

impl Write {
    pub fn key(&self) -> &Bytes {
        match self {
            Write::Put { key, .. } | Write::Wait { key, .. } => key,
            Write::Delete { key } | Write::DeleteLive { key } | Write::DeleteWaiting { key } => key,
        }
    }

    /// The entry for this write in a manifest. `put_kind` applies if the write has a value. A deletion with
    /// [`ChangeKind::LeftScope`] stands for a put with a lease.
    fn change(&self, revision: PrimaryRevision, put_kind: ChangeKind) -> Change {
        let kind = match self {
            Write::Put { .. } | Write::Wait { .. } => put_kind,
            Write::Delete { .. } | Write::DeleteLive { .. } => ChangeKind::Deleted,
            Write::DeleteWaiting { .. } => ChangeKind::LeftScope,
        };
        let is_leased = kind == ChangeKind::Deleted && put_kind == ChangeKind::LeftScope;
        Change { revision: revision.get(), key: self.key().clone(), kind: kind.into(), is_leased, ..Change::default() }
    }

    /// The value, or `None` for a deletion.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Write::Put { value, .. } | Write::Wait { value, .. } => Some(value),
            Write::Delete { .. } | Write::DeleteLive { .. } | Write::DeleteWaiting { .. } => None,
        }
    }

    /// Approximate size in a request.
    pub fn size_bytes(&self) -> usize {
        const FRAMING_BYTES: usize = 24;
        self.data_bytes() + FRAMING_BYTES
    }

    /// Size of the key and the value.
    pub fn data_bytes(&self) -> usize {
        self.key().len() + self.value().map_or(0, Bytes::len)
    }
}

/// Values may contain secrets, so only their length is printed.
impl std::fmt::Debug for Write {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Write::Put { key, value } => write!(f, "Put({key:?}, {} bytes)", value.len()),
            Write::Delete { key } => write!(f, "Delete({key:?})"),
            Write::Wait { key, value, live } => write!(f, "Wait({key:?}, {} bytes, {live:?})", value.len()),
            Write::DeleteLive { key } => write!(f, "Clear({key:?})"),
            Write::DeleteWaiting { key } => write!(f, "Forget({key:?})"),
        }
    }
}

/// How large a transaction may become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    /// Maximum number of data operations: etcd's limit of 128, minus those that the fence needs.
    pub ops: usize,
    /// Maximum size of keys and values. A larger change gets its own transaction.
    pub bytes: usize,
}

impl BatchLimits {
    /// etcd allows 128 operations and 1,536 KiB per request. This reserves one operation for the checkpoint, and space
    /// for the fence.
    pub const DEFAULT: BatchLimits = BatchLimits { ops: 127, bytes: 1_400 * 1024 };

    /// Maximum number of keys if each needs a compare. etcd has the same limit for compares as for operations, and the
    /// fence takes three compares but only one operation.
    pub fn keys_compared(&self) -> usize {
        self.ops.saturating_sub(2).max(1)
    }
}

/// The writes of one transaction, and the checkpoint position after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Changes, each key at most once.
    pub writes: Vec<Write>,
    /// The revision reached.
    pub revision: PrimaryRevision,
    /// Number of applied changes of `revision`, or 0 if all are applied.
    pub offset: u64,
    /// The last change that is not filtered, with its revision.
    pub last: Option<(PrimaryRevision, Write)>,
    /// Every change with its revision, if the batcher [lists them](Batcher::list_changes).
    pub changes: Vec<Change>,
}

/// A queue of changes, cut into [`Batch`]es.
#[derive(Debug, Default)]
pub struct Batcher {
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    revision: PrimaryRevision,
    index: u64,
    skip: Option<(PrimaryRevision, u64)>,
    /// The last batch ended inside a revision, so another batch must complete it.
    is_mid_revision: bool,
    lists_changes: bool,
    bytes_max: Option<usize>,
}

#[derive(Debug)]
struct Queued {
    revision: PrimaryRevision,
    /// Position inside its revision, counted from 1.
    index: u64,
    write: Option<Write>,
    kind: ChangeKind,
    /// No change of the same revision can follow.
    last: bool,
}

impl Batcher {
    /// Resumes after a checkpoint's position. With an offset, the watch starts at `revision` itself, and the first
    /// `offset` changes are skipped.
    pub fn resume(revision: PrimaryRevision, offset: u64) -> Self {
        let skip = (offset > 0).then_some((revision, offset));
        Batcher { revision, skip, is_mid_revision: offset > 0, ..Batcher::default() }
    }

    /// Sets whether each batch lists its changes for the undo log, and leaves room for that list in the transaction.
    pub fn list_changes(&mut self, is_enabled: bool) {
        self.lists_changes = is_enabled;
    }

    /// Sets a size limit that applies in addition to the one of [`Batcher::next`].
    pub fn limit_bytes(&mut self, bytes_max: Option<usize>) {
        self.bytes_max = bytes_max;
    }

    /// Queues one change in the primary's order; `None` for a change that is filtered but still moves the position.
    pub fn push(&mut self, revision: PrimaryRevision, write: Option<Write>) {
        self.push_change(revision, write, ChangeKind::Updated);
    }

    /// Like [`Batcher::push`]. If the write has a value, `kind` says how the primary's change led to it.
    pub fn push_change(&mut self, revision: PrimaryRevision, write: Option<Write>, kind: ChangeKind) {
        if revision != self.revision {
            self.end_revision();
            self.revision = revision;
            self.index = 0;
        }
        self.index += 1;
        if self.skip.is_some_and(|(skipped, offset)| revision == skipped && self.index <= offset) {
            return;
        }
        self.queued_bytes += write.as_ref().map_or(0, Write::size_bytes);
        self.queue.push_back(Queued { revision, index: self.index, write, kind, last: false });
    }

    /// Marks the last pushed revision as complete.
    pub fn end_revision(&mut self) {
        match self.queue.back_mut() {
            Some(last) => last.last = true,
            None if self.is_mid_revision && self.index > 0 => {
                let revision = self.revision;
                let index = self.index;
                self.queue.push_back(Queued { revision, index, write: None, kind: ChangeKind::Updated, last: true });
            }
            None => {}
        }
    }

    /// The revision of the last pushed change, or initially that of the checkpoint.
    pub fn revision(&self) -> PrimaryRevision {
        self.revision
    }

    /// The keys that the queued changes write.
    pub fn keys(&self) -> HashSet<Bytes> {
        self.writes()
            .filter(|write| !matches!(write, Write::DeleteWaiting { .. }))
            .map(|write| write.key().clone())
            .collect()
    }

    /// The queued writes, in order.
    pub fn writes(&self) -> impl DoubleEndedIterator<Item = &Write> {
        self.queue.iter().filter_map(|queued| queued.write.as_ref())
    }

    /// The last queued write of a key.
    pub fn newest(&self, key: &[u8]) -> Option<&Write> {
        self.writes().rfind(|write| write.key() == key)
    }

    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether the queue is empty and no revision is partly taken.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty() && !self.is_mid_revision
    }

    /// Takes the changes for the next transaction, if any are ready. `cost` returns the number of operations of a
    /// write, including ledger updates.
    pub fn next(&mut self, limits: BatchLimits, cost: impl Fn(&Write) -> usize) -> Option<Batch> {
        let bytes = self.bytes_max.map_or(limits.bytes, |bytes_max| bytes_max.min(limits.bytes));
        let limits = BatchLimits { ops: limits.ops - usize::from(self.lists_changes), bytes };
        let (taken, whole) = self.count_fitting_changes(limits, &cost);
        let count = match (whole, taken) {
            (0, 0) => return None,
            // Split the first revision: it is too large, or it already fills a transaction although it is incomplete.
            (0, taken) if taken < self.queue.len() || self.fills_transaction(limits, &cost) => taken,
            (0, _) => return None,
            (whole, _) => whole,
        };
        Some(self.take(count))
    }

    /// Returns how many queued changes fit, and how many of those belong to complete revisions.
    fn count_fitting_changes(&self, limits: BatchLimits, cost: &impl Fn(&Write) -> usize) -> (usize, usize) {
        let mut kept: HashMap<&Bytes, &Write> = HashMap::new();
        let mut ops = 0;
        let mut bytes = 0;
        let mut whole = 0;
        for (position, queued) in self.queue.iter().enumerate() {
            if let Some(write) = &queued.write {
                let before = kept.get(write.key());
                // A write after a deletion creates a new object, and watchers must see both events.
                if matches!(before, Some(Write::Delete { .. })) && !matches!(write, Write::Delete { .. }) {
                    return (position, whole);
                }
                let (ops_before, bytes_before) = before.map_or((0, 0), |b| (cost(b), b.size_bytes()));
                ops = ops + cost(write) - ops_before;
                bytes = if self.lists_changes {
                    // The list repeats each key, and keeps the values that later changes replace.
                    bytes + write.size_bytes() + write.key().len()
                } else {
                    bytes + write.size_bytes() - bytes_before
                };
                if position > 0 && (ops > limits.ops || bytes > limits.bytes) {
                    return (position, whole);
                }
                kept.insert(write.key(), write);
            }
            if queued.last {
                whole = position + 1;
            }
        }
        (self.queue.len(), whole)
    }

    fn fills_transaction(&self, limits: BatchLimits, cost: &impl Fn(&Write) -> usize) -> bool {
        self.writes().map(cost).sum::<usize>() >= limits.ops || self.queued_bytes >= limits.bytes
    }

    fn take(&mut self, count: usize) -> Batch {
        let mut batch = Batch::default();
        // For each key, the indexes of its write and of its last change.
        let mut place: HashMap<Bytes, (usize, usize)> = HashMap::new();
        for queued in self.queue.drain(..count) {
            batch.revision = queued.revision;
            batch.offset = if queued.last { 0 } else { queued.index };
            let Some(write) = queued.write else { continue };
            self.queued_bytes -= write.size_bytes();
            if !matches!(write, Write::DeleteWaiting { .. }) {
                batch.last = Some((queued.revision, write.clone()));
            }
            let change_index = batch.changes.len();
            if self.lists_changes {
                batch.changes.push(write.change(queued.revision, queued.kind));
            }
            match place.get_mut(write.key()) {
                Some((index, last_change)) => {
                    let replaced = std::mem::replace(&mut batch.writes[*index], write);
                    if let Some(change) = batch.changes.get_mut(std::mem::replace(last_change, change_index)) {
                        let is_waiting = matches!(replaced, Write::Wait { .. });
                        change.superseded = replaced.value().map(|value| Version { value: value.clone(), is_waiting });
                    }
                }
                None => {
                    place.insert(write.key().clone(), (batch.writes.len(), change_index));
                    batch.writes.push(write);
                }
            }
        }
        self.is_mid_revision = batch.offset > 0;
        batch
    }
}

#[cfg(test)]
mod tests;
