//! Reports the edits that clients made on the standby while the primary was unreachable.

use bytes::Bytes;
use common_text::{count, first};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::reverted::RevertedEdits;
use serde::Serialize;

/// The maximum number of keys in a row of `status`.
const NAMED_MAX: usize = 3;

/// The rows of `status`, each with its name.
pub fn rows(edits: &RevertedEdits) -> Vec<(&'static str, String)> {
    let saved = "made here while the primary was silent, reverted and saved";
    let restore = "After a promotion, `etcd-sync restore --saved` applies them again";
    let left = "made here while the primary was silent, and left in place because there is no room to save them";
    let keep = "A promotion keeps them; if the primary returns, they are reverted";
    let rows = [("Reverted edits", &edits.saved, saved, restore), ("Unsaved edits", &edits.unsaved, left, keep)];
    let rows = rows.into_iter().filter(|(_, keys, ..)| !keys.is_empty());
    rows.map(|(name, keys, description, next)| {
        let named = first(&names(keys), keys.len() as u64, NAMED_MAX);
        (name, format!("{} {description}: {named}. {next}", count(keys.len() as u64, "edit")))
    })
    .collect()
}

pub fn json(edits: &RevertedEdits) -> RevertedEditsJson {
    RevertedEditsJson { saved: names(&edits.saved), left: names(&edits.unsaved) }
}

fn names(keys: &[Bytes]) -> Vec<String> {
    keys.iter().map(|key| printable(key)).collect()
}

/// [`RevertedEdits`] in a JSON document.
#[derive(Serialize)]
pub struct RevertedEditsJson {
    saved: Vec<String>,
    left: Vec<String>,
}
