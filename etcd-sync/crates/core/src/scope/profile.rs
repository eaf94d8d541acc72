//! One entry of the table of resource profiles, as it is written in `profiles.yaml` or in the operator's file.

use std::sync::LazyLock;

use common_text::yaml::{self, YamlError};
use serde::{Deserialize, Serialize};

use crate::scope::directory::directory_of;
use crate::scope::lease_pattern::is_pattern;
use crate::scope::own_fields::KindName;
use crate::scope::policy::{PatternError, Policy};

/// Maximum total number of resources, keys, kinds, controllers and namespaces in one file.
const NAMES_MAX: usize = 2_000;

/// Maximum length of a DNS label, and so of a namespace's name.
const NAMESPACE_LENGTH_MAX: usize = 63;

/// Class of a resource: how its objects behave on a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Class {
    /// The objects belong to one cluster, and are not synchronized.
    Local,
    /// The objects wait for the promotion.
    Wait,
    /// The controllers of the objects change resources outside the cluster. The objects wait.
    ActsOutside,
    /// The objects are live, and have no effect outside the cluster.
    #[serde(alias = "passive")]
    Inert,
}

/// Describes how a set of resources behaves on a standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Profile {
    /// Resource names as in kubectl. `*.example.com` matches every resource of that group and its subgroups.
    pub resources: Vec<String>,
    /// Key patterns relative to the Kubernetes prefix, for single local objects.
    pub keys: Vec<String>,
    pub class: Option<Class>,
    /// The name of a group of built-in local entries, for reports.
    pub label: Option<String>,
    /// The scope's fingerprint omits this built-in local entry, so that adding it starts no resync of existing pairs.
    #[serde(skip_serializing)]
    pub unhashed: bool,
    /// All objects of the resources are routinely deleted within a minute, so the brake does not stop that.
    pub turnover: bool,
    /// Each cluster creates and removes such objects for itself. The brake never counts them, and a comparison explains
    /// the standby's own.
    pub expected_surplus: bool,
    /// The objects are credentials or bindings. Deleting one revokes access, so restoring it needs its own confirmation.
    pub grants_access: bool,
    /// With `class: wait`: the objects represent no real resource, so the standby's own object is removed if
    /// it has the name of a waiting one.
    pub removable: bool,
    /// With `class: acts-outside`: the reason why the objects are live even on a passive standby.
    pub stays_live: Option<String>,
    /// The Leases of controllers that a standby needs and therefore does not hold, as `NAMESPACE/LEASE` with wildcards.
    pub controllers: Vec<String>,
    /// The namespaces whose pods run on a passive standby, as names or patterns with `*`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub run_namespaces: Vec<String>,
    /// With `run_namespaces`: their pods are not ended when a cluster becomes a standby.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_pods: bool,
    /// A ConfigMap or Endpoints object with all of these annotations is a leader election lock, and is local.
    pub lock_annotations: Vec<String>,
    /// The kinds to which `own_fields` and `own_protobuf_fields` apply, as `Kind` or `Kind.group`.
    pub kinds: Vec<String>,
    /// JSON pointers to fields that each cluster writes for itself. `*` is every element of a list or map.
    pub own_fields: Vec<String>,
    /// Like `own_fields`, as paths of protobuf field numbers.
    pub own_protobuf_fields: Vec<Vec<u32>>,
    /// The reason, in one sentence.
    pub why: String,
    /// URL of the documentation or code that supports the entry.
    pub source: String,
}

/// An invalid list of profiles.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProfileError {
    #[error(transparent)]
    Yaml(#[from] YamlError),
    #[error(
        "it names {0} resources, keys and kinds, and the limit is {NAMES_MAX}: name whole groups, like *.example.com"
    )]
    TooManyNames(usize),
    /// Entries are numbered from 1.
    #[error("entry {number}: {problem}")]
    Entry { number: usize, problem: EntryError },
}

