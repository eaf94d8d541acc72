//! The contents of segments. The field numbers are a storage format.

use std::fmt;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use prost::Message;

/// The entries of one revision of the standby.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Commit {
    /// A time at which the primary had none of these changes, in Unix milliseconds. 0 if unknown.
    #[prost(uint64, tag = "1")]
    pub after_ms: u64,
    /// The time at which the leader sent the primary's changes, in Unix milliseconds. 0 if the commit has none.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<Entry>,
    /// The commit is part of a resync, so its entries are stored without a revision.
    #[prost(bool, tag = "4")]
    pub is_resync: bool,
}

/// One change of a key, with the value that it replaced.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(enumeration = "EntryKind", tag = "2")]
    pub kind: i32,
    /// The primary's revision of the change, or 0 if the change is not the primary's.
    #[prost(int64, tag = "3")]
    pub revision: Revision,
    /// `None` if the standby had no copy.
    #[prost(message, optional, tag = "4")]
    pub previous: Option<Version>,
    /// See [`crate::Change::is_damaged`].
    #[prost(bool, tag = "5")]
    pub is_damaged: bool,
    /// See [`crate::Change::is_leased`].
    #[prost(bool, tag = "6")]
    pub is_leased: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum EntryKind {
    Updated = 0,
    Created = 1,
    /// The new value has a deletion timestamp.
    Marked = 2,
    Deleted = 3,
    /// Another client of the standby changed the key.
    Foreign = 4,
    /// The leader wrote the primary's current value again.
    Repaired = 5,
}

/// A value as the standby stores it. An encrypted value stays encrypted.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Version {
    #[prost(bytes = "bytes", tag = "1")]
    pub value: Bytes,
    /// The value waits for the promotion, instead of being live.
    #[prost(bool, tag = "2")]
    pub is_waiting: bool,
}

impl Commit {
    /// The entries for the primary's changes.
    pub fn changes(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.revision > 0)
    }
}

/// Prints only the length of the value, which may be a secret.
impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Version").field("bytes", &self.value.len()).field("is_waiting", &self.is_waiting).finish()
    }
}
