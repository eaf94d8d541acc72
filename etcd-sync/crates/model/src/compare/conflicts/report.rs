//! The conflict report. Contains keys and names, never values.

use std::collections::BTreeMap;

use serde::Serialize;

use super::Kind;
use etcd_sync_core::etcd::kv::printable;

/// All conflicts, by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ConflictReport {
    /// One entry for each kind that was found.
    pub groups: Vec<Group>,
    /// One sentence per incomplete check. Empty if the groups are complete.
    pub not_looked_into: Vec<String>,
}

/// The conflicts of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Group {
    pub kind: Kind,
    pub count: u64,
    /// How many of them are [harmless](Example::is_harmless).
    #[serde(skip)]
    pub harmless: u64,
    pub will_happen: &'static str,
    pub what_to_do: &'static str,
    /// The first conflicts. Harmless ones are evicted to make room for others.
    pub examples: Vec<Example>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Example {
    /// The primary's key, as [`printable`] shows it.
    pub key: String,
    /// The first few affected standby keys.
    pub standby_keys: Vec<String>,
    /// Details specific to this conflict.
    pub detail: String,
    /// Whether the conflict is ordinary on a working pair, and no reason to delay a switch.
    #[serde(skip)]
    pub is_harmless: bool,
}

impl ConflictReport {
    pub fn count(&self) -> u64 {
        self.groups.iter().map(|group| group.count).sum()
    }

    /// Removes the findings about absent owners, which are unreliable after a partial scan.
    pub fn omit_owners(&mut self) {
        self.groups.retain(|group| !matches!(group.kind, Kind::OwnerAbsent | Kind::OwnerReferenceAbsent));
        self.not_looked_into.push("Owners, and most resources, were not checked.".to_owned());
    }
}

/// Collects conflicts, and keeps the first of each kind.
#[derive(Debug)]
pub(super) struct ConflictCollector {
    examples_max: usize,
    groups: BTreeMap<Kind, Group>,
}

impl ConflictCollector {
    pub fn new(examples_max: usize) -> Self {
        ConflictCollector { examples_max, groups: BTreeMap::new() }
    }

    pub fn add(&mut self, kind: Kind, key: &[u8], standby_keys: &[&[u8]], detail: impl Into<String>) {
        self.add_with_severity(kind, kind.is_harmless(), key, standby_keys, detail);
    }

    /// Adds a conflict whose severity does not follow from its kind alone.
    pub fn add_with_severity(
        &mut self,
        kind: Kind,
        is_harmless: bool,
        key: &[u8],
        standby_keys: &[&[u8]],
        detail: impl Into<String>,
    ) {
        let will_happen = kind.effect();
        let what_to_do = kind.remedy();
        let empty = Group { kind, count: 0, harmless: 0, will_happen, what_to_do, examples: Vec::new() };
        let group = self.groups.entry(kind).or_insert(empty);
        group.count += 1;
        group.harmless += u64::from(is_harmless);
        let is_full = group.examples.len() >= self.examples_max;
        if is_full
            && !is_harmless
            && group.harmless > 0
            && let Some(last) = group.examples.iter().rposition(|example| example.is_harmless)
        {
            group.examples.remove(last);
        }
        if group.examples.len() < self.examples_max {
            let standby_keys = standby_keys.iter().map(|key| printable(key)).collect();
            group.examples.push(Example { key: printable(key), standby_keys, detail: detail.into(), is_harmless });
        }
    }

    pub fn into_groups(self) -> Vec<Group> {
        self.groups.into_values().collect()
    }
}
