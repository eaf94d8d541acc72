//! Classifies the primary's changes and values as written, waiting, paused or filtered. Each change is checked against
//! the scope once, and the result is passed on.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyValue, printable};
use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::paused::Pause;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::link::waiting::{belongs_to_deferred, waits};
use etcd_sync_core::object::encryption::Undecryptable;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::object::{self, Header, Owner};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::readable::check_entry;
use etcd_sync_core::scope::{Decision, Reason, Scope, content};
use etcd_sync_core::walk::{Chunk, ReadTicket, Walk};

use super::context::Context;
use super::output::Output;
use super::schema::Schema;
use super::standby::StandbyState;
use super::{Encrypted, Ended, Note, ReadFailure, SessionRefusal};
use crate::families::Member;

/// How to treat one value of the primary.
#[derive(Debug)]
pub(super) enum ValueAction {
    /// Write the value. The header is absent if it is not an object or cannot be decoded.
    Write(Option<Box<Header>>),
    /// Store the value as a waiting object.
    Waits(Option<Box<Header>>),
    /// The kind is paused, so the standby's value stays unchanged.
    Paused,
    /// The value is not synchronized, and any object under that key on the standby is local.
    Filtered,
    /// The object is no longer in scope. The copy of a leased key is deleted. Any other copy stays until the primary
    /// deletes it or a sweep classifies it. A local object always stays.
    LeavesScope,
}

/// A classified change of the primary.
#[derive(Debug)]
pub(super) enum Change {
    Put(KeyValue, Option<Box<Header>>),
    Wait(KeyValue, Option<Box<Header>>),
    Delete(Bytes),
    Filtered,
    LeavesScope(KeyValue),
}

/// The scope's decision for an event, by key and lease.
pub(super) fn decide<'a>(scope: &'a Scope, event: &Event) -> Decision<'a> {
    match event {
        Event::Put(kv) => scope.decide_kv(kv),
        Event::Delete { key, .. } => scope.decide(key),
    }
}

/// Whether the key is in scope regardless of its lease, which a later put may remove.
pub(super) fn is_key_in_scope(decision: Decision<'_>) -> bool {
    matches!(decision, Decision::InScope | Decision::Out(Reason::LeaseBound))
}

/// Classifies the primary's changes and values. As side effects it learns CRDs and workload clusters, pauses kinds and counts skipped values.
pub(super) struct Classifier<'a> {
    pub(super) ctx: &'a Context,
    pub(super) standby: &'a mut StandbyState,
    pub(super) schema: &'a mut Schema,
    pub(super) out: &'a mut Output,
}

