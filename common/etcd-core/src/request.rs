//! Reads, transactions and their responses.

use bytes::Bytes;

use crate::kv::{KeyRange, KeyValue, Revision, successor};

/// A range read. Always linearizable, in key order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRange {
    pub range: KeyRange,
    /// Maximum number of keys; 0 means unlimited.
    pub limit: i64,
    pub keys_only: bool,
    /// The revision to read at; 0 is the newest.
    pub revision: Revision,
}

impl ReadRange {
    /// Builds a read of one key. Revision 0 means the newest.
    pub fn single(key: Bytes, keys_only: bool, revision: Revision) -> Self {
        ReadRange { range: KeyRange::single(key), limit: 1, keys_only, revision }
    }
}

/// The response to a [`ReadRange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The keys read, in key order.
    pub kvs: Vec<KeyValue>,
    /// Whether the range has more keys after this page.
    pub more: bool,
    /// Keys in the whole range at the revision read, whatever the limit.
    pub count: i64,
    /// The cluster's revision at the time of the response. A request for revision 0 was read at this revision.
    pub revision: Revision,
}

impl Page {
    /// The `count` of a streamed chunk, for which etcd reports no total.
    pub const UNCOUNTED: i64 = -1;

    pub fn is_chunk(&self) -> bool {
        self.count == Page::UNCOUNTED
    }

    /// The part of the requested `range` after this page, or `None` if this is the last page.
    pub fn rest(&self, range: KeyRange) -> Option<KeyRange> {
        self.kvs.last().filter(|_| self.more).map(|last| range.from(successor(&last.key)))
    }

    /// The revision at which the page was read, given the requested one.
    pub fn read_at(&self, requested: Revision) -> Revision {
        if requested == 0 { self.revision } else { requested }
    }

    /// Total size of the keys and values.
    pub fn size_bytes(&self) -> usize {
        self.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum()
    }
}

/// A transaction: when every compare holds, `success` is applied at one revision, else `failure` is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compares: Vec<Compare>,
    pub success: Vec<Op>,
    pub failure: Vec<Op>,
}

/// One condition of a transaction. A comparison of the value of a key that does not exist never holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compare {
    /// The key exists and holds exactly this value.
    Value { key: Bytes, value: Bytes },
    /// The key's creation revision; 0 means the key does not exist.
    CreateRevision { key: Bytes, revision: Revision },
    /// The key's modification revision; 0 means the key does not exist.
    ModRevision { key: Bytes, revision: Revision },
}

impl Compare {
    /// Holds if the key does not exist.
    pub fn absent(key: Bytes) -> Compare {
        Compare::CreateRevision { key, revision: 0 }
    }
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq)]
pub enum Op {
    /// Writes a value. Only election keys have a lease, because lease IDs are not valid in another cluster.
    Put {
        key: Bytes,
        value: Bytes,
        /// ID of the lease to attach, or 0.
        lease: i64,
    },
    /// Delete one key; nothing happens when it does not exist.
    Delete {
        key: Bytes,
    },
    Get {
        key: Bytes,
    },
}

impl Op {
    pub fn key(&self) -> &Bytes {
        match self {
            Op::Put { key, .. } | Op::Delete { key } | Op::Get { key } => key,
        }
    }

    /// Total size of the key and the value.
    pub fn size_bytes(&self) -> usize {
        match self {
            Op::Put { key, value, .. } => key.len() + value.len(),
            Op::Delete { key } | Op::Get { key } => key.len(),
        }
    }
}

/// Prints only the length of the value, which may be a secret.
impl std::fmt::Debug for Op {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Op::Put { key, value, .. } => write!(f, "Put({key:?}, {} bytes)", value.len()),
            Op::Delete { key } => write!(f, "Delete({key:?})"),
            Op::Get { key } => write!(f, "Get({key:?})"),
        }
    }
}

/// The response to a [`Txn`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnReply {
    /// Whether all compares were true.
    pub succeeded: bool,
    /// The cluster's revision after the transaction; its own revision when it wrote something.
    pub revision: Revision,
    /// The results of the executed `Get` operations, in order; `None` for a missing key.
    pub gets: Vec<Option<KeyValue>>,
}
