//! Recognizes a desired state that is older than the one that a child has accepted, as after a failover of the parent that
//! lost a write.
//!
//! Before the deployer applies a new state, it writes the time to the parent's `status.acceptedAt`, and then to the child's
//! ledger. A parent with an earlier time than the ledger has never seen the last state, whatever was edited there since. A
//! user's rollback is an edit in a parent that has the time.
//!
//! A standby also records the states that it leaves to the synchronizer. The primary's ledger is not copied, so only these
//! entries protect the copied objects after a promotion.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::distribution::model::Reference;
use crate::distribution::names::label_value;

/// The digest of every request to uninstall.
pub const UNINSTALLED: &str = "uninstalled";
/// How long the ledger remembers an uninstallation.
const RETENTION_MS: i64 = 30 * 24 * 3600 * 1000;
/// The tolerated skew of a user's clock. A confirmation with a later time would turn the protection off, and is ignored.
pub(crate) const MAX_SKEW_MS: i64 = 300_000;

/// A desired state of one Description or HelmRelease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Entry {
    /// The UID of the Description or HelmRelease.
    pub uid: String,
    /// The UID of its Subscription, if it has one.
    pub subscription: Option<String>,
    /// The namespace and the name of that Subscription. Releases before 0.8.0 recorded none.
    pub subscription_name: Option<Reference>,
    /// The Unix time in milliseconds of that Subscription's last edit, by the parent's clock.
    pub edited_at: Option<i64>,
    /// The ID under which the child is registered.
    pub cluster_id: Option<String>,
    /// The hash of the state, or [`UNINSTALLED`].
    pub digest: String,
    /// The Unix time in milliseconds, or 0 if the parent has none.
    pub accepted_at: i64,
}

/// The decision about a parent's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The child has accepted the same state at this time. `is_forgotten` means that the parent's status does not show it.
    Known { accepted_at: i64, is_forgotten: bool },
    /// The state is new, and gets this time.
    New { accepted_at: i64 },
    /// The state must not be applied.
    Older,
}

/// The entries of all parents of a child, by [`key`].
#[derive(Clone, Debug, Default)]
pub struct Ledger(pub BTreeMap<String, Entry>);

/// The key of a Description or HelmRelease in the ledger. It is valid in a ConfigMap.
pub fn key(namespace: &str, kind: &str, name: &str) -> String {
    format!("{namespace}.{kind}.{}", label_value(name))
}

/// Compares the parent's state with the child's entry. `confirmed` is the Unix time in seconds that a user has confirmed.
pub fn decide(wanted: &Entry, applied: Option<&Entry>, confirmed: Option<i64>, now_ms: i64) -> Verdict {
    let latest = wanted.accepted_at.max(applied.map_or(0, |applied| applied.accepted_at));
    let new = Verdict::New { accepted_at: now_ms.max(latest.saturating_add(1)) };
    let Some(applied) = applied else { return new };
    let is_fresh = wanted.uid != applied.uid && wanted.accepted_at == 0;
    let is_same_subscription = wanted.subscription.is_some() && wanted.subscription == applied.subscription;
    if is_fresh && (!is_same_subscription || applied.digest == UNINSTALLED) && !is_leftover_copy(wanted, applied) {
        return new;
    }
    let is_behind = wanted.accepted_at < applied.accepted_at;
    if wanted.digest == applied.digest {
        return Verdict::Known { accepted_at: latest, is_forgotten: is_behind };
    }
    let is_confirmed = confirmed.is_some_and(|second| {
        (applied.accepted_at / 1000..=now_ms.max(latest).saturating_add(MAX_SKEW_MS) / 1000).contains(&second)
    });
    if is_behind && !is_confirmed { Verdict::Older } else { new }
}

/// Whether another Subscription of the same name was uninstalled after this one's last edit. In a namespace that is not
/// synchronized, each cluster of a parent has its own copy, and a deletion reaches only one.
fn is_leftover_copy(wanted: &Entry, applied: &Entry) -> bool {
    applied.digest == UNINSTALLED
        && wanted.subscription != applied.subscription
        && wanted.subscription_name == applied.subscription_name
        && wanted.edited_at.is_some_and(|edited_at| edited_at < applied.accepted_at - MAX_SKEW_MS)
}

impl Ledger {
    /// Whether this cluster is also a child under another ID, with this dedicated namespace. Otherwise, the ownership marks
    /// of that namespace were copied from the other cluster of a pair, or come from an earlier registration.
    pub fn is_of_other_child(&self, namespace: &str, own_cluster_id: Option<&str>) -> bool {
        self.0.iter().any(|(key, entry)| {
            key.split_once('.').is_some_and(|(first, _)| first == namespace)
                && entry.cluster_id.as_deref() != own_cluster_id
        })
    }

