//! Turns the ordered changes of the primary into transactions: whole revisions together while they fit, a revision that
//! does not fit in parts with an offset, and never a delete and a later create of one key in one transaction.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;

/// One change to make on the standby.
#[derive(Clone, PartialEq, Eq)]
pub enum Write {
    /// Write the value, verbatim.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
    },
    /// Delete the key.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// Keep the value beside the key, until the promotion ([`etcd_sync_core::link::waiting`]).
    Wait {
        /// The key that it waits for.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// What becomes of what is live under the key.
        live: Live,
    },
    /// Delete what is live under a key whose value waits. That one stays.
    Clear {
        /// The key.
        key: Bytes,
    },
    /// Nothing waits for the key any more. What is live under it stays.
    Forget {
        /// The key.
        key: Bytes,
    },
}

/// What becomes of what the standby has live under a key whose value waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Live {
    /// It is not ours: it stays.
    Stays,
    /// It is ours: it goes.
    Goes,
    /// It can only be ours if this revision of the primary, which created the object, is applied.
    OursSince(Revision),
}

impl Write {
    /// The key it changes.
    pub fn key(&self) -> &Bytes {
        match self {
            Write::Put { key, .. } | Write::Wait { key, .. } => key,
            Write::Delete { key } | Write::Clear { key } | Write::Forget { key } => key,
        }
    }

    /// Bytes it takes in a request, nearly.
    pub fn size_bytes(&self) -> usize {
        const FRAMING_BYTES: usize = 24;
        self.data_bytes() + FRAMING_BYTES
    }

    /// Bytes of its key and its value.
    pub fn data_bytes(&self) -> usize {
        match self {
            Write::Put { key, value } | Write::Wait { key, value, .. } => key.len() + value.len(),
            Write::Delete { key } | Write::Clear { key } | Write::Forget { key } => key.len(),
        }
    }
}

/// Values hold secrets: even a debug print shows only their length.
impl std::fmt::Debug for Write {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Write::Put { key, value } => write!(f, "Put({key:?}, {} bytes)", value.len()),
            Write::Delete { key } => write!(f, "Delete({key:?})"),
            Write::Wait { key, value, live } => write!(f, "Wait({key:?}, {} bytes, {live:?})", value.len()),
            Write::Clear { key } => write!(f, "Clear({key:?})"),
            Write::Forget { key } => write!(f, "Forget({key:?})"),
        }
    }
}

/// How large a transaction may become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    /// Most operations on data; etcd's limit of 128 less those the fence needs.
    pub ops: usize,
    /// Most bytes of keys and values; a single larger change goes alone.
    pub bytes: usize,
}

impl BatchLimits {
    /// etcd takes 128 operations and 1.5 MiB (1,536 KiB) in a request: 127 of data and the checkpoint, and ample room for
    /// the fence.
    pub const DEFAULT: BatchLimits = BatchLimits { ops: 127, bytes: 1_400 * 1024 };

    /// Most keys of a transaction that compares each of them: etcd counts compares as it counts operations, and the fence has two more
    /// of them than the one operation that is left for the checkpoint.
    pub fn keys_compared(&self) -> usize {
        self.ops.saturating_sub(2).max(1)
    }
}

/// The data of one transaction and the position the checkpoint takes with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Changes, each key at most once.
    pub writes: Vec<Write>,
    /// The revision reached.
    pub revision: Revision,
    /// 0 when all of that revision is applied, else how many of its changes are.
    pub offset: u64,
    /// How many changes of the primary it covers, filtered ones included.
    pub changes: u64,
    /// The last change in it that is not filtered: its revision, and the write.
    pub last: Option<(Revision, Write)>,
}

/// A queue of changes, cut into [`Batch`]es.
#[derive(Debug)]
pub struct Batcher {
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    revision: Revision,
    index: u64,
    skip: Option<(Revision, u64)>,
    /// The last batch taken ended inside a revision: its end is still owed.
    inside: bool,
}

#[derive(Debug)]
struct Queued {
    revision: Revision,
    /// Position inside its revision, counted from 1.
    index: u64,
    write: Option<Write>,
    /// No change of the same revision can follow.
    last: bool,
}

impl Batcher {
    /// A queue that goes on behind (`revision`, `offset`) of a checkpoint. With an offset the watch starts at `revision`
    /// itself, and its first `offset` changes are passed over.
    pub fn resume(revision: Revision, offset: u64) -> Self {
        let skip = (offset > 0).then_some((revision, offset));
        Batcher { queue: VecDeque::new(), queued_bytes: 0, revision, index: 0, skip, inside: offset > 0 }
    }

