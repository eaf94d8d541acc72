//! Selects the surplus keys to prune.

use std::collections::HashSet;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::SurplusReason;

use super::Candidate;
use crate::commands::prune::flags::{Origin, Selection};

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
            && (self.namespace.is_empty() || self.namespace.iter().any(|wanted| namespace == Some(wanted.as_bytes())))
            && (self.key.is_empty() || self.key.contains(key))
    }

    /// Whether a key is old enough, or `None` if its age is unknown.
    pub(super) fn is_old(&self, candidate: &Candidate, now_s: i64) -> Option<bool> {
        match self.older_than {
            None => Some(true),
            Some(least) => candidate.age_s(now_s).map(|age| age >= least.as_secs()),
        }
    }

    /// The keys given with `--key` that are not among `candidates`.
    pub(super) fn unmatched_keys(&self, candidates: &[Candidate]) -> Vec<String> {
        let found: HashSet<&Bytes> = candidates.iter().map(|candidate| &candidate.key).collect();
        self.key.iter().filter(|key| !found.contains(key)).map(|key| printable(key)).collect()
    }
}
