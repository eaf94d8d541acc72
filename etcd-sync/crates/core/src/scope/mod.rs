//! The scope: which keys are synchronized. It checks the prefixes, the operator's rules, the excluded namespaces and
//! the cluster-local policy, in this order.

mod by_resource;
mod config;
pub mod content;
pub mod controllers;
pub mod definitions;
pub mod directory;
mod error;
pub mod filtered_owners;
mod fingerprint;
mod including;
mod kinds;
mod lease_pattern;
pub(crate) mod own_fields;
pub mod platform;
pub mod pods;
pub mod policy;
mod prefixes;
pub mod profile;
pub mod profiles;
pub mod readable;
mod reason;
pub mod rules;
mod settings;
mod snapshot;

use std::sync::Arc;

pub use self::config::{EXCLUDED_NAMESPACES, ScopeConfig};
pub use self::error::ScopeError;
pub use self::fingerprint::Fingerprint;
pub use self::prefixes::{STATE_ROOT, with_slashes};
pub use self::reason::{Decision, Reason};

use self::fingerprint::FingerprintSource;
use crate::etcd::kv::{KeyRange, KeyValue};
use crate::object::Header;
use crate::object::object_key::{ObjectKey, Parts, resource_of};
use crate::scope::directory::directory_of;
use crate::scope::pods::{NamespaceOrigins, PodRules};
use crate::scope::policy::{Line, MatchLevel, Policy};
use crate::scope::prefixes::{Prefix, check_key, prefixes};
use crate::scope::profiles::{Profiles, local_lines};
use crate::scope::rules::{RULES_MAX, Rule, Rules, SYSTEM_NAMESPACES};

/// The beginnings of the names of the objects in the synchronizer's installation.
const OWN_NAMES: [&str; 3] = ["etcd-sync", "remote-etcd-", "sh.helm.release.v1.etcd-sync"];

/// The [gate](crate::link::gate) in the platform's namespace, which stays local even if that namespace is included.
const PLATFORM_GATE: &[u8] = b"configmaps/cpaas-system/etcd-sync";

/// The two objects of the [pod block](crate::link::pod_block). A demoted primary has them too.
pub(crate) const POD_BLOCK: [&str; 2] =
    ["validatingadmissionpolicies/etcd-sync-pod-block", "validatingadmissionpolicybindings/etcd-sync-pod-block"];

/// A validated, immutable scope, optimized to classify hundreds of thousands of keys per second.
#[derive(Clone, Debug)]
pub struct Scope {
    prefixes: Vec<Prefix>,
    ranges: Vec<KeyRange>,
    /// Sorted, because a binary search of a few entries is faster than hashing.
    excluded_namespaces: Vec<String>,
    /// Sorted: the namespaces that are included although a profile filters them.
    included_namespaces: Vec<String>,
    rules: Rules,
    policy: Policy,
    profiles: Profiles,
    live_volumes: bool,
    workload_clusters: bool,
    /// The objects of the platform's cluster `global` are in scope, because they return to the cluster that had them.
    includes_global: bool,
    /// Directories relative to a Kubernetes prefix.
    deferred: Vec<String>,
    run_setting: Option<Vec<String>>,
    blocked_namespaces: Vec<String>,
    allowed_readers: Vec<String>,
    /// These three come from the standby, so the fingerprint omits them.
    pod_rules: PodRules,
    origins: NamespaceOrigins,
    definitions: definitions::Definitions,
    fingerprint: Fingerprint,
    pub(crate) fingerprint_source: Arc<FingerprintSource>,
}

