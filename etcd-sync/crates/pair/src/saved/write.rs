//! Saves values in the etcd of the cluster that is about to lose them.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use common_etcd::{Error, Etcd, WriteError};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::recovery::reverted::SavedValue;
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};
use etcd_sync_undo_log::LogKeys;
use futures_util::TryStreamExt;

use super::reverted::{saved_data_keys, saved_entries};
use super::saved_by_runs;
use crate::cluster::space::{NoSpace, RESERVE_PERCENT, SpaceBudget, growth};
use crate::pair::Pair;
use crate::record::ledgers::saved_values;
use crate::undo_log::{LogError, apply_all, read_head};

/// The name under which the synchronizer saves objects, in the place of a command's run.
pub const SYNCHRONIZER: &str = "synchronizer";

/// The values between two checks of the space: as many as two full transactions have.
const ADMITTED_AT_ONCE: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("the saved values cannot be read")]
    Read(#[from] Error),
    #[error("the quota reserve cannot be read")]
    Reserve(#[from] LogError),
    #[error(transparent)]
    NoSpace(#[from] NoSpace),
    #[error("the values that would be lost cannot be saved")]
    Write(#[from] WriteError),
    #[error("an object in the place of a waiting one cannot be removed")]
    Removal(#[source] WriteError),
    #[error("another client changed this cluster's role, so this command changed nothing")]
    RoleChanged,
    #[error("the values exceed the limits, or would overwrite a saved value")]
    TooMany,
}

/// Saves the values of one run of a command, which limits their size. The writes are conditional on `role`.
pub async fn save_for_run(
    pair: &Pair,
    role: &Compare,
    run: &str,
    values: &[(&KeyValue, Reason)],
) -> Result<(), SaveError> {
    // A client can write a key several times during a run. Take the newest value.
    let mut newest: BTreeMap<&[u8], _> = values.iter().map(|value| (&value.0.key[..], *value)).collect();
    // An interrupted attempt may have saved the same values.
    let earlier = saved_by_runs(&pair.standby, &pair.keys).await?;
    let mut last = HashMap::new();
    for saved in &earlier {
        let known = last.entry(&saved.kv.key[..]).or_insert(saved);
        *known = std::cmp::max_by_key(*known, saved, |saved| saved.kv.mod_revision);
    }
    newest.retain(|key, (kv, reason)| {
        let has_reason = |origin: &Origin| origin.reason == *reason;
        last.get(key).is_none_or(|saved| saved.kv.value != kv.value || !saved.origin.as_ref().is_some_and(has_reason))
    });
    save_all(pair, role, run, &Vec::from_iter(newest.into_values())).await
}

/// Like [`save_for_run`], for different keys, and without reading the values that are saved already.
pub async fn save_all(pair: &Pair, role: &Compare, run: &str, values: &[(&KeyValue, Reason)]) -> Result<(), SaveError> {
    let put = |&(kv, reason): &(&KeyValue, Reason)| {
        let key = pair.keys.saved_run_entry(&Origin { run: run.to_owned(), reason }, &kv.key);
        Op::Put { key, value: kv.value.clone(), lease: 0 }
    };
    let puts: Vec<Op> = values.iter().map(put).collect();
    let space = space_for_saving(pair).await?;
    space.check(growth_of(&puts)).await?;
    for some in puts.chunks(ADMITTED_AT_ONCE) {
        space.admit(growth_of(some)).await?;
        write(&pair.standby, role, some).await?;
    }
    Ok(())
}

/// The budget of saved values. It keeps the synchronizer's reserve, if that is recorded.
pub async fn space_for_saving(pair: &Pair) -> Result<SpaceBudget<'_>, SaveError> {
    let head = read_head(&pair.standby, &LogKeys::new(&pair.keys), 0).await?;
    let reserve = head.and_then(|stored| stored.head.reserve_percent).unwrap_or(RESERVE_PERCENT);
    Ok(SpaceBudget::with_reserve(&pair.standby, reserve))
}

fn growth_of(puts: &[Op]) -> u64 {
    growth(puts.iter().map(Op::size_bytes))
}

/// Saves values for the synchronizer, which keeps one for each key. The writes are conditional on `role`.
pub async fn save_in_etcd(pair: &Pair, role: &Compare, values: &[&KeyValue]) -> Result<(), SaveError> {
    // Only one value per key can be saved. Take the newest, and never overwrite a different saved value.
    let newest: BTreeMap<&[u8], &KeyValue> = values.iter().map(|kv| (&kv.key[..], *kv)).collect();
    let values: Vec<&KeyValue> = newest.into_values().collect();
    let (mut before, data) =
        tokio::try_join!(saved_values(&pair.standby, &pair.keys), saved_data_keys(&pair.standby, &pair.keys))?;
    before.retain(|old| data.contains(&old.key));
    let overwrites = before.iter().any(|old| values.iter().any(|kv| kv.key == old.key && kv.value != old.value));
    if overwrites || exceeds_limits(values.iter().copied()) {
        return Err(SaveError::TooMany);
    }
    let put = |kv: &&KeyValue| Op::Put { key: pair.keys.saved_entry(&kv.key), value: kv.value.clone(), lease: 0 };
    write(&pair.standby, role, &values.iter().map(put).collect::<Vec<_>>()).await
}

/// Whether these values exceed the limits for one run. A rewind is limited by the quota instead.
pub fn exceeds_limits<'a>(values: impl ExactSizeIterator<Item = &'a KeyValue>) -> bool {
    values.len() as u64 > SAVED_KEYS_MAX || values.map(|kv| kv.value.len() as u64).sum::<u64>() > SAVED_BYTES_MAX
}

async fn write(etcd: &Etcd, role: &Compare, puts: &[Op]) -> Result<(), SaveError> {
    apply_all(etcd, std::slice::from_ref(role), puts).await?.map(drop).ok_or(SaveError::RoleChanged)
}

/// A cache of the sizes of the standby's saved values, so that each is read only once.
#[derive(Debug, Default)]
pub struct SavedStore {
    entries: HashMap<Bytes, (Revision, SavedValue)>,
}

impl SavedStore {
    /// Reads the store again, and returns whether a value was removed from it.
    pub async fn refresh(&mut self, standby: &Etcd, keys: &StateKeys) -> Result<bool, SaveError> {
        let mut listed = saved_entries(standby, keys).await?;
        let has_shrunk = self.entries.keys().any(|key| !listed.contains_key(key));
        self.entries.retain(|key, (revision, _)| listed.get(key).is_some_and(|entry| entry.revision == *revision));
        listed.retain(|key, _| !self.entries.contains_key(key));
        let listed = Vec::from_iter(listed);
        let entries: Vec<Bytes> = listed.iter().map(|(key, _)| keys.saved_entry(key)).collect();
        let mut values = standby.get_many(entries, 0);
        for (key, entry) in listed {
            let value = values.try_next().await?.flatten();
            let is_replaceable = entry.marker.is_some() || entry.is_from_installation;
            let value = SavedValue { bytes: value.map_or(0, |kv| kv.value.len() as u64), is_replaceable };
            self.entries.insert(key, (entry.revision, value));
        }
        Ok(has_shrunk)
    }

    /// The values, by the keys that they were saved from.
    pub fn values(&self) -> HashMap<Bytes, SavedValue> {
        self.entries.iter().map(|(key, (_, value))| (key.clone(), *value)).collect()
    }
}
