//! Compares both clusters key by key, to find the values that the old one would lose.
//!
//! The first walk reads every value once. A later one lists the keys, and reads only the values that differ or have
//! changed.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::Decision;
use etcd_sync_core::scope::content::{self, CRDS};
use etcd_sync_core::walk::{Joined, WalkOptions, join};
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::cluster::space::growth_by;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::record::ledgers::waiting_keys;
use futures_util::{StreamExt, TryStreamExt};

use super::Rejoin;
use super::classifier::Classifier;
use super::plan::{ClassifiedKey, Clusters, Differences, Divergence, KeyClass, Origin};

/// Waiting values read at once.
pub(super) const VALUES_PAGE: i64 = 100;

/// The size at which values that were read by their keys are classified.
const PAGE_BYTES_MAX: usize = 2 << 20;

/// One key on the old and on the new cluster.
type Versions = (Option<KeyValue>, Option<KeyValue>);

/// The state of one walk.
struct Comparison<'a> {
    rejoin: &'a Rejoin<'a>,
    classifier: Classifier<'a>,
    /// The keys that are read at the end: CRDs whose owners' kinds are not known yet, and objects that will be activated.
    postponed: BTreeSet<Bytes>,
    has_all_kinds: bool,
    /// The new cluster was promoted, and may still have that revision.
    has_promotion: bool,
    removal: Removal,
    differences: Differences,
    each: &'a mut dyn FnMut(&ClassifiedKey) -> Result<()>,
}

impl Rejoin<'_> {
    /// Passes the classified keys of both clusters to `each`, and counts them. Writes nothing. After the first walk,
    /// equal keys may have no values.
    pub async fn compare(
        &self,
        clusters: &Clusters,
        divergence: Divergence,
        mut each: impl FnMut(&ClassifiedKey) -> Result<()>,
    ) -> Result<Differences> {
        let Rejoin { pair, encryption, .. } = self;
        let scope = &self.config.scope;
        let promoted = if self.terms.is_discard() { &clusters.old } else { &clusters.new };
        let (promotion, _) = promoted.promotion.clone().context("the record of the promotion is missing")?;
        let earlier = self.baseline.take();
        // A promotion that is part of the plan activates the waiting objects before anything is saved or copied.
        let will_activate = earlier.is_none() && clusters.new.record.role() == Role::Standby;
        let mut classifier = Box::pin(self.load_classifier(clusters, divergence, earlier)).await?;
        let keys_only = classifier.baseline.covers_most_keys();
        classifier.baseline.unknown = 0;
        let mut comparison = Comparison {
            rejoin: self,
            classifier,
            postponed: BTreeSet::new(),
            has_all_kinds: false,
            has_promotion: !self.terms.is_discard(),
            removal: Removal::default(),
            differences: Differences::new(divergence, promotion, self.standby_revision().await?),
            each: &mut each,
        };
        if will_activate {
            comparison.postponed.extend(waiting_keys(&pair.primary, &pair.keys).await?);
        }
        let definitions = scope.ranges_below(CRDS);
        let others = Vec::from_iter(scope.scanned_ranges().iter().flat_map(|range| range.without(&definitions)));
        Box::pin(comparison.add_ranges(definitions, keys_only)).await?;
        comparison.has_all_kinds = true;
        Box::pin(comparison.add_ranges(others, keys_only)).await?;
        let postponed = Vec::from_iter(std::mem::take(&mut comparison.postponed));
        Box::pin(comparison.add_keys(postponed, will_activate)).await?;
        Box::pin(comparison.add_never_activated()).await?;
        let has_copy = |kv: &KeyValue| comparison.classifier.baseline.has_copy(kv);
        let dependents = Dependents { pair, scope, encryption }.without_copy_except(&comparison.removal, has_copy);
        let dependents = Box::pin(dependents).await?;
        for kv in dependents {
            comparison.count(&ClassifiedKey::of_old(KeyClass::Dependent, kv))?;
        }
        self.baseline.set(Some(comparison.classifier.baseline));
        Ok(comparison.differences)
    }
}

