//! Finds and saves the writes to a cluster since its promotion.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::SystemTime;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Error;
use common_text::count;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_pair::cluster::changes::changes_since;
use etcd_sync_pair::cluster::space::{SpaceEstimate, growth_by};
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::record::ledgers::entries_at;
use etcd_sync_pair::saved::write::{SaveError, exceeds_limits, save_for_run, space_for_saving};
use futures_util::TryStreamExt;

use super::context::Undo;
use super::plan::{ChangeKind, ChangedKey, UndoRefusal, classify_key};
use crate::output::refuse;
use crate::output::site::Site;
use crate::switch::space;

impl Undo<'_> {
    /// The keys in scope that changed after the promotion. `earlier` is the result of a call that began after the revision
    /// `since`, so only the later changes are read.
    pub async fn written(
        &self,
        promoted: StandbyRevision,
        since: StandbyRevision,
        earlier: &[ChangedKey],
    ) -> Result<Vec<ChangedKey>> {
        let mut keys = BTreeSet::new();
        let scan = changes_since(&self.pair.standby, &self.config.scope, since.get(), |change| {
            keys.insert(Bytes::copy_from_slice(change.key));
            ControlFlow::Continue(())
        });
        scan.await
            .or_else(|error| if error.is_compacted() { refuse(UndoRefusal::Compacted) } else { Err(error.into()) })?;
        let mut written = Vec::from_iter(earlier.iter().filter(|one| !keys.contains(&one.kv.key)).cloned());
        let standby = &self.pair.standby;
        let mut live = standby.get_many(keys.iter().cloned(), promoted.get());
        let mut waiting_value =
            standby.get_many(keys.iter().map(|key| self.pair.keys.waiting_entry(key)), promoted.get());
        let mut now = standby.get_many(keys.iter().cloned(), 0);
        for key in keys {
            let (live, waiting_value, now) =
                match tokio::try_join!(live.try_next(), waiting_value.try_next(), now.try_next()) {
                    Ok((live, waiting_value, now)) => (live.flatten(), waiting_value.flatten(), now.flatten()),
                    Err(Error::Compacted { .. }) => return refuse(UndoRefusal::Compacted),
                    Err(error) => return Err(error).context("this cluster cannot be read"),
                };
            // Compare an activated object with its waiting value, so that the activation does not count as a client's
            // change.
            let before = live.or(waiting_value.map(|entry| KeyValue { key: key.clone(), ..entry }));
            // A new key with a lease is never replicated, even if it had none at first.
            let now = now.filter(|now| now.lease == 0 || before.is_some());
            let values: Vec<KeyValue> = before.iter().chain(&now).cloned().collect();
            self.encryption.unwrap_keys(&values).await;
            written.extend(classify_key(&self.config.scope, &self.encryption.keyring, before.as_ref(), now.as_ref()));
        }
        written.sort_by(|a, b| a.kv.key.cmp(&b.kv.key));
        Ok(written)
    }

    /// Estimates the space that [`Self::save`] needs. Returns `None` if that is negligible.
    pub async fn estimate_space(&self, written: &[ChangedKey]) -> Result<Option<SpaceEstimate>> {
        let saved = written.iter().filter(|one| one.kind != ChangeKind::Deleted).map(|one| &one.kv);
        Ok(space_for_saving(&self.pair).await?.keeping_history().estimate_unless_negligible(growth_by(saved)).await)
    }

    /// The objects without a copy that lose their owners, because those wait again or are replaced.
    pub async fn dependents(&self, promoted: StandbyRevision, written: &[ChangedKey]) -> Result<Vec<KeyValue>> {
        let Undo { config, pair, encryption, .. } = self;
        let removed = match entries_at(&pair.standby, &pair.keys.waiting_prefix, promoted.get()).await {
            Err(Error::Compacted { .. }) => return refuse(UndoRefusal::Compacted),
            waited => waited.context("this cluster cannot be read")?,
        };
        let replaced = self.replaced(written).await?.into_iter().map(|kv| kv.key.clone()).collect();
        let removal = Removal { removed, replaced, ..Removal::default() };
        Ok(Dependents { pair, scope: &config.scope, encryption }.without_copy(&removal).await?)
    }

    /// The values that the resync will replace.
    async fn replaced<'w>(&self, written: &'w [ChangedKey]) -> Result<Vec<&'w KeyValue>> {
        let primary = &self.pair.primary;
        let mut replaced = Vec::new();
        let keys_written = written.iter().map(|one| one.kv.key.clone()).collect();
        let on_primary = primary.exist(keys_written).await.context("the old primary cannot be read")?;
        for (ChangedKey { kind: what, kv, .. }, on_primary) in written.iter().zip(on_primary) {
            let is_replaced = match what {
                ChangeKind::Changed => true,
                // The resync replaces a new key only if the old primary has the same key.
                ChangeKind::Created => on_primary,
                ChangeKind::Deleted => false,
            };
            replaced.extend(is_replaced.then_some(kv));
        }
        Ok(replaced)
    }

    /// The values that the undo removes. Refuses if they are too many to be saved.
    pub async fn values_to_save(
        &self,
        promoted: StandbyRevision,
        written: &[ChangedKey],
    ) -> Result<Vec<(KeyValue, Reason)>> {
        let replaced = self.replaced(written).await?.into_iter().map(|kv| (kv.clone(), Reason::Discarded));
        let dependents = self.dependents(promoted, written).await?.into_iter().map(|kv| (kv, Reason::Dependent));
        let values = Vec::from_iter(replaced.chain(dependents));
        space::check(self.estimate_space(written).await?.as_ref(), &Site::standby(self.config))?;
        if exceeds_limits(values.iter().map(|(kv, _)| kv)) {
            return refuse(UndoRefusal::TooMany(count(values.len() as u64, "key")));
        }
        Ok(values)
    }

    /// Saves those values, for `etcd-sync restore --saved`. Returns their number.
    pub async fn save(&self, values: &[(KeyValue, Reason)]) -> Result<usize> {
        let replaced = Vec::from_iter(values.iter().map(|(kv, reason)| (kv, *reason)));
        let now = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let run = format!("undo-{}-{}", self.config.link, now.replace([':', '-'], ""));
        match save_for_run(&self.pair, &is_primary(&self.pair.keys), &run, &replaced).await {
            Ok(()) => Ok(replaced.len()),
            Err(SaveError::RoleChanged) => refuse(UndoRefusal::Changed),
            Err(error) => Err(error.into()),
        }
    }
}
