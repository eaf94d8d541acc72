//! Prevents a mass uninstallation after a mistake, such as a typo in a selector, or `kubectl label mcls --all`, which
//! changes one cluster at a time.
//!
//! Uninstallation from a deselected cluster is delayed until the deselections stop. If too many clusters were
//! deselected, it requires an approval.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::input::{Input, Metadata};
use super::intent::Selection;
use super::problem::Problem;
use crate::distribution::names::{APPROVE_UNINSTALL_ANNOTATION, hash};

/// How long a started uninstallation counts toward the approval threshold. Also the longest delay that further
/// deselections can cause.
const WINDOW_MS: i64 = 60_000;
/// Up to this many deselected clusters are uninstalled without an approval, if another installed one stays selected.
const MAX_UNAPPROVED: usize = 3;

/// Tracks the deselected clusters, keyed by dedicated namespace.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct UninstallBrake {
    clusters: BTreeMap<String, Entry>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
struct Entry {
    state: State,
    /// The time at which the cluster was deselected or its uninstallation started, in Unix milliseconds.
    time: i64,
    /// The Subscription's cluster count at the time of the deselection. It is stored so that clusters selected later
    /// cannot lower the deselected fraction.
    total: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
enum State {
    Delayed,
    /// Waits for an approval, even if restoring the labels of other clusters one by one brings the count below the
    /// threshold.
    Unapproved,
    Started,
}

impl UninstallBrake {
    pub fn is_started(&self, namespace: &str) -> bool {
        self.clusters.get(namespace).is_some_and(|entry| entry.state == State::Started)
    }

    /// Computes the next state from the current selection, the approval annotation and the time.
    pub fn next(&self, input: &Input, selection: &Selection, deselected: &BTreeSet<&str>) -> UninstallBrake {
        let Selection { subscription, namespaces: selected, .. } = selection;
        let mut next = self.clone();
        let now = input.now_ms;
        let counts_toward_threshold = |entry: &Entry| entry.state != State::Started || now - entry.time < WINDOW_MS;
        next.clusters.retain(|namespace, entry| {
            // The previous leader's clock may have been ahead, so replace a future time with the current time.
            entry.time = entry.time.min(now);
            let is_recent = entry.state == State::Started
                && counts_toward_threshold(entry)
                && !selected.contains(namespace.as_str());
            is_recent || deselected.contains(namespace.as_str())
        });
        if !input.settings.has_brake
            || subscription.annotations.get(APPROVE_UNINSTALL_ANNOTATION) == Some(&next.approval_token(subscription))
        {
            next.start(now, |entry| entry.state == State::Unapproved);
        }

        let newly_deselected =
            Vec::from_iter(deselected.iter().filter(|namespace| !self.clusters.contains_key(**namespace)));
        let count =
            next.clusters.values().filter(|entry| counts_toward_threshold(entry)).count() + newly_deselected.len();
        let total = count + selected.iter().filter(|namespace| input.installed.contains_key(**namespace)).count();
        let entry = Entry { state: State::Delayed, time: now, total };
        next.clusters.extend(newly_deselected.into_iter().map(|&namespace| (namespace.to_owned(), entry.clone())));

        let total = next
            .clusters
            .values()
            .filter(|entry| counts_toward_threshold(entry))
            .map(|entry| entry.total)
            .min()
            .unwrap_or(0);
        let is_most = count > MAX_UNAPPROVED && count * 2 > total;
        let is_all = count > 1 && count >= total;
        let is_mistyped = selection.placement.is_empty()
            && deselected.iter().any(|namespace| selection.has_dropped(input.installed_in(namespace)));
        let is_excessive = is_most || is_all || is_mistyped;
        if input.settings.has_brake && (is_excessive || next.entries(State::Unapproved).next().is_some()) {
            let delayed = next.clusters.values_mut().filter(|entry| entry.state == State::Delayed);
            delayed.for_each(|entry| entry.state = State::Unapproved);
        }
        let latest = next.entries(State::Delayed).map(|(_, entry)| entry.time).max().unwrap_or(now);
        next.start(now, |entry| entry.state == State::Delayed && entry.due(input, latest) <= now);
        next
    }

    /// The time at which the next delay ends.
    pub fn due(&self, input: &Input) -> Option<i64> {
        let latest = self.entries(State::Delayed).map(|(_, entry)| entry.time).max()?;
        self.entries(State::Delayed).map(|(_, entry)| entry.due(input, latest)).min()
    }

    /// The problem of each cluster that needs an approval.
    pub fn problems(&self, subscription: &Metadata) -> BTreeMap<String, Problem> {
        let count = self.entries(State::Unapproved).count();
        let token = self.approval_token(subscription);
        let problem = Problem::UninstallNeedsApproval { count, subscription: subscription.reference(), token };
        self.entries(State::Unapproved).map(|(namespace, _)| (namespace.clone(), problem.clone())).collect()
    }

    /// The annotation value that approves uninstalling from exactly the currently deselected clusters.
    fn approval_token(&self, subscription: &Metadata) -> String {
        let clusters = self.entries(State::Unapproved).map(|(namespace, entry)| (namespace, entry.time));
        hash(json!([subscription.uid, Vec::from_iter(clusters)]).to_string())
    }

    fn entries(&self, state: State) -> impl Iterator<Item = (&String, &Entry)> {
        self.clusters.iter().filter(move |(_, entry)| entry.state == state)
    }

    fn start(&mut self, now: i64, is_ready: impl Fn(&Entry) -> bool) {
        for entry in self.clusters.values_mut().filter(|entry| is_ready(entry)) {
            entry.state = State::Started;
            entry.time = now;
        }
    }
}

impl Entry {
    fn due(&self, input: &Input, latest: i64) -> i64 {
        latest.min(self.time + WINDOW_MS) + input.settings.delay_ms
    }
}
