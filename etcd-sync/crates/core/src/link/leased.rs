//! Plain keys with a lease. They are never copied, and show that an application is running.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use common_text::first;
use serde::{Deserialize, Serialize};

use super::codec::unversioned_entry;
use crate::etcd::kv::printable;

/// The most keys that are stored, and the most that a message names.
const STORED_MAX: usize = 20;
const NAMED_MAX: usize = 5;

/// The number of leased keys, and the first of them in printable form. It is also the value of the key `leased-keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasedKeys {
    pub count: u64,
    pub first: Vec<String>,
}

unversioned_entry!(LeasedKeys);

impl LeasedKeys {
    pub fn of<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> LeasedKeys {
        let keys: BTreeSet<&Bytes> = keys.into_iter().collect();
        LeasedKeys { count: keys.len() as u64, first: keys.iter().take(STORED_MAX).map(|key| printable(key)).collect() }
    }

    /// Adds the keys of another link.
    pub fn extend(&mut self, other: LeasedKeys) {
        self.count += other.count;
        self.first.extend(other.first);
        self.first.truncate(STORED_MAX);
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl fmt::Display for LeasedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&first(&self.first, self.count, NAMED_MAX))
    }
}

/// The directories of some leased keys. A directory below another one is omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeasedPrefixes(BTreeSet<String>);

impl LeasedPrefixes {
    pub fn add(&mut self, key: &[u8]) {
        // A key at the top has no directory of its own, and stands for itself.
        let end = key.iter().rposition(|byte| *byte == b'/').filter(|slash| *slash > 0);
        let directory = printable(end.map_or(key, |slash| &key[..=slash]));
        if !self.0.iter().any(|known| directory.starts_with(known)) {
            self.0.retain(|known| !known.starts_with(&directory));
            self.0.extend((self.0.len() < NAMED_MAX).then_some(directory));
        }
    }

    pub fn names(&self) -> Vec<String> {
        self.0.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_the_topmost_directories_in_any_order() {
        let mut keys = ["/service/db/members/a", "/service/db/leader", "/lock", "/service/web/members/a"];
        for _ in 0..keys.len() {
            let mut prefixes = LeasedPrefixes::default();
            keys.iter().for_each(|key| prefixes.add(key.as_bytes()));
            assert_eq!(prefixes.names(), ["/lock", "/service/db/", "/service/web/members/"]);
            keys.rotate_left(1);
        }
    }
}
