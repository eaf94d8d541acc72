//! Collects the chosen saved value of each key, for `rewind restore --from`.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_undo_log::REPLAY_BYTES_MAX;

use crate::saved::precedence::{Choice, Precedence};
use crate::write_back::plan::{Candidate, Origin};

/// One value for each key, chosen by its [`Precedence`].
#[derive(Default)]
pub struct SavedChoice {
    candidates: BTreeMap<Bytes, Choice<Candidate>>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the saved values take more than {} MiB. Restore them in parts with --below", REPLAY_BYTES_MAX >> 20)]
pub struct TooLarge;

impl SavedChoice {
    pub fn add(&mut self, kv: KeyValue, precedence: Precedence) {
        self.bytes += kv.key.len() + kv.value.len();
        if self.bytes <= REPLAY_BYTES_MAX {
            let origin = if precedence.is_lost_write() { Origin::LostWrite } else { Origin::OtherValue };
            let candidate = Candidate { key: kv.key.clone(), earlier: Some(kv.value), origin, ..Candidate::default() };
            self.candidates.entry(kv.key).or_default().offer(candidate, precedence);
        }
    }

    pub fn finish(self) -> Result<Vec<Candidate>, TooLarge> {
        if self.bytes > REPLAY_BYTES_MAX {
            Err(TooLarge)
        } else {
            Ok(self.candidates.into_values().filter_map(Choice::into_chosen).collect())
        }
    }
}
