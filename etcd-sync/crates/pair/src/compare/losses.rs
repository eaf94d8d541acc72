//! Compares both clusters to find the values that an approval would remove from the standby.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::approval::{ALL_NAMESPACES, ApprovalRequest, Group, Topic};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, Kinds, NAMESPACES};
use etcd_sync_core::walk::WalkOptions;
use etcd_sync_model::recovery::losses::{Loss, LossClassifier, Replaced, Terminating, Versions};
use etcd_sync_model::snapshot::ClusterSnapshot;
use futures_util::TryStreamExt;

use super::unapplied::unapplied_keys;
use crate::cluster::read::{Scan, get_existing};
use crate::cluster::workload_clusters;
use crate::pair::Pair;
use crate::record::ledgers::{edited_keys, local_keys, waiting_keys};

const KEYS_PAGE: i64 = 5_000;

pub struct LossScan<'a> {
    pair: &'a Pair,
    encryption: &'a Encryption,
    pub classifier: LossClassifier<'a>,
}

impl<'a> LossScan<'a> {
    /// Reads the ledgers that the scan needs. `checkpoint` is `None` before the first sync.
    pub async fn begin(
        pair: &'a Pair,
        scope: &'a Scope,
        encryption: &'a Encryption,
        record: &ClusterSnapshot,
        checkpoint: Option<&Checkpoint>,
        request: &ApprovalRequest,
    ) -> Result<LossScan<'a>, Error> {
        let classifier = LossClassifier {
            scope,
            keyring: &encryption.keyring,
            kinds: Kinds::with_platform(workload_clusters::read_pair(pair, scope, encryption).await?),
            origin_bounds: record.origin_bounds(checkpoint, scope),
            local: local_keys(&pair.standby, &pair.keys).await?,
            edited: edited_keys(&pair.standby, &pair.keys).await?,
            replaced: checkpoint.map_or(Replaced::All, |checkpoint| Replaced::of(request, checkpoint)),
            // Cascading deletions count towards the brake's limits, but not towards those of a copy.
            terminating: (request.topic == Topic::Brake).then(Terminating::default),
        };
        Ok(LossScan { pair, encryption, classifier })
    }

    /// Compares the whole scope, and calls `each` for every value that the standby would lose.
    pub async fn all_losses<E: From<Error>>(
        &mut self,
        mut each: impl FnMut(&KeyValue, Loss) -> Result<(), E>,
    ) -> Result<(), E> {
        let Pair { standby, keys, .. } = self.pair;
        let scope = self.classifier.scope;
        let waiting = BTreeSet::from_iter(waiting_keys(standby, keys).await?);
        for directory in [CRDS, NAMESPACES] {
            self.compare_ranges::<Error>(scope.ranges_below(directory), &BTreeSet::new(), |classifier, versions| {
                classifier.learn(versions);
                Ok(())
            })
            .await?;
        }
        let ranges = scope.scanned_ranges_with(|range| waiting.iter().any(|key| range.contains(key)));
        self.compare_ranges(ranges, &waiting, |classifier, versions| {
            classifier.loss(versions).map_or(Ok(()), |(kv, loss)| each(kv, loss))
        })
        .await
    }

    /// The groups in which the primary's changes after `applied` would remove a value. This is enough for the brake,
    /// because the standby has all earlier changes.
    pub async fn unapplied_groups(&mut self, applied: PrimaryRevision) -> Result<BTreeSet<Group>, Error> {
        let scope = self.classifier.scope;
        let keys = unapplied_keys(self.pair, scope, applied, true).await?;
        let mut groups = BTreeSet::new();
        self.compare_keys::<Error>(keys, |classifier, versions| {
            classifier.learn(versions);
            groups.extend(classifier.loss(versions).map(|(kv, _)| Group::of(scope, &kv.key)));
            Ok(())
        })
        .await?;
        Ok(groups)
    }

    /// Like [`Self::all_losses`], for the keys in these groups, and in the Namespaces and CRDs that an earlier comparison
    /// has found terminating.
    pub async fn losses_in<E: From<Error>>(
        &mut self,
        groups: HashSet<Group>,
        mut each: impl FnMut(&KeyValue, Loss) -> Result<(), E>,
    ) -> Result<(), E> {
        let Pair { standby, keys, .. } = self.pair;
        let scope = self.classifier.scope;
        let is_affected = |key: &Bytes| {
            let group = Group::of(scope, key);
            groups.contains(&group)
                || groups.contains(&Group { namespace: ALL_NAMESPACES.into(), ..group })
                || self.classifier.is_terminating(key)
        };
        let has_terminating = self.classifier.terminating.as_ref().is_some_and(|it| *it != Terminating::default());
        let ranges = match Group::ranges(scope, &groups).filter(|_| !has_terminating) {
            Some(live) => [live.iter().map(|range| keys.waiting_range(range)).collect(), live].concat(),
            None => [vec![KeyRange::prefix(&keys.waiting_prefix)], scope.scanned_ranges()].concat(),
        };
        let select = |kv: KeyValue| {
            let key = keys.waiting_key(&kv.key).or_else(|| Some(kv.key).filter(|key| scope.in_scope(key)))?;
            is_affected(&key).then(|| Bytes::copy_from_slice(&key))
        };
        let affected = Scan::keys(standby, ranges, KEYS_PAGE).filter_map(select).await?;
        self.compare_keys(affected, |classifier, versions| {
            classifier.loss(versions).map_or(Ok(()), |(kv, loss)| each(kv, loss))
        })
        .await
    }

    /// Reads the newest values of these keys.
    async fn compare_keys<E: From<Error>>(
        &mut self,
        keys: BTreeSet<Bytes>,
        mut each: impl FnMut(&mut LossClassifier<'a>, Versions<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let pair = self.pair;
        let mut entries = pair.standby.get_many(keys.iter().map(|key| pair.keys.waiting_entry(key)), 0);
        let mut copies = pair.standby.get_many(keys.iter().cloned(), 0);
        let mut originals = pair.primary.get_many(keys.iter().cloned(), 0);
        for key in keys.iter().cloned() {
            let (entry, live, primary) = tokio::try_join!(entries.try_next(), copies.try_next(), originals.try_next())?;
            let waiting = entry.flatten().map(|kv| KeyValue { key, ..kv });
            let (live, primary) = (live.flatten(), primary.flatten());
            self.encryption.unwrap_keys(primary.as_slice()).await;
            let versions = Versions { waiting: waiting.as_ref(), live: live.as_ref(), primary: primary.as_ref() };
            each(&mut self.classifier, versions)?;
        }
        Ok(())
    }

    /// Reads the newest values in these ranges. `waiting` has the keys whose waiting values are read too.
    async fn compare_ranges<E: From<Error>>(
        &mut self,
        ranges: Vec<KeyRange>,
        waiting: &BTreeSet<Bytes>,
        mut each: impl FnMut(&mut LossClassifier<'a>, Versions<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let pair = self.pair;
        let mut chunks = pair.walk(ranges, WalkOptions::new(Side::Standby));
        while let Some(chunk) = chunks.next().await? {
            let within = waiting.range(chunk.range.start.clone()..).take_while(|key| chunk.range.contains(key));
            let entries = Vec::from_iter(within.map(|key| pair.keys.waiting_entry(key)));
            let mut waiting = get_existing(&pair.standby, entries, 0).await?;
            waiting.iter_mut().for_each(|kv| kv.key = kv.key.slice(pair.keys.waiting_prefix.len()..));
            self.encryption.unwrap_keys(&chunk.follow).await;
            for versions in Versions::join(&waiting, &chunk.lead, &chunk.follow) {
                each(&mut self.classifier, versions)?;
            }
        }
        Ok(())
    }
}
