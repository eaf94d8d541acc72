//! The scope flags of release 14450b8, and the scopes that earlier releases recorded.

use std::collections::BTreeSet;

use clap::Args;
use common_runtime::flags::non_empty_text;
use etcd_sync_core::scope::rules::SYSTEM_NAMESPACES;
use etcd_sync_core::scope::{EXCLUDED_NAMESPACES, Fingerprint, ScopeConfig, with_slashes};

/// The patterns of the cluster-local policy of release 14450b8, one per line.
const POLICY: &str = include_str!("policy-14450b8.txt");

/// The cluster-local policy of release c497b89.
const LATER_POLICY: &str = include_str!("policy-c497b89.txt");

/// Directories that the policy of 14450b8 excluded as a whole. Today the content of each object decides.
const NEWLY_IN_SCOPE: [&str; 2] = ["services/endpoints/", "endpointslices/"];

/// Hidden flags that `--rule` has replaced.
#[derive(Clone, Debug, Args)]
pub struct ScopeFlags {
    /// Synchronize exactly this key
    #[arg(long, global = true, hide = true, value_name = "KEY", value_parser = non_empty_text)]
    include_key: Vec<String>,

    /// Do not synchronize exactly this key
    #[arg(long, global = true, hide = true, value_name = "KEY", value_parser = non_empty_text)]
    exclude_key: Vec<String>,

    /// Patterns to add to the cluster-local policy
    #[arg(long, global = true, hide = true, value_name = "PATTERN,...", value_delimiter = ',', value_parser = non_empty_text)]
    cluster_local_add: Vec<String>,

    /// Patterns to remove from the cluster-local policy
    #[arg(long, global = true, hide = true, value_name = "PATTERN,...", value_delimiter = ',', value_parser = non_empty_text)]
    cluster_local_remove: Vec<String>,
}

impl ScopeFlags {
    /// Adds these flags to a configuration. Also adds the scope fingerprints that release 14450b8 computed from them.
    pub fn apply(self, config: ScopeConfig) -> ScopeConfig {
        let config = ScopeConfig {
            included_keys: self.include_key,
            excluded_keys: self.exclude_key,
            policy_additions: self.cluster_local_add,
            policy_removals: self.cluster_local_remove,
            ..config
        };
        let earlier_fingerprints = excluded_namespaces(&config).iter().map(|list| fingerprint(&config, list)).collect();
        let (removed_directory_patterns, policy_removals): (Vec<String>, _) =
            config.policy_removals.iter().cloned().partition(|pattern| directories().any(|(old, _)| old == *pattern));
        let added = directories().filter(|(pattern, _)| !removed_directory_patterns.contains(pattern));
        let added_directories = added.map(|(_, directory)| directory.to_owned()).collect();
        // Ignore included keys of system namespaces, which are always excluded, instead of refusing to start.
        let is_system_namespace =
            |key: &String| SYSTEM_NAMESPACES.iter().any(|name| key.ends_with(&format!("/namespaces/{name}")));
        let included_keys = config.included_keys.iter().filter(|key| !is_system_namespace(key)).cloned().collect();
        let earlier_policies = vec![LATER_POLICY.lines().map(String::from).collect()];
        ScopeConfig {
            included_keys,
            earlier_fingerprints,
            earlier_policies,
            added_directories,
            policy_removals,
            ..config
        }
    }
}

/// The pattern of each directory in [`NEWLY_IN_SCOPE`], and the directory.
fn directories() -> impl Iterator<Item = (String, &'static str)> {
    NEWLY_IN_SCOPE.into_iter().map(|directory| (format!("{directory}**"), directory))
}

/// The exclusion lists that release 14450b8 may have used. Its flag replaced the defaults, and its chart passed the
/// defaults plus the chart's namespace.
fn excluded_namespaces(config: &ScopeConfig) -> Vec<BTreeSet<&str>> {
    let configured_namespaces: BTreeSet<&str> = config.excluded_namespaces.iter().map(String::as_str).collect();
    let is_included = |name: &&str| config.included_namespaces.iter().any(|included| included == name);
    let with_defaults =
        EXCLUDED_NAMESPACES.into_iter().filter(|name| !is_included(name)).chain(configured_namespaces.clone());
    // In a list with other names, `none` was treated as a namespace.
    let with_none = configured_namespaces.iter().copied().chain(["none"]);
    vec![with_defaults.collect(), with_none.collect(), configured_namespaces]
}

fn fingerprint(config: &ScopeConfig, excluded_namespaces: &BTreeSet<&str>) -> String {
    let mut fingerprint = Fingerprint::default();
    let prefixes: Vec<String> = config.prefixes.iter().map(|prefix| with_slashes(prefix)).collect();
    let kept = POLICY.lines().filter(|pattern| !config.policy_removals.iter().any(|removed| removed == pattern));
    let policy = kept.chain(config.policy_additions.iter().map(String::as_str)).collect();
    let lists = [
        &sorted(&prefixes),
        &sorted(&config.plain_prefixes),
        excluded_namespaces,
        &sorted(&config.included_keys),
        &sorted(&config.excluded_keys),
        &policy,
    ];
    lists.into_iter().for_each(|list| fingerprint.list(list.iter().copied()));
    fingerprint.to_string()
}

fn sorted(list: &[String]) -> BTreeSet<&str> {
    list.iter().map(String::as_str).collect()
}
