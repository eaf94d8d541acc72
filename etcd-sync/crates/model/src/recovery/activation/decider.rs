//! Decides for many waiting objects at once. It first names the live keys that the decisions need.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::waiting::{WaitUntil, bound_claim, is_webhook_configuration, kind_of, volume_of};
use etcd_sync_core::migrate::autoscalers::is_in_place;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{Header, Owner};
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Reason, Scope};

use super::rounds::Class;
use super::{AbsentOwners, ActivationDecision, Blocker, Decided, decide, is_bound_elsewhere, required_claim};
use crate::compare::conflicts::NeededClaim;
use crate::recovery::object::owner_uids;

/// The live values, by their keys. A key of [`Candidate::keys`] is missing only if it does not exist.
pub type Live = HashMap<Bytes, KeyValue>;

/// The facts of one activation.
pub struct Decider<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    /// Whether `scope` has the pair's settings. Otherwise no object is discarded for its kind.
    pub has_settings: bool,
    /// The revision at which the role was written.
    pub promoted_at: Option<Revision>,
    /// The keys of the claims that this cluster made itself while it was the standby.
    pub local_claims: HashSet<Bytes>,
    pub kinds: Kinds,
    pub paused: Paused,
    pub absent: AbsentOwners,
}

/// A waiting object, with the keys of the other objects on which its decision depends.
pub struct Candidate {
    pub kv: KeyValue,
    header: Option<Header>,
    required_claim: Result<Option<(Bytes, NeededClaim)>, Blocker>,
    /// The volume that this claim names.
    volume: Option<Bytes>,
    /// This cluster's own claim that has the name of this bound claim, or of this volume's claim.
    local_claim: Option<Bytes>,
    /// The UIDs and the possible keys of the owners whose resource was withheld.
    withheld_owners: Vec<(String, Vec<Bytes>)>,
}

impl Candidate {
    /// The keys that must be read for the decision.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.kv.key).chain(self.related_keys())
    }

    /// The keys of its claim, its volume and its withheld owners.
    pub fn related_keys(&self) -> impl Iterator<Item = &Bytes> {
        let claim = self.required_claim.iter().flatten().map(|(key, _)| key);
        let owners = self.withheld_owners.iter().flat_map(|(_, keys)| keys);
        claim.chain(&self.volume).chain(&self.local_claim).chain(owners)
    }
}

