//! The parser of keys on the command line.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::from_printable;

/// A key, or the beginning of one, as reports show it: `\xNN` for a byte that cannot be shown, `\\` for a backslash.
pub fn key(text: &str) -> Result<Bytes, String> {
    from_printable(text).filter(|key| !key.is_empty()).ok_or_else(|| {
        r"expected a key as `check` shows it, with \xNN for other bytes and \\ for a backslash".to_owned()
    })
}