impl Comparison<'_> {
    /// Reads both clusters in lockstep at their latest revisions. The old primary is the lead side of each chunk.
    async fn add_ranges(&mut self, ranges: Vec<KeyRange>, keys_only: bool) -> Result<()> {
        let Rejoin { config, pair, encryption, .. } = self.rejoin;
        let mut chunks = pair.walk(ranges, WalkOptions { keys_only, ..WalkOptions::new(Side::Standby) });
        while let Some(chunk) = chunks.next().await? {
            encryption.unwrap_keys(&chunk.lead).await;
            encryption.unwrap_keys(&chunk.follow).await;
            let page = join(chunk).map(|joined| match joined {
                Joined::Both(old, new) => (Some(old), Some(new)),
                Joined::Lead(old) => (Some(old), None),
                Joined::Follow(new) => (None, Some(new)),
            });
            if !keys_only {
                self.add_values(page.collect()).await?;
                continue;
            }
            let mut unknown = Vec::new();
            for (old, new) in page {
                let Classifier { baseline, divergence, .. } = &self.classifier;
                match old.as_ref().zip(new.as_ref()).and_then(|(old, new)| baseline.unchanged(old, new, divergence)) {
                    Some(one) => self.count(&one)?,
                    None => unknown.extend(old.or(new).map(|kv| kv.key).filter(|key| config.scope.in_scope(key))),
                }
            }
            self.add_keys(unknown, false).await?;
        }
        Ok(())
    }

    /// Reads these keys on both clusters. With `will_activate`, a waiting value stands for one that the new cluster lacks.
    async fn add_keys(&mut self, keys: Vec<Bytes>, will_activate: bool) -> Result<()> {
        let Rejoin { pair, encryption, .. } = self.rejoin;
        let entries = keys.iter().filter(|_| will_activate).map(|key| pair.keys.waiting_entry(key));
        let mut waiting = pair.primary.get_many(entries, 0).fuse();
        let mut old = pair.standby.get_many(keys.clone(), 0);
        let mut new = pair.primary.get_many(keys.clone(), 0);
        let mut page = Vec::new();
        let mut bytes = 0;
        for key in keys {
            let (old, new, waiting) = tokio::try_join!(old.try_next(), new.try_next(), waiting.try_next())?;
            let versions = (old.flatten(), new.flatten().or(waiting.flatten().map(|entry| KeyValue { key, ..entry })));
            for kv in versions.0.iter().chain(&versions.1) {
                encryption.unwrap_keys(std::slice::from_ref(kv)).await;
                bytes += kv.key.len() + kv.value.len();
            }
            page.push(versions);
            if bytes >= PAGE_BYTES_MAX {
                self.add_values(std::mem::take(&mut page)).await?;
                bytes = 0;
            }
        }
        self.add_values(page).await
    }

    async fn add_values(&mut self, values: Vec<Versions>) -> Result<()> {
        let Rejoin { config, pair, encryption, .. } = self.rejoin;
        let keyring = &encryption.keyring;
        let has_owner = |kv: &KeyValue| content::header(keyring, kv).is_some_and(|header| !header.owners.is_empty());
        let is_in_scope = |kv: &KeyValue| config.scope.decide_kv(kv) == Decision::InScope;
        // The activation matters only for a difference.
        let promoted = self.classifier.divergence.promoted.get();
        let may_have_waited = values.iter().filter_map(|(old, new)| {
            let differs = |new: &&KeyValue| old.as_ref().is_none_or(|old| old.value != new.value || !is_in_scope(old));
            new.as_ref().filter(|new| new.create_revision > promoted && is_in_scope(new)).filter(differs)
        });
        let entries = may_have_waited.map(|new| pair.keys.waiting_entry(&new.key)).collect();
        let waited = self.read_at_promotion(entries, false).await?.unwrap_or_default();
        let mut page = Vec::new();
        for (old, new) in values {
            let Some(key) = old.as_ref().or(new.as_ref()).map(|kv| kv.key.clone()) else { continue };
            if !self.has_all_kinds {
                self.classifier.baseline.learn_kinds(keyring, old.as_ref(), new.as_ref());
                self.postponed.extend(old.iter().chain(&new).any(has_owner).then(|| Bytes::copy_from_slice(&key)));
            }
            let (old, new) = (old.filter(is_in_scope), new.filter(is_in_scope));
            if (old.is_some() || new.is_some()) && !self.postponed.contains(&key) {
                let new_revision = new.as_ref().map(|kv| kv.mod_revision);
                let entry = waited.get(&pair.keys.waiting_entry(&key));
                let new = new.map(|live| self.classifier.divergence.before_activation(live, entry));
                let one = self.classifier.classify(old, new);
                self.classifier.baseline.record(&one, new_revision);
                page.push(one);
            }
        }
        self.read_origins(&mut page).await?;
        page.iter().try_for_each(|one| self.count(one))
    }

    /// Adds the objects that were never activated while the old cluster was the primary.
    async fn add_never_activated(&mut self) -> Result<()> {
        let pair = &self.rejoin.pair;
        let prefix = &pair.keys.waiting_prefix;
        let mut entries = Scan::values(&pair.standby, [KeyRange::prefix(prefix)], VALUES_PAGE);
        while let Some(page) = entries.next().await? {
            let mut found = pair.primary.get_many(page.kvs.iter().map(|entry| entry.key.slice(prefix.len()..)), 0);
            for entry in page.kvs {
                if found.try_next().await?.flatten().is_none_or(|new| new.value != entry.value) {
                    let kv = KeyValue { key: entry.key.slice(prefix.len()..), ..entry };
                    let one = ClassifiedKey::of_old(KeyClass::NeverActivated, kv);
                    self.count(&ClassifiedKey { origin: Origin::Waited, ..one })?;
                }
            }
        }
        Ok(())
    }

    /// Reads the new primary at the point of divergence, which shows why only the old primary has a key.
    async fn read_origins(&mut self, page: &mut [ClassifiedKey]) -> Result<()> {
        let keys = &self.rejoin.pair.keys;
        let places = |key: &Bytes| [key.clone(), keys.waiting_entry(key)];
        let wanted = Vec::from_iter(page.iter_mut().filter(|one| one.class == KeyClass::OnlyOld));
        let read = self.read_at_promotion(wanted.iter().flat_map(|one| places(&one.key)).collect(), true);
        let Some(found) = read.await? else { return Ok(()) };
        for one in wanted {
            let had_key = places(&one.key).iter().any(|place| found.contains_key(place));
            one.origin = if had_key { Origin::DeletedThere } else { Origin::Missed };
        }
        Ok(())
    }

    /// Reads those of the keys that the new primary had at its promotion. Returns `None` if that revision is gone.
    async fn read_at_promotion(
        &mut self,
        keys: Vec<Bytes>,
        keys_only: bool,
    ) -> Result<Option<HashMap<Bytes, KeyValue>>> {
        if !self.has_promotion {
            return Ok(None);
        }
        let promoted = self.classifier.divergence.promoted.get();
        let reads = keys.into_iter().map(|key| ReadRange::single(key, keys_only, promoted)).collect();
        match self.rejoin.pair.primary.read_many(reads).map_ok(|page| page.kvs).try_concat().await {
            Err(Error::Compacted { .. } | Error::FutureRevision { .. }) => {
                self.has_promotion = false;
                Ok(None)
            }
            found => Ok(Some(found?.into_iter().map(|kv| (kv.key.clone(), kv)).collect())),
        }
    }

    /// Counts a key, and notes if the old primary's object disappears or may do so.
    fn count(&mut self, one: &ClassifiedKey) -> Result<()> {
        let is_lost = one.class.is_lost() && !matches!(one.class, KeyClass::NeverActivated | KeyClass::Dependent);
        if one.is_hidden || (is_lost && !one.class.is_copied()) {
            self.removal.removed.insert(Bytes::copy_from_slice(&one.key));
        } else if is_lost {
            self.removal.replaced.insert(Bytes::copy_from_slice(&one.key));
        }
        self.differences.add(one, growth_by(one.value_to_save()));
        (self.each)(one)
    }
}
