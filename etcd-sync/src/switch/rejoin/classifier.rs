//! Classifies a key by its values on both clusters.

use std::collections::HashSet;

use anyhow::Result;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::waiting::{CLAIMS, VOLUMES, bound_claim, value_waits};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_pair::cluster::space::growth_by;
use etcd_sync_pair::cluster::workload_clusters;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::{filtered_owners, local_keys};

use super::Rejoin;
use super::plan::{Baseline, ClassifiedKey, Clusters, Divergence, KeyPair, LocalKeys, Origin, classify_key};

/// The input for classifying keys.
pub struct Classifier<'a> {
    /// The scope as configured, and as the copy will apply it.
    configured: &'a Scope,
    scope: Scope,
    keyring: &'a Keyring,
    pub divergence: Divergence,
    pub baseline: Baseline,
    /// Each cluster's own keys from the time it was the standby. The old cluster keeps them only in a discard.
    old_local: LocalKeys,
    new_local: LocalKeys,
}

impl Rejoin<'_> {
    /// Reads the input. It continues from the `earlier` walk, unless the facts that filter objects have changed.
    pub(super) async fn load_classifier(
        &self,
        clusters: &Clusters,
        divergence: Divergence,
        earlier: Option<Baseline>,
    ) -> Result<Classifier<'_>> {
        let Rejoin { config, pair, encryption, .. } = self;
        let read_kinds = async |pair: &Pair| {
            let mut kinds = Kinds::with_platform(workload_clusters::read_pair(pair, &config.scope, encryption).await?);
            // Each cluster has recorded the other's filtered owners, if it has been its standby.
            kinds.filtered_owners = filtered_owners(&pair.standby, &pair.keys).await?;
            Ok::<_, Error>(kinds)
        };
        let before_rejoin = pair.reversed();
        let (old_kinds, new_kinds, ledger) =
            tokio::try_join!(read_kinds(&before_rejoin), read_kinds(pair), local_keys(&pair.primary, &pair.keys))?;
        let (old_local, new_local) = if self.terms.is_discard() {
            (LocalKeys::of(&clusters.old, local_keys(&pair.standby, &pair.keys).await?), LocalKeys::listed(ledger))
        } else {
            (LocalKeys::listed(HashSet::new()), LocalKeys::of(&clusters.new, ledger))
        };
        let fresh = Baseline::new(old_kinds, new_kinds);
        let baseline = earlier.filter(|earlier| earlier.filters_like(&fresh)).unwrap_or(fresh);
        Ok(Classifier {
            configured: &config.scope,
            scope: clusters.rules.apply(&config.scope),
            keyring: &encryption.keyring,
            divergence,
            baseline,
            old_local,
            new_local,
        })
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

    pub fn classify(&self, old: Option<KeyValue>, new: Option<KeyValue>) -> ClassifiedKey {
        let filtered = |kv: &Option<KeyValue>, kinds: &Kinds| {
            kv.as_ref().is_some_and(|kv| content::is_filtered(self.configured, kinds, self.keyring, kv))
        };
        let is_listed = old.as_ref().is_some_and(|kv| self.old_local.contains(kv));
        let has_own_data = old.as_ref().is_some_and(|old| self.has_own_data(old, new.as_ref(), is_listed));
        let is_local = is_listed || has_own_data || filtered(&old, &self.baseline.old_kinds);
        let waits = has_own_data || new.as_ref().is_some_and(|kv| value_waits(&self.scope, self.keyring, kv));
        let pair = KeyPair {
            old: old.as_ref(),
            // Ignore a value that is deferred until promotion, because it does not replace a local object.
            new: new.as_ref().filter(|_| !(is_local && waits)),
            old_filtered: is_local,
            new_filtered: filtered(&new, &self.baseline.new_kinds),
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
            copy_growth: growth_by(new.as_ref().filter(|_| class.is_copied())),
            is_hidden: waits && old.is_some() && !is_local,
            old,
        }
    }
}
