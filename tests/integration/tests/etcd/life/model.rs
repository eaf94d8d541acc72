//! The model: where users work, and what each cluster must hold. It learns this from the test's own writes. No value is
//! written twice, so a value identifies its write.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_core::etcd::kv::Revision;

use super::sites::{Data, Name, PerSite};

#[derive(Debug)]
pub struct Model {
    /// The cluster that users work on.
    pub serving: Name,
    /// The revision of the last write that the test made or asked for on that cluster.
    pub last_write: Revision,
    /// The pair is healthy, so the standby gets each write.
    pub is_replicating: bool,
    /// A rehearsed switchover has marked the serving cluster as demoted, as the operator asked.
    pub is_demoted: bool,
    /// The other cluster was emptied, replaced or restored since the pair was last healthy.
    pub is_other_rebuilt: bool,
    pub clusters: PerSite<ClusterModel>,
    /// Keys whose copies another client changed on the standby, before it was promoted.
    pub damaged: BTreeSet<String>,
    /// Values that the other cluster is giving up. Each must be saved, or stay there as a local key.
    pub given_up: BTreeSet<String>,
    /// History was compacted or replaced, or the brake was on. The synchronizer may then have saved values as a
    /// precaution, because it could not verify that users had replaced them.
    pub has_history_gap: bool,
    /// The last switch could not prove which values the promoted cluster had.
    pub is_switch_unproved: bool,
    /// All values that were lost, or that the product cannot tell from lost ones. Only these may be restored.
    pub lost: BTreeSet<String>,
    /// The values that a standby has ever kept as local keys.
    local: BTreeSet<String>,
    writes: u64,
}

#[derive(Debug, Default)]
pub struct ClusterModel {
    pub data: Data,
    /// The keys that changed here and not on the other cluster, each with the revision of its first such change.
    pub unshared: BTreeMap<String, Revision>,
    /// The data at the last promotion of either cluster.
    pub at_promotion: Data,
    /// Lost values that must stay in this cluster's etcd until they are restored.
    pub saved: BTreeSet<String>,
}

impl Model {
    pub fn new() -> Model {
        Model {
            serving: Name::A,
            last_write: 0,
            is_replicating: false,
            is_demoted: false,
            is_other_rebuilt: false,
            clusters: PerSite::default(),
            damaged: BTreeSet::new(),
            given_up: BTreeSet::new(),
            has_history_gap: false,
            is_switch_unproved: false,
            lost: BTreeSet::new(),
            local: BTreeSet::new(),
            writes: 0,
        }
    }

    /// The cluster that users do not work on.
    pub fn other(&self) -> Name {
        self.serving.other()
    }

    pub fn users_data(&self) -> &Data {
        &self.clusters[self.serving].data
    }

    /// Returns a value that is not a part of any other.
    pub fn next_value(&mut self) -> String {
        self.writes += 1;
        format!("<write {}>", self.writes)
    }

    /// Records a write, or a deletion if `value` is `None`.
    pub fn record(&mut self, site: Name, key: &str, value: Option<&str>, revision: Revision) {
        let receivers = if self.is_replicating { &Name::BOTH[..] } else { &[site] };
        for &receiver in receivers {
            let data = &mut self.clusters[receiver].data;
            match value {
                Some(value) => data.insert(key.to_owned(), value.to_owned()),
                None => data.remove(key),
            };
        }
        if !self.is_replicating {
            self.clusters[site].unshared.entry(key.to_owned()).or_insert(revision);
        }
        if site == self.serving {
            self.last_write = revision;
        }
    }

    /// Records the promotion of the standby.
    pub fn promote(&mut self) {
        self.is_replicating = false;
        self.damaged = std::mem::take(&mut self.clusters[self.serving.other()].unshared).into_keys().collect();
        for cluster in &mut self.clusters.0 {
            cluster.at_promotion = cluster.data.clone();
        }
    }

    /// Records that the other cluster has come back with `data` instead of its own.
    pub fn rebuild_other(&mut self, data: Data, saved: impl IntoIterator<Item = String>) {
        self.lost.extend(data.values().cloned().chain(saved));
        self.clusters[self.serving.other()] = ClusterModel { data, ..ClusterModel::default() };
        // The values that the serving cluster missed are gone with the old data.
        self.damaged.clear();
        self.is_other_rebuilt = true;
        self.has_history_gap = true;
        self.is_replicating = false;
    }

    /// Records that the other cluster must give up the values that the serving one never had, or lost before users came
    /// to it.
    pub fn give_up_other(&mut self) {
        let other = &self.clusters[self.serving.other()];
        let is_lost = |key: &String| other.unshared.contains_key(key) || self.damaged.contains(key);
        self.given_up = other.data.iter().filter(|(key, _)| is_lost(key)).map(|(_, value)| value.clone()).collect();
        self.lost.extend(self.given_up.iter().cloned());
        if std::mem::take(&mut self.is_switch_unproved) && self.has_history_gap {
            self.lost.extend(other.data.values().cloned());
        }
    }

    /// Whether the other cluster had this key as a local one when it was promoted.
    pub fn was_local_at_promotion(&self, key: &str) -> bool {
        self.clusters[self.other()].at_promotion.get(key).is_some_and(|value| self.local.contains(value))
    }

    /// Describes how `found` differs from a complete standby. Such a standby may also have local keys.
    pub fn standby_difference(&self, found: &Data) -> Option<String> {
        let users = self.users_data();
        let lacking = users.iter().filter(|(key, value)| found.get(*key) != Some(value));
        let before = &self.clusters[self.other()].data;
        let is_local = |key: &String, value: &String| {
            before.get(key) == Some(value) && (self.given_up.contains(value) || self.local.contains(value))
        };
        let surplus = found.iter().filter(|(key, value)| !users.contains_key(*key) && !is_local(key, value));
        let (lacking, surplus) = (Vec::from_iter(lacking), Vec::from_iter(surplus));
        let differs = !lacking.is_empty() || !surplus.is_empty();
        differs.then(|| format!("the standby lacks {lacking:?}, and should not have {surplus:?}"))
    }

    /// Records that the pair is healthy, and that the standby has `data`.
    pub fn reunite(&mut self, data: Data) {
        let users = &self.clusters[self.serving].data;
        self.local.extend(data.iter().filter(|(key, _)| !users.contains_key(*key)).map(|(_, value)| value.clone()));
        self.clusters[self.serving.other()].data = data;
        self.clusters.0.iter_mut().for_each(|cluster| cluster.unshared.clear());
        self.damaged.clear();
        self.is_replicating = true;
        self.is_demoted = false;
        self.is_other_rebuilt = false;
    }
}
