//! Names the keys that a user was denied.

use common_etcd_core::kv::{KeyRange, prefix_end, printable, successor};
use common_text::quoted;

use crate::error::Error;

impl Error {
    /// Adds the keys of a call to a denial.
    pub(crate) fn on_keys(mut self, range: &KeyRange) -> Error {
        if let Error::PermissionDenied { keys, .. } = &mut self {
            let start = quoted(&printable(&range.start));
            *keys = match &range.end {
                end if *end == successor(&range.start) => format!(" of the key {start}"),
                end if end.is_empty() => format!(" of all keys from {start} on"),
                end if *end == prefix_end(&range.start) => format!(" of the prefix {start}"),
                end => format!(" of the range {start} {}", quoted(&printable(end))),
            };
        }
        self
    }
}