impl Scope {
    /// Validates a configuration. Only the order of the rules matters.
    pub fn new(config: &ScopeConfig) -> Result<Scope, ScopeError> {
        let prefixes = prefixes(config)?;
        let excluded_namespaces = excluded_namespaces(config)?;
        let mut rules = rules(config, &prefixes)?;
        let lines = local_lines(&config.profiles);
        let is_hashed = |pattern: &String| !profiles::UNHASHED_PATTERNS.contains(&pattern.as_str());
        let patterns = profiles::fingerprint_patterns(&config.profiles).into_iter().filter(is_hashed).collect();
        let mut policy = Policy::default();
        for line in lines {
            let pattern = line.pattern.clone();
            policy.add(line).map_err(|source| ScopeError::BadPattern { pattern, source })?;
        }
        rules.extend(including::namespace_rules(&config.included_namespaces, &policy)?);

        let directory = |name: &String| directory_of(name).ok_or_else(|| ScopeError::BadResource(name.clone()));
        let deferred = sorted(&config.deferred.iter().map(directory).collect::<Result<Vec<_>, _>>()?);
        let mut selection = Fingerprint::default();
        for is_plain in [false, true] {
            let prefixes = prefixes.iter().filter(|prefix| prefix.plain == is_plain);
            selection.list(prefixes.map(|prefix| prefix.text.as_str()));
        }
        selection.list(excluded_namespaces.iter().map(String::as_str));
        selection.list(rules.iter().map(Rule::text));
        let source = FingerprintSource { config: config.clone(), selection, patterns, deferred: deferred.clone() };
        let fingerprint = source.with_patterns(&source.patterns, &Vec::from_iter(platform::copied_patterns()));

        let run_setting =
            config.run_namespaces.as_ref().map(|list| pods::patterns("--run-namespace", list)).transpose()?;
        controllers::check_patterns(config)?;
        let ranges = prefixes.iter().flat_map(Prefix::ranges).collect();
        let is_default = |name: &String| EXCLUDED_NAMESPACES.contains(&name.as_str());
        Ok(Scope {
            prefixes,
            ranges,
            excluded_namespaces,
            included_namespaces: sorted(config.included_namespaces.iter().filter(|name| !is_default(name))),
            rules: rules.into_iter().collect(),
            policy,
            profiles: Profiles::new(&config.profiles, config.live_volumes),
            live_volumes: config.live_volumes,
            workload_clusters: config.workload_clusters,
            includes_global: false,
            deferred,
            pod_rules: PodRules::running(run_setting.clone().unwrap_or_default()),
            run_setting,
            blocked_namespaces: pods::patterns("--block-namespace", &config.blocked_namespaces)?,
            allowed_readers: pods::reader_patterns(&config.allowed_readers)?,
            origins: NamespaceOrigins::default(),
            definitions: definitions::Definitions::default(),
            fingerprint,
            fingerprint_source: Arc::new(source),
        })
    }

