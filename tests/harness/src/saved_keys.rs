//! Reads the files of saved keys that `prune` and `rejoin` write.

use std::path::Path;

use bytes::Bytes;
use etcd_sync_model::saved::{DecodedLine, Decoder};

/// Reads all entries in order. Empty if the file is missing or truncated.
pub fn read_saved_entries(path: &Path) -> Vec<(Bytes, Bytes)> {
    let mut decoder = Decoder::default();
    let mut keys = Vec::new();
    let file = std::fs::read(path).unwrap_or_default();
    for line in file.split_inclusive(|byte| *byte == b'\n') {
        match decoder.line(line) {
            Ok(DecodedLine::Key(kv, _)) => keys.push((kv.key, kv.value)),
            Ok(_) => {}
            Err(_) => return Vec::new(),
        }
    }
    if decoder.finish().is_ok() { keys } else { Vec::new() }
}