/// A mistake in one profile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    #[error("{0:?} is not a resource: name it as kubectl does, like widgets.example.com")]
    BadResource(String),
    #[error("{pattern:?}: {problem}")]
    BadPattern { pattern: String, problem: PatternError },
    #[error("{0:?} is not a JSON pointer: write it like /spec/caBundle")]
    BadPointer(String),
    #[error("{0:?} is not a kind: write it like Service, Deployment.apps or Widget.example.com")]
    BadKind(String),
    #[error(
        "{0:?} would have no effect, because it is no known field of these kinds. Write `/` in a name as `~1`, and a \
         custom kind with its group. For a protobuf field that etcd-sync does not know, use `own-protobuf-fields`"
    )]
    UnknownField(String),
    #[error("a path in `own-protobuf-fields` is empty or contains 0: write it like [2, 1]")]
    BadFieldNumbers,
    #[error(
        "it matches nothing: set `resources`, `keys`, `kinds`, `controllers`, `run-namespaces` or `lock-annotations`"
    )]
    MatchesNothing,
    #[error("`lock-annotations` applies to all ConfigMaps and Endpoints: give it an entry of its own, without `class`")]
    LockAnnotationsNotAlone,
    #[error("`removable` needs `class: wait` or `class: acts-outside`")]
    RemovableWithoutWait,
    #[error("`stays-live` needs `class: acts-outside`")]
    LiveWithoutActing,
    #[error("{0:?} does not name a Lease: write it like NAMESPACE/LEASE")]
    BadController(String),
    #[error("{0:?} does not name a namespace: use at most 63 lowercase letters, digits, `-` and `*`, like storage-*")]
    BadNamespace(String),
    #[error("{0:?} would let every namespace run: name each one, or use --run-namespace '*'")]
    EveryNamespace(String),
    #[error("`keeps-pods` needs `run-namespaces`")]
    KeepsPodsWithoutNamespaces,
    #[error("use `kinds` together with `own-fields` or `own-protobuf-fields`")]
    UnpairedKinds,
    #[error("use `resources` together with `class`, `turnover`, `expected-surplus` or `grants-access`")]
    UnpairedResources,
    #[error("`keys` needs `class: local`: name `resources` instead")]
    KeysNotLocal,
    #[error("`class: wait` does not allow `*`: name each resource")]
    WaitWithWildcard,
}

/// The entries that ship with the program.
pub static BUILT_IN: LazyLock<Vec<Profile>> =
    LazyLock::new(|| parse(include_str!("profiles.yaml")).expect("the embedded profiles are read by a test"));

/// Parses and validates a YAML list of entries.
pub fn parse(text: &str) -> Result<Vec<Profile>, ProfileError> {
    let profiles: Option<Vec<Profile>> = yaml::parse(text)?;
    let profiles = profiles.unwrap_or_default();
    let names: usize = profiles.iter().map(Profile::name_count).sum();
    if names > NAMES_MAX {
        return Err(ProfileError::TooManyNames(names));
    }
    for (index, profile) in profiles.iter().enumerate() {
        profile.validate().map_err(|problem| ProfileError::Entry { number: index + 1, problem })?;
    }
    Ok(profiles)
}

/// Whether `pattern` is the name of a namespace, in which `*` may stand for any text. A lone `*` is such a pattern.
///
/// `*` is the only character of a valid pattern that needs escaping in a regular expression or a CEL string.
pub fn is_namespace_pattern(pattern: &str) -> bool {
    (1..=NAMESPACE_LENGTH_MAX).contains(&pattern.len())
        && pattern.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'*'))
        && !pattern.starts_with('-')
        && !pattern.ends_with('-')
}

impl Profile {
    /// The number of names that count towards [`NAMES_MAX`].
    fn name_count(&self) -> usize {
        [&self.resources, &self.keys, &self.kinds, &self.controllers, &self.run_namespaces].map(Vec::len).iter().sum()
    }

    /// The patterns of all keys that the entry names.
    pub(crate) fn patterns(&self) -> Vec<String> {
        let of_resource = |name: &String| match name.strip_prefix("*.") {
            Some(group) => vec![format!("{group}/**"), format!("{name}/**")],
            None => directory_of(name).map(|directory| directory + "**").into_iter().collect(),
        };
        self.keys.iter().cloned().chain(self.resources.iter().flat_map(of_resource)).collect()
    }

