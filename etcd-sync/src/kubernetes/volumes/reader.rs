//! Reads the pods that use volumes, and the cordoned nodes. It uses etcd, because the API servers may be stopped.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::cluster::pod_families::visit_families;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::pair::Pair;

use super::plan::{Claims, Cordons, NODES, add_pod, is_replica_without_claims};

/// The volumes or nodes in the first request.
const PAGE: i64 = 200;

/// The pods in the first page of each namespace. A pod has about 10 KB.
const PODS_PAGE: i64 = 20;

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
        let keyring = &self.encryption.keyring;
        let kinds = Kinds::default();
        let mut claims = Claims::default();
        let add = |volume: KeyValue| {
            if self.scope.in_scope(&volume.key) && !content::is_filtered(self.scope, &kinds, keyring, &volume) {
                claims.add_volume(keyring, &volume);
            }
        };
        self.for_each(&pair.primary, self.scope.ranges_below(VOLUMES), add).await?;
        Ok(claims)
    }

    /// The pods of a cluster that may use these claims. They are unknown if the etcd user may not read pods.
    pub async fn pods(self, etcd: &Etcd, claims: &Claims) -> Result<VolumePods, Error> {
        let mut pods = VolumePods::default();
        let add = |pod: KeyValue| add_pod(&mut pods, &self.encryption.keyring, claims, &pod);
        let scan = Scan::objects(etcd, self.encryption, self.pod_ranges(claims), PODS_PAGE);
        let outcome = Box::pin(scan.for_each_unordered(add)).await;
        finish(pods, outcome)
    }

    /// Like [`VolumeReader::pods`], but reads only one replica of a Deployment that has no claims. That is enough for a
    /// forecast, although a webhook could have added a claim to another replica.
    pub async fn likely_pods(self, etcd: &Etcd, claims: &Claims) -> Result<VolumePods, Error> {
        let keyring = &self.encryption.keyring;
        let mut pods = VolumePods::default();
        let add = |pod: &KeyValue| {
            add_pod(&mut pods, keyring, claims, pod);
            !is_replica_without_claims(keyring, pod)
        };
        let outcome = Box::pin(visit_families(etcd, self.encryption, self.pod_ranges(claims), |_| true, add)).await;
        finish(pods, outcome)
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

    async fn for_each(self, etcd: &Etcd, ranges: Vec<KeyRange>, mut visit: impl FnMut(KeyValue)) -> Result<(), Error> {
        let mut scan = Scan::objects(etcd, self.encryption, ranges, PAGE);
        while let Some(page) = Box::pin(scan.next()).await? {
            page.kvs.into_iter().for_each(&mut visit);
        }
        Ok(())
    }
}

/// Sorts the pods that a read has found. They are incomplete if it was denied.
fn finish(mut found: VolumePods, outcome: Result<(), Error>) -> Result<VolumePods, Error> {
    match outcome {
        Ok(()) => {}
        Err(Error::PermissionDenied { .. }) => found.incomplete = true,
        Err(error) => return Err(error),
    }
    found.pods.sort_by(|one, other| (&one.namespace, &one.name).cmp(&(&other.namespace, &other.name)));
    Ok(found)
}
