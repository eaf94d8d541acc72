//! Recognizes the fingerprints that earlier releases computed from the same flags.

use super::{EXCLUDED_NAMESPACES, Fingerprint, Scope, ScopeConfig, platform};
use crate::etcd::kv::KeyRange;

/// The way in which a scope has grown since an earlier release.
#[derive(Clone, Debug, Default)]
pub(super) struct Upgrade {
    fingerprints: Vec<String>,
    /// The beginnings of the keys that have come into scope, relative to the Kubernetes prefix.
    added: Vec<String>,
}

impl Upgrade {
    /// The upgrade from release 14450b8, which had no rules and could include only the default namespaces.
    pub fn of_first_release(config: &ScopeConfig) -> Upgrade {
        let is_default = |name: &String| EXCLUDED_NAMESPACES.contains(&name.as_str());
        if !config.rules.is_empty() || !config.included_namespaces.iter().all(is_default) {
            return Upgrade::default();
        }
        Upgrade { fingerprints: config.earlier_fingerprints.clone(), added: config.added_directories.clone() }
    }

    /// The upgrade from release 0.6.0, in which `--workload-clusters` selected fewer of the platform's objects.
    pub fn of_workload_clusters(earlier: Fingerprint, excluded_namespaces: &[String]) -> Upgrade {
        let is_excluded = excluded_namespaces.iter().any(|name| name == platform::NAMESPACE);
        let beginning = |pattern: &str| pattern.split('*').next().unwrap_or_default().to_owned();
        let added = platform::added_patterns().filter(|_| is_excluded).map(beginning).collect();
        Upgrade { fingerprints: vec![earlier.to_string()], added }
    }
}

impl Scope {
    /// Whether a checkpoint with this fingerprint was written with the same flags, by this release or an earlier one.
    pub fn matches(&self, recorded: &str) -> bool {
        recorded == self.fingerprint() || self.is_upgrade_of(recorded) || self.narrows(recorded)
    }

    /// Whether `recorded` is an earlier release's fingerprint of the same flags, and the scope has only shrunk since.
    /// Such a link needs no resync.
    pub fn narrows(&self, recorded: &str) -> bool {
        self.wider_fingerprints.iter().any(|wider| wider == recorded)
    }

    /// Whether `recorded` is an earlier release's fingerprint of the same flags, and the scope has grown only by
    /// [`Scope::added_ranges`].
    pub fn is_upgrade_of(&self, recorded: &str) -> bool {
        recorded != self.fingerprint() && self.upgrade.fingerprints.iter().any(|earlier| earlier == recorded)
    }

    /// The ranges that have come into scope with the upgrade.
    pub fn added_ranges(&self) -> Vec<KeyRange> {
        self.upgrade.added.iter().flat_map(|beginning| self.ranges_below(beginning)).collect()
    }
}
