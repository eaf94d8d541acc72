//! Finds the primary's changes that the undo log lacks, from etcd's own history or by a comparison.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::compare::unapplied::{changed_keys, unapplied_keys};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::local_keys;
use etcd_sync_pair::spool::Spool;
use etcd_sync_undo_log::{Blob, EarlierValue, REPLAY_BYTES_MAX, Unreachable};
use futures_util::TryStreamExt;
use tracing::debug;

use crate::output::refuse;

pub(super) type Values = BTreeMap<Bytes, EarlierValue<Blob>>;

#[derive(Clone, Copy)]
pub(super) struct Changes<'a> {
    pub(super) pair: &'a Pair,
    pub(super) scope: &'a Scope,
}

impl Changes<'_> {
    /// The primary's values at one of its revisions, for the keys that have changed since. Returns `None` if they cannot
    /// be read, as after a compaction. The caller then reports them as unknown.
    pub(super) async fn in_primary_history(self, revision: PrimaryRevision) -> Option<Values> {
        let Pair { primary, keys, .. } = self.pair;
        let read = async {
            primary.read(ReadRange::single(keys.role.clone(), true, revision.get())).await?;
            self.read_values(primary, changed_keys(primary, self.scope, revision).await?, revision.get(), |_| false)
                .await
        };
        read.await
            .inspect_err(|error| debug!(error = format!("{error:#}"), "the primary's history cannot be read"))
            .ok()
    }

    /// The standby's copies at its revision `read_at`, for the keys that the primary has changed after `applied`, as while
    /// the brake is on. Without `has_same_history`, the primary's history is not used.
    pub(super) async fn unapplied(
        self,
        applied: PrimaryRevision,
        read_at: StandbyRevision,
        has_same_history: bool,
    ) -> Result<Values> {
        let keys = unapplied_keys(self.pair, self.scope, applied, has_same_history).await;
        let keys = keys.context("the clusters cannot be compared")?;
        if keys.is_empty() {
            return Ok(Values::new());
        }
        let local =
            local_keys(&self.pair.standby, &self.pair.keys).await.context("the standby's record cannot be read")?;
        self.read_values(&self.pair.standby, keys, read_at.get(), |key| local.contains(key)).await
    }

    /// Reads the waiting or else the live value of each key.
    async fn read_values(
        self,
        etcd: &Etcd,
        keys: BTreeSet<Bytes>,
        revision: Revision,
        is_local: impl Fn(&Bytes) -> bool,
    ) -> Result<Values> {
        let mut live = etcd.get_many(keys.iter().cloned(), revision);
        let mut waiting = etcd.get_many(keys.iter().map(|key| self.pair.keys.waiting_entry(key)), revision);
        let mut values = Values::new();
        let mut spool = Spool::default();
        let mut bytes = 0;
        for key in &keys {
            let (live, waiting) =
                tokio::try_join!(live.try_next(), waiting.try_next()).context("the earlier values cannot be read")?;
            let found = waiting.flatten().or(live.flatten().filter(|kv| kv.lease == 0 && !is_local(key)));
            bytes += found.as_ref().map_or(0, |kv| kv.value.len());
            if bytes > REPLAY_BYTES_MAX {
                return refuse(Unreachable::TooLarge);
            }
            let version = found.map(|kv| spool.keep(&kv.value));
            values.insert(key.clone(), EarlierValue { version, is_displaced: false, is_uncertain: false });
        }
        Ok(values)
    }
}
