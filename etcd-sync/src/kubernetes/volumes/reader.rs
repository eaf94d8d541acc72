//! Reads the pods that use volumes, and the cordoned nodes. It uses etcd, because the API servers may be stopped.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::pods::PodCensus;
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::cluster::pod_families::visit_families;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::pair::Pair;

use super::plan::{Claims, Cordons, NODES, PodsByKey};

/// The objects in the first page of each range. A pod has about 10 KB.
const PAGE: i64 = 20;

/// Reads volumes, pods and nodes.
#[derive(Clone, Copy)]
pub struct VolumeReader<'a> {
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
}

impl VolumeReader<'_> {
    /// The claims of the volumes that wait on the standby.
    pub async fn waiting_claims(self, pair: &Pair) -> Result<Claims, Error> {
        let mut claims = Claims::default();
        let ranges = self.scope.ranges_below(VOLUMES).iter().map(|live| pair.keys.waiting_range(live)).collect();
        let add = |entry: KeyValue| {
            let volume = KeyValue { key: entry.key.slice(pair.keys.waiting_prefix.len()..), ..entry };
            claims.add_volume(&self.encryption.keyring, &volume);
        };
        self.for_each(&pair.standby, ranges, add).await?;
        Ok(claims)
    }

    /// The claims of the primary's synchronized volumes, which may not wait on the standby yet.
    pub async fn primary_claims(self, pair: &Pair) -> Result<Claims, Error> {
        let mut claims = Claims::default();
        let add = |volume: KeyValue| self.add_if_synchronized(&mut claims, &volume);
        self.for_each(&pair.primary, self.scope.ranges_below(VOLUMES), add).await?;
        Ok(claims)
    }

    pub(super) fn add_if_synchronized(self, claims: &mut Claims, volume: &KeyValue) {
        let keyring = &self.encryption.keyring;
        if self.scope.in_scope(&volume.key) && !content::is_filtered(self.scope, &Kinds::default(), keyring, volume) {
            claims.add_volume(keyring, volume);
        }
    }

    /// The pods of a cluster that may use these claims. They are unknown if the etcd user may not read pods.
    pub async fn pods(self, etcd: &Etcd, claims: &Claims) -> Result<VolumePods, Error> {
        Ok(self.pods_near(etcd, claims, claims).await?.list())
    }

    /// Like [`VolumeReader::pods`], but only in the namespaces of the claims `near`.
    pub(super) async fn pods_near(self, etcd: &Etcd, claims: &Claims, near: &Claims) -> Result<PodsByKey, Error> {
        let mut pods = PodsByKey::default();
        let add = |pod: KeyValue| _ = pods.set(&self.encryption.keyring, claims, &pod);
        let outcome = self.for_each(etcd, self.pod_ranges(near), add).await;
        finish(pods, outcome)
    }

    /// Like [`VolumeReader::pods`], but reads all Pods and takes their census. The cluster has reached `revision`.
    pub(super) async fn pods_and_census(
        self,
        etcd: &Etcd,
        claims: &Claims,
        revision: Revision,
    ) -> Result<(PodsByKey, PodCensus), Error> {
        let keyring = &self.encryption.keyring;
        let mut pods = PodsByKey::default();
        let mut census = PodCensus::new(self.scope.ranges_below(PODS), revision);
        let add = |pod: KeyValue| {
            census.add(keyring, &pod);
            pods.set(keyring, claims, &pod);
        };
        self.for_each(etcd, self.scope.ranges_below(PODS), add).await?;
        Ok((pods, census))
    }

    /// Like [`VolumeReader::pods`], but reads only one replica of a Deployment that has no claims. That is enough for a
    /// forecast, although a webhook could have added a claim to another replica.
    pub async fn likely_pods(self, etcd: &Etcd, claims: &Claims) -> Result<VolumePods, Error> {
        let mut pods = PodsByKey::default();
        let add = |pod: &KeyValue| pods.set(&self.encryption.keyring, claims, pod);
        let outcome = Box::pin(visit_families(etcd, self.encryption, self.pod_ranges(claims), |_| true, add)).await;
        Ok(finish(pods, outcome)?.list())
    }

    pub async fn cordons(self, etcd: &Etcd) -> Result<Cordons, Error> {
        let mut cordons = Cordons::default();
        let add = |node| cordons.add_node(&self.encryption.keyring, &node);
        self.for_each(etcd, self.scope.ranges_below(NODES), add).await?;
        Ok(cordons)
    }

    fn pod_ranges(self, claims: &Claims) -> Vec<KeyRange> {
        claims.pod_directories().iter().flat_map(|directory| self.scope.ranges_below(directory)).collect()
    }

    async fn for_each(self, etcd: &Etcd, ranges: Vec<KeyRange>, visit: impl FnMut(KeyValue)) -> Result<(), Error> {
        Box::pin(Scan::objects(etcd, self.encryption, ranges, PAGE).for_each(visit)).await
    }
}

/// The pods that a read has found. They are incomplete if it was denied.
fn finish(mut found: PodsByKey, outcome: Result<(), Error>) -> Result<PodsByKey, Error> {
    match outcome {
        Ok(()) => {}
        Err(Error::PermissionDenied { .. }) => drop(found.0.insert(Bytes::new(), VolumePods::unknown())),
        Err(error) => return Err(error),
    }
    Ok(found)
}
