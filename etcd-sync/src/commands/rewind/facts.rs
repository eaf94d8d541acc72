//! Reads the values that `rewind restore` compares: the earlier ones from the standby, and the present ones from the primary.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::slice::from_ref;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_facts::changes::changes_since;
use etcd_sync_planner::rewind::key_value;
use etcd_sync_planner::rewind::restore::{Candidate, Plan, PrimaryFacts};
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::record::{local_keys, waiting_keys};
use etcd_sync_undo_log::EarlierValue;
use futures_util::TryStreamExt;
use tracing::debug;

const KEYS_PAGE: i64 = 2_000;
const VALUES_PAGE: i64 = 32;

/// The number of values of each resource whose encryption keys are looked at.
const SAMPLE_VALUES: usize = 500;

/// Both clusters, with the link's settings.
pub(super) struct Clusters<'a> {
    pub(super) pair: &'a Pair,
    pub(super) scope: &'a Scope,
    pub(super) encryption: &'a Encryption,
}

impl Clusters<'_> {
    /// The keys that the primary has changed after the revision that the standby has applied, as while the brake is on.
    /// Without `has_same_history`, the primary's history is not used.
    pub(super) async fn unapplied_keys(&self, applied: Revision, has_same_history: bool) -> Result<BTreeSet<Bytes>> {
        let mut keys = BTreeSet::new();
        if has_same_history {
            let read = changes_since(&self.pair.primary, self.scope, applied, |event| {
                keys.insert(Bytes::copy_from_slice(event.key()));
                true
            });
            match read.await {
                Ok(()) => return Ok(keys),
                Err(error) => {
                    debug!(error = format!("{error:#}"), "the primary's history cannot be read; comparing all keys")
                }
            }
        }
        let Pair { standby, keys: state, .. } = self.pair;
        self.add_changed(Vec::from_iter(waiting_keys(standby, state).await?), applied, &mut keys).await?;
        let bulk = self.scope.bulk_out_of_scope();
        for range in self.scope.ranges().iter().flat_map(|range| range.without(&bulk)) {
            let mut pages = standby.pages(ReadRange { range, limit: KEYS_PAGE, keys_only: true, revision: 0 });
            while let Some(page) = pages.next().await.context("the standby cannot be read")? {
                let in_scope = page.kvs.into_iter().filter(|kv| kv.lease == 0 && self.scope.in_scope(&kv.key));
                self.add_changed(in_scope.map(|kv| kv.key).collect(), applied, &mut keys).await?;
            }
        }
        Ok(keys)
    }

    /// Adds those of `keys` that the primary lacks, or has written after `applied`.
    async fn add_changed(&self, keys: Vec<Bytes>, applied: Revision, changed: &mut BTreeSet<Bytes>) -> Result<()> {
        let mut found =
            self.pair.primary.read_many(keys.iter().map(|key| ReadRange::single(key.clone(), true, 0)).collect());
        for key in keys {
            let page = found.try_next().await.context("the primary cannot be read")?;
            if page.and_then(|mut page| page.kvs.pop()).is_none_or(|kv| kv.mod_revision > applied) {
                changed.insert(Bytes::copy_from_slice(&key));
            }
        }
        Ok(())
    }

    /// Pairs the earlier value of each changed key with the primary's. For an `unapplied` key that the undo log lacks, the
    /// standby's value at its revision `read_at` is the earlier one.
    pub(super) async fn candidates(
        &self,
        mut logged: BTreeMap<Bytes, EarlierValue>,
        unapplied: &BTreeSet<Bytes>,
        read_at: Revision,
    ) -> Result<Vec<Candidate>> {
        let Pair { primary, standby, keys } = self.pair;
        // A key that only other clients created is local, but a value of the primary may wait for it.
        logged.retain(|_, value| !value.is_displaced || value.version.is_some());
        let unlogged: Vec<&Bytes> = unapplied.iter().filter(|key| !logged.contains_key(*key)).collect();
        let local: HashSet<Bytes> = local_keys(standby, keys).await.context("the standby's record cannot be read")?;
        let mut live = standby.get_many(unlogged.iter().map(|key| (*key).clone()), read_at);
        let mut waiting = standby.get_many(unlogged.iter().map(|key| keys.waiting_entry(key)), read_at);
        let mut earlier = Vec::new();
        for key in unlogged {
            let (live, waiting) =
                tokio::try_join!(live.try_next(), waiting.try_next()).context("the standby cannot be read")?;
            let copy = waiting.flatten().or(live.flatten().filter(|kv| kv.lease == 0 && !local.contains(key)));
            earlier.extend(copy.map(|kv| (key.clone(), Some(kv.value), false)));
        }
        for (key, value) in logged.into_iter().filter(|(key, value)| !value.is_displaced || unapplied.contains(key)) {
            if value.version.is_some() || value.is_uncertain {
                earlier.push((key, value.version.map(|version| version.value), value.is_uncertain));
            }
        }
        let mut present = primary.get_many(earlier.iter().map(|(key, ..)| key.clone()), 0);
        let mut candidates = Vec::new();
        for (key, earlier, is_uncertain) in earlier {
            let current = present.try_next().await.context("the primary cannot be read")?.flatten();
            let value = earlier.as_ref().map(|earlier| key_value(&key, earlier));
            self.encryption.unwrap_keys(&Vec::from_iter(current.iter().cloned().chain(value))).await;
            candidates.push(Candidate { key, earlier, current, is_uncertain });
        }
        Ok(candidates)
    }

    /// Reads the primary's objects that the plan depends on.
    pub(super) async fn primary_facts(&self, plan: &Plan) -> Result<PrimaryFacts, Error> {
        let (primary, keyring) = (&self.pair.primary, &self.encryption.keyring);
        let mut facts = PrimaryFacts::default();
        for range in self.scope.ranges_below(CRDS).into_iter().filter(|_| plan.planned().any(|item| item.has_owners()))
        {
            self.read_values(primary, range, usize::MAX, |kv| {
                keyring.decrypt(&kv.key, &kv.value).iter().for_each(|plain| facts.kinds.learn(plain));
            })
            .await?;
        }
        let mut objects = primary.get_many(plan.needed_keys(self.scope, keyring, &facts.kinds), 0);
        while let Some(found) = objects.try_next().await? {
            let Some(kv) = found else { continue };
            self.encryption.unwrap_keys(from_ref(&kv)).await;
            facts.objects.insert(kv.key.clone(), kv);
        }
        for (range, is_whole) in plan.needed_ranges(self.scope) {
            let limit = if is_whole { usize::MAX } else { SAMPLE_VALUES };
            self.read_values(primary, range, limit, |kv| facts.samples.push(kv)).await?;
        }
        Ok(facts)
    }

    /// Passes on the values of a range, until a page reaches `limit`.
    async fn read_values(
        &self,
        etcd: &Etcd,
        range: KeyRange,
        limit: usize,
        mut each: impl FnMut(KeyValue),
    ) -> Result<(), Error> {
        let (mut pages, mut read) =
            (etcd.pages(ReadRange { range, limit: VALUES_PAGE, keys_only: false, revision: 0 }), 0);
        while read < limit
            && let Some(page) = pages.next().await?
        {
            self.encryption.unwrap_keys(&page.kvs).await;
            read += page.kvs.len();
            page.kvs.into_iter().for_each(&mut each);
        }
        Ok(())
    }
}
