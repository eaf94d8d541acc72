//! Selects the surplus keys to prune.

use std::collections::HashSet;

use bytes::Bytes;
use clap::ValueEnum;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::SurplusReason;

use super::Candidate;

/// The operator's filters. A key must match one entry of every non-empty list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Key prefixes.
    pub below: Vec<Bytes>,
    /// The namespaces to prune, including their Namespace objects.
    pub namespaces: Vec<String>,
    pub keys: Vec<Bytes>,
    pub older_than_s: Option<u64>,
    pub origin: Origin,
}

/// Where a surplus key comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Origin {
    /// Any origin.
    #[default]
    All,
    /// Created on the standby.
    Local,
    /// Synchronized earlier and since deleted on the primary, or of unknown origin.
    Leftover,
}

impl Selection {
    /// Whether a key matches all filters except the age.
    pub(super) fn matches(&self, scope: &Scope, candidate: &Candidate) -> bool {
        let Candidate { key, reason, .. } = candidate;
        let origin = match self.origin {
            Origin::All => true,
            Origin::Local => *reason == SurplusReason::Local,
            Origin::Leftover => *reason != SurplusReason::Local,
        };
        let namespace = scope.split(key).and_then(|(_, relative)| namespace_of(relative));
        origin
            && (self.below.is_empty() || self.below.iter().any(|prefix| key.starts_with(prefix)))
            && (self.namespaces.is_empty() || self.namespaces.iter().any(|wanted| namespace == Some(wanted.as_bytes())))
            && (self.keys.is_empty() || self.keys.contains(key))
    }

    /// Whether a key is old enough, or `None` if its age is unknown.
    pub(super) fn is_old(&self, candidate: &Candidate, now_s: i64) -> Option<bool> {
        match self.older_than_s {
            None => Some(true),
            Some(least) => candidate.age_s(now_s).map(|age| age >= least),
        }
    }

    /// The keys given with `--key` that are not among `candidates`.
    pub(super) fn unmatched_keys(&self, candidates: &[Candidate]) -> Vec<String> {
        let found: HashSet<&Bytes> = if self.keys.is_empty() {
            HashSet::new()
        } else {
            candidates.iter().map(|candidate| &candidate.key).collect()
        };
        self.keys.iter().filter(|key| !found.contains(key)).map(|key| printable(key)).collect()
    }
}
