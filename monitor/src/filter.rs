//! `/api/differences`: the known differences that match a filter. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use common_text::UnixMs;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::{Finding, FindingDetails};
use serde::Serialize;

use crate::history::CurrentDifferences;

/// Maximum number of namespaces, and of resources, to offer as filters.
const NAMES_MAX: usize = 500;

/// The namespace filter that selects cluster-scoped objects.
const NO_NAMESPACE: &str = "-";

/// The filter and pagination of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// `missed`, `surplus`, `mismatched`, `status`; empty: any.
    pub difference: String,
    /// An empty string matches all; `-` matches cluster-scoped objects.
    pub namespace: String,
    /// An empty string matches all.
    pub resource: String,
    /// The exact reason text; empty: any.
    pub reason: String,
    /// A substring of the key.
    pub text: String,
    /// First seen at this time or before.
    pub seen_until_ms: Option<UnixMs>,
    /// First seen after this time.
    pub seen_after_ms: Option<UnixMs>,
    /// Rows to skip.
    pub offset: usize,
    /// Maximum number of rows to return.
    pub limit: usize,
}

/// The response of `/api/differences`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Filtered<'a> {
    check_id: Option<u64>,
    deep_check_id: Option<u64>,
    /// The number of matching differences.
    total: usize,
    /// The number of differences of each type, ignoring the filter.
    counts: BTreeMap<&'static str, u64>,
    namespaces: BTreeSet<&'a str>,
    resources: BTreeSet<String>,
    reasons: BTreeSet<&'static str>,
    differences: Vec<Row<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    #[serde(flatten)]
    described: FindingDetails<'a>,
    first_seen_ms: Option<UnixMs>,
}

/// Applies `filter`; `ids` are the results that the known differences come from.
pub fn apply<'a>(
    filter: &Filter,
    known: &'a CurrentDifferences,
    ids: (Option<u64>, Option<u64>),
    scope: &Scope,
    since_ms: impl Fn(&Finding) -> Option<UnixMs>,
) -> Filtered<'a> {
    let mut response = Filtered {
        check_id: ids.0,
        deep_check_id: ids.1,
        counts: BTreeMap::from([("missed", 0), ("surplus", 0), ("mismatched", 0), ("status", 0)]),
        ..Filtered::default()
    };
    for (name, kept, replication) in known.lists() {
        response.counts.insert(name, kept.count);
        for finding in &kept.first {
            let described = finding.describe(scope, replication);
            if response.namespaces.len() < NAMES_MAX {
                response.namespaces.insert(described.namespace.unwrap_or(NO_NAMESPACE));
            }
            if let Some(resource) = described.resource.as_ref().filter(|_| response.resources.len() < NAMES_MAX)
                && !response.resources.contains(resource)
            {
                response.resources.insert(resource.clone());
            }
            response.reasons.insert(described.reason);
            let first_seen_ms = since_ms(finding);
            if !filter.matches(&described, first_seen_ms) {
                continue;
            }
            if response.total >= filter.offset && response.differences.len() < filter.limit {
                response.differences.push(Row { described, first_seen_ms });
            }
            response.total += 1;
        }
    }
    response
}

impl Filter {
    fn matches(&self, described: &FindingDetails<'_>, seen_ms: Option<UnixMs>) -> bool {
        let one = |wanted: &str, found: &str| wanted.is_empty() || found == wanted;
        one(&self.difference, described.difference)
            && one(&self.namespace, described.namespace.unwrap_or(NO_NAMESPACE))
            && one(&self.resource, described.resource.as_deref().unwrap_or_default())
            && one(&self.reason, described.reason)
            && described.key.contains(&self.text)
            && self.seen_until_ms.is_none_or(|until| seen_ms.is_some_and(|seen| seen <= until))
            && self.seen_after_ms.is_none_or(|after| seen_ms.is_some_and(|seen| seen > after))
    }
}
