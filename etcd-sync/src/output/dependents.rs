//! The part of a plan that names the objects which the garbage collector deletes because of the command.

use etcd_sync_core::etcd::kv::{KeyValue, printable};

use super::text::{listed, paragraph};

/// The number of keys that a plan shows if it has no `--limit`.
pub const SHOWN: usize = 10;

/// The keys, for a plan.
pub fn keys(dependents: &[KeyValue]) -> Vec<String> {
    dependents.iter().map(|kv| printable(&kv.key)).collect()
}

/// Lists at most `limit` keys. Empty if there are none.
pub fn text(keys: &[String], limit: usize) -> String {
    if keys.is_empty() {
        return String::new();
    }
    let heading = "Dependents without a copy, which the garbage collector will delete. They are saved first";
    paragraph(&format!("{heading}: {}", keys.len())) + &listed(keys.iter().take(limit), keys.len() as u64, "")
}
