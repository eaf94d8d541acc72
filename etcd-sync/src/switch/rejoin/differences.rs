//! Compares both clusters key by key, to find the values that the old one would lose.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, successor};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::waiting::{CLAIMS, VOLUMES, bound_claim, value_waits};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::content::{self, CRDS, Kinds};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_core::walk::{Chunk, Joined, Walk, WalkOptions, join};
use etcd_sync_model::saved::Location;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::cluster::space::growth_by;
use etcd_sync_pair::cluster::workload_clusters;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::record::ledgers::{filtered_owners, local_keys, waiting_values};
use futures_util::TryStreamExt;

use super::Rejoin;
use super::plan::{
    ClassifiedKey, Clusters, Differences, Divergence, KeyClass, KeyPair, LocalKeys, Origin, classify_key,
    may_be_superseded,
};

/// Keys read from the new primary at once, without values.
const KEYS_PAGE: i64 = 5_000;

/// Waiting values read at once.
const VALUES_PAGE: i64 = 100;

/// The input for classifying keys.
struct Classifier<'a> {
    /// The scope as configured, and as the copy will apply it.
    configured: &'a Scope,
    scope: Scope,
    keyring: &'a Keyring,
    divergence: Divergence,
    old_kinds: Kinds,
    new_kinds: Kinds,
    /// Each cluster's own keys from the time it was the standby. The old cluster keeps them only in a discard.
    old_local: LocalKeys,
    new_local: LocalKeys,
    /// The objects that waited in the new cluster at its promotion. It had them then, although they were not live.
    waited: HashMap<Bytes, KeyValue>,
    /// Superseded values are dropped, because etcd would keep offering them. A file gets every value.
    drops_superseded: bool,
}