impl Classifier<'_> {
    /// Classifies an event, given the scope's decision for its key and lease.
    pub(super) fn classify_change(&mut self, event: Event, decision: Decision<'_>) -> Result<Change, Ended> {
        self.track_workload_clusters(&event);
        if let Event::Delete { key, .. } = &event {
            self.on_deleted(key);
        }
        let kv = match (event, decision) {
            (Event::Put(kv), _) => kv,
            (Event::Delete { key, .. }, Decision::InScope) if self.is_withheld(&key) => {
                self.skip_paused(&key);
                return Ok(Change::Filtered);
            }
            (Event::Delete { key, .. }, Decision::InScope) => return Ok(Change::Delete(key)),
            (Event::Delete { .. }, Decision::Out(reason)) => {
                self.filter(reason);
                return Ok(Change::Filtered);
            }
        };
        let action = match decision {
            Decision::InScope => self.classify_content(&kv)?,
            Decision::Out(reason) => self.filter(reason),
        };
        Ok(match action {
            ValueAction::Write(header) => Change::Put(kv, header),
            ValueAction::Waits(header) => Change::Wait(kv, header),
            // An earlier value may be waiting, and must not be activated. For example, the status of a GitOps object can
            // be the first sign that it installs the synchronizer.
            ValueAction::Filtered if decision == Decision::InScope && self.ctx.scope.is_deferred(&kv.key) => {
                Change::LeavesScope(kv)
            }
            ValueAction::Filtered | ValueAction::Paused => Change::Filtered,
            ValueAction::LeavesScope => Change::LeavesScope(kv),
        })
    }

    /// Records a change that can decide which objects belong to workload clusters, even if its own key is out of scope.
    pub(super) fn track_workload_clusters(&mut self, event: &Event) {
        let moved = self.schema.kinds.platform.apply(&self.ctx.scope, &self.ctx.config.keyring, event);
        self.copy_joined(moved);
    }

    /// Classifies a value by key, lease and content.
    pub(super) fn classify_value(&mut self, kv: &KeyValue) -> Result<ValueAction, Ended> {
        match self.ctx.scope.decide_kv(kv) {
            Decision::InScope => self.classify_content(kv),
            Decision::Out(reason) => Ok(self.filter(reason)),
        }
    }

    /// Classifies a value whose key and lease are in scope by its content.
    pub(super) fn classify_content(&mut self, kv: &KeyValue) -> Result<ValueAction, Ended> {
        let scope = &self.ctx.scope;
        let Some((_, relative)) = scope.split(&kv.key) else { return Ok(ValueAction::Write(None)) };
        let Some(name) = ObjectKey::parse(relative) else { return Ok(ValueAction::Write(None)) };
        let moved = self.schema.kinds.platform.apply_value(scope, &self.ctx.config.keyring, kv);
        self.copy_joined(moved);
        if self.is_withheld(&kv.key) {
            self.skip_paused(&kv.key);
            return Ok(ValueAction::Paused);
        }
        let plaintext = match self.ctx.config.keyring.decrypt(&kv.key, &kv.value) {
            Ok(plain) => plain,
            Err(why) if self.ctx.config.accept_undecryptable => {
                return Ok(self.classify_undecodable(kv, why.to_string()));
            }
            Err(why) => return self.withhold(kv, &name, &why),
        };
        if relative.starts_with(content::CRDS.as_bytes()) {
            self.schema.kinds.learn(&plaintext);
        }
        let header = match object::header(&plaintext) {
            Ok(header) => header,
            Err(why) => return Ok(self.classify_undecodable(kv, why.to_string())),
        };
        let decision = content::decide(scope, &self.schema.kinds, &kv.key, &header);
        self.learn_filtered(&kv.key, decision);
        match decision {
            Decision::InScope if self.is_paused(&kv.key, &name, &header)? => Ok(ValueAction::Paused),
            Decision::InScope => match check_entry(&self.ctx.config.keyring, &name, &header, kv) {
                Err(why) if !self.ctx.config.accept_undecryptable => self.withhold(kv, &name, &why),
                _ => Ok(self.write_or_wait(kv, Some(header))),
            },
            Decision::Out(reason) => Ok(self.filter(reason)),
        }
    }

    fn is_withheld(&self, key: &[u8]) -> bool {
        self.schema.skew.paused.withholds_key(&self.ctx.scope, key)
    }

    /// Pauses the resource of a value that the standby cannot decrypt, because one such value makes the whole resource
    /// unreadable. Pauses the whole link if the resource cannot be paused alone.
    fn withhold(&mut self, kv: &KeyValue, name: &ObjectKey<'_>, why: &Undecryptable) -> Result<ValueAction, Ended> {
        // Namespaces and CRDs cannot be paused alone, because all other objects depend on them.
        let is_container =
            matches!((name.group, name.resource), (None, "namespaces") | (Some("apiextensions.k8s.io"), _));
        // A KMS plugin usually recovers faster than the resync that a paused kind would need.
        let is_transient = matches!(why, Undecryptable::NeedsKms(_));
        let can_record = self.standby.checkpoint.phase == Phase::Streaming;
        let key = printable(&kv.key);
        let why = why.to_string();
        if is_container || is_transient || !can_record {
            let encrypted =
                Encrypted { key: Bytes::copy_from_slice(&kv.key), revision: PrimaryRevision(kv.mod_revision) };
            return Err(Ended::Refused(SessionRefusal::Undecryptable { key, why, encrypted }));
        }
        self.schema.pause_kind(self.out, &name.resource_name(), Pause::Unreadable { key, problem: why });
        self.skip_paused(&kv.key);
        Ok(ValueAction::Paused)
    }

    /// Whether an object is new and all its owners were withheld, so that the standby's garbage collector would delete
    /// it.
    fn has_withheld_owners(&self, kv: &KeyValue, header: &Header) -> bool {
        let is_withheld = |owner: &Owner| {
            let keys = self.schema.kinds.keys_of(&self.ctx.scope, owner, &kv.key);
            keys.iter().any(|key| self.is_withheld(key) && !self.standby.edited.is_untouched(key))
        };
        if !self.schema.skew.paused.has_unreadable_resource() {
            return false;
        }
        let is_new = PrimaryRevision(kv.create_revision) > self.standby.checkpoint.applied()
            || self.standby.waiting.contains(&kv.key);
        let owners = content::owners(header);
        is_new && !owners.is_empty() && owners.iter().all(is_withheld)
    }

    fn skip_paused(&mut self, key: &[u8]) {
        // Record the key as edited, because its copy is no longer evidence of the primary's history.
        self.standby.edited.add_edited(Bytes::copy_from_slice(key), StandbyRevision::ZERO);
        *self.out.stats.skipped.entry("paused_kind").or_default() += 1;
    }

    fn write_or_wait(&self, kv: &KeyValue, header: Option<Header>) -> ValueAction {
        let waits_for_other_reason = |header: &Header| {
            // A Job that the standby has finished and removed must not run again before the promotion, even if the
            // primary updates it.
            self.standby.is_finished(&kv.key, &header.uid)
                || belongs_to_deferred(&self.ctx.scope, &self.schema.kinds, &kv.key, header)
                || self.standby.waits_with_owners(&self.ctx.scope, &self.schema.kinds, &kv.key, header)
                || self.definition_waits(&kv.key)
                || self.has_withheld_owners(kv, header)
                || self.standby.yields_to_own_claim(&self.ctx.scope, &kv.key, header)
                || self.standby.is_volume_taken(&self.ctx.scope, &kv.key, header)
        };
        let waits =
            waits(&self.ctx.scope, &kv.key, header.as_ref()) || header.as_ref().is_some_and(waits_for_other_reason);
        let header = header.map(Box::new);
        if waits { ValueAction::Waits(header) } else { ValueAction::Write(header) }
    }

    /// Whether a key is that of a CRD that waits. One that may become live does so after the copy, which moves its objects.
    fn definition_waits(&self, key: &[u8]) -> bool {
        let is_early = self.standby.checkpoint.phase != Phase::Streaming && self.standby.waiting.contains(key);
        is_early && content::crd_name(&self.ctx.scope, key).is_some() || self.ctx.scope.definition_waits(key)
    }

    fn classify_undecodable(&mut self, kv: &KeyValue, reason: String) -> ValueAction {
        // The value could belong to the platform's cluster `global`.
        if self.ctx.scope.depends_on_membership(&kv.key) {
            return self.filter(Reason::NoWorkloadCluster);
        }
        self.out.stats.undecodable += 1;
        self.out.note(Note::Undecodable { key: kv.key.clone(), reason });
        self.write_or_wait(kv, None)
    }

    /// Queues the objects that another object's change has assigned to a workload cluster, because no event will deliver
    /// them. The copies of those that have left their cluster stay.
    fn copy_joined(&mut self, moved: Vec<Bytes>) {
        let platform = &self.schema.kinds.platform;
        let has_joined = |key: &Bytes| self.ctx.scope.depends_on_membership(key) && platform.is_workload(key);
        self.standby.dependents_to_recheck.extend(moved.into_iter().filter(has_joined));
    }

    fn filter(&mut self, reason: Reason<'_>) -> ValueAction {
        *self.out.stats.skipped.entry(reason.label()).or_default() += 1;
        match reason {
            Reason::LeaseBound | Reason::OwnerOutOfScope | Reason::ReferenceOutOfScope | Reason::ClaimOutOfScope => {
                ValueAction::LeavesScope
            }
            _ => ValueAction::Filtered,
        }
    }

    /// Whether a value is skipped because its kind is paused. Pauses a kind that the standby does not serve.
    fn is_paused(&mut self, key: &Bytes, object: &ObjectKey<'_>, header: &Header) -> Result<bool, Ended> {
        if !self.schema.skew.paused.covers(&self.ctx.scope, key, header) {
            let served = self.schema.skew.served.as_ref();
            if served.is_none_or(|served| served.reads(object.resource, &header.api_version)) {
                return Ok(false);
            }
            let pause = Pause::Unserved { stored: header.api_version.clone() };
            self.schema.pause_kind(self.out, &object.resource_name(), pause);
        }
        if let Some(kept) = self.schema.skew.paused.0.get_mut(&object.resource_name()).and_then(Pause::kept_mut) {
            kept.lacks_objects = true;
        }
        self.skip_paused(key);
        Ok(true)
    }
}

