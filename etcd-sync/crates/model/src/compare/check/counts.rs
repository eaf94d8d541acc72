//! Key counts per resource.

use std::collections::BTreeMap;

use serde::Serialize;

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::object_key::{ObjectKey, resource_of};
use etcd_sync_core::scope::Scope;

/// Maximum number of resources counted separately. The rest are counted as [`OTHERS`].
const RESOURCES_MAX: usize = 5_000;

const OTHERS: &str = "(others)";

/// How many keys of a resource are in scope on each side, and how many of them differ.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceCount {
    /// For example `configmaps` or `widgets.example.com`. The prefix, for keys that are not objects.
    pub resource: String,
    /// Keys on the primary.
    pub primary: u64,
    /// Keys on the standby.
    pub standby: u64,
    pub missed: u64,
    pub surplus: u64,
    pub mismatched: u64,
}

impl ResourceCount {
    pub(super) fn add(&mut self, primary: i64, standby: i64) {
        self.primary = self.primary.saturating_add_signed(primary);
        self.standby = self.standby.saturating_add_signed(standby);
    }
}

/// Counts by resource. Caches the current resource, because keys arrive sorted.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    by_name: BTreeMap<String, ResourceCount>,
    /// Key prefix of the current resource. Empty if unknown.
    directory: Vec<u8>,
    current: ResourceCount,
}

impl Counts {
    /// The count that `key` belongs to.
    pub(super) fn of(&mut self, scope: &Scope, key: &[u8]) -> &mut ResourceCount {
        if self.directory.is_empty() || !key.starts_with(&self.directory) {
            self.switch_resource(scope, key);
        }
        &mut self.current
    }

    /// Returns the non-empty counts, sorted by resource.
    pub(super) fn finish(mut self) -> Vec<ResourceCount> {
        self.store();
        self.by_name.into_values().filter(|count| count.primary + count.standby + count.surplus > 0).collect()
    }

    fn store(&mut self) {
        let current = std::mem::take(&mut self.current);
        if !current.resource.is_empty() {
            self.by_name.insert(current.resource.clone(), current);
        }
    }

    fn switch_resource(&mut self, scope: &Scope, key: &[u8]) {
        self.store();
        let (directory, mut resource) = resource(scope, key);
        self.directory = directory.to_vec();
        if self.by_name.len() >= RESOURCES_MAX && !self.by_name.contains_key(&resource) {
            resource = OTHERS.to_owned();
        }
        let known = self.by_name.remove(&resource);
        self.current = known.unwrap_or_else(|| ResourceCount { resource, ..ResourceCount::default() });
    }
}

/// Returns the key prefix (empty if unknown) and the display name of a key's resource.
fn resource<'a>(scope: &Scope, key: &'a [u8]) -> (&'a [u8], String) {
    let Some((prefix, relative)) = scope.split(key) else {
        let prefix = scope.prefix_of(key).unwrap_or("(none)");
        return (&key[..prefix.len().min(key.len())], if prefix.is_empty() { "(all keys)" } else { prefix }.to_owned());
    };
    let Some(resource) = resource_of(relative) else { return (b"", prefix.to_owned()) };
    let name = match ObjectKey::parse(relative) {
        Some(object) => object.resource_name(),
        None => printable(resource),
    };
    // Include the trailing slash, so that longer resource names do not match.
    (&key[..prefix.len() + resource.len() + 1], name)
}
