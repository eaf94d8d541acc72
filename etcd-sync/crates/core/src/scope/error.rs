//! Errors in the configuration of the scope.

use thiserror::Error;

use crate::scope::config::EXCLUDED_NAMESPACES;
use crate::scope::lease_pattern::PATTERNS_MAX;
use crate::scope::pods::RUN_NAMESPACES_MAX;
use crate::scope::policy::PatternError;
use crate::scope::rules::{RULES_MAX, RuleError};

/// Why a [`ScopeConfig`] cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ScopeError {
    #[error("no prefix is set, so nothing would be synchronized")]
    NoPrefix,
    #[error("a prefix is empty: set a prefix, or use --all-keys for the whole key space")]
    EmptyPrefix,
    #[error("the prefixes {first:?} and {second:?} overlap: keep one of them")]
    OverlappingPrefixes {
        /// The prefix that contains `second`.
        first: String,
        second: String,
    },
    #[error("the prefix {prefix:?} includes {key:?}, which must never be copied ({why}): use a longer prefix")]
    ForbiddenPrefix {
        prefix: String,
        /// The reserved key or prefix.
        key: &'static str,
        why: &'static str,
    },
    #[error("{0:?} is not a namespace: expected at most 63 lower-case letters, digits and dashes (no patterns)")]
    BadNamespace(String),
    #[error("{name} is not excluded by default, so there is nothing to include. The excluded namespaces are: \
             {}", EXCLUDED_NAMESPACES.join(", "))]
    NotExcluded { name: String },
    #[error(
        "{0} is always excluded, because the primary's accounts, tokens and controllers would replace the standby's \
         own. Include single objects by name, as in: --rule 'include secrets namespace={0} name=NAME'"
    )]
    OwnNamespace(String),
    #[error("{rule:?}: {source}")]
    BadRule { rule: String, source: RuleError },
    #[error("there are {0} rules, and the limit is {RULES_MAX}: combine them with patterns, like name=team-*")]
    TooManyRules(usize),
    /// A malformed pattern in a profile.
    #[error("the pattern {pattern:?}: {source}")]
    BadPattern { pattern: String, source: PatternError },
    #[error("{0:?} is not a resource: name it as kubectl does, like cronjobs.batch or machines.cluster.x-k8s.io")]
    BadResource(String),
    #[error("the namespace {0} is both included and excluded: keep one of them")]
    Contradiction(String),
    #[error(
        "{0:?} does not name a Lease: write NAMESPACE/LEASE as `kubectl get leases -A` shows them, like \
         flux-system/kustomize-controller-leader-election. `*` matches any characters"
    )]
    BadController(String),
    #[error(
        "{0:?} does not name a service account: write NAMESPACE/NAME, like kube-system/cilium. `*` matches \
         any characters"
    )]
    BadReader(String),
    #[error("there are {0} patterns, and the limit is {PATTERNS_MAX}: combine them, like cert-manager/*")]
    TooManyReaders(usize),
    #[error("there are {0} patterns, and the limit is {PATTERNS_MAX}: combine them, like flux-system/*")]
    TooManyControllers(usize),
    #[error("{0} cannot be held, because the standby does not work without it: remove it from the list")]
    EssentialController(String),
    #[error(
        "{1:?} does not name a namespace: use at most 63 lower-case letters, digits and dashes. `*` matches any \
         characters"
    )]
    /// Both of these have the name of the flag first.
    BadNamespacePattern(&'static str, String),
    #[error("there are {1} namespaces, and the limit is {RUN_NAMESPACES_MAX}: combine them, like monitoring-*")]
    TooManyNamespacePatterns(&'static str, usize),
}
