//! Checks that a failover's loss report covers every difference between the clusters, or states that the loss is
//! unknown.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, printable};
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::damage::{ChangeTracker, Damaged, TrackerBaseline};
use etcd_sync_model::findings::comparison::Comparison;
use etcd_sync_model::journal::account::{Account, Cause, LinkState};
use etcd_sync_model::journal::{Loss, loss_report};

use crate::world::World;

/// The number of steps between two checks.
pub const CHECK_INTERVAL: u64 = 20;

/// The outcomes that the seeds together must reach.
pub const OUTCOMES: &[&str] =
    &["no loss", "lost write stated", "lost key named", "loss unknown", "loss during the brake"];

impl World {
    /// Builds the loss report for a failover at this moment from the standby alone, and verifies it against both
    /// clusters.
    pub fn assert_loss_is_stated(&mut self) {
        let Some(checkpoint) = self.checkpoint() else { return };
        // Simulate the monitor's comparison only once after each copy. More comparisons could hide a difference that
        // the standby's own records fail to report.
        let is_comparable = checkpoint.phase == Phase::Streaming && checkpoint.offset == 0;
        if self.last_comparison.is_none() && is_comparable {
            self.last_comparison = Some(self.compare(&checkpoint));
        }
        let mut account = self.build_loss_report(&checkpoint);
        let reports_no_loss =
            |account: &Account| loss_report::statement(account).is_some_and(|text| text.contains("None are known"));
        if self.standby.get(&self.daemons[0].keys.approval_request).is_some() {
            self.counts.hit("loss during the brake");
            assert!(!reports_no_loss(&account), "the brake is on: {account:?}");
        }
        account.add_primary_revision(PrimaryRevision(self.primary.revision), self.now.unix_ms);
        let has_gap = [Cause::HistoryGap, Cause::NotCompared].iter().any(|cause| account.entry(cause).is_some());
        if checkpoint.phase != Phase::Streaming || has_gap {
            self.counts.hit("loss unknown");
            assert!(!account.is_complete() && !reports_no_loss(&account), "{account:?}");
            return;
        }
        let behind = account.position.as_ref().and_then(Loss::revisions_behind).expect("the primary was seen");
        let stated_from = self.primary.revision - behind as Revision;
        let reported_keys: BTreeSet<&String> = account.entries.iter().flat_map(|entry| &entry.names).collect();
        let differences = self.differences();
        for key in &differences {
            if self.primary.changes(key).next_back().is_some_and(|revision| revision > stated_from) {
                self.counts.hit("lost write stated");
            } else {
                assert!(
                    reported_keys.contains(&printable(key)),
                    "{key:?} differs, but is not in the account: {account:?}"
                );
                self.counts.hit("lost key named");
            }
        }
        if reports_no_loss(&account) {
            self.counts.hit("no loss");
            assert!(differences.is_empty(), "{differences:?} differ: {account:?}");
        }
    }

    /// The monitor's comparison of keys, at the checkpoint's revision.
    fn compare(&self, checkpoint: &Checkpoint) -> Comparison {
        let is_absent = |key: &Bytes| {
            self.standby.get(key).is_none() && self.standby.get(&self.daemons[0].keys.waiting_entry(key)).is_none()
        };
        let primary = self.in_scope(&self.primary, checkpoint.revision.get()).into_keys();
        let missed_keys: Vec<String> = primary.filter(is_absent).map(|key| printable(&key)).collect();
        Comparison { missed: missed_keys.len() as u64, missed_keys, ..Comparison::default() }
    }

    /// Builds the loss report from the same sources as a real failover.
    fn build_loss_report(&self, checkpoint: &Checkpoint) -> Account {
        let keys = &self.daemons[0].keys;
        let approval_request = self
            .standby
            .get(&keys.approval_request)
            .map(|kv| ApprovalRequest::decode(&kv.value).expect("it is readable"));
        let mut state = LinkState { approval_request, ..LinkState::default() };
        for entry in self.standby.range(&KeyRange::prefix(&keys.root), Revision::MAX) {
            state.ledgers.add(keys, entry);
        }
        // The scan of the standby's history, as far as it is not compacted.
        let damaged = state.ledgers.damaged.keys().cloned().collect();
        let mut tracker = ChangeTracker::new(
            &self.scope,
            keys,
            TrackerBaseline {
                ledger_revision: checkpoint.seen,
                classified_until: checkpoint.seen,
                last_commit: StandbyRevision::ZERO,
                damaged,
                position: checkpoint.revision,
            },
        );
        self.standby
            .history()
            .filter(|event| event.revision() > self.standby.compacted)
            .for_each(|event| tracker.on_event(event));
        tracker.finish_revision();
        let classify = |(key, StandbyRevision(revision)): (Bytes, StandbyRevision)| {
            let is_local = self.standby.at(&keys.local_entry(&key), revision - 1).is_some();
            let before = self.standby.at(&key, revision - 1).filter(|_| !is_local)?.clone();
            Damaged::classify(&self.scope, &Keyring::none(), before, self.standby.get(&key))
        };
        let damaged: Vec<Damaged> = tracker.changed().into_iter().filter_map(classify).collect();
        state.ledgers.damaged.retain(|key, _| !tracker.is_repaired(key));
        state.ledgers.unverified.extend(tracker.unverified().iter().cloned());

        // Assume the worst case: the leader saw no revision of the primary beyond its checkpoint.
        let contact = PrimaryContact { revision: checkpoint.revision, at_ms: checkpoint.at_ms, stalled: false };
        let mut account = Account::at(Loss::new(checkpoint, Some(contact), self.now.unix_ms));
        account.add_history(&damaged, StandbyRevision(self.standby.compacted) <= checkpoint.seen);
        account.add_link_state(&state);
        account.add_last_comparison(self.last_comparison.as_ref(), &state);
        account
    }

    /// The keys in scope whose live or waiting value differs from the primary's, excluding local keys.
    fn differences(&self) -> BTreeSet<Bytes> {
        let keys = &self.daemons[0].keys;
        let primary = self.in_scope(&self.primary, Revision::MAX);
        let mut standby: BTreeMap<Bytes, Bytes> = self.in_scope(&self.standby, Revision::MAX);
        let is_own = |key: &Bytes| {
            let was_there =
                self.preexisting_shared_keys.contains(key) && self.standby.get(&keys.local_entry(key)).is_some();
            self.local.contains(key) || self.lost.contains(key) || was_there || self.is_filtered(key, Revision::MAX)
        };
        standby.retain(|key, _| primary.contains_key(key) || !is_own(key));
        for (entry, kv) in self.standby.state(&KeyRange::prefix(&keys.waiting_prefix), Revision::MAX) {
            standby.insert(keys.waiting_key(&entry).expect("it has the prefix"), kv.value);
        }
        primary.keys().chain(standby.keys()).filter(|key| primary.get(*key) != standby.get(*key)).cloned().collect()
    }
}
