//! Finds the programs behind the admission webhooks that a start depends on.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::waiting::{SERVICES, WEBHOOK_DIRECTORIES};
use etcd_sync_core::scope::content::header;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::recovery::fields::{Fields, Path};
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
}

impl PromotedPair<'_> {
    /// Reads the backends of the live and the waiting webhook configurations.
    pub(super) async fn backends(&self) -> Result<Vec<Backend>, Error> {
        let keyring = &self.encryption.keyring;
        let mut webhooks = BTreeSet::new();
        for prefix in self.scope.kubernetes_prefixes() {
            for directory in WEBHOOK_DIRECTORIES {
                for stored in self.live_and_waiting(&format!("{prefix}{directory}")).await? {
                    let found = Webhook::all(keyring, &stored).into_iter();
                    let relevant = found.filter(|webhook| webhook.admits_pods || webhook.may_refuse_backends());
                    webhooks.extend(relevant.map(|webhook| (prefix, stored.key.clone(), webhook)));
                }
            }
        }
        let on_primary = unready_on_primary(self.etcd, &self.keys).await?.unwrap_or_default();
        let mut backends = Vec::new();
        for (prefix, configuration, webhook) in webhooks {
            let selector = self.selector(prefix, &webhook).await?;
            let mut backend =
                Backend { webhook, configuration, prefix: prefix.to_owned(), selector, workloads: BTreeSet::new() };
            let stored = self.objects_in(prefix, &SERVING_WORKLOADS, &backend.webhook.namespace).await?;
            let is_behind = |workload: &Workload| {
                let should_run = workload.wanted > 0 && !on_primary.had_at_most(&workload.uid, 0);
                let is_selected = backend.selects(&workload.namespace, |label| workload.labels.contains(label));
                should_run && workload.deployment.is_none() && is_selected
            };
            let workloads = stored.iter().filter_map(|stored| Workload::decode(keyring, stored));
            backend.workloads = workloads.filter(is_behind).map(|workload| workload.uid).collect();
            backends.push(backend);
        }
        Ok(backends)
    }

    /// Selects the backends that should get a ready endpoint, and have none.
    pub(super) async fn unserved(&self, backends: &[Backend]) -> Result<Vec<Backend>, Error> {
        let keyring = &self.encryption.keyring;
        let mut unserved = Vec::new();
        for backend in backends.iter().filter(|backend| !backend.workloads.is_empty()) {
            let Backend { prefix, webhook, .. } = backend;
            let slices = self.objects_in(prefix, &["endpointslices/"], &webhook.namespace).await?;
            let pods = self.objects_in(prefix, &[PODS], &webhook.namespace).await?;
            let uids = BTreeSet::from_iter(pods.iter().filter_map(|pod| Some(header(keyring, pod)?.uid)));
            if !slices.iter().any(|slice| webhook.is_served_by(keyring, slice, |uid| uids.contains(uid))) {
                unserved.push(backend.clone());
            }
        }
        Ok(unserved)
    }

    /// Reads the objects of one namespace.
    pub(super) async fn objects_in(
        &self,
        prefix: &str,
        directories: &[&str],
        namespace: &str,
    ) -> Result<Vec<KeyValue>, Error> {
        let range = |directory| KeyRange::prefix(format!("{prefix}{directory}{namespace}/").as_bytes());
        let ranges = Vec::from_iter(directories.iter().map(range));
        Scan::objects(self.etcd, self.encryption, ranges, PAGE).map(|stored| stored).await
    }

    async fn selector(&self, prefix: &str, webhook: &Webhook) -> Result<Vec<(String, String)>, Error> {
        let key = Bytes::from(format!("{prefix}{SERVICES}{}/{}", webhook.namespace, webhook.service));
        // The Service waits if it has a load balancer, as that of an ingress controller does.
        let found = get_existing(self.etcd, vec![self.keys.waiting_entry(&key), key], 0).await?;
        let service = self.with_live_keys(found).await.pop();
        let service = service.and_then(|stored| Fields::of(&self.encryption.keyring, &stored));
        Ok(service.map(|service| service.entries(SELECTOR)).unwrap_or_default())
    }

    async fn live_and_waiting(&self, directory: &str) -> Result<Vec<KeyValue>, Error> {
        let waiting = self.keys.waiting_entry(directory.as_bytes());
        let ranges = [KeyRange::prefix(directory.as_bytes()), KeyRange::prefix(&waiting)];
        Ok(self.with_live_keys(Scan::values(self.etcd, ranges, PAGE).map(|stored| stored).await?).await)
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