    /// Decides from the key alone whether it is synchronized.
    pub fn decide(&self, key: &[u8]) -> Decision<'_> {
        let Some(prefix) = self.prefixes.iter().find(|prefix| prefix.contains(key)) else {
            return Decision::Out(Reason::OutsidePrefixes);
        };
        let relative = if prefix.plain { &[] } else { &key[prefix.text.len()..] };
        let object = Parts::of(relative);
        let rule = self.rules.first_match(key, relative, object.as_ref(), None).map(|index| &self.rules[index]);
        if let Some(rule) = rule.filter(|rule| !rule.includes()) {
            return Decision::Out(Reason::Rule(rule.text()));
        }
        if prefix.plain {
            return Decision::InScope;
        }
        if let Some(name) =
            object.and_then(|object| object.own_namespace()).and_then(|name| find(&self.excluded_namespaces, name))
        {
            match rule {
                None if self.workload_clusters && platform::is_selected(relative) => {}
                None => return Decision::Out(Reason::ExcludedNamespace(name)),
                Some(_) if is_own_installation(relative) => return Decision::Out(Reason::OwnInstallation),
                Some(_) => {}
            }
        } else if relative == PLATFORM_GATE || POD_BLOCK.iter().any(|own| relative == own.as_bytes()) {
            return Decision::Out(Reason::OwnInstallation);
        }
        match self.policy.find(relative, |names| {
            rule.is_some_and(|rule| rule.is_explicit_at(names)) || self.includes_namespace(relative, names)
        }) {
            Some(Line { reason, why, .. }) => Decision::Out(Reason::ClusterLocal { reason, why }),
            None => Decision::InScope,
        }
    }

    /// The operator's rules, in their order.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// Index of the first matching rule in [`Scope::rules`]. Without `header`, rules with content conditions do not
    /// match.
    pub fn rule_of(&self, key: &[u8], header: Option<&Header>) -> Option<usize> {
        if self.rules.is_empty() {
            return None;
        }
        let relative = self.split(key).map_or(&b""[..], |(_, relative)| relative);
        self.rules.first_match(key, relative, Parts::of(relative).as_ref(), header)
    }

    /// The rule that excludes an object by its labels or owners.
    fn excluded_by_content(&self, key: &[u8], header: &Header) -> Option<&Rule> {
        let index = self.rules.need_content().then(|| self.rule_of(key, Some(header))).flatten()?;
        Some(&self.rules[index]).filter(|rule| rule.needs_content())
    }

    /// The key ranges in which a rule can match.
    pub fn ranges_of(&self, rule: &Rule) -> Vec<KeyRange> {
        match rule.key() {
            Some(key) => vec![KeyRange::prefix(key.split('*').next().unwrap_or_default().as_bytes())],
            None => self.ranges_below(&rule.key_prefix()),
        }
    }

    /// The Kubernetes object that a key names. Returns `None` if it names none.
    pub fn object_key<'a>(&self, key: &'a [u8]) -> Option<ObjectKey<'a>> {
        ObjectKey::parse(self.split(key)?.1)
    }

    /// Splits a key into its Kubernetes prefix and the rest. Returns `None` if it has no such prefix.
    pub fn split<'a>(&self, key: &'a [u8]) -> Option<(&str, &'a [u8])> {
        let prefix = self.prefixes.iter().find(|prefix| !prefix.plain && key.starts_with(prefix.text.as_bytes()))?;
        Some((&prefix.text, &key[prefix.text.len()..]))
    }

    /// The Kubernetes or plain prefix that contains a key.
    pub fn prefix_of(&self, key: &[u8]) -> Option<&str> {
        self.prefixes.iter().find(|prefix| prefix.contains(key)).map(|prefix| &prefix.text[..])
    }

    pub fn kubernetes_prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().filter(|prefix| !prefix.plain).map(|prefix| &prefix.text[..])
    }

    /// Whether any prefix has Kubernetes objects. Only such a pair has guards.
    pub fn has_kubernetes(&self) -> bool {
        self.kubernetes_prefixes().next().is_some()
    }

    /// The range of a directory, such as `namespaces/`, below each Kubernetes prefix.
    pub fn ranges_below(&self, directory: &str) -> Vec<KeyRange> {
        let directory_range = |prefix| KeyRange::prefix(format!("{prefix}{directory}").as_bytes());
        self.kubernetes_prefixes().map(directory_range).collect()
    }

    /// Whether a rule includes this object by its exact name, without a wildcard.
    pub fn includes_by_name(&self, key: &[u8]) -> bool {
        let rule = self.rule_of(key, None).map(|index| &self.rules[index]);
        rule.is_some_and(|rule| rule.includes() && rule.is_explicit_at(MatchLevel::Object))
    }

    /// Like [`Scope::decide`], but also filters keys with a lease, even included ones, because their copies would never
    /// expire.
    pub fn decide_kv(&self, kv: &KeyValue) -> Decision<'_> {
        match self.decide(&kv.key) {
            Decision::InScope if kv.lease != 0 => Decision::Out(Reason::LeaseBound),
            decision => decision,
        }
    }

    /// Whether a key is out of scope because the profile of an add-on makes it local.
    pub fn is_local_add_on(&self, key: &[u8]) -> bool {
        matches!(self.decide(key), Decision::Out(Reason::ClusterLocal { reason: policy::ADD_ON, .. }))
    }

    pub fn profiles(&self) -> &Profiles {
        &self.profiles
    }

    pub fn has_live_volumes(&self) -> bool {
        self.live_volumes
    }

    /// Whether a key waits for the promotion, whatever its value is.
    pub fn is_deferred(&self, key: &[u8]) -> bool {
        self.split(key).is_some_and(|(prefix, relative)| {
            self.defers(relative)
                || resource_of(relative).is_some_and(|directory| self.profiles.is_waiting(directory))
                || self.waits_for_namespace(prefix, relative)
        })
    }

    /// Whether `--defer` names the resource of a key, given relative to the Kubernetes prefix.
    pub fn defers(&self, relative: &[u8]) -> bool {
        self.deferred.iter().any(|directory| relative.starts_with(directory.as_bytes()))
    }

    /// Whether `key` is in scope, ignoring its value and lease.
    pub fn in_scope(&self, key: &[u8]) -> bool {
        self.decide(key) == Decision::InScope
    }

    /// Sorted, disjoint ranges that contain all keys in scope.
    pub fn ranges(&self) -> &[KeyRange] {
        &self.ranges
    }

    /// The sorted ranges that a scan of the scope reads: all but [`Scope::bulk_out_of_scope`].
    pub fn scanned_ranges(&self) -> Vec<KeyRange> {
        self.scanned_ranges_with(|_| false)
    }

    /// Like [`Scope::scanned_ranges`], with the skipped ranges that the caller needs anyway.
    pub fn scanned_ranges_with(&self, is_needed: impl Fn(&KeyRange) -> bool) -> Vec<KeyRange> {
        let mut skipped = self.bulk_out_of_scope();
        skipped.retain(|range| !is_needed(range));
        self.ranges.iter().flat_map(|range| range.without(&skipped)).collect()
    }

    /// The ranges of Events and pods, unless a rule may include some. They are often most of the data.
    pub fn bulk_out_of_scope(&self) -> Vec<KeyRange> {
        let overriding = self.rules.iter().filter(|rule| rule.includes() && rule.is_explicit_at(MatchLevel::Resource));
        let included: Vec<KeyRange> = overriding.flat_map(|rule| self.ranges_of(rule)).collect();
        let is_out =
            |bulk: &KeyRange| !included.iter().any(|range| range.contains(&bulk.start) || bulk.contains(&range.start));
        ["events/", "pods/"].into_iter().flat_map(|directory| self.ranges_below(directory)).filter(is_out).collect()
    }

    /// One range that covers all of [`Scope::ranges`], for a watch. It may contain keys outside the prefixes.
    pub fn covering_range(&self) -> KeyRange {
        // Sorted and disjoint: the last range also ends last.
        let first = &self.ranges[0];
        let last = &self.ranges[self.ranges.len() - 1];
        KeyRange { start: first.start.clone(), end: last.end.clone() }
    }

    /// The excluded namespaces, sorted.
    pub fn excluded_namespaces(&self) -> &[String] {
        &self.excluded_namespaces
    }

    /// A hash of the normalized configuration and the policy's patterns, as 16 hex digits. It changes whenever a
    /// decision could, except for `UNHASHED_PATTERNS` and unhashed profiles. Explanations are not hashed, and only the
    /// order of the rules matters.
    pub fn fingerprint(&self) -> String {
        self.fingerprint.to_string()
    }
}

