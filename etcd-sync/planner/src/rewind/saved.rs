//! Chooses among the saved values of each key, for `rewind restore --from`.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_undo_log::REPLAY_BYTES_MAX;

use crate::write_back::plan::{Candidate, Origin};

/// One value for each key: the newest lost write, or else the newest value.
#[derive(Default)]
pub struct SavedChoice {
    candidates: BTreeMap<Bytes, Candidate>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the saved values take more than {} MiB. Restore them in parts with --below", REPLAY_BYTES_MAX >> 20)]
pub struct TooLarge;

impl SavedChoice {
    /// Adds a value that was saved after all earlier ones. Earlier releases and the synchronizer record no reason.
    pub fn add(&mut self, kv: KeyValue, reason: Option<Reason>) {
        self.bytes += kv.key.len() + kv.value.len();
        let origin = if reason.is_some_and(Reason::is_lost_write) { Origin::LostWrite } else { Origin::OtherValue };
        let has_lost_write = self.candidates.get(&kv.key).is_some_and(|chosen| chosen.origin == Origin::LostWrite);
        if self.bytes <= REPLAY_BYTES_MAX && (origin == Origin::LostWrite || !has_lost_write) {
            let key = kv.key.clone();
            self.candidates.insert(kv.key, Candidate { key, earlier: Some(kv.value), origin, ..Candidate::default() });
        }
    }

    pub fn finish(self) -> Result<Vec<Candidate>, TooLarge> {
        if self.bytes > REPLAY_BYTES_MAX { Err(TooLarge) } else { Ok(self.candidates.into_values().collect()) }
    }
}
