//! Reads the pods that use volumes, and the cordoned nodes. It uses etcd, because the API servers may be stopped.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::pair::Pair;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::plan::{Claims, Cordons, NODES, add_pod};

/// The objects in one request. A pod has about 10 KB.
const PAGE: i64 = 200;

/// The namespaces whose pods are read at the same time.
const CONCURRENT_READS: usize = 16;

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
        let directories = claims.pod_directories();
        let ranges: Vec<KeyRange> =
            directories.iter().flat_map(|directory| self.scope.ranges_below(directory)).collect();
        let reads = stream::iter(ranges).map(|range| self.pods_in(etcd, claims, range));
        let parts: Vec<VolumePods> = reads.buffered(CONCURRENT_READS).try_collect().await?;
        let incomplete = parts.iter().any(|part| part.incomplete);
        Ok(VolumePods { pods: parts.into_iter().flat_map(|part| part.pods).collect(), unnamed: 0, incomplete })
    }

    pub async fn cordons(self, etcd: &Etcd) -> Result<Cordons, Error> {
        let mut cordons = Cordons::default();
        let add = |node| cordons.add_node(&self.encryption.keyring, &node);
        self.for_each(etcd, self.scope.ranges_below(NODES), add).await?;
        Ok(cordons)
    }

    async fn pods_in(self, etcd: &Etcd, claims: &Claims, range: KeyRange) -> Result<VolumePods, Error> {
        let mut pods = VolumePods::default();
        match self.for_each(etcd, vec![range], |pod| add_pod(&mut pods, &self.encryption.keyring, claims, &pod)).await {
            Ok(()) => Ok(pods),
            Err(Error::PermissionDenied { .. }) => Ok(VolumePods::unknown()),
            Err(error) => Err(error),
        }
    }

    async fn for_each(self, etcd: &Etcd, ranges: Vec<KeyRange>, mut visit: impl FnMut(KeyValue)) -> Result<(), Error> {
        let mut scan = Scan::objects(etcd, self.encryption, ranges, PAGE);
        while let Some(page) = Box::pin(scan.next()).await? {
            page.kvs.into_iter().for_each(&mut visit);
        }
        Ok(())
    }
}