/// The operator's rules.
fn rules(config: &ScopeConfig, prefixes: &[Prefix]) -> Result<Vec<Rule>, ScopeError> {
    if config.rules.len() > RULES_MAX {
        return Err(ScopeError::TooManyRules(config.rules.len()));
    }
    let parse = |text: &String| {
        let rule = Rule::parse(text).and_then(|rule| check_key(&rule, prefixes).map(|()| rule));
        rule.map_err(|source| ScopeError::BadRule { rule: text.clone(), source })
    };
    config.rules.iter().map(parse).collect()
}

/// The default list, with the operator's additions and removals.
fn excluded_namespaces(config: &ScopeConfig) -> Result<Vec<String>, ScopeError> {
    let excluded = &config.excluded_namespaces;
    let included = &config.included_namespaces;
    if let Some(bad) = excluded.iter().chain(included).find(|name| !common_text::names::is_dns_label(name)) {
        return Err(ScopeError::BadNamespace(bad.clone()));
    }
    for name in included {
        if SYSTEM_NAMESPACES.contains(&name.as_str()) {
            return Err(ScopeError::OwnNamespace(name.clone()));
        }
        if excluded.contains(name) {
            return Err(ScopeError::Contradiction(name.clone()));
        }
    }
    let mut all = sorted(&EXCLUDED_NAMESPACES.map(String::from));
    all.retain(|name| !included.contains(name));
    Ok(sorted(all.iter().chain(excluded)))
}

/// Whether an object's name shows that it belongs to the synchronizer's installation, which is in an excluded
/// namespace. Copying it would point the standby's synchronizer at the wrong cluster.
fn is_own_installation(relative: &[u8]) -> bool {
    Parts::of(relative).is_some_and(|object| OWN_NAMES.iter().any(|own| object.name.starts_with(own.as_bytes())))
}

fn sorted<'a>(list: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut list: Vec<String> = list.into_iter().cloned().collect();
    list.sort();
    list.dedup();
    list
}

fn find<'a>(sorted: &'a [String], text: &[u8]) -> Option<&'a str> {
    // The iterators compare inline, and most names differ in their first byte. `memcmp` of musl is a slow call.
    let at = sorted.binary_search_by(|entry| entry.as_bytes().iter().cmp(text)).ok()?;
    Some(&sorted[at])
}

#[cfg(test)]
mod tests;
