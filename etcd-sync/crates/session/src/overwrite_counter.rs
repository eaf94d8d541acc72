//! Counts the values that a first sync would replace, before it writes anything.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::approval::{Approval, Evidence, Topic};
use etcd_sync_core::link::own_revisions::OwnRevisions;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::link::waiting::value_waits;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Scope};

use crate::overwrites::{InstallationEvidence, NotNew, Overwrites, ValueCount, installed_at};
use crate::start::Start;

/// Counts overwrites. Pass every standby key to [`Self::count_standby_key`], and the values of those it accepts to [`Self::add`].
#[derive(Debug)]
pub struct OverwriteCounter<'a> {
    scope: &'a Scope,
    keyring: &'a Keyring,
    kinds: Kinds,
    base: StandbyRevision,
    own: OwnRevisions,
    own_claims: HashSet<Bytes>,
    approval: Option<Approval>,
    now_ms: UnixMs,
    /// See [`Self::set_pending_request`].
    reported_prefixes: Vec<String>,
    /// `None` if the copy has already started and overwritten part of the evidence. The result in the checkpoint
    /// applies instead.
    evidence: Option<InstallationEvidence>,
    /// Replaced objects that the installer may have created, by their [`installed_at`].
    installer_candidates: BTreeMap<i64, ValueCount>,
    result: Overwrites,
}

impl<'a> OverwriteCounter<'a> {
    /// Returns `None` if the link's first sync is complete, or if no session can start because the checkpoint is unreadable.
    pub fn new(start: &Start, scope: &'a Scope, keyring: &'a Keyring) -> Option<Self> {
        let recorded = start.checkpoint.get().ok()?;
        if recorded.as_ref().is_some_and(|recorded| recorded.phase != Phase::FirstSync) {
            return None;
        }
        let installed_until = recorded.as_ref().and_then(|recorded| recorded.installed_until);
        let is_only_installation =
            recorded.as_ref().map_or(start.history.saved.0 == 0, |recorded| recorded.is_only_installation);
        let is_first_count = recorded.is_none();
        Some(OverwriteCounter {
            scope,
            keyring,
            kinds: Kinds::with_platform(start.platform.clone()),
            base: recorded.as_ref().map_or(start.standby_revision, |recorded| recorded.base),
            own: recorded.as_ref().map(|recorded| start.own_revisions(recorded)).unwrap_or_default(),
            own_claims: start.own_claims.clone(),
            approval: start.history.valid_approval(start.primary_cluster, start.now.unix_ms).cloned(),
            now_ms: start.now.unix_ms,
            reported_prefixes: Vec::new(),
            evidence: is_first_count.then(InstallationEvidence::default),
            installer_candidates: BTreeMap::new(),
            result: Overwrites { installed_until, is_first_count, is_only_installation, ..Overwrites::default() },
        })
    }

    /// Sets the keys whose values are already saved on the standby. Call it before [`Self::count_standby_key`].
    pub fn set_saved_keys(&mut self, keys: HashSet<Bytes>) {
        self.result.saved_keys = keys;
    }

    /// Keeps a pause for leased keys while their prefix has any key, because the application may only be restarting. Call
    /// it before [`Self::count_standby_key`].
    pub fn set_pending_request(&mut self, evidence: Evidence) {
        if let Evidence::LeasedKeys { prefixes } = evidence {
            self.reported_prefixes = prefixes;
        }
    }

    /// Counts a key of the standby from a keys-only read. Returns whether its values must be compared.
    pub fn count_standby_key(&mut self, standby: &KeyValue) -> bool {
        self.count_lease(standby);
        let is_in_scope = self.scope.decide_kv(standby) == Decision::InScope;
        self.result.keys += u64::from(is_in_scope);
        is_in_scope && self.result.is_original(self.scope, self.base, &self.own, standby)
    }

