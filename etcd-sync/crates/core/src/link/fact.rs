//! A fact that a cluster stores under one key.

use super::state::{BadRecord, Checkpoint};
use crate::etcd::kv::{KeyValue, Revision};

/// A stored value, its absence, or a value that this release cannot decode.
///
/// An unreadable fact is never the same as an absent one. A decision reads a fact with [`Fact::get`], and so fails
/// instead of guessing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Fact<T> {
    Yes {
        value: Box<T>,
        entry: Box<KeyValue>,
    },
    #[default]
    No,
    Unreadable {
        problem: Box<BadRecord>,
        entry: Box<KeyValue>,
    },
}

impl Checkpoint {
    /// The one reader of a cluster's checkpoint key.
    pub fn read(entry: Option<&KeyValue>) -> Fact<Checkpoint> {
        Fact::decode(entry.cloned(), Checkpoint::decode)
    }
}

impl<T: Clone> Fact<T> {
    pub fn decode(entry: Option<KeyValue>, decode: impl FnOnce(&[u8]) -> Result<T, BadRecord>) -> Fact<T> {
        let Some(entry) = entry.map(Box::new) else { return Fact::No };
        match decode(&entry.value) {
            Ok(value) => Fact::Yes { value: Box::new(value), entry },
            Err(problem) => Fact::Unreadable { problem: Box::new(problem), entry },
        }
    }

    /// Returns the value, or `None` if the key is absent.
    ///
    /// # Errors
    /// The fact is unreadable.
    pub fn get(&self) -> Result<Option<T>, BadRecord> {
        self.problem().map_or_else(|| Ok(self.known()), Err)
    }

    /// Returns the value if it is readable. Use it for display, and for evidence whose lack permits nothing.
    pub fn known(&self) -> Option<T> {
        match self {
            Fact::Yes { value, .. } => Some(T::clone(value)),
            Fact::No | Fact::Unreadable { .. } => None,
        }
    }

    /// The reason why the fact is unreadable.
    pub fn problem(&self) -> Option<BadRecord> {
        match self {
            Fact::Unreadable { problem, .. } => Some(BadRecord::clone(problem)),
            Fact::Yes { .. } | Fact::No => None,
        }
    }

    /// The key with its undecoded value.
    pub fn entry(&self) -> Option<&KeyValue> {
        match self {
            Fact::Yes { entry, .. } | Fact::Unreadable { entry, .. } => Some(entry),
            Fact::No => None,
        }
    }

    /// Whether the key exists, readable or not.
    pub fn exists(&self) -> bool {
        self.entry().is_some()
    }

    /// The revision of the key's last change, or 0 if it is absent.
    pub fn mod_revision(&self) -> Revision {
        self.entry().map_or(0, |entry| entry.mod_revision)
    }
}
