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
    /// Counts a key, and keeps it if it is among the first `keys_max`.
    pub(crate) fn add(&mut self, keys_max: usize, key: impl FnOnce() -> String) {
        self.count += 1;
        if self.keys.len() < keys_max {
            self.keys.push(key());
        }
    }
}
