//! A key count with example keys.

use serde::Serialize;

/// Keys of one outcome and reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Group {
    pub count: u64,
    /// The first keys, in printable form.
    pub keys: Vec<String>,
}

impl Group {
    /// Counts a key, and keeps it if it sorts among the first `keys_max`.
    pub(crate) fn add(&mut self, keys_max: usize, key: String) {
        self.count += 1;
        let index = self.keys.partition_point(|other| *other <= key);
        self.keys.insert(index, key);
        self.keys.truncate(keys_max);
    }
}