    fn validate(&self) -> Result<(), EntryError> {
        let is_resource = |name: &str| match name.strip_prefix("*.") {
            Some(group) => group.contains('.') && directory_of(group).is_some(),
            None => directory_of(name).is_some(),
        };
        if let Some(name) = self.resources.iter().find(|name| !is_resource(name)) {
            return Err(EntryError::BadResource(name.clone()));
        }
        for pattern in &self.keys {
            Policy::validate(pattern)
                .map_err(|problem| EntryError::BadPattern { pattern: pattern.clone(), problem })?;
        }
        if let Some(pointer) = self.own_fields.iter().find(|pointer| !pointer.starts_with('/')) {
            return Err(EntryError::BadPointer(pointer.clone()));
        }
        if let Some(kind) = self.kinds.iter().find(|kind| !KindName::new(kind).is_possible()) {
            return Err(EntryError::BadKind(kind.clone()));
        }
        let has_effect = |pointer: &str| self.kinds.iter().any(|kind| KindName::new(kind).can_omit(pointer));
        if let Some(pointer) = self.own_fields.iter().find(|pointer| !self.kinds.is_empty() && !has_effect(pointer)) {
            return Err(EntryError::UnknownField(pointer.clone()));
        }
        if self.own_protobuf_fields.iter().any(|path| path.is_empty() || path.contains(&0)) {
            return Err(EntryError::BadFieldNumbers);
        }
        if let Some(pattern) = self.controllers.iter().find(|pattern| !is_pattern(pattern)) {
            return Err(EntryError::BadController(pattern.clone()));
        }
        if let Some(pattern) = self.run_namespaces.iter().find(|pattern| !is_namespace_pattern(pattern)) {
            return Err(EntryError::BadNamespace(pattern.clone()));
        }
        if let Some(pattern) = self.run_namespaces.iter().find(|pattern| pattern.bytes().all(|byte| byte == b'*')) {
            return Err(EntryError::EveryNamespace(pattern.clone()));
        }
        let has_fields = !self.own_fields.is_empty() || !self.own_protobuf_fields.is_empty();
        let names_keys = !self.resources.is_empty() || !self.keys.is_empty();
        let has_group = self.resources.iter().any(|name| name.starts_with('*'));
        let mistakes = [
            (self.keeps_pods && self.run_namespaces.is_empty(), EntryError::KeepsPodsWithoutNamespaces),
            (self.name_count() == 0 && self.lock_annotations.is_empty(), EntryError::MatchesNothing),
            (
                !self.lock_annotations.is_empty() && (names_keys || !self.kinds.is_empty() || self.class.is_some()),
                EntryError::LockAnnotationsNotAlone,
            ),
            (
                self.removable && !matches!(self.class, Some(Class::Wait | Class::ActsOutside)),
                EntryError::RemovableWithoutWait,
            ),
            (self.stays_live.is_some() && self.class != Some(Class::ActsOutside), EntryError::LiveWithoutActing),
            (has_fields == self.kinds.is_empty(), EntryError::UnpairedKinds),
            (
                names_keys != (self.class.is_some() || self.turnover || self.expected_surplus || self.grants_access),
                EntryError::UnpairedResources,
            ),
            (!self.keys.is_empty() && self.class != Some(Class::Local), EntryError::KeysNotLocal),
            (has_group && self.class == Some(Class::Wait), EntryError::WaitWithWildcard),
        ];
        mistakes.into_iter().find(|(is_made, _)| *is_made).map_or(Ok(()), |(_, problem)| Err(problem))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_built_in_entry_has_a_reason_and_a_source() {
        for profile in BUILT_IN.iter() {
            assert!(profile.why.ends_with('.') && profile.source.starts_with("https://"), "{profile:?}");
        }
    }

    #[test]
    fn namespace_pattern_is_a_dns_label_with_wildcards() {
        for pattern in ["a", "kube-system", "3scale", "*", "team-*", "*-system", "a*b*", &"a".repeat(63)] {
            assert!(is_namespace_pattern(pattern), "{pattern:?}");
        }
        for pattern in ["", "-a", "a-", "A", "a.b", "a/b", "a|b", "a'", "a\\", "a b", "a\n", "ä", &"a".repeat(64)] {
            assert!(!is_namespace_pattern(pattern), "{pattern:?}");
        }
    }

    #[test]
    fn inert_class_also_has_the_name_passive() {
        for name in ["inert", "passive"] {
            let profiles = parse(&format!("- {{resources: [widgets.example.com], class: {name}}}")).unwrap();
            assert_eq!(profiles[0].class, Some(Class::Inert), "{name}");
        }
    }

    #[test]
    fn validation_error_names_the_entry_and_the_fix() {
        for (entry, expected) in [
            ("{resources: [Widget], class: local}", "as kubectl does"),
            ("{resources: [widgets.example.com]}", "`expected-surplus` or `grants-access`"),
            ("{class: local}", "matches nothing"),
            ("{keys: ['**'], class: local}", "every key"),
            ("{keys: [a/b], class: wait}", "needs `class: local`"),
            ("{resources: ['*.example.com'], class: wait}", "name each resource"),
            ("{resources: [a], class: local, removable: true}", "needs `class: wait`"),
            ("{resources: [secrets], class: local, lock-annotations: [a]}", "an entry of its own"),
            ("{resources: [a], class: wait, stays-live: b}", "needs `class: acts-outside`"),
            ("{controllers: [operator]}", "NAMESPACE/LEASE"),
            ("{run-namespaces: [a.b]}", "does not name a namespace"),
            ("{run-namespaces: [a, '*']}", "every namespace"),
            ("{run-namespaces: ['**']}", "every namespace"),
            ("{controllers: [a/b], keeps-pods: true}", "needs `run-namespaces`"),
            ("{kinds: [Widget]}", "together with `own-fields`"),
            ("{kinds: [Widget], own-fields: [spec.ca]}", "JSON pointer"),
            ("{kinds: [services], own-fields: [/spec]}", "not a kind"),
            ("{kinds: [Service.v1], own-fields: [/spec]}", "not a kind"),
            ("{kinds: [Service], own-fields: [/spec/clusterIp]}", "no effect"),
            ("{kinds: [Service], own-protobuf-fields: [[]]}", "is empty"),
            ("{controllers: [a/b], own-fields: [/spec]}", "together with `own-fields`"),
        ] {
            let problem = parse(&format!("- {{resources: [a], turnover: true}}\n- {entry}")).unwrap_err().to_string();
            assert!(problem.starts_with("entry 2: ") && problem.contains(expected), "{problem}");
        }
        assert!(parse("- {resource: [a]}").unwrap_err().to_string().contains("resources"));
        assert_eq!(parse("# nothing yet\n"), Ok(vec![]));
    }
}
