//! Classifies one key from its values on both clusters, read at matching revisions.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_config::reads::pace::{ReadCost, ReadThrottle};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::holds;
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::link::waiting::{Waiting, bound_claim};
use etcd_sync_core::scope::content::{self, Decoded, Kinds};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_model::compare::check::{
    ComparedKey, Difference, KeyComparison, Object, OwnObjects, SurplusReason, UnrepairedChanges, ValueDetails,
    difference,
};
use futures_util::stream::{BoxStream, TryStreamExt};

use super::namespaces::Namespaces;
use super::revision_pair::RevisionPair;
use crate::definitions::learn_copied_kinds;
use crate::pair::Pair;
use crate::record::ledgers::{confirmed_local_keys, damaged_keys, finished_keys, too_large_keys};
use crate::record::waiting::{waiting, waiting_without_values};

/// Keys whose reads are prepared together.
const KEYS_AT_ONCE: usize = 8_192;

/// The minimum batch size under a rate limit.
const PACED_KEYS_MIN: usize = 64;

/// The metadata that is needed to classify a key.
#[derive(Default)]
pub struct KeyMetadata {
    /// The kinds that the primary's CRDs define.
    pub kinds: Kinds,
    /// Whether `kinds` lacks some CRDs. They are large, and matter only for a differing object with a custom owner.
    pub lacks_definitions: bool,
    pub local: HashSet<Bytes>,
    pub namespaces: Namespaces,
    own: OwnObjects,
    /// The standby's waiting objects at the compared revision.
    pub waiting: Waiting,
    /// Keys whose values exceed the standby's request size limit.
    too_large: HashMap<Bytes, TooLarge>,
    /// Jobs that the standby has run and removed.
    finished: HashMap<Bytes, Finished>,
    /// Keys that other clients have changed or deleted on the standby.
    damaged: Vec<Bytes>,
    /// A summary of the values that other clients have changed on the standby.
    pub changed: Option<UnrepairedChanges>,
}

impl KeyMetadata {
    /// Reads all fields except `kinds` from the standby. Only a `deep` comparison needs the waiting values.
    pub async fn read(pair: &Pair, scope: &Scope, revisions: &RevisionPair, deep: bool) -> Result<KeyMetadata, Error> {
        let Pair { standby, keys, .. } = pair;
        let at = revisions.standby.get();
        let read_waiting = async {
            if deep { waiting(standby, keys, at).await } else { waiting_without_values(standby, keys, at).await }
        };
        let (local, namespaces, waiting) =
            tokio::try_join!(confirmed_local_keys(standby, keys), Namespaces::read(standby, scope), read_waiting)?;
        let own = OwnObjects::new(scope, &local);
        let mut metadata =
            KeyMetadata { local, namespaces, own, waiting, lacks_definitions: !deep, ..KeyMetadata::default() };
        metadata.read_edited(pair).await?;
        Ok(metadata)
    }

    /// Learns the kinds of the CRDs among the primary's values.
    pub fn learn_kinds(&mut self, scope: &Scope, encryption: &Encryption, values: &[KeyValue]) {
        for kv in values.iter().filter(|kv| content::crd_name(scope, &kv.key).is_some()) {
            match encryption.keyring.decrypt(&kv.key, &kv.value) {
                Ok(plain) => self.kinds.learn(&plain),
                Err(_) => self.lacks_definitions = true,
            }
        }
    }

    /// Takes the result of [`KeyClassifier::all_kinds`].
    pub fn set_all_kinds(&mut self, kinds: Kinds) {
        self.kinds = kinds;
        self.lacks_definitions = false;
    }

    /// Whether the key is in the ledger, or was created while no synchronizer was writing.
    pub fn is_local(&self, revisions: &RevisionPair, kv: &KeyValue) -> bool {
        revisions.origin_bounds.origin(self.local.contains(&kv.key), kv) == Origin::Local
    }

    /// Reads the record of edited keys again.
    pub async fn read_edited(&mut self, Pair { standby, keys, .. }: &Pair) -> Result<(), Error> {
        let damaged;
        (self.too_large, self.finished, damaged) =
            tokio::try_join!(too_large_keys(standby, keys), finished_keys(standby, keys), damaged_keys(standby, keys))?;
        self.changed = UnrepairedChanges::of(damaged.values());
        self.damaged = damaged.into_keys().collect();
        Ok(())
    }

    /// The keys that differ according to the ledger, although the checkpoint has passed them.
    pub fn differing_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.damaged.iter().chain(self.too_large.keys())
    }
}

pub struct KeyClassifier<'a> {
    pub pair: &'a Pair,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
    /// Values are compared too.
    pub deep: bool,
    pub pace: Option<ReadThrottle<'a>>,
    pub revisions: &'a RevisionPair,
    pub metadata: &'a KeyMetadata,
}

