//! Turns each source of evidence into entries of the account.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_core::revision::PrimaryRevision;

use super::{Account, Cause, Ledgers, LinkState};
use crate::compare::check::{CappedList, CheckReport, Difference, SurplusReason};
use crate::damage::Damaged;
use crate::findings::comparison::Comparison;
use crate::findings::filtered::FilteredFact;
use crate::promotion::is_old;
use crate::verdict::CheckRecord;

impl Account {
    /// Adds a revision that the primary had at `at_ms`.
    pub fn add_primary_revision(&mut self, revision: PrimaryRevision, at_ms: UnixMs) {
        if let Some(position) = &mut self.position {
            position.observe_primary(PrimaryContact { revision, at_ms, stalled: false });
        }
    }

    /// Adds the losses recorded in the standby's link state. A switchover skips those that its own comparison covers.
    pub fn add_link_state(&mut self, state: &LinkState) {
        if let Some(seen) = &state.sighting {
            self.add_primary_revision(seen.revision, seen.at_ms);
        }
        self.add_ledgers(&state.ledgers);
        self.add_named(Cause::PausedKinds, state.paused_kinds.resources());
        match state.default_objects.get() {
            Ok(Some(objects)) => self.add_counted(Cause::DefaultObjects, objects.count, objects.first),
            Ok(None) => {}
            Err(_) => self.add(Cause::FilteredNotCounted),
        }
        match state.stored_elsewhere.get() {
            Ok(found) => self.add_named(Cause::StoredElsewhere, found.into_iter().flat_map(|found| found.resources)),
            Err(_) => self.add(Cause::FilteredNotCounted),
        }
        let is_sibling = |name: &String| {
            self.entries.iter().any(|entry| matches!(&entry.cause, Cause::SiblingLink { link, .. } if link == name))
        };
        let other_links: Vec<String> = state.other_links.iter().filter(|name| !is_sibling(name)).cloned().collect();
        self.add_named(Cause::OtherLinks, other_links);
        if self.position.is_none() {
            return;
        }
        if state.is_paused || state.approval_request.is_some() {
            self.add(Cause::Paused);
        }
        if let Some(losses) = state.approval_request.as_ref().and_then(|request| request.losses.as_ref()) {
            self.add_counted(Cause::Unapproved, losses.count(), losses.first.iter().cloned());
        }
    }

    /// Adds the keys that the ledgers list.
    pub fn add_ledgers(&mut self, ledgers: &Ledgers) {
        self.add_named(Cause::UnknownOrigin, names(&ledgers.unknown_origin));
        self.add_named(Cause::Reverted, names(&ledgers.reverted));
        self.add_named(Cause::Saved, names(ledgers.saved.difference(&ledgers.reverted)));
        if self.position.is_none() {
            return;
        }
        self.add_named(Cause::TooLarge, names(&ledgers.too_large));
        self.add_damage(ledgers.damaged.iter().map(|(key, touch)| (key, *touch)));
        self.add_named(Cause::Unverified, names(&ledgers.unverified));
        if ledgers.is_full {
            self.add(Cause::TooManyEdits);
        }
    }

    /// Adds the changes by other clients that a scan of the standby's history found.
    pub fn add_history(&mut self, damaged: &[Damaged], is_complete: bool) {
        // A Job that the standby finished and removed is not lost, because the promotion recreates it.
        let lost = damaged.iter().filter(|one| one.finished.is_none());
        self.add_damage(lost.map(|one| (&one.before.key, one.damage_kind)));
        if !is_complete {
            self.add(Cause::HistoryGap);
        }
    }

    /// Adds a comparison that has just ended, and drops the entries of any earlier comparison. Call
    /// [`Account::add_ledgers`] first, so that keys with a known cause are not counted twice.
    pub fn add_report(&mut self, report: &CheckReport, ledgers: &Ledgers) {
        let is_replaced =
            |cause: &Cause| matches!(cause, Cause::Missing | Cause::Mismatched | Cause::Leftover | Cause::Unexamined);
        self.entries.retain(|entry| !is_replaced(&entry.cause));
        self.add_differences(Cause::Missing, report.missed.count, kept_names(&report.missed));
        self.add_differences(Cause::Mismatched, report.mismatched.count, kept_names(&report.mismatched));
        self.add_leftovers(&report.surplus, ledgers);
        self.add_counted(Cause::Unexamined, report.unproved, []);
    }

