//! Reads saved values from a file or from the standby's etcd.

use std::cmp::Reverse;

use anyhow::{Context, Result};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::saved::reverted::saved_data_keys;
use etcd_sync_pair::saved::{SavedValue, all_saved, count_saved, count_saved_by_runs};

use super::plan::origins::Origins;
use crate::saved::entries::delete_entries;
use crate::saved::file::{LineSpan, SavedFile};

/// Saved keys, numbered from 0.
pub enum SavedValues {
    /// Read from a file on demand.
    File {
        file: SavedFile,
        /// The position of each key in the file.
        places: Vec<LineSpan>,
    },
    /// Read from etcd, where they are few enough to fit in memory.
    Etcd(Vec<SavedValue>),
}

impl SavedValues {
    /// Reads the values in the standby of `pair`, by key and newest first.
    pub async fn in_etcd(pair: &Pair) -> Result<Vec<SavedValue>> {
        let mut values = all_saved(&pair.standby, &pair.keys).await.context("the saved values cannot be read")?;
        values.sort_by_cached_key(|SavedValue { kv, .. }| (kv.key.clone(), Reverse(kv.mod_revision)));
        Ok(values)
    }

    /// The runs that saved the values in etcd.
    pub fn origins(&self) -> Origins {
        match self {
            SavedValues::File { .. } => Origins::default(),
            SavedValues::Etcd(values) => values.iter().filter_map(|value| value.origin.as_ref()).collect(),
        }
    }

    /// Reads one key and its value. Fails if the file has changed.
    pub fn read(&self, number: usize) -> Result<KeyValue> {
        match self {
            SavedValues::File { file, places } => file.read(places[number]),
            SavedValues::Etcd(values) => Ok(values[number].kv.clone()),
        }
    }

    /// Deletes the saved entries that are unchanged since they were read, and returns their number. A file is never
    /// changed.
    pub async fn clear(&self, pair: &Pair, numbers: impl Iterator<Item = usize>) -> Result<u64> {
        let SavedValues::Etcd(values) = self else { return Ok(0) };
        delete_entries(pair, numbers.map(|number| &values[number])).await
    }
}

/// Whether the values to restore into a primary are those in the other cluster. If that cannot be read, only this
/// cluster's values are used, and having none is an error.
pub async fn are_in_other_cluster(pair: &Pair) -> Result<bool> {
    let Pair { primary: other, standby: this, keys } = pair;
    let error = match tokio::try_join!(saved_data_keys(other, keys), count_saved_by_runs(other, keys)) {
        Ok((single, of_runs)) => return Ok(!single.is_empty() || of_runs > 0),
        Err(error) => error,
    };
    if count_saved(this, keys).await.context("the saved values cannot be read")? == 0 {
        return Err(error).context("this cluster has no saved values, and the other one cannot be read");
    }
    tracing::warn!(%error, "the other cluster cannot be read, so the values that it may have saved are not shown");
    Ok(false)
}