impl Rejoin<'_> {
    /// Compares the clusters for a plan. `observe` is called for every key. Writes nothing.
    pub async fn compare(
        &self,
        clusters: &Clusters,
        divergence: Divergence,
        mut observe: impl FnMut(&ClassifiedKey),
    ) -> Result<Differences> {
        let compare = async {
            let mut activated = Vec::new();
            // A promotion that is part of the plan activates the waiting objects before anything is saved or copied.
            if clusters.new.record.role() == Role::Standby {
                activated = waiting_values(&self.pair.primary, &self.pair.keys).await?;
                self.encryption.unwrap_keys(&activated).await;
            }
            let each = |one: &ClassifiedKey| {
                observe(one);
                Ok(())
            };
            self.walk(clusters, divergence, activated, each).await
        };
        Box::pin(compare).await.context("the clusters cannot be compared")
    }

    /// Passes the classified keys of both clusters to `each`, and counts them. `activated` are values that the new cluster
    /// will have, unless it has their keys already.
    pub(super) async fn walk(
        &self,
        clusters: &Clusters,
        divergence: Divergence,
        activated: Vec<KeyValue>,
        mut each: impl FnMut(&ClassifiedKey) -> Result<()>,
    ) -> Result<Differences> {
        let scope = &self.config.scope;
        let promoted = if self.terms.is_discard() { &clusters.old } else { &clusters.new };
        let (promotion, _) = promoted.promotion.clone().context("the record of the promotion is missing")?;
        let classifier = Box::pin(self.load_classifier(clusters, divergence)).await?;
        let replicated = if classifier.drops_superseded { self.replicated_keys(&promotion).await? } else { None };
        let mut differences = Differences::new(divergence, promotion, self.standby_revision().await?);
        let mut count = |one: &ClassifiedKey| {
            differences.add(one, growth_by(one.value_to_save()));
            each(one)
        };
        let mut activated = BTreeMap::from_iter(activated.into_iter().map(|kv| (kv.key.clone(), kv)));
        let mut removal = Removal::default();
        self.pages(&scope.scanned_ranges(), async |mut chunk| {
            chunk.lead.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
            chunk.follow.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
            chunk.follow.iter().for_each(|kv| drop(activated.remove(&kv.key)));
            let mut page = Vec::from_iter(join(chunk).map(|joined| match joined {
                Joined::Both(old, new) => classifier.classify(Some(old), Some(new)),
                Joined::Follow(new) => classifier.classify(None, Some(new)),
                Joined::Lead(old) => {
                    let new = activated.remove(&old.key);
                    classifier.classify(Some(old), new)
                }
            }));
            self.prove_superseded(&mut page, divergence, replicated.as_ref()).await?;
            if !self.terms.is_discard() {
                self.find_origins(&mut page, &classifier).await?;
            }
            page.iter().for_each(|one| add_removal(one, &mut removal));
            page.iter().try_for_each(&mut count)
        })
        .await?;
        activated.into_values().try_for_each(|new| count(&classifier.classify(None, Some(new))))?;
        // Add the objects that were never activated while this cluster was the primary.
        let waiting = waiting_values(&self.pair.standby, &self.pair.keys).await?;
        let keys: Vec<Bytes> = waiting.iter().map(|kv| kv.key.clone()).collect();
        let mut found = self.pair.primary.get_many(keys, 0);
        for kv in waiting {
            if found.try_next().await?.flatten().is_none_or(|new| new.value != kv.value) {
                count(&ClassifiedKey::only_old(KeyClass::NeverActivated, Origin::Waited, kv))?;
            }
        }
        let search = Dependents { pair: &self.pair, scope, encryption: &self.encryption };
        for kv in search.without_copy(&removal).await? {
            count(&ClassifiedKey::only_old(KeyClass::Dependent, Origin::Unknown, kv))?;
        }
        Ok(differences)
    }

    async fn load_classifier(&self, clusters: &Clusters, divergence: Divergence) -> Result<Classifier<'_>> {
        let Rejoin { config, pair, encryption, .. } = self;
        let before_rejoin = pair.reversed();
        let read_platform = |pair| workload_clusters::read_pair(pair, &config.scope, encryption);
        let mut old_kinds = Kinds::with_platform(read_platform(&before_rejoin).await?);
        let mut new_kinds = Kinds::with_platform(read_platform(pair).await?);
        // Each cluster has recorded the other's filtered owners, if it has been its standby.
        (old_kinds.filtered_owners, new_kinds.filtered_owners) =
            tokio::try_join!(filtered_owners(&pair.primary, &pair.keys), filtered_owners(&pair.standby, &pair.keys))?;
        self.pages(&config.scope.ranges_below(CRDS), async |chunk| {
            let load_crd_kinds = |kvs: &[KeyValue], kinds: &mut Kinds| {
                let open = kvs.iter().filter_map(|kv| encryption.keyring.decrypt(&kv.key, &kv.value).ok());
                open.for_each(|plain| kinds.learn(&plain));
            };
            load_crd_kinds(&chunk.lead, &mut old_kinds);
            load_crd_kinds(&chunk.follow, &mut new_kinds);
            Ok(())
        })
        .await?;
        let ledger = local_keys(&pair.primary, &pair.keys).await?;
        let (old_local, new_local) = if self.terms.is_discard() {
            (LocalKeys::of(&clusters.old, local_keys(&pair.standby, &pair.keys).await?), LocalKeys::listed(ledger))
        } else {
            (LocalKeys::listed(HashSet::new()), LocalKeys::of(&clusters.new, ledger))
        };
        Ok(Classifier {
            configured: &config.scope,
            scope: clusters.rules.apply(&config.scope),
            keyring: &encryption.keyring,
            divergence,
            drops_superseded: divergence.is_known() && self.backup().location() == Location::Etcd,
            old_kinds,
            new_kinds,
            old_local,
            new_local,
            waited: if self.terms.is_discard() { HashMap::new() } else { self.read_waited(divergence).await? },
        })
    }

    /// Reads the new primary's waiting objects at the revision of its promotion. Finds none if that revision is gone.
    async fn read_waited(&self, divergence: Divergence) -> Result<HashMap<Bytes, KeyValue>> {
        let prefix = &self.pair.keys.waiting_prefix;
        let entries = Scan::values(&self.pair.primary, [KeyRange::prefix(prefix)], VALUES_PAGE);
        match entries.at(divergence.promoted.get()).map(|kv| (kv.key.slice(prefix.len()..), kv)).await {
            Err(Error::Compacted { .. } | Error::FutureRevision { .. }) => Ok(HashMap::new()),
            waited => Ok(waited?),
        }
    }

    /// Reads both clusters in lockstep at their latest revisions. The old primary is the lead side of each chunk.
    async fn pages(&self, ranges: &[KeyRange], mut each: impl AsyncFnMut(Chunk) -> Result<()>) -> Result<()> {
        let mut walk = Walk::new(ranges, WalkOptions { prefetch: true, ..WalkOptions::new(Side::Standby) });
        let mut chunks = self.pair.chunks(&mut walk);
        while let Some(chunk) = chunks.next().await? {
            self.encryption.unwrap_keys(&chunk.lead).await;
            self.encryption.unwrap_keys(&chunk.follow).await;
            each(chunk).await?;
        }
        Ok(())
    }

    /// Determines why only the old primary has a key, by reading the new primary at the revision of its promotion.
    async fn find_origins(&self, page: &mut [ClassifiedKey], classifier: &Classifier<'_>) -> Result<()> {
        let Classifier { divergence, waited, .. } = classifier;
        let only_old = page.iter_mut().filter(|one| one.class == KeyClass::OnlyOld);
        let mut origins = BTreeMap::from_iter(only_old.map(|one| (&one.key, &mut one.origin)));
        let Some((first, last)) = origins.keys().next().zip(origins.keys().next_back()) else { return Ok(()) };
        let range = KeyRange { start: Bytes::clone(first), end: successor(last) };
        let keys = Scan::keys(&self.pair.primary, [range], KEYS_PAGE).at(divergence.promoted.get());
        let found: HashSet<&Bytes> = match keys.filter_map(|kv| Some(*origins.get_key_value(&kv.key)?.0)).await {
            Err(Error::Compacted { .. }) => return Ok(()),
            found => found?,
        };
        for (key, origin) in &mut origins {
            **origin =
                if found.contains(key) || waited.contains_key(*key) { Origin::DeletedThere } else { Origin::Missed };
        }
        Ok(())
    }
}

