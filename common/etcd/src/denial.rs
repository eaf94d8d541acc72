//! Adds the affected keys to permission errors.

use bytes::Bytes;
use common_etcd_core::kv::{KeyRange, prefix_end, printable, successor};
use common_etcd_core::request::{Op, Txn};
use common_text::quoted;

use crate::error::Error;

/// The lowest and the highest key that a transaction writes or reads.
pub(crate) struct KeySpan {
    first: Bytes,
    last: Bytes,
}

impl KeySpan {
    pub(crate) fn of(txn: &Txn) -> Option<KeySpan> {
        let keys = txn.success.iter().map(Op::key);
        Some(KeySpan { first: keys.clone().min()?.clone(), last: keys.max()?.clone() })
    }
}

impl Error {
    /// Adds the requested range to a permission error.
    pub(crate) fn with_denied_range(mut self, range: &KeyRange) -> Error {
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

    /// Adds a transaction's key span to a permission error, because etcd does not name the denied key.
    pub(crate) fn with_denied_span(mut self, span: Option<KeySpan>) -> Error {
        if let (Error::PermissionDenied { keys, .. }, Some(KeySpan { first, last })) = (&mut self, span) {
            *keys = if first == last {
                format!(" on the key {}", printable(&first))
            } else {
                format!(" on keys from {} to {}", printable(&first), printable(&last))
            };
        }
        self
    }
}