/// The reads for some keys, in batches. [`KeyClassifier::next`] takes their results.
pub struct Reads<'a> {
    primary: BoxStream<'a, Result<Page, Error>>,
    standby: BoxStream<'a, Result<Page, Error>>,
}

/// The values of one key at the compared revisions.
struct ValuesOfKey {
    primary: Option<KeyValue>,
    live: Option<KeyValue>,
    waiting: Option<KeyValue>,
    /// The standby has the key in a namespace that neither side has.
    is_orphan: bool,
}

impl<'a> KeyClassifier<'a> {
    /// The number of keys to pass to [`KeyClassifier::read`].
    pub fn keys_at_once(&self) -> usize {
        let burst = self.pace.and_then(|paced| paced.limiter.keys_per_burst());
        burst.map_or(KEYS_AT_ONCE, |keys| keys.clamp(PACED_KEYS_MIN, KEYS_AT_ONCE))
    }

    /// Prepares the reads for keys that are in scope, or that may be orphans.
    pub fn read<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Reads<'a> {
        let mut primary = Vec::new();
        let mut standby = Vec::new();
        for key in keys {
            let [on_primary, on_standby] = self.requests(key);
            primary.extend(on_primary.into_iter().flatten());
            standby.extend(on_standby.into_iter().flatten());
        }
        Reads { primary: self.pair.primary.read_many(primary), standby: self.pair.standby.read_many(standby) }
    }

    /// Classifies `key`, which must be the next of the keys that `reads` was prepared for. Returns `None` if that
    /// needs [`KeyClassifier::all_kinds`].
    pub async fn next(&self, reads: &mut Reads<'_>, key: &Bytes) -> Result<Option<ComparedKey>, Error> {
        let ValuesOfKey { primary, live, waiting, is_orphan } = self.take_values(reads, key).await?;
        let on_primary = primary.is_some();
        let is_live = live.is_some();
        let waits = waiting.is_some();
        let orphan =
            is_orphan.then(|| KeyComparison::Differs(Difference::Surplus(SurplusReason::Orphan), Box::default()));
        // An object without data must not take the place of a waiting one. Any other stays beside it.
        let standby = if self.scope.is_removable(key) { live.or(waiting) } else { waiting.or(live) };
        let verdict = match self.scope.in_scope(key).then(|| self.classify(key, primary, standby)) {
            None => orphan.unwrap_or(KeyComparison::Same),
            Some(Some(KeyComparison::OutOfScope)) => orphan.unwrap_or(KeyComparison::OutOfScope),
            Some(Some(verdict)) => verdict,
            Some(None) => return Ok(None),
        };
        Ok(Some(ComparedKey { on_primary, is_live, has_deferred_value: waits, verdict }))
    }

    /// The requests to the primary and to the standby: for the key, its waiting entry, and its namespace if that was absent.
    fn requests(&self, key: &Bytes) -> [[Option<ReadRange>; 3]; 2] {
        let in_scope = self.scope.in_scope(key);
        let namespace = self.metadata.namespaces.missing_namespace_of(self.scope, key);
        let entry = (in_scope && self.metadata.waiting.contains(key)).then(|| self.pair.keys.waiting_entry(key));
        // The value of a Lease shows whether it is a hold.
        let keys_only = !in_scope && self.scope.lease_name(key).is_none();
        let requests = |is_wanted: bool, entry: Option<Bytes>, revision| {
            [
                is_wanted.then(|| ReadRange::single(key.clone(), keys_only, revision)),
                entry.map(|entry| ReadRange::single(entry, false, revision)),
                namespace.clone().map(|namespace| ReadRange::single(namespace, true, revision)),
            ]
        };
        [
            requests(in_scope, None, self.revisions.primary.get()),
            requests(in_scope || namespace.is_some(), entry, self.revisions.standby.get()),
        ]
    }

    async fn take_values(&self, reads: &mut Reads<'_>, key: &Bytes) -> Result<ValuesOfKey, Error> {
        let [on_primary, on_standby] = self.requests(key);
        let lacked_namespace = on_standby[2].is_some();
        let ([primary, _, primary_namespace], [live, waiting, standby_namespace]) = tokio::try_join!(
            self.take(Side::Primary, &mut reads.primary, on_primary),
            self.take(Side::Standby, &mut reads.standby, on_standby)
        )?;
        let in_scope = |kv: Option<KeyValue>| kv.filter(|kv| self.scope.decide_kv(kv) == Decision::InScope);
        let has_namespace = in_scope(primary_namespace).or(in_scope(standby_namespace)).is_some();
        // A hold may precede its namespace, and the synchronizer removes it soon after the namespace.
        let is_hold = |kv: &KeyValue| holds::is_hold(&self.encryption.keyring, kv);
        Ok(ValuesOfKey {
            is_orphan: lacked_namespace && !has_namespace && live.as_ref().is_some_and(|kv| !is_hold(kv)),
            primary: in_scope(primary),
            live: in_scope(live),
            waiting: waiting.map(|kv| KeyValue { key: key.clone(), ..kv }),
        })
    }

    /// Takes the result of each request that was sent to one side.
    async fn take(
        &self,
        side: Side,
        pages: &mut BoxStream<'_, Result<Page, Error>>,
        requests: [Option<ReadRange>; 3],
    ) -> Result<[Option<KeyValue>; 3], Error> {
        let mut found = [None, None, None];
        for index in 0..found.len() {
            if requests[index].is_some() {
                let mut kvs = pages.try_next().await?.expect("each request has a result").kvs;
                self.charge(if side == Side::Primary { ReadCost::remote(&kvs) } else { ReadCost::local(&kvs) }).await;
                self.encryption.unwrap_keys(&kvs).await;
                found[index] = kvs.pop();
            }
        }
        Ok(found)
    }

    fn classify(&self, key: &Bytes, primary: Option<KeyValue>, standby: Option<KeyValue>) -> Option<KeyComparison> {
        let KeyClassifier { scope, encryption, deep, .. } = *self;
        let found =
            difference(primary.as_ref(), standby.as_ref(), deep, |kv| self.metadata.is_local(self.revisions, kv));
        let (Some(mut found), Some(kv)) = (found, primary.as_ref().or(standby.as_ref())) else {
            return Some(KeyComparison::Same);
        };
        let keyring = &encryption.keyring;
        let Decoded { header, undecryptable } = content::decode(keyring, kv);
        // The group of a CRD has a dot.
        let mut owners = header.iter().flat_map(|header| &header.owners);
        if self.metadata.lacks_definitions && owners.any(|owner| owner.api_version.contains('.')) {
            return None;
        }
        if content::is_filtered(scope, &self.metadata.kinds, keyring, kv) {
            return Some(KeyComparison::OutOfScope);
        }
        if primary.is_none() && self.metadata.own.contains(scope, keyring, key, &kv.value) {
            return Some(KeyComparison::OutOfScope);
        }
        // A paused CRD is not a difference, because the report lists it separately.
        if primary.is_some() && standby.is_some() && self.revisions.paused_kinds.keeps_definition(scope, key) {
            return Some(KeyComparison::Same);
        }
        if let (Difference::Mismatched(drift), Some(primary), Some(standby)) = (&mut found, &primary, &standby) {
            *drift = Drift::between(scope, keyring, key, &primary.value, &standby.value);
        }
        // The volume of the standby's own claim has the data that a failover needs.
        let claim = header.as_ref().filter(|_| primary.is_none()).and_then(|header| bound_claim(scope, key, header));
        if claim.is_some_and(|claim| self.metadata.local.contains(&claim) && self.metadata.waiting.contains(&claim))
            && found == Difference::Surplus(SurplusReason::Local)
        {
            return Some(KeyComparison::OutOfScope);
        }
        let value = primary.as_ref().map(|kv| &kv.value);
        let refused = value.filter(|value| self.metadata.too_large.get(key).is_some_and(|one| one.refuses(value)));
        if let (Difference::Missed, Some(header)) = (found, &header) {
            let finished = self.metadata.finished.get(key);
            found = if finished.is_some_and(|finished| finished.finished_uid == header.uid) {
                Difference::Finished
            } else if header.deleting {
                Difference::Deleting
            } else {
                Difference::Missed
            };
        }
        let object = header.as_ref().map(Object::new);
        let too_large = refused.map(|value| value.len() as u64);
        let applied = self.revisions.applied;
        let is_lag = primary.as_ref().zip(applied).is_some_and(|(kv, applied)| kv.mod_revision > applied.get());
        Some(KeyComparison::Differs(found, Box::new(ValueDetails { object, undecryptable, too_large, is_lag })))
    }

    /// Returns the known kinds, with those of all the primary's CRDs.
    pub async fn all_kinds(&self) -> Result<Kinds, Error> {
        let mut kinds = self.metadata.kinds.clone();
        let others = Box::pin(learn_copied_kinds(self.pair, self.scope, self.encryption, &mut kinds)).await?;
        let mut definitions = self.pair.primary.get_many(others, 0);
        while let Some(found) = definitions.try_next().await? {
            self.charge(ReadCost::remote(found.as_slice())).await;
            self.encryption.unwrap_keys(found.as_slice()).await;
            if let Some(plain) = found.and_then(|kv| self.encryption.keyring.decrypt(&kv.key, &kv.value).ok()) {
                kinds.learn(&plain);
            }
        }
        Ok(kinds)
    }

    async fn charge(&self, work: ReadCost) {
        if let Some(pace) = self.pace {
            pace.charge(work).await;
        }
    }
}
