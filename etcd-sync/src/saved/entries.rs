//! Ranks and deletes values that are saved in etcd.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::WriteError;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::saved::SavedValue;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use super::precedence::Precedence;

const DELETIONS_AT_ONCE: usize = 128;

/// The maximum number of attempts to delete an entry.
const TRIES: usize = 5;

/// Deletes entries in the standby of `pair` that are unchanged since they were read, and returns their number.
pub async fn delete_entries(pair: &Pair, values: impl Iterator<Item = &SavedValue>) -> Result<u64> {
    let deleted = iter(values.map(|saved| delete(pair, saved))).buffered(DELETIONS_AT_ONCE);
    deleted.try_fold(0, async |all, gone| Ok(all + u64::from(gone))).await
}

async fn delete(pair: &Pair, saved: &SavedValue) -> Result<bool> {
    for _ in 0..TRIES {
        match pair.standby.txn(delete_saved_txn(&pair.keys, &saved.entry, &saved.kv)).await {
            Ok(reply) => return Ok(reply.succeeded),
            // The deletion is idempotent, so it can be retried.
            Err(WriteError::NotApplied(error) | WriteError::Unknown(error)) if error.is_transient() => {}
            Err(error) => return Err(error).context("a saved value cannot be deleted"),
        }
    }
    bail!("a saved value could not be deleted: run the command again")
}

/// The precedence of a value among those of its key. `store` identifies its cluster.
pub fn precedence(store: usize, saved: &SavedValue) -> Precedence {
    Precedence::in_etcd(store, saved.kv.mod_revision, saved.origin.as_ref(), saved.is_reverted_edit)
}

/// Builds the transaction that deletes the `entry` of a saved value, if it is unchanged. `saved` has the original key.
pub fn delete_saved_txn(keys: &StateKeys, entry: &Bytes, saved: &KeyValue) -> Txn {
    let unchanged = Compare::ModRevision { key: entry.clone(), revision: saved.mod_revision };
    let marker = (*entry == keys.saved_entry(&saved.key)).then(|| keys.reverted_entry(&saved.key));
    let success = std::iter::once(entry.clone()).chain(marker).map(|key| Op::Delete { key }).collect();
    Txn { compares: vec![unchanged], success, failure: vec![] }
}