    /// The keys of the uninstallations that need not be remembered any longer.
    pub fn expired(&self, now_ms: i64) -> impl Iterator<Item = &String> {
        let is_expired = move |entry: &Entry| entry.digest == UNINSTALLED && entry.accepted_at < now_ms - RETENTION_MS;
        self.0.iter().filter(move |(_, entry)| is_expired(entry)).map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(uid: &str, subscription: &str, digest: &str, accepted_at: i64) -> Entry {
        let subscription = Some(subscription.to_owned());
        Entry { uid: uid.into(), subscription, digest: digest.into(), accepted_at, ..Entry::default() }
    }

    #[test]
    fn only_a_confirmation_after_the_lost_write_accepts_the_older_state() {
        let applied = entry("a", "s", "v2", 2_000_500);
        let is_refused =
            |wanted: &Entry, confirmed| decide(wanted, Some(&applied), confirmed, 3_000_000) == Verdict::Older;
        for wanted in [entry("a", "s", "v1", 1_000_000), entry("a", "s", UNINSTALLED, 0), entry("b", "s", "v1", 0)] {
            let refusals =
                [None, Some(1999), Some(2000), Some(3000), Some(3_000_000)].map(|it| is_refused(&wanted, it));
            assert_eq!(refusals, [true, true, false, false, true], "{wanted:?}");
        }
    }

    #[test]
    fn recreated_and_restored_subscriptions_are_new() {
        let decide = |wanted, applied| decide(&wanted, Some(&applied), None, 9);
        assert_eq!(decide(entry("b", "t", "v1", 0), entry("a", "s", "v2", 5)), Verdict::New { accepted_at: 9 });
        assert_eq!(decide(entry("b", "s", "v1", 0), entry("a", "s", UNINSTALLED, 5)), Verdict::New { accepted_at: 9 });
        assert_eq!(decide(entry("a", "s", "v1", 1), entry("a", "s", UNINSTALLED, 5)), Verdict::Older);
    }

    #[test]
    fn copy_of_a_deleted_subscription_installs_only_after_an_edit_or_a_confirmation() {
        let named = |name: &str, edited_at, entry| {
            let subscription_name = Some(Reference { namespace: "default".into(), name: name.into() });
            Entry { subscription_name, edited_at: Some(edited_at), ..entry }
        };
        let applied = named("app", 1000, entry("a", "s", UNINSTALLED, 2_000_000));
        let is_refused = |wanted, confirmed| decide(&wanted, Some(&applied), confirmed, 3_000_000) == Verdict::Older;
        let copy = || entry("b", "t", "v1", 0);
        assert!(is_refused(named("app", 1000, copy()), None));
        assert!(!is_refused(named("app", 1000, copy()), Some(3000)));
        assert!(!is_refused(named("app", 1_999_000, copy()), None), "the parent's clock may be behind");
        assert!(!is_refused(named("other", 1000, copy()), None));
        assert!(!is_refused(named("app", 1000, entry("b", "t", UNINSTALLED, 0)), None));
        assert!(!is_refused(named("app", 1000, entry("b", "s", "v1", 0)), None), "a cluster was selected again");
    }

    #[derive(Clone, Debug)]
    enum Step {
        Edit(u8),
        /// The deployer runs with this clock, and may be killed between its two writes.
        Deploy {
            now_ms: i64,
            is_killed: bool,
        },
        /// The parent returns to an earlier copy.
        Restore(prop::sample::Index),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..4u8).prop_map(Step::Edit),
            (1..1000i64, prop::bool::weighted(0.2)).prop_map(|(now_ms, is_killed)| Step::Deploy { now_ms, is_killed }),
            any::<prop::sample::Index>().prop_map(Step::Restore),
        ]
    }

    proptest! {
        /// Each parent counts the changes of the child that it has seen. Clocks may go backwards.
        #[test]
        fn child_changes_exactly_for_a_parent_that_has_seen_its_last_change(steps in prop::collection::vec(step(), 0..40)) {
            let mut parent = (entry("a", "s", "0", 0), 0);
            let mut copies = vec![parent.clone()];
            let mut child: Option<Entry> = None;
            let mut changes = 0;
            // A killed deployer leaves a time in the parent that the child has never seen.
            let mut has_unseen_time = false;
            for step in steps {
                match step {
                    Step::Edit(version) => parent.0.digest = version.to_string(),
                    Step::Restore(index) => parent = index.get(&copies).clone(),
                    Step::Deploy { now_ms, is_killed } => match decide(&parent.0, child.as_ref(), None, now_ms) {
                        Verdict::Older => prop_assert!(parent.1 < changes),
                        Verdict::Known { accepted_at, .. } => {
                            parent.0.accepted_at = accepted_at;
                            parent.1 = changes;
                        }
                        Verdict::New { accepted_at } => {
                            prop_assert!(parent.1 == changes || has_unseen_time);
                            parent.0.accepted_at = accepted_at;
                            has_unseen_time |= is_killed;
                            if !is_killed {
                                changes += 1;
                                parent.1 = changes;
                                child = Some(parent.0.clone());
                            }
                        }
                    },
                }
                copies.push(parent.clone());
            }
        }
    }
}