impl Classifier<'_> {
    /// Whether the old primary's object is a bound claim that one of the clusters made for itself, or the volume of such a
    /// claim. Each cluster has its own replica of the data then. `is_listed` says that the object is a local one.
    fn has_own_data(&self, old: &KeyValue, new: Option<&KeyValue>, is_listed: bool) -> bool {
        let keyring = self.keyring;
        let relative = self.scope.split(&old.key).map_or(&[][..], |(_, relative)| relative);
        let is_storage = [CLAIMS, VOLUMES].iter().any(|directory| relative.starts_with(directory.as_bytes()));
        let Some(header) = is_storage.then(|| content::header(keyring, old)).flatten() else { return false };
        let is_same = new.and_then(|new| content::header(keyring, new)).is_some_and(|new| new.uid == header.uid);
        let claim = bound_claim(&self.scope, &old.key, &header);
        !is_same && claim.is_some_and(|claim| is_listed || self.new_local.ledger.contains(&claim))
    }

    fn classify(&self, old: Option<KeyValue>, new: Option<KeyValue>) -> ClassifiedKey {
        let new = new.map(|live| {
            let waited = self.waited.get(&live.key);
            self.divergence.before_activation(live, waited)
        });
        let filtered = |kv: &Option<KeyValue>, kinds: &Kinds| {
            kv.as_ref().is_some_and(|kv| content::is_filtered(self.configured, kinds, self.keyring, kv))
        };
        let is_listed = old.as_ref().is_some_and(|kv| self.old_local.contains(kv));
        let has_own_data = old.as_ref().is_some_and(|old| self.has_own_data(old, new.as_ref(), is_listed));
        let is_local = is_listed || has_own_data || filtered(&old, &self.old_kinds);
        let waits = has_own_data || new.as_ref().is_some_and(|kv| value_waits(&self.scope, self.keyring, kv));
        let pair = KeyPair {
            old: old.as_ref(),
            // Ignore a value that is deferred until promotion, because it does not replace a local object.
            new: new.as_ref().filter(|_| !(is_local && waits)),
            old_filtered: is_local,
            new_filtered: filtered(&new, &self.new_kinds),
            new_is_local: new.as_ref().is_some_and(|kv| self.new_local.contains(kv)),
        };
        let class = classify_key(pair, &self.divergence);
        let (key, revision) =
            old.as_ref().or(new.as_ref()).map_or_else(Default::default, |kv| (kv.key.clone(), kv.mod_revision));
        let new_revision = new.as_ref().map(|kv| PrimaryRevision(kv.mod_revision));
        ClassifiedKey {
            class,
            key,
            revision,
            new_revision,
            origin: Origin::Unknown,
            is_superseded: self.drops_superseded
                && !is_local
                && may_be_superseded(class, new_revision, &self.divergence),
            copy_growth: growth_by(new.as_ref().filter(|_| class.is_copied())),
            is_hidden: waits && old.is_some() && !is_local,
            old,
        }
    }
}

/// Adds the key if the old primary's object disappears, or may do so.
fn add_removal(one: &ClassifiedKey, removal: &mut Removal) {
    let key = || Bytes::copy_from_slice(&one.key);
    if one.is_hidden || (one.class.is_lost() && !one.class.is_copied()) {
        removal.removed.insert(key());
    } else if one.class.is_lost() {
        removal.replaced.insert(key());
    }
}
