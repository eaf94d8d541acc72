//! The settings of a scope, for checks that compare them with a cluster.

use super::{EXCLUDED_NAMESPACES, STATE_ROOT, Scope};
use crate::etcd::kv::{KeyRange, KeyValue};
use crate::object::object_key::resource_of;

impl Scope {
    /// All prefixes, sorted. The prefix for `--all-keys` is empty.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(|prefix| &prefix.text[..])
    }

    /// The prefixes of non-Kubernetes data.
    pub fn plain_prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().filter(|prefix| prefix.plain).map(|prefix| &prefix.text[..])
    }

    /// The ranges that contain all plain keys in scope.
    pub fn plain_ranges(&self) -> Vec<KeyRange> {
        self.prefixes.iter().filter(|prefix| prefix.plain).flat_map(|prefix| prefix.ranges()).collect()
    }

    /// Whether a plain key is filtered only because it has a lease.
    pub fn is_leased_plain_key(&self, kv: &KeyValue) -> bool {
        kv.lease != 0 && self.in_scope(&kv.key) && self.split(&kv.key).is_none()
    }

    /// Whether a plain prefix is so wide that it would include the keys of any API server.
    pub fn is_wide(&self) -> bool {
        self.prefixes.iter().any(|prefix| prefix.is_root_or_empty())
    }

    /// The ranges to watch on the standby: those in scope and the link's state, sorted and disjoint.
    pub fn standby_ranges(&self) -> Vec<KeyRange> {
        let mut ranges = [self.ranges(), &[KeyRange::prefix(STATE_ROOT)]].concat();
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        ranges
    }

    /// The namespaces that the operator has excluded in addition to the defaults.
    pub fn added_exclusions(&self) -> impl Iterator<Item = &str> {
        self.excluded_namespaces.iter().map(String::as_str).filter(|name| !EXCLUDED_NAMESPACES.contains(name))
    }

    /// Whether `--exclude-namespace` names a namespace, which may also be one of the defaults.
    pub fn is_excluded_by_name(&self, namespace: &str) -> bool {
        self.fingerprint_source.config.excluded_namespaces.iter().any(|name| name == namespace)
    }

    /// Whether the name of an object in an excluded namespace shows that it installs the synchronizer.
    pub(crate) fn is_own_installation(&self, key: &[u8]) -> bool {
        self.split(key).is_some_and(|(_, relative)| super::is_own_installation(relative))
    }

    /// The directories of the resources in `--defer`, relative to a Kubernetes prefix.
    pub fn deferred_directories(&self) -> &[String] {
        &self.deferred
    }

    /// Whether the key belongs to a waiting resource whose live copies may be removed.
    pub fn is_removable(&self, key: &[u8]) -> bool {
        let directory = self.split(key).and_then(|(_, relative)| resource_of(relative));
        directory.is_some_and(|directory| self.profiles.is_removable(directory))
    }

    /// Whether each cluster creates and removes objects of the key's resource for itself.
    pub fn expects_surplus(&self, key: &[u8]) -> bool {
        let directory = self.split(key).and_then(|(_, relative)| resource_of(relative));
        directory.is_some_and(|directory| self.profiles.expects_surplus(directory))
    }

    /// Path of the configured rules file, if it does not exist.
    pub fn absent_rules_file(&self) -> Option<&str> {
        self.fingerprint_source.config.absent_rules_file.as_deref()
    }

    /// Whether the cluster-local policy matches a key, even if its namespace is also excluded.
    pub fn is_cluster_local(&self, key: &[u8]) -> bool {
        self.split(key).is_some_and(|(_, relative)| self.policy.find(relative, |_| false).is_some())
    }
}
