//! The parser of keys on the command line.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::from_printable;

/// A key, or the beginning of one, as reports show it: `\xNN` for a byte that cannot be shown, `\\` for a backslash.
pub fn key(text: &str) -> Result<Bytes, String> {
    let key = if text.is_ascii() { from_printable(text) } else { Some(Bytes::copy_from_slice(text.as_bytes())) };
    let key = key.filter(|key| !key.is_empty());
    key.ok_or_else(|| {
        r"expected a key as `check` shows it, with \xNN for other bytes and \\ for a backslash".to_owned()
    })
}