/// Passes a response to the walk. Returns the completed chunk, if any, without the keys that are out of scope.
pub(super) fn take_page(
    scope: &Scope,
    walk: &mut Walk,
    ticket: ReadTicket,
    result: Result<Page, ReadFailure>,
) -> Result<Option<Chunk>, Ended> {
    let Some(mut chunk) = take_unfiltered_page(walk, ticket, result)? else { return Ok(None) };
    chunk.lead.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
    chunk.follow.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
    Ok(Some(chunk))
}

pub(super) fn take_unfiltered_page(
    walk: &mut Walk,
    ticket: ReadTicket,
    result: Result<Page, ReadFailure>,
) -> Result<Option<Chunk>, Ended> {
    match result {
        Ok(page) => return Ok(walk.page(ticket, page)),
        Err(ReadFailure::TooLarge) => walk.too_large(ticket),
        Err(ReadFailure::TimedOut) => walk.timed_out(ticket),
        Err(ReadFailure::Compacted) => return Err(Ended::resync("a page was compacted while it was read")),
    }
    Ok(None)
}

/// Converts a value to a family member, unless it has no owners and is of a kind that owns nothing.
pub(super) fn member(scope: &Scope, kv: &KeyValue, header: &Header) -> Option<Member> {
    let owners = content::owners(header);
    let related = !owners.is_empty() || content::may_own(scope, &kv.key);
    related.then(|| member_of(kv, header, owners))
}

pub(super) fn member_of(kv: &KeyValue, header: &Header, owners: Vec<Owner>) -> Member {
    let key = kv.key.clone();
    let value = kv.value.clone();
    let revision = kv.mod_revision;
    Member { key, value, revision: PrimaryRevision(revision), uid: header.uid.clone(), owners }
}
