//! Finds the namespaces that must run before a webhook's backend can become ready.

use std::collections::{BTreeMap, BTreeSet};

use aho_corasick::{AhoCorasick, MatchKind};
use anyhow::Result;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::waiting::SERVICES;
use etcd_sync_pair::cluster::read::Scan;

use super::PromotedPair;
use super::backends::{Backend, SERVING_WORKLOADS};

/// The directories of the other objects that may hold an address or a request for a certificate.
const SETTINGS: [&str; 4] = ["configmaps/", "secrets/", SERVICES, "cert-manager.io/certificates/"];
/// The group of cert-manager, which is in the name of its volume driver and in the annotations of its Secrets.
const CERTIFICATE_GROUP: &str = "cert-manager.io";
/// Keys in one page.
const PAGE: i64 = 5_000;

impl PromotedPair<'_> {
    /// The blocked namespaces of the backends that should run, and those whose Services their objects name, directly or through others.
    pub(super) async fn needed_namespaces(&self, backends: &[Backend]) -> Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        for prefix in BTreeSet::from_iter(backends.iter().map(|backend| backend.prefix.as_str())) {
            let (signs, providers): (Vec<_>, Vec<_>) = self.signs_of_use(prefix).await?.into_iter().unzip();
            let search = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(signs)?;
            let of_prefix = backends.iter().filter(|backend| backend.prefix == prefix && !backend.workloads.is_empty());
            let mut unread = BTreeSet::from_iter(of_prefix.map(|backend| backend.webhook.namespace.as_str()));
            let find_signs = |stored: KeyValue| {
                let plain = self.encryption.keyring.decrypt(&stored.key, &stored.value).ok()?;
                Some(BTreeSet::from_iter(search.find_iter(&plain[..]).map(|found| found.pattern().as_usize())))
            };
            let mut needed = BTreeSet::new();
            while !unread.is_empty() {
                // The settings of a namespace that runs anyway, such as kube-system, name far too many others.
                unread.retain(|&name| self.scope.blocks_copies(prefix, name) && needed.insert(name.to_owned()));
                let places = unread.iter().map(|&namespace| (prefix, namespace)).collect();
                let found = self.objects_in(&places, &[SERVING_WORKLOADS, SETTINGS].concat(), find_signs).await?;
                unread = found.into_iter().flatten().flat_map(|sign| &providers[sign]).map(String::as_str).collect();
            }
            all.extend(needed);
        }
        Ok(all)
    }

    /// The texts that show the use of another namespace, each with that namespace.
    async fn signs_of_use(&self, prefix: &str) -> Result<BTreeMap<String, BTreeSet<String>>> {
        let directory = format!("{prefix}{SERVICES}");
        let services = Scan::keys(self.etcd, [KeyRange::prefix(directory.as_bytes())], PAGE);
        let services: Vec<String> = services.map(|service| printable(&service.key[directory.len()..])).await?;
        let mut signs: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (namespace, name) in services.iter().filter_map(|service| service.split_once('/')) {
            signs.entry(format!("{name}.{namespace}")).or_default().insert(namespace.to_owned());
            if name.ends_with("cert-manager-webhook") {
                signs.entry(CERTIFICATE_GROUP.to_owned()).or_default().insert(namespace.to_owned());
            }
        }
        Ok(signs)
    }
}
