//! Finds the programs behind the admission webhooks that a start depends on.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::waiting::{SERVICES, WEBHOOK_DIRECTORIES};
use etcd_sync_core::scope::content::header;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::fields::{Fields, Path};
use etcd_sync_model::workloads::Workload;
use etcd_sync_pair::cluster::read::{Scan, get_existing};
use etcd_sync_pair::workloads::unready_on_primary;

use super::PromotedPair;
use crate::kubernetes::webhooks::Webhook;

const SELECTOR: Path = Path("/spec/selector", &[2, 2]);
/// The directories of the workloads that keep a Service running.
pub const SERVING_WORKLOADS: [&str; 4] = ["deployments/", "statefulsets/", "daemonsets/", "replicasets/"];
/// Values in one page.
const PAGE: i64 = 100;
/// Values in the first page of each directory of a namespace.
const NAMESPACE_PAGE: i64 = 10;

/// The Service of a webhook that admits pods, or that could refuse the writes of a starting program.
#[derive(Clone, Debug)]
pub struct Backend {
    pub webhook: Webhook,
    /// The key of the webhook's configuration.
    pub configuration: Bytes,
    pub prefix: String,
    /// The labels of the Service's pods. Empty if it selects none.
    pub selector: Vec<(String, String)>,
    /// The UIDs of the workloads behind the Service, without those that had no ready pod on the primary either.
    pub workloads: BTreeSet<String>,
}

impl Backend {
    /// Whether a pod with these labels is behind the Service.
    pub fn selects(&self, namespace: &str, has_label: impl Fn(&(String, String)) -> bool) -> bool {
        namespace == self.webhook.namespace && !self.selector.is_empty() && self.selector.iter().all(has_label)
    }

    /// The Kubernetes prefix and the namespace of the Service.
    fn place(&self) -> (&str, &str) {
        (&self.prefix, &self.webhook.namespace)
    }

    fn service_key(&self) -> Bytes {
        format!("{}{SERVICES}{}/{}", self.prefix, self.webhook.namespace, self.webhook.service).into()
    }
}

impl PromotedPair<'_> {
    /// Reads the backends of the live and the waiting webhook configurations.
    pub(super) async fn backends(&self) -> Result<Vec<Backend>, Error> {
        let keyring = &self.encryption.keyring;
        let live = WEBHOOK_DIRECTORIES.map(|directory| self.scope.ranges_below(directory)).concat();
        let ranges = Vec::from_iter(live.into_iter().flat_map(|range| [self.keys.waiting_range(&range), range]));
        let mut webhooks = BTreeSet::new();
        for stored in self.with_live_keys(Scan::values(self.etcd, ranges, PAGE).map(|stored| stored).await?).await {
            let Some((prefix, _)) = self.scope.split(&stored.key) else { continue };
            let found = Webhook::all(keyring, &stored).into_iter();
            let relevant = found.filter(|webhook| webhook.admits_pods || webhook.may_refuse_backends());
            webhooks.extend(relevant.map(|webhook| (prefix.to_owned(), stored.key.clone(), webhook)));
        }
        let new_backend = |(prefix, configuration, webhook): (String, Bytes, Webhook)| Backend {
            webhook,
            configuration,
            prefix,
            selector: Vec::new(),
            workloads: BTreeSet::new(),
        };
        let mut backends = Vec::from_iter(webhooks.into_iter().map(new_backend));
        let places = BTreeSet::from_iter(backends.iter().map(Backend::place));
        let decode = |stored: KeyValue| Workload::decode(keyring, &stored).filter(|one| one.deployment.is_none());
        let (on_primary, services, mut workloads) = tokio::try_join!(
            unready_on_primary(self.etcd, &self.keys),
            self.services(&backends),
            self.objects_in(&places, &SERVING_WORKLOADS, decode),
        )?;
        let on_primary = on_primary.unwrap_or_default();
        workloads.retain(|workload| workload.wanted > 0 && !on_primary.had_at_most(&workload.uid, 0));
        for backend in &mut backends {
            let service = services.get(&backend.service_key()).and_then(|stored| Fields::of(keyring, stored));
            backend.selector = service.map(|service| service.entries(SELECTOR)).unwrap_or_default();
            let is_behind = |workload: &&Workload| {
                backend.selects(&workload.namespace, |label| workload.labels.contains(label))
                    && self.is_beside(backend, &workload.key)
            };
            backend.workloads = workloads.iter().filter(is_behind).map(|workload| workload.uid.clone()).collect();
        }
        Ok(backends)
    }

    /// Selects the backends that should get a ready endpoint, and have none.
    pub(super) async fn unserved(&self, backends: &[Backend]) -> Result<Vec<Backend>, Error> {
        let keyring = &self.encryption.keyring;
        let expected = backends.iter().filter(|backend| !backend.workloads.is_empty());
        let places = BTreeSet::from_iter(expected.clone().map(Backend::place));
        let slices = self.objects_in(&places, &["endpointslices/"], Some).await?;
        let uids = self.objects_in(&places, &[PODS], |pod| Some(header(keyring, &pod)?.uid)).await?;
        let uids = BTreeSet::from_iter(uids);
        let is_served = |backend: &Backend| {
            let mut slices = slices.iter().filter(|slice| self.is_beside(backend, &slice.key));
            slices.any(|slice| backend.webhook.is_served_by(keyring, slice, |uid| uids.contains(uid)))
        };
        Ok(expected.filter(|backend| !is_served(backend)).cloned().collect())
    }

    /// Collects the results of `select` for the objects of some namespaces, each given with its Kubernetes prefix.
    pub(super) async fn objects_in<T>(
        &self,
        places: &BTreeSet<(&str, &str)>,
        directories: &[&str],
        select: impl Fn(KeyValue) -> Option<T>,
    ) -> Result<Vec<T>, Error> {
        let mut ranges = Vec::new();
        for (prefix, namespace) in places {
            let range = |directory| KeyRange::prefix(format!("{prefix}{directory}{namespace}/").as_bytes());
            ranges.extend(directories.iter().map(range));
        }
        let mut found = Vec::new();
        let scan = Scan::objects(self.etcd, self.encryption, ranges, NAMESPACE_PAGE);
        Box::pin(scan.for_each(|stored| found.extend(select(stored)))).await?;
        Ok(found)
    }

    /// Whether a key is in the namespace of the backend's Service.
    fn is_beside(&self, backend: &Backend, key: &[u8]) -> bool {
        self.scope.prefix_and_namespace(key) == Some(backend.place())
    }

    /// The Services of the backends by their keys. A live one takes precedence.
    async fn services(&self, backends: &[Backend]) -> Result<HashMap<Bytes, KeyValue>, Error> {
        // The Service waits if it has a load balancer, as that of an ingress controller does.
        let keys = backends.iter().map(Backend::service_key).flat_map(|key| [self.keys.waiting_entry(&key), key]);
        let found = self.with_live_keys(get_existing(self.etcd, keys.collect(), 0).await?).await;
        Ok(found.into_iter().map(|service| (service.key.clone(), service)).collect())
    }

    /// Gives waiting values their live keys, without which they cannot be decrypted.
    pub(super) async fn with_live_keys(&self, mut values: Vec<KeyValue>) -> Vec<KeyValue> {
        for value in values.iter_mut().filter(|value| value.key.starts_with(&self.keys.waiting_prefix)) {
            value.key = value.key.slice(self.keys.waiting_prefix.len()..);
        }
        self.encryption.unwrap_keys(&values).await;
        values
    }
}
