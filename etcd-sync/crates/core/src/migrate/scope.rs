//! Recognizes the fingerprints that earlier releases computed from the same settings.

use std::collections::BTreeSet;

use crate::etcd::kv::KeyRange;
use crate::scope::profile::Profile;
use crate::scope::profiles::{UNHASHED_PATTERNS, fingerprint_patterns};
use crate::scope::{EXCLUDED_NAMESPACES, Fingerprint, Scope, ScopeConfig, platform, with_slashes};

/// The patterns of the cluster-local policy of release 14450b8, one per line.
const FIRST_POLICY: &str = include_str!("policy-14450b8.txt");

/// The cluster-local policy of release c497b89.
const SECOND_POLICY: &str = include_str!("policy-c497b89.txt");

/// The local patterns that the profiles have gained since then, oldest first. Later entries are
/// [unhashed](Profile::unhashed), so they need no place here.
const ADDED_PATTERNS: [&[&str]; 3] = [
    &["configmaps/*/etcd-sync-role", "apiregistration.k8s.io/apiservices/v1beta1.clusterpedia.io"],
    &["namespaces/clusternet-system*", "*/clusternet-system*/**", "*/*/clusternet-system*/**"],
    UNHASHED_PATTERNS,
];

/// Directories that the policy of 14450b8 excluded as a whole. Today the content of each object decides.
const ENDPOINT_DIRECTORIES: [&str; 2] = ["services/endpoints/", "endpointslices/"];

impl Scope {
    /// Whether a checkpoint with this fingerprint was written with the same settings, by any release.
    pub fn matches(&self, recorded: &str) -> bool {
        recorded == self.fingerprint() || self.is_upgrade_of(recorded) || self.narrows(recorded)
    }

    /// Whether `recorded` is an earlier release's fingerprint of the same settings, and the scope has only shrunk since.
    /// Such a pair needs no resync.
    pub fn narrows(&self, recorded: &str) -> bool {
        if recorded == self.fingerprint() {
            return false;
        }
        let source = &self.fingerprint_source;
        let platform_patterns = Vec::from_iter(platform::copied_patterns());
        let mut policies = earlier_policies(&source.config.profiles).into_iter();
        policies.any(|policy| source.with_patterns(&policy, &platform_patterns).to_string() == recorded)
    }

    /// Whether `recorded` is an earlier release's fingerprint of the same settings, and the scope has grown only by
    /// [`Scope::added_ranges`].
    pub fn is_upgrade_of(&self, recorded: &str) -> bool {
        if recorded == self.fingerprint() {
            return false;
        }
        let source = &self.fingerprint_source;
        if source.config.workload_clusters {
            // Release 0.6.0 selected fewer of the platform's objects.
            return source.with_patterns(&source.patterns, &[]).to_string() == recorded;
        }
        fingerprints_of_first_release(&source.config).iter().any(|earlier| earlier == recorded)
    }

    /// The ranges that have come into scope with the upgrade.
    pub fn added_ranges(&self) -> Vec<KeyRange> {
        let beginnings = if !self.copies_workload_clusters() {
            ENDPOINT_DIRECTORIES.to_vec()
        } else if self.excluded_namespaces().iter().any(|name| name == platform::NAMESPACE) {
            platform::copied_patterns().filter_map(|pattern| pattern.split('*').next()).collect()
        } else {
            Vec::new()
        };
        beginnings.into_iter().flat_map(|beginning| self.ranges_below(beginning)).collect()
    }
}

/// The cluster-local policies since release c497b89, with the operator's profiles, that are a part of today's.
fn earlier_policies(own: &[Profile]) -> Vec<BTreeSet<String>> {
    let of_operator: Vec<String> = own.iter().flat_map(Profile::patterns).collect();
    let current = fingerprint_patterns(own);
    let added_by_operator = of_operator.iter().filter(|pattern| current.contains(*pattern)).cloned();
    let mut policies = vec![SECOND_POLICY.lines().map(String::from).chain(added_by_operator).collect::<BTreeSet<_>>()];
    let mut patterns = current.clone();
    for added in ADDED_PATTERNS.iter().rev() {
        patterns.retain(|pattern| !added.contains(&pattern.as_str()) || of_operator.contains(pattern));
        policies.push(patterns.clone());
    }
    policies.retain(|policy| policy.is_subset(&current));
    policies
}

/// Release 14450b8 had no rules, and could include only the default namespaces. Its flag for excluded namespaces
/// replaced the defaults, and its chart passed the defaults too, so several lists are possible.
fn fingerprints_of_first_release(config: &ScopeConfig) -> Vec<String> {
    let is_default = |name: &String| EXCLUDED_NAMESPACES.contains(&name.as_str());
    if !config.rules.is_empty() || !config.included_namespaces.iter().all(is_default) {
        return Vec::new();
    }
    let configured: BTreeSet<&str> = config.excluded_namespaces.iter().map(String::as_str).collect();
    let is_included = |name: &&str| config.included_namespaces.iter().any(|included| included == name);
    let with_defaults = EXCLUDED_NAMESPACES.into_iter().filter(|name| !is_included(name)).chain(configured.clone());
    // In a list with other names, `none` was treated as a namespace.
    let with_none = configured.iter().copied().chain(["none"]);
    let lists = [with_defaults.collect(), with_none.collect(), configured];
    lists.iter().map(|excluded| first_fingerprint(config, excluded)).collect()
}

fn first_fingerprint(config: &ScopeConfig, excluded_namespaces: &BTreeSet<&str>) -> String {
    let prefixes: BTreeSet<String> = config.prefixes.iter().map(|prefix| with_slashes(prefix)).collect();
    let mut fingerprint = Fingerprint::default();
    fingerprint.list(prefixes.iter().map(String::as_str));
    fingerprint.list(BTreeSet::from_iter(&config.plain_prefixes).into_iter().map(String::as_str));
    fingerprint.list(excluded_namespaces.iter().copied());
    // The included and the excluded keys.
    fingerprint.list(std::iter::empty());
    fingerprint.list(std::iter::empty());
    fingerprint.list(BTreeSet::from_iter(FIRST_POLICY.lines()).into_iter());
    fingerprint.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::profile;

    fn scope(config: ScopeConfig) -> Scope {
        Scope::new(&config).unwrap()
    }

    #[test]
    fn pairs_of_earlier_releases_resume_without_a_resync() {
        let default = scope(ScopeConfig::default());
        let other = scope(ScopeConfig { excluded_namespaces: vec!["team".into()], ..ScopeConfig::default() });
        assert_eq!(default.fingerprint(), "06db55f43b04d9f2", "the fingerprint of 0.7.0");
        // The default fingerprints before the catalog (commit d2ea7533) and before the fleet (67a9466d).
        for recorded in ["15deb0a43802c04a", "0b19876f25ce2039"] {
            assert!(default.narrows(recorded));
            assert!(!other.matches(recorded));
        }
    }

    #[test]
    fn earlier_policies_include_the_operators_profiles() {
        let own = profile::parse("- {keys: [configmaps/*/etcd-sync-role, secrets/team/a], class: local}").unwrap();
        let earlier = earlier_policies(&own).pop().unwrap();
        assert!(earlier.contains("secrets/team/a") && earlier.contains("configmaps/*/etcd-sync-role"));
        assert!(!earlier.contains("apiregistration.k8s.io/apiservices/v1beta1.clusterpedia.io"));
    }
}
