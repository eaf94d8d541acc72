//! Proves that values of the old primary are superseded, so that they need not be saved in etcd.

use anyhow::Result;
use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::role::Promotion;
use futures_util::TryStreamExt;

use super::Rejoin;
use super::plan::{ClassifiedKey, Divergence, ReplicatedKeys};
use crate::switch::journal::Journal;

impl Rejoin<'_> {
    /// The keys that the promoting run proved replicated. `None` if it proved nothing, or its journal entry is gone.
    pub(super) async fn replicated_keys(&self, promotion: &Promotion) -> Result<Option<ReplicatedKeys>> {
        // A restored cluster may lack values that it had at the promotion.
        if self.options.accept_other_history {
            return Ok(None);
        }
        let promoted = self.pair.etcd(self.terms.original_primary.other());
        let runs = Journal::all(promoted, &self.pair.keys).await?;
        let run = runs.iter().find(|run| run.id == promotion.run);
        Ok(run.filter(|run| run.account.is_some()).and_then(|run| ReplicatedKeys::of(&run.account())))
    }

    /// Leaves `is_superseded` set only for the values that the new primary had at the point of divergence. The proof is
    /// its history or, after a compaction, `replicated`.
    pub(super) async fn prove_superseded(
        &self,
        page: &mut [ClassifiedKey],
        divergence: Divergence,
        replicated: Option<&ReplicatedKeys>,
    ) -> Result<()> {
        let mut candidates: Vec<&mut ClassifiedKey> = page.iter_mut().filter(|one| one.is_superseded).collect();
        let keys: Vec<Bytes> = candidates.iter().map(|one| one.key.clone()).collect();
        let new = &self.pair.primary;
        let mut live = new.get_many(keys.iter().cloned(), divergence.promoted.get());
        let mut waiting =
            new.get_many(keys.iter().map(|key| self.pair.keys.waiting_entry(key)), divergence.promoted.get());
        for index in 0..candidates.len() {
            let rest = &mut candidates[index..];
            match tokio::try_join!(live.try_next(), waiting.try_next()) {
                Ok((live, waiting)) => {
                    let is_same = |copy: &KeyValue| rest[0].old.as_ref().is_some_and(|old| old.value == copy.value);
                    rest[0].is_superseded = live.flatten().iter().chain(&waiting.flatten()).any(is_same);
                }
                Err(error @ (Error::Compacted { .. } | Error::FutureRevision { .. })) => {
                    let replicated = replicated.filter(|_| matches!(error, Error::Compacted { .. }));
                    for one in rest {
                        one.is_superseded = replicated.is_some_and(|replicated| replicated.contains(&one.key));
                    }
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