impl Decider<'_> {
    /// Decodes a waiting value, which has its live key.
    pub fn candidate(&self, kv: KeyValue) -> Candidate {
        let header = self.header(&kv);
        let bound_claim = header.as_ref().and_then(|header| bound_claim(self.scope, &kv.key, header));
        Candidate {
            required_claim: required_claim(self.scope, self.keyring, &kv),
            volume: header.as_ref().and_then(|header| volume_of(self.scope, &kv.key, header)),
            local_claim: bound_claim.filter(|key| self.local_claims.contains(key)),
            withheld_owners: header.as_ref().map(|header| self.withheld_owners(&kv.key, header)).unwrap_or_default(),
            header,
            kv,
        }
    }

    /// Decides for the candidates. Owners must precede their dependents, here or in an earlier call.
    pub fn decide_all(&mut self, candidates: Vec<Candidate>, live: &Live) -> Vec<Decided> {
        let mut decided = Vec::new();
        for candidate in candidates {
            for (uid, keys) in &candidate.withheld_owners {
                let mut found = keys.iter().filter_map(|key| self.header(live.get(key)?));
                if !found.any(|owner| owner.uid == *uid) {
                    self.absent.add(uid, ActivationDecision::KeepWaiting(Blocker::OwnerWithheld));
                }
            }
            let decision = self.decide_alone(&candidate, live);
            let Candidate { kv, header, .. } = candidate;
            let owners = owner_uids(header.as_ref()).collect();
            decided.push(Decided { kv, decision, owners, uid: header.map(|header| header.uid).unwrap_or_default() });
        }
        self.absent.pass_on(&mut decided);
        decided
    }

    /// The decision for an object whose owners become live.
    fn decide_alone(&self, candidate: &Candidate, all_live: &Live) -> ActivationDecision {
        let Decider { scope, keyring, .. } = *self;
        let kv = &candidate.kv;
        // An earlier release stored this value before a profile made its resource local.
        if self.has_settings && scope.is_local_add_on(&kv.key) {
            return ActivationDecision::Discard;
        }
        if self.has_filtered_owners(candidate) || self.yields_to_own_claim(candidate, all_live) {
            return ActivationDecision::Omit;
        }
        let live = all_live.get(&kv.key);
        let volume = candidate.volume.as_ref().and_then(|key| all_live.get(key));
        let decision = match (&candidate.required_claim, live) {
            (Err(blocker), _) => ActivationDecision::KeepWaiting(*blocker),
            (Ok(None), Some(live)) if is_in_place(scope, keyring, kv, live) || self.is_installed_by_backend(live) => {
                ActivationDecision::Discard
            }
            // Keep the claim waiting, because it would bind to this cluster's own volume of the same name.
            (Ok(None), None) if volume.is_some_and(|volume| is_bound_elsewhere(scope, keyring, volume, &kv.key)) => {
                ActivationDecision::KeepWaiting(Blocker::VolumeNameTaken)
            }
            (Ok(None), _) => decide(keyring, kv, self.conflict_reason(kv), live, None),
            (Ok(Some((key, needed))), _) => {
                decide(keyring, kv, Some(Blocker::VolumeNameTaken), live, Some((needed, all_live.get(key))))
            }
        };
        match (decision, live) {
            (ActivationDecision::KeepWaiting(Blocker::ObjectNameTaken), Some(live)) => self.settle_name(kv, live),
            _ => decision,
        }
    }

    fn withheld_owners(&self, key: &[u8], header: &Header) -> Vec<(String, Vec<Bytes>)> {
        if !self.paused.has_unreadable_resource() || Class::of(self.scope, key) != Class::Other {
            return Vec::new();
        }
        let with_keys = |owner: Owner| {
            let keys = self.kinds.keys_of(self.scope, &owner, key);
            keys.iter().any(|key| self.paused.withholds_key(self.scope, key)).then_some((owner.uid, keys))
        };
        content::owners(header).into_iter().filter_map(with_keys).collect()
    }

    /// The reason to keep an object waiting if its key has a different live value. `None` drops the object.
    fn conflict_reason(&self, kv: &KeyValue) -> Option<Blocker> {
        let Some(until) = kind_of(self.scope, &kv.key) else {
            let is_definition = content::crd_name(self.scope, &kv.key).is_some();
            return (is_definition || !self.has_settings).then_some(Blocker::ObjectNameTaken);
        };
        match until {
            WaitUntil::Promotion => Some(Blocker::VolumeNameTaken),
            WaitUntil::Deferred | WaitUntil::BackendRuns => Some(Blocker::ObjectNameTaken),
            WaitUntil::Bound => None,
        }
    }

    /// Decides for an object whose name this cluster has given to another.
    fn settle_name(&self, kv: &KeyValue, live: &KeyValue) -> ActivationDecision {
        if self.has_settings && !self.scope.in_scope(&kv.key) {
            return ActivationDecision::Omit;
        }
        let uid = |kv: &KeyValue| self.header(kv).map(|header| header.uid);
        if !self.scope.is_removable(&kv.key) || uid(kv) == uid(live) || self.is_since_promotion(live) {
            return ActivationDecision::KeepWaiting(Blocker::ObjectNameTaken);
        }
        ActivationDecision::Replace(live.mod_revision)
    }

    /// Whether a copy stored the object before it found that its owners are filtered.
    fn has_filtered_owners(&self, Candidate { kv, header, .. }: &Candidate) -> bool {
        let header = header.as_ref().filter(|_| self.has_settings && !self.kinds.filtered_owners.is_empty());
        let reason = header.and_then(|header| content::owner_reason(self.scope, &self.kinds, &kv.key, &header.owners));
        reason == Some(Reason::OwnerIsLocal)
    }

    /// Whether the object is a bound claim or its volume, and this cluster has its own bound claim of that name.
    fn yields_to_own_claim(&self, Candidate { kv, local_claim, .. }: &Candidate, all_live: &Live) -> bool {
        let Some(key) = local_claim else { return false };
        let Some(own) = all_live.get(key).and_then(|own| self.header(own)) else { return false };
        let is_own = match all_live.get(&kv.key) {
            Some(live) => live.value == kv.value,
            None => volume_of(self.scope, key, &own).is_some_and(|volume| volume == kv.key),
        };
        own.is_claim_bound() && !is_own
    }

    /// Whether this is a webhook configuration from after the promotion. Some backends create theirs when they start.
    fn is_installed_by_backend(&self, live: &KeyValue) -> bool {
        is_webhook_configuration(self.scope, &live.key) && self.is_since_promotion(live)
    }

    fn is_since_promotion(&self, live: &KeyValue) -> bool {
        self.promoted_at.is_some_and(|revision| revision < live.create_revision)
    }

    fn header(&self, kv: &KeyValue) -> Option<Header> {
        content::header(self.keyring, kv)
    }
}
