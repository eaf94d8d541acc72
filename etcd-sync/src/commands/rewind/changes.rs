//! Finds the primary's changes that the undo log lacks, from etcd's own history or by a comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::changes::changes_since;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::{local_keys, waiting_keys};
use etcd_sync_pair::spool::Spool;
use etcd_sync_undo_log::{Blob, EarlierValue, REPLAY_BYTES_MAX, Unreachable};
use futures_util::TryStreamExt;
use tracing::debug;

use crate::output::refuse;

const KEYS_PAGE: i64 = 2_000;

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
            self.read_values(primary, self.changed_keys(revision).await?, revision.get(), |_| false).await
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
        let keys = self.unapplied_keys(applied, has_same_history).await?;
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

    async fn changed_keys(self, after: PrimaryRevision) -> Result<BTreeSet<Bytes>> {
        let mut keys = BTreeSet::new();
        let read = changes_since(&self.pair.primary, self.scope, after.get(), |change| {
            keys.insert(Bytes::copy_from_slice(change.key));
            ControlFlow::Continue(())
        });
        read.await?;
        Ok(keys)
    }

    async fn unapplied_keys(self, applied: PrimaryRevision, has_same_history: bool) -> Result<BTreeSet<Bytes>> {
        if has_same_history {
            match self.changed_keys(applied).await {
                Ok(keys) => return Ok(keys),
                Err(error) => {
                    debug!(error = format!("{error:#}"), "the primary's history cannot be read; comparing all keys")
                }
            }
        }
        let mut keys = BTreeSet::new();
        let Pair { standby, keys: state, .. } = self.pair;
        self.add_changed(Vec::from_iter(waiting_keys(standby, state).await?), applied, &mut keys).await?;
        for range in self.scope.scanned_ranges() {
            let mut pages = standby.pages(ReadRange { range, limit: KEYS_PAGE, keys_only: true, revision: 0 });
            while let Some(page) = pages.next().await.context("the standby cannot be read")? {
                let in_scope = page.kvs.into_iter().filter(|kv| kv.lease == 0 && self.scope.in_scope(&kv.key));
                self.add_changed(in_scope.map(|kv| kv.key).collect(), applied, &mut keys).await?;
            }
        }
        Ok(keys)
    }

    /// Adds those of `keys` that the primary lacks, or has written after `applied`.
    async fn add_changed(
        self,
        keys: Vec<Bytes>,
        applied: PrimaryRevision,
        changed: &mut BTreeSet<Bytes>,
    ) -> Result<()> {
        let mut found =
            self.pair.primary.read_many(keys.iter().map(|key| ReadRange::single(key.clone(), true, 0)).collect());
        for key in keys {
            let page = found.try_next().await.context("the primary cannot be read")?;
            if page.and_then(|mut page| page.kvs.pop()).is_none_or(|kv| PrimaryRevision(kv.mod_revision) > applied) {
                changed.insert(Bytes::copy_from_slice(&key));
            }
        }
        Ok(())
    }
}
