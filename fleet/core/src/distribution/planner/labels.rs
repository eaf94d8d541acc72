//! Decides whether the labels of a ManagedCluster can be trusted.
//!
//! One that was restored or registered again has a new UID, and can have outdated labels. Each Base therefore records the labels.

use std::collections::{BTreeMap, BTreeSet};

use super::input::{Cluster, Input, Installed, Metadata, Origin};
use super::problem::Problem;
use crate::distribution::model::Reference;
use crate::distribution::names::CLUSTER_LABELS_ANNOTATION;
use crate::distribution::selector::Selector;

/// The maximum number of label keys listed in a status message.
const MAX_LISTED_LABELS: usize = 5;

type Labels = BTreeMap<String, String>;

/// The labels for which the Base was last written.
pub fn recorded(installed: &Installed) -> Option<Labels> {
    read(&installed.base.as_ref()?.metadata)
}

/// Records the labels in a Base, if they fit.
pub fn record(base: &mut Metadata, cluster: &Cluster) {
    base.annotate_if_fits(CLUSTER_LABELS_ANNOTATION, &cluster.labels);
}

/// Whether this is the ManagedCluster for which the objects were produced, or a user has confirmed its labels.
pub fn are_trusted(cluster: &Cluster, origin: Option<&Origin>) -> bool {
    cluster.is_confirmed || origin.is_some_and(|origin| origin.cluster_uid == cluster.uid)
}

/// The labels that any selector uses, and that differ from those of an earlier ManagedCluster. `None` if the input is incomplete.
pub fn changed_selector_keys(input: &Input, namespace: &str, installed: &Installed) -> Option<BTreeSet<String>> {
    let cluster = &input.clusters[namespace];
    let peers = input.peers.as_ref()?;
    let history = input.history.as_ref()?;
    let bases = history.bases.get(namespace).map_or(&[][..], Vec::as_slice);
    let previous_labels = match (installed.origin(), recorded(installed)) {
        (_, Some(labels)) => vec![labels],
        // The previous labels were not recorded, so any Globalization that does not match now may have matched before.
        (Some(_), None) => {
            let selectors = input.overrides.iter().filter_map(|layer| layer.spec.as_ref()?.cluster_affinity.as_ref());
            let unmatched_selectors = selectors.filter(|selector| selector.matches(&cluster.labels) == Ok(false));
            return Some(unmatched_selectors.flat_map(Selector::keys).cloned().collect());
        }
        (None, None) if bases.iter().any(|base| are_trusted(cluster, Origin::of(&base.annotations).as_ref())) => {
            Vec::new()
        }
        // This Subscription is not installed here, but outdated labels could select it by mistake. Use the labels that
        // the Bases of other Subscriptions recorded.
        (None, None) => bases.iter().filter_map(read).collect(),
    };
    if previous_labels.is_empty() {
        return Some(BTreeSet::new());
    }
    let subscribers =
        peers.subscriptions.iter().filter_map(|peer| peer.spec.as_ref()).flat_map(|spec| &spec.subscribers);
    let keys = subscribers.map(|it| &it.cluster_affinity).chain(&history.selectors).flat_map(Selector::keys);
    Some(
        keys.filter(|&key| previous_labels.iter().any(|old| old.get(key) != cluster.labels.get(key)))
            .cloned()
            .collect(),
    )
}

/// Builds the problem that asks the user to restore or confirm these labels.
pub fn unconfirmed_labels_problem(namespace: &str, cluster: &Cluster, keys: BTreeSet<String>) -> Problem {
    let keys = Vec::from_iter(keys);
    let label_list = common_text::first(&keys, keys.len() as u64, MAX_LISTED_LABELS);
    Problem::Unconfirmed {
        labels: if keys.is_empty() { String::new() } else { format!(" ({label_list})") },
        cluster: Reference { namespace: namespace.to_owned(), name: cluster.name.clone() },
        uid: cluster.uid.clone(),
    }
}

fn read(base: &Metadata) -> Option<Labels> {
    serde_json::from_str(base.annotations.get(CLUSTER_LABELS_ANNOTATION)?).ok()
}
