//! Names the lists of keys that the vendor's synchronizer would ignore, and gives the equivalent rules.
//!
//! Source: the platform's delivery guide for bare metal, "Apply the rule ConfigMap on both sides".

use std::collections::{BTreeMap, BTreeSet};

use common_etcd::{Error, Etcd};
use common_text::{count, encoding, first};
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::{config_map, header};
use etcd_sync_core::scope::platform::{CONFIG_MAPS, NAMESPACE};
use etcd_sync_model::findings::{Checked, Report, WarningId};

use super::CopyObservation;
use crate::cluster::read::Scan;
use crate::cluster::workload_clusters::read_both;
use crate::preflight::options::Clients;

const LABEL: &str = "etcd-sync.cpaas.io/enabled";
/// The entry with one key on each line.
const IGNORED_KEYS: &str = "ignore-equal.txt";

/// The objects in one request.
const PAGE: i64 = 200;
/// The most rules that a finding gives.
const RULES_MAX: usize = 20;

/// The content of one ConfigMap, on either cluster.
#[derive(Default)]
pub struct IgnoreList {
    /// The listed keys that are copied.
    copied: BTreeSet<String>,
    /// The names of the entries whose meaning is not published.
    other_entries: BTreeSet<String>,
}

/// The lists, by the name of their ConfigMap.
pub type IgnoreLists = BTreeMap<String, IgnoreList>;

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    for (name, IgnoreList { copied, other_entries }) in report.require(&seen.ignore_lists)? {
        let unread = format!("the ConfigMap {NAMESPACE}/{name} is for the vendor's synchronizer, and has no effect");
        if !copied.is_empty() {
            let keys = count(copied.len() as u64, "key");
            let rules = Vec::from_iter(copied.iter().take(RULES_MAX).map(|key| format!("`exclude key={key}`")));
            report.warn(
                WarningId::IgnoreList.about(&[name, &keys]),
                format!("{unread}. The scope includes {keys} of its list"),
                format!("add these rules on both clusters: {}", first(&rules, copied.len() as u64, RULES_MAX)),
            );
        }
        for entry in other_entries {
            report.warn(
                WarningId::IgnoreList.about(&[name, entry]),
                format!("{unread}. It has the entry {entry}"),
                "write that entry as rules (docs/scope.md#rules)",
            );
        }
        if copied.is_empty() && other_entries.is_empty() {
            report.pass(format!("{unread}. None of its keys is copied"));
        }
    }
    Ok(())
}

pub async fn read(clients: Clients<'_>) -> Result<IgnoreLists, Error> {
    let Clients { primary, standby, scope, encryption, .. } = clients;
    let found = tokio::try_join!(read_cluster(clients, primary), read_cluster(clients, standby))?;
    let mut lists = IgnoreLists::new();
    for (name, mut data) in found.0.into_iter().chain(found.1) {
        let list = lists.entry(name).or_default();
        let text = encoding::normalize(&data.remove(IGNORED_KEYS).unwrap_or_default());
        let keys = text.lines().map(|line| line.trim().as_bytes());
        list.copied.extend(keys.filter(|key| scope.in_scope(key)).map(printable));
        list.other_entries.extend(data.keys().map(|entry| printable(entry.as_bytes())));
    }
    if lists.values().any(|list| !list.copied.is_empty()) {
        let objects = read_both(primary, standby, scope, encryption).await?;
        let is_copied = |key: &[u8]| !scope.depends_on_membership(key) || objects.is_workload(key);
        lists.values_mut().for_each(|list| list.copied.retain(|key| is_copied(key.as_bytes())));
    }
    Ok(lists)
}

/// The name and the entries of each ConfigMap with the label.
async fn read_cluster(clients: Clients<'_>, etcd: &Etcd) -> Result<Vec<(String, BTreeMap<String, String>)>, Error> {
    let Clients { scope, encryption, .. } = clients;
    let labelled = |stored: KeyValue| {
        let plain = encryption.keyring.decrypt(&stored.key, &stored.value).ok()?;
        let header = header(&plain).ok().filter(|header| header.label(LABEL) == Some("true"))?;
        Some((printable(header.name.as_bytes()), config_map::data(&plain)))
    };
    Scan::objects(etcd, encryption, scope.ranges_below(CONFIG_MAPS), PAGE).filter_map(labelled).await
}
