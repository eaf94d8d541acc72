//! Reads, ranks and deletes the values that are saved in the etcd of one cluster.

use std::collections::HashMap;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::{Etcd, WriteError};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_pair::saved::{SavedValue, all_saved};
use etcd_sync_undo_log::Blob;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use super::precedence::Precedence;

const DELETIONS_AT_ONCE: usize = 128;

/// The maximum number of attempts to delete an entry.
const TRIES: usize = 5;

/// The saved values of one cluster.
pub struct Store {
    etcd: Etcd,
    keys: StateKeys,
    pub values: Vec<SavedValue>,
}

impl Store {
    pub async fn read(etcd: &Etcd, keys: &StateKeys) -> Result<Store> {
        let values = all_saved(etcd, keys).await.context("the saved values cannot be read")?;
        Ok(Store { etcd: etcd.clone(), keys: keys.clone(), values })
    }

    /// Deletes the entries that are unchanged since they were read, and returns their number.
    pub async fn delete(&self, values: impl IntoIterator<Item = &SavedValue>) -> Result<u64> {
        let deleted = iter(values).map(|saved| self.delete_one(saved)).buffered(DELETIONS_AT_ONCE);
        deleted.try_fold(0, async |all, gone| Ok(all + u64::from(gone))).await
    }

    /// Deletes the entries whose values are `live` again, and returns their number. Other values of those keys stay, but
    /// no longer count as lost writes. A later restore would otherwise undo a deliberate deletion.
    pub async fn delete_restored(&self, live: &HashMap<&Bytes, Blob>) -> Result<u64> {
        let mut restored = Vec::new();
        let mut relabelings = Vec::new();
        for (saved, value) in self.values.iter().filter_map(|saved| Some((saved, live.get(&saved.kv.key)?))) {
            if value.load()? == saved.kv.value {
                restored.push(saved);
            } else if let Some(origin) = saved.origin.clone().filter(|origin| origin.reason.is_lost_write()) {
                let key = self.keys.saved_run_entry(&Origin { reason: Reason::Replaced, ..origin }, &saved.kv.key);
                let mut txn = self.deletion(saved);
                txn.success.push(Op::Put { key, value: saved.kv.value.clone(), lease: 0 });
                relabelings.push(txn);
            }
        }
        iter(relabelings).map(|txn| self.etcd.txn(txn)).buffered(DELETIONS_AT_ONCE).try_collect::<Vec<_>>().await?;
        self.delete(restored).await
    }

    async fn delete_one(&self, saved: &SavedValue) -> Result<bool> {
        for _ in 0..TRIES {
            match self.etcd.txn(self.deletion(saved)).await {
                Ok(reply) => return Ok(reply.succeeded),
                // The deletion is idempotent, so it can be retried.
                Err(WriteError::NotApplied(error) | WriteError::Unknown(error)) if error.is_transient() => {}
                Err(error) => return Err(error).context("a saved value cannot be deleted"),
            }
        }
        bail!("a saved value could not be deleted: run the command again")
    }

    /// The transaction that deletes an entry with its marker, if it is unchanged.
    fn deletion(&self, SavedValue { kv, entry, .. }: &SavedValue) -> Txn {
        let unchanged = Compare::ModRevision { key: entry.clone(), revision: kv.mod_revision };
        let marker = (*entry == self.keys.saved_entry(&kv.key)).then(|| self.keys.reverted_entry(&kv.key));
        let success = std::iter::once(entry.clone()).chain(marker).map(|key| Op::Delete { key }).collect();
        Txn { compares: vec![unchanged], success, failure: vec![] }
    }
}

/// The precedence of a value among those of its key. `store` identifies its cluster.
pub fn precedence(store: usize, saved: &SavedValue) -> Precedence {
    Precedence::in_etcd(store, saved.kv.mod_revision, saved.origin.as_ref(), saved.marker.is_some())
}