    /// Compares the values of a selected key.
    pub fn add(&mut self, standby: &KeyValue, primary: Option<&KeyValue>) {
        let primary = primary.filter(|primary| self.scope.decide_kv(primary) == Decision::InScope);
        if let Some(evidence) = &mut self.evidence {
            evidence.add_key(primary.is_some());
        }
        if content::learn_if_filtered(self.scope, &mut self.kinds, self.keyring, primary.unwrap_or(standby)) {
            self.result.keys = self.result.keys.saturating_sub(1);
            return;
        }
        if let Some(evidence) = &mut self.evidence {
            evidence.add(self.keyring, standby, primary, self.now_ms);
        }
        let Some(primary) = primary.filter(|primary| self.replaces(primary, standby)) else { return };
        if let Some(approval) = self.approval.as_ref().filter(|approval| approval.covers(self.scope, &standby.key)) {
            if approval.is_edited_later(self.keyring, standby) {
                self.result.is_only_installation = false;
                if !approval.allows_unsaved_edits() {
                    self.result.edited_after_approval += ValueCount::of(standby, primary);
                }
            }
            return;
        }
        let count = match installed_at(self.keyring, standby, primary, self.base, self.now_ms) {
            Some(time) => self.installer_candidates.entry(time).or_default(),
            None => &mut self.result.replaced,
        };
        *count += ValueCount::of(standby, primary);
    }

    /// Whether the result depends on further keys of the primary. Call it after the last [`Self::add`].
    pub fn needs_primary_keys(&self) -> bool {
        self.evidence.as_ref().is_some_and(InstallationEvidence::needs_primary_keys)
    }

    /// Counts a key of the primary from a keys-only read.
    pub fn add_primary_key(&mut self, primary: &KeyValue) {
        if let Some(evidence) = self.evidence.as_mut().filter(|_| self.scope.decide_kv(primary) == Decision::InScope) {
            evidence.add_primary_key();
        }
    }

    pub fn finish(self) -> Overwrites {
        let mut result = self.result;
        result.is_only_installation &= result.replaced.keys == 0;
        match self.evidence.map(|evidence| evidence.evaluate()) {
            Some(Some((until, not_new))) => {
                result.installed_until = not_new.is_none().then_some(until);
                result.not_new = not_new;
                let is_edited = matches!(not_new, Some(NotNew::ChangedLater | NotNew::Rewritten));
                result.is_only_installation &=
                    !is_edited && self.installer_candidates.keys().all(|time| *time <= until);
            }
            Some(None) => result.is_only_installation = false,
            None => {}
        }
        for (time, count) in self.installer_candidates {
            match result.installed_until {
                Some(until) if time <= until => result.installer_objects += count,
                _ => result.replaced += count,
            }
        }
        result
    }

    fn count_lease(&mut self, standby: &KeyValue) {
        if !self.result.is_first_count || self.are_leases_approved() {
            return;
        }
        if self.scope.is_leased_plain_key(standby) {
            self.result.leased.add(&standby.key);
        } else if let Some(prefix) =
            self.reported_prefixes.iter().find(|prefix| standby.key.starts_with(prefix.as_bytes()))
            && self.scope.in_scope(&standby.key)
        {
            self.result.leased.add(prefix.as_bytes());
        }
    }

    fn are_leases_approved(&self) -> bool {
        let mut approved = self.approval.iter().flat_map(|approval| approval.evidence_on(Topic::Deletions));
        approved.any(|evidence| matches!(evidence, Evidence::LeasedKeys { .. }))
    }

    /// Whether the copy removes the standby's value. A waiting value does not replace a live object with a different
    /// UID.
    fn replaces(&self, primary: &KeyValue, standby: &KeyValue) -> bool {
        let uid = |kv| content::header(self.keyring, kv).map(|header| header.uid);
        let is_same_object = || uid(primary).is_some_and(|primary| uid(standby) == Some(primary));
        let waits = || self.own_claims.contains(&primary.key) || value_waits(self.scope, self.keyring, primary);
        primary.value != standby.value && (!waits() || is_same_object())
    }
}