    /// Adds the monitor's last comparison, for a primary that cannot be compared now. Call [`Account::add_ledgers`]
    /// first.
    pub fn add_last_comparison(&mut self, last: Option<&Comparison>, state: &LinkState) {
        let Some(last) = last else { return self.add(Cause::NotCompared) };
        self.add_differences(Cause::Missing, last.missed, last.missed_keys.clone());
        self.add_differences(Cause::Mismatched, last.mismatched, last.mismatched_keys.clone());
        self.add_counted(Cause::Unexamined, last.unproved.max(state.unexamined), []);
        if let Some(ended_ms) = last.ended_ms {
            let contact = self.position.as_ref().and_then(|position| position.seen.as_ref());
            if is_old(ended_ms, contact.map(|contact| contact.at_ms)) {
                self.add(Cause::OldComparison);
            }
            self.add_primary_revision(last.revision, ended_ms);
        }
        if let Some(verdict @ CheckRecord { mismatched, .. }) = &state.last_check {
            self.add_primary_revision(verdict.primary_head, verdict.ended_ms);
            let keys = mismatched.first.iter().map(|one| one.key.clone()).collect();
            self.add_differences(Cause::Mismatched, mismatched.count, keys);
            self.add_leftovers(&verdict.report().surplus, &state.ledgers);
        }
    }

    /// Adds the data that is not synchronized. `has_warning` returns whether one part of it is still unreviewed.
    pub fn add_filtered(&mut self, fact: &FilteredFact, has_warning: impl Fn(&FilteredFact) -> bool) {
        for (reason, &count) in &fact.counts {
            let part = FilteredFact { counts: [(reason.clone(), count)].into(), ..FilteredFact::default() };
            self.add_counted(Cause::Filtered { reason: reason.clone(), reviewed: !has_warning(&part) }, count, []);
        }
        if fact.is_outside_denied {
            self.add(Cause::OutsideNotCounted);
        }
        for (link, &streaming) in &fact.other_links {
            let part = FilteredFact { other_links: [(link.clone(), streaming)].into(), ..FilteredFact::default() };
            self.add(Cause::SiblingLink { link: link.clone(), streaming, reviewed: !has_warning(&part) });
        }
    }

    fn add_damage<'a>(&mut self, damage: impl Iterator<Item = (&'a Bytes, DamageKind)>) {
        let (deleted, edited): (Vec<_>, Vec<_>) =
            damage.partition(|(_, touch)| matches!(touch, DamageKind::Deleted | DamageKind::Marked));
        self.add_named(Cause::DeletedByOthers, names(deleted.into_iter().map(|(key, _)| key)));
        self.add_named(Cause::EditedByOthers, names(edited.into_iter().map(|(key, _)| key)));
    }

    /// Adds the result of a comparison, without the keys whose cause is already known.
    fn add_differences(&mut self, cause: Cause, count: u64, mut keys: Vec<String>) {
        let causes = [Cause::TooLarge, Cause::DeletedByOthers, Cause::EditedByOthers, Cause::UnknownOrigin];
        let entries = causes.iter().filter_map(|cause| self.entry(cause));
        let explained: HashSet<&String> = entries.flat_map(|entry| &entry.names).collect();
        let listed_count = keys.len();
        keys.retain(|key| !explained.contains(key));
        self.add_counted(cause, count.saturating_sub((listed_count - keys.len()) as u64), keys);
    }

    /// Adds the surplus keys that are not local. The ledger is checked again, because a key may have been recorded as
    /// local after the comparison.
    fn add_leftovers(&mut self, surplus: &CappedList, ledgers: &Ledgers) {
        let local: BTreeSet<String> = names(&ledgers.local).collect();
        let leftovers = surplus.first.iter().filter(|finding| {
            finding.difference == Difference::Surplus(SurplusReason::Leftover) && !local.contains(&*finding.key)
        });
        let keys: Vec<String> = leftovers.map(|finding| finding.key.to_string()).collect();
        // If the list is truncated, count all surplus keys beyond the known local ones as leftovers.
        let unexplained = surplus.count.saturating_sub(local.len() as u64);
        let is_listed = surplus.count == surplus.first.len() as u64;
        let count = (keys.len() as u64).max(if is_listed { 0 } else { unexplained });
        self.add_differences(Cause::Leftover, count, keys);
    }
}

fn names<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> impl Iterator<Item = String> {
    keys.into_iter().map(|key| printable(key))
}

fn kept_names(kept: &CappedList) -> Vec<String> {
    kept.first.iter().map(|finding| finding.key.to_string()).collect()
}