    /// Queues one change in the primary's order; `None` for a change that is filtered but still moves the position.
    pub fn push(&mut self, revision: Revision, write: Option<Write>) {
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
        self.queue.push_back(Queued { revision, index: self.index, write, last: false });
    }

    /// Says that the revision pushed last is complete.
    pub fn end_revision(&mut self) {
        match self.queue.back_mut() {
            Some(last) => last.last = true,
            None if self.inside && self.index > 0 => {
                let (revision, index) = (self.revision, self.index);
                self.queue.push_back(Queued { revision, index, write: None, last: true });
            }
            None => {}
        }
    }

    /// The revision of the last change pushed, or that it goes on behind.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The keys that a waiting change writes.
    pub fn keys(&self) -> HashSet<Bytes> {
        self.writes().filter(|write| !matches!(write, Write::Forget { .. })).map(|write| write.key().clone()).collect()
    }

    /// The waiting changes, in their order.
    pub fn writes(&self) -> impl DoubleEndedIterator<Item = &Write> {
        self.queue.iter().filter_map(|queued| queued.write.as_ref())
    }

    /// The last of the waiting changes of a key.
    pub fn newest(&self, key: &[u8]) -> Option<&Write> {
        self.writes().rfind(|write| write.key() == key)
    }

    /// Bytes waiting.
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Changes waiting.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether nothing waits and nothing is owed: the rest of a revision that is partly taken is.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty() && !self.inside
    }

    /// Takes the next transaction's worth, or `None` when there is none yet. `cost` is the number of operations a write
    /// takes (more than one when the ledger changes with it).
    pub fn next(&mut self, limits: BatchLimits, cost: impl Fn(&Write) -> usize) -> Option<Batch> {
        let (taken, whole) = self.fitting(limits, &cost);
        let count = match (whole, taken) {
            (0, 0) => return None,
            // The first revision alone is too large, or not complete and already full: a part of it.
            (0, taken) if taken < self.queue.len() || self.over(limits, &cost) => taken,
            (0, _) => return None,
            (whole, _) => whole,
        };
        Some(self.take(count))
    }

    /// (how many queued changes fit, how many of them end a complete revision)
    fn fitting(&self, limits: BatchLimits, cost: &impl Fn(&Write) -> usize) -> (usize, usize) {
        let mut kept: HashMap<&Bytes, &Write> = HashMap::new();
        let (mut ops, mut bytes, mut whole) = (0, 0, 0);
        for (position, queued) in self.queue.iter().enumerate() {
            if let Some(write) = &queued.write {
                let before = kept.get(write.key());
                // What comes after a deletion is about another object.
                if matches!(before, Some(Write::Delete { .. })) && !matches!(write, Write::Delete { .. }) {
                    return (position, whole);
                }
                let (ops_before, bytes_before) = before.map_or((0, 0), |b| (cost(b), b.size_bytes()));
                ops = ops + cost(write) - ops_before;
                bytes = bytes + write.size_bytes() - bytes_before;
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

    fn over(&self, limits: BatchLimits, cost: &impl Fn(&Write) -> usize) -> bool {
        let writes = || self.queue.iter().filter_map(|queued| queued.write.as_ref());
        writes().map(cost).sum::<usize>() >= limits.ops || self.queued_bytes >= limits.bytes
    }

    fn take(&mut self, count: usize) -> Batch {
        let mut batch = Batch { writes: Vec::new(), revision: 0, offset: 0, changes: count as u64, last: None };
        let mut place: HashMap<Bytes, usize> = HashMap::new();
        for queued in self.queue.drain(..count) {
            (batch.revision, batch.offset) = (queued.revision, if queued.last { 0 } else { queued.index });
            let Some(write) = queued.write else { continue };
            self.queued_bytes -= write.size_bytes();
            if !matches!(write, Write::Forget { .. }) {
                batch.last = Some((queued.revision, write.clone()));
            }
            match place.get(write.key()) {
                Some(&index) => batch.writes[index] = write,
                None => {
                    place.insert(write.key().clone(), batch.writes.len());
                    batch.writes.push(write);
                }
            }
        }
        self.inside = batch.offset > 0;
        batch
    }
}

#[cfg(test)]
mod tests;
