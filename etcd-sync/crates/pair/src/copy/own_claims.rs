//! Finds the standby's own bound claims under the names of the primary's. They stay, because a replaced claim releases its
//! volume, and the storage driver then destroys the data.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_core::link::waiting::{CLAIMS, VOLUMES, bound_claim, volume_of};
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::snapshot::ClusterSnapshot;

use crate::cluster::read::{Scan, get_objects};

const KEYS_PAGE: i64 = 5_000;
const VALUES_PAGE: i64 = 250;

/// The most that the clocks of the two clusters are assumed to differ.
const CLOCK_SKEW_SECONDS: i64 = 600;

/// The search in one standby.
#[derive(Clone, Copy)]
pub struct OwnClaims<'a> {
    pub standby: &'a Etcd,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
    pub record: &'a ClusterSnapshot,
    /// The ledger of local keys.
    pub local: &'a HashSet<Bytes>,
}

type Objects = HashMap<Bytes, (KeyValue, Header)>;

impl OwnClaims<'_> {
    /// The keys of the claims that stay, also if the primary creates one of the same name later. `waiting` is the result of
    /// [`Self::waiting`], which shows the decisions of earlier sessions.
    pub async fn find(self, primary: &Etcd, waiting: &HashSet<Bytes>) -> Result<HashSet<Bytes>, Error> {
        let claims = self.bound_to_local_volumes().await?;
        let namespace = |key: &Bytes| content::namespace_key(self.scope, key);
        let namespaces: HashSet<Bytes> = claims.keys().filter_map(namespace).collect();
        let (of_primary, of_standby) = tokio::try_join!(
            self.objects(primary, claims.keys().chain(&namespaces).cloned().collect()),
            self.objects(self.standby, namespaces.iter().cloned().collect())
        )?;
        let stays = |(key, (kv, claim)): &(Bytes, (KeyValue, Header))| {
            let other = of_primary.get(key).map(|(_, other)| other);
            let copied_namespace = namespace(key).and_then(|key| {
                let ((kv, namespace), (_, original)) = of_standby.get(&key).zip(of_primary.get(&key))?;
                (namespace.uid == original.uid).then_some(kv)
            });
            other.is_none_or(|other| other.uid != claim.uid)
                && (waiting.contains(key) || !self.is_made_for_copy(kv, claim, other, copied_namespace))
        };
        Ok(claims.into_iter().filter(stays).map(|(key, _)| key).collect())
    }

    /// The keys of the primary's claims that wait although they are bound.
    pub async fn waiting(self, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
        let ranges = Vec::from_iter(self.scope.ranges_below(CLAIMS).iter().map(|range| keys.waiting_range(range)));
        let bound = |entry: KeyValue| {
            let kv = KeyValue { key: Bytes::copy_from_slice(&entry.key[keys.waiting_prefix.len()..]), ..entry };
            content::header(&self.encryption.keyring, &kv)?.is_claim_bound().then_some(kv.key)
        };
        Scan::objects(self.standby, self.encryption, ranges, VALUES_PAGE).filter_map(bound).await
    }

    /// Whether the standby's StatefulSet controller made the claim for a copied StatefulSet, while the primary's claim was
    /// not bound yet. Its volume is empty then, and must not take the place of the primary's.
    fn is_made_for_copy(
        self,
        kv: &KeyValue,
        claim: &Header,
        other: Option<&Header>,
        namespace: Option<&KeyValue>,
    ) -> bool {
        let is_before_claim = |earlier: &KeyValue| earlier.mod_revision < kv.create_revision;
        // An unfinished copy may just have replaced the standby's own namespace.
        let is_streaming =
            self.record.checkpoint.known().is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming);
        let times = claim.created.zip(other.and_then(|other| other.created));
        let is_older = times.is_some_and(|(own, other)| own + CLOCK_SKEW_SECONDS < other);
        let plain = self.encryption.keyring.decrypt(&kv.key, &kv.value);
        namespace.is_some_and(|namespace| is_streaming || is_before_claim(namespace))
            && self.record.role_entry.as_ref().is_some_and(is_before_claim)
            && !is_older
            && plain.is_ok_and(|plain| content::is_made_by_kubernetes(&plain))
    }

    /// The claims in scope that the standby's own volumes are bound to.
    async fn bound_to_local_volumes(self) -> Result<Objects, Error> {
        let OwnClaims { standby, scope, record, local, .. } = self;
        let bounds = record.origin_bounds(record.checkpoint.known().as_ref(), scope);
        // The standby's controllers update a volume at any time, so only its creation shows that it is older than the pair.
        let is_local = |kv: &KeyValue| {
            let created = KeyValue { mod_revision: kv.create_revision, ..kv.clone() };
            bounds.origin(local.contains(&kv.key), &created) == Origin::Local
        };
        let volumes = Scan::keys(standby, scope.ranges_below(VOLUMES), KEYS_PAGE);
        let volumes = self.objects(standby, volumes.filter_map(|kv| is_local(&kv).then_some(kv.key)).await?).await?;
        let named = volumes.iter().filter_map(|(key, (_, volume))| bound_claim(scope, key, volume));
        let mut claims = self.objects(standby, named.filter(|claim| scope.in_scope(claim)).collect()).await?;
        claims.retain(|key, (_, claim)| {
            let volume = volume_of(scope, key, claim);
            volume.is_some_and(|volume| volumes.contains_key(&volume))
        });
        Ok(claims)
    }

    /// Reads those of the keys that exist and can be decoded.
    async fn objects(self, etcd: &Etcd, keys: Vec<Bytes>) -> Result<Objects, Error> {
        let found = get_objects(etcd, self.encryption, keys).await?;
        let decode = |kv: KeyValue| {
            let header = content::header(&self.encryption.keyring, &kv)?;
            Some((Bytes::copy_from_slice(&kv.key), (kv, header)))
        };
        Ok(found.into_iter().filter_map(decode).collect())
    }
}
