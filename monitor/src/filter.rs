//! `/api/differences`: the known differences that match a filter. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use common_text::UnixMs;
use etcd_sync_model::compare::check::{CappedList, CheckReport, Finding, FindingDetails, Presentation, Replication};
use serde::Serialize;

/// Maximum number of namespaces, and of resources, to offer as filters.
const NAMES_MAX: usize = 500;

/// The namespace filter that selects cluster-scoped objects.
const NO_NAMESPACE: &str = "-";

/// The filter and pagination of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
}

/// The response of `/api/differences`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Filtered<'a> {
    pub check_id: Option<u64>,
    pub deep_check_id: Option<u64>,
    /// The number of matching differences.
    total: usize,
    /// The number of differences that may match too. Their keys are not known, so they cannot be listed or searched.
    unlisted: u64,
    /// The number of differences of each type, ignoring the filter.
    counts: BTreeMap<&'static str, u64>,
    namespaces: BTreeSet<&'a str>,
    resources: BTreeSet<String>,
    /// The namespaces or the resources have reached their limit.
    has_more_names: bool,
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

/// Applies `filter` to the known differences, and returns as many rows as the presentation allows.
pub fn apply<'a>(
    filter: &Filter,
    known: Option<&'a CheckReport>,
    presentation: Presentation<'_>,
    replication: Replication,
    since_ms: impl Fn(&Finding) -> Option<UnixMs>,
) -> Filtered<'a> {
    const NONE: &CappedList = &CappedList { first: Vec::new(), count: 0 };
    let lists = known.map_or([NONE; 4], |known| [&known.missed, &known.surplus, &known.mismatched, &known.status]);
    let mut response = Filtered::default();
    for (name, kept) in ["missed", "surplus", "mismatched", "status"].into_iter().zip(lists) {
        response.counts.insert(name, kept.count);
        if filter.difference.is_empty() || filter.difference == name {
            response.unlisted += kept.count - kept.first.len() as u64;
        }
        for finding in &kept.first {
            let described = finding.describe(presentation, replication);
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
            if response.total >= filter.offset && response.differences.len() < presentation.limit {
                response.differences.push(Row { described, first_seen_ms });
            }
            response.total += 1;
        }
    }
    response.has_more_names = response.namespaces.len().max(response.resources.len()) == NAMES_MAX;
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

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::{Scope, ScopeConfig};
    use etcd_sync_model::compare::check::Difference;
    use etcd_sync_model::situation::Installation;

    use super::*;
    use crate::history::tests::report;

    #[test]
    fn response_counts_the_differences_that_the_filter_cannot_search() {
        let mut report = CheckReport::clone(&report(false, &[("/odd/日本語", Difference::Missed)]));
        report.missed.count = 1_500;
        let scope = &Scope::new(&ScopeConfig::default()).unwrap();
        let presentation = Presentation { scope, installation: &Installation::default(), limit: 9 };
        let found = |difference: &str, text: &str| {
            let filter = Filter { difference: difference.into(), text: text.into(), ..Filter::default() };
            let found = apply(&filter, Some(&report), presentation, Replication::Running, |_| None);
            (found.total, found.unlisted)
        };
        assert_eq!(
            [found("", "日本"), found("missed", "other"), found("surplus", "")],
            [(1, 1_499), (0, 1_499), (0, 0)]
        );
    }
}
