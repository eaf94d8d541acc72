//! The plan of a first sync or a resync: the number of keys with each outcome, the first of those keys, and the
//! conflicts.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::paused::{Pause, Paused};
use etcd_sync_core::link::provenance::{Origin, OriginBounds};
use etcd_sync_core::link::waiting::{belongs_to_deferred, waits};
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::object::{self, Header};

use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Reason, Scope};
use etcd_sync_core::walk::{Chunk, Joined, join};
use serde::Serialize;

use super::conflicts::{ConflictReport, Conflicts, KeyAction, Kind, Limits, ServedVersions, View, is_binding};
use super::profiled::{Collector, ProfileFindings};

pub use super::group::Group;

/// The planned outcome for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyOutcome {
    /// The key is created on the standby.
    Create,
    /// The standby's value is replaced.
    Overwrite,
    /// Equal on both sides.
    Unchanged,
    /// Deferred until the promotion.
    Wait,
    /// The object's kind is paused, so the standby is not changed.
    Paused,
    /// Synchronized earlier, and since deleted on the primary.
    Delete,
    /// Only the standby has it, and it stays.
    KeepLocal,
    /// Only the standby has the key. The resync looks up its origin in the standby's history.
    AskHistory,
    /// Not in scope on the primary: not copied.
    Filtered,
}

/// Accumulates the outcomes and conflicts, chunk by chunk.
#[derive(Debug)]
pub struct CopyPlan {
    keys_max: usize,
    groups: BTreeMap<(KeyOutcome, String), Group>,
    /// For each user rule, the number of primary keys that it decides.
    matched: Vec<u64>,
    /// The caller sets the primary's platform objects and the recorded filtered owners. The plan finds such owners itself
    /// only after the dependents whose keys come first.
    pub kinds: Kinds,
    /// The kinds that are paused, or that a sync would pause.
    pub paused: Paused,
    /// The keys of the standby's claims that stay.
    pub own_claims: HashSet<Bytes>,
    pub conflicts: Conflicts,
    profiled: Collector,
}

/// A decrypted value and its header.
struct Decoded {
    plain: Bytes,
    header: Header,
}

impl CopyPlan {
    /// Keeps the first `keys_max` keys of each group.
    pub fn new(keys_max: usize) -> Self {
        let limits = Limits::default();
        let limits = Limits { examples: limits.examples.min(keys_max), ..limits };
        CopyPlan {
            keys_max,
            groups: BTreeMap::new(),
            matched: Vec::new(),
            kinds: Kinds::default(),
            paused: Paused::default(),
            own_claims: HashSet::new(),
            conflicts: Conflicts::new(limits),
            profiled: Collector::new(keys_max),
        }
    }

    /// Loads the primary's CRDs among these values. Call this first, because some custom resources sort before their CRD.
    pub fn load_crds(&mut self, values: &[KeyValue], scope: &Scope, decrypt: impl Fn(&KeyValue) -> Option<Bytes>) {
        for kv in values {
            let is_crd = content::crd_name(scope, &kv.key).is_some();
            if let Some(plain) = decrypt(kv).filter(|_| is_crd) {
                self.kinds.learn(&plain);
            }
        }
    }

    /// Adds a chunk with values, led by the primary. `bounds` is `None` if the link has never run, in which case all
    /// standby-only keys are local. `decrypt` returns `None` for a value that cannot be decrypted.
    pub fn chunk(
        &mut self,
        chunk: Chunk,
        scope: &Scope,
        bounds: Option<OriginBounds>,
        is_local: impl Fn(&[u8]) -> bool,
        decrypt: impl Fn(&KeyValue) -> Option<Bytes>,
    ) {
        for joined in join(chunk) {
            let (primary, standby) = match joined {
                Joined::Lead(primary) => (Some(primary), None),
                Joined::Both(primary, standby) => (Some(primary), Some(standby)),
                Joined::Follow(standby) => (None, Some(standby)),
            };
            let in_scope = |kv: &&KeyValue| scope.decide_kv(kv) == Decision::InScope;
            let primary_object = primary.as_ref().filter(in_scope).and_then(|kv| self.read(scope, kv, &decrypt));
            let equal =
                matches!((&primary, &standby), (Some(a), Some(b)) if a.value == b.value && primary_object.is_some());
            let own = standby.as_ref().filter(|_| !equal).and_then(|kv| self.read(scope, kv, &decrypt));
            let action = match (&primary, &standby) {
                (Some(kv), other) => {
                    self.on_primary(scope, kv, primary_object.as_ref(), other.as_ref().filter(in_scope))
                }
                (None, Some(kv)) => self.only_on_standby(scope, kv, bounds, &is_local),
                (None, None) => continue,
            };
            let Some(KeyValue { key, .. }) = primary.as_ref().or(standby.as_ref()) else { continue };
            let standby_object = if equal { primary_object.as_ref() } else { own.as_ref() };
            if let (Some(kv), None, KeyAction::Kept) = (&primary, &standby, action)
                && scope.object_key(key).is_some_and(|name| is_binding(&name))
                && let Some(plain) = decrypt(kv)
            {
                self.conflicts.add_filtered_binding(scope, key, &plain);
            }
            if action == KeyAction::Written {
                self.profiled.add_synchronized(scope, key);
            }
            if let Some(standby_object) = standby_object {
                let primary_uid = || Some(object::header(&decrypt(primary.as_ref()?)?).ok()?.uid);
                self.profiled.add_standby_object(scope, &self.kinds, key, &standby_object.header, primary_uid);
            }
            let primary_view = primary_object.as_ref().map(Decoded::view);
            self.conflicts.add_key(scope, key, action, primary_view, standby_object.map(Decoded::view));
        }
    }

    /// Adds keys of the primary that are filtered by their names, and counts `unlisted` others for the same reason as
    /// the last.
    pub fn add_filtered(&mut self, scope: &Scope, listed: &[KeyValue], unlisted: u64) {
        for kv in listed {
            self.on_primary(scope, kv, None, None);
        }
        if let Some(Decision::Out(reason)) = listed.last().map(|kv| scope.decide(&kv.key)) {
            self.groups.entry((KeyOutcome::Filtered, filter_reason(reason))).or_default().count += unlisted;
        }
    }

    /// The number of keys that each group names.
    pub fn keys_max(&self) -> usize {
        self.keys_max
    }

    /// Returns the conflicts and resets the collector. `served` lists the versions that the standby's API server
    /// serves, if it was queried.
    pub fn take_conflicts(&mut self, scope: &Scope, served: Option<&ServedVersions>) -> ConflictReport {
        std::mem::replace(&mut self.conflicts, Conflicts::new(Limits::default())).finish(scope, served)
    }

    /// The findings about resource profiles for the keys seen so far.
    pub fn profiled(&self) -> ProfileFindings {
        self.profiled.report()
    }

    /// All groups, by outcome and reason.
    pub fn groups(&self) -> impl Iterator<Item = (KeyOutcome, &str, &Group)> {
        self.groups.iter().map(|((outcome, reason), group)| (*outcome, reason.as_str(), group))
    }

    pub fn count(&self, outcome: KeyOutcome) -> u64 {
        self.groups().filter(|(found, ..)| *found == outcome).map(|(.., group)| group.count).sum()
    }

    /// The user's rules, each with the number of primary keys that it matches first.
    pub fn rules<'a>(&'a self, scope: &'a Scope) -> impl Iterator<Item = (&'a str, u64)> {
        let count = |index: usize| self.matched.get(index).copied().unwrap_or(0);
        scope.rules().iter().enumerate().map(move |(index, rule)| (rule.text(), count(index)))
    }

    fn on_primary(
        &mut self,
        scope: &Scope,
        kv: &KeyValue,
        decoded: Option<&Decoded>,
        standby: Option<&KeyValue>,
    ) -> KeyAction {
        if let Some(index) = scope.effective_rule_of(&kv.key, decoded.map(|decoded| &decoded.header)) {
            self.matched.resize(scope.rules().len(), 0);
            self.matched[index] += 1;
        }
        let decision = match (scope.decide_kv(kv), decoded) {
            (Decision::InScope, Some(decoded)) => content::decide(scope, &self.kinds, &kv.key, &decoded.header),
            (Decision::InScope, None) if scope.depends_on_membership(&kv.key) => {
                Decision::Out(Reason::NoWorkloadCluster)
            }
            (decision, _) => decision,
        };
        if let Some(Decoded { header, .. }) = decoded {
            self.kinds.filtered_owners.learn(scope, &kv.key, decision);
            if self.kinds.filtered_owners.contains(&kv.key) {
                self.conflicts.add_filtered_owner(&header.uid);
            }
        }
        if let Decision::Out(reason) = decision {
            self.add(KeyOutcome::Filtered, &filter_reason(reason), kv);
            if reason == Reason::ReferenceOutOfScope {
                self.conflicts.add_filtered_reference(&kv.key, standby.is_some());
            }
            return KeyAction::Kept;
        }
        if let Some(Pause::NewerDefinition { .. }) =
            content::crd_name(scope, &kv.key).and_then(|name| self.paused.0.get(name))
        {
            self.conflicts.add(Kind::NewerDefinition, &kv.key);
            self.add(KeyOutcome::Paused, "", kv);
            return KeyAction::Kept;
        }
        if self.own_claims.contains(&kv.key) {
            self.conflicts.add_own_claim(&kv.key);
            self.add(KeyOutcome::Wait, "", kv);
            return KeyAction::Kept;
        }
        let outcome = match standby {
            _ if decoded.is_some_and(|it| self.paused.covers(scope, &kv.key, &it.header)) => KeyOutcome::Paused,
            _ if waits(scope, &kv.key, decoded.map(|decoded| &decoded.header)) => KeyOutcome::Wait,
            _ if decoded.is_some_and(|it| belongs_to_deferred(scope, &self.kinds, &kv.key, &it.header)) => {
                KeyOutcome::Wait
            }
            None if scope.definition_waits(&kv.key) => KeyOutcome::Wait,
            None => KeyOutcome::Create,
            Some(standby) if standby.value == kv.value => KeyOutcome::Unchanged,
            Some(_) => KeyOutcome::Overwrite,
        };
        self.add(outcome, "", kv);
        KeyAction::Written
    }

    fn only_on_standby(
        &mut self,
        scope: &Scope,
        kv: &KeyValue,
        bounds: Option<OriginBounds>,
        is_local: impl Fn(&[u8]) -> bool,
    ) -> KeyAction {
        if scope.decide_kv(kv) != Decision::InScope {
            return KeyAction::Kept;
        }
        let origin = bounds.map_or(Origin::Local, |bounds| bounds.origin(is_local(&kv.key), kv));
        let (outcome, action) = match origin {
            Origin::Local => (KeyOutcome::KeepLocal, KeyAction::Kept),
            Origin::Synchronized => (KeyOutcome::Delete, KeyAction::Deleted),
            Origin::NeedsLookup => (KeyOutcome::AskHistory, KeyAction::Kept),
        };
        self.add(outcome, "", kv);
        action
    }

    /// Decrypts and decodes an object. Returns `None` for unreadable values and for keys that are not objects.
    fn read(&mut self, scope: &Scope, kv: &KeyValue, decrypt: impl Fn(&KeyValue) -> Option<Bytes>) -> Option<Decoded> {
        let (_, relative) = scope.split(&kv.key)?;
        ObjectKey::parse(relative)?;
        let decoded = decrypt(kv).and_then(|plain| {
            let header = object::header(&plain).ok()?;
            Some(Decoded { plain, header })
        });
        if decoded.is_none() {
            self.conflicts.count_unreadable();
        }
        decoded
    }

    fn add(&mut self, outcome: KeyOutcome, reason: &str, kv: &KeyValue) {
        self.groups.entry((outcome, reason.to_owned())).or_default().add(self.keys_max, printable(&kv.key));
    }
}

impl Decoded {
    fn view(&self) -> View<'_> {
        View { plain: &self.plain, header: &self.header }
    }
}

fn filter_reason(reason: Reason<'_>) -> String {
    match reason {
        Reason::ExcludedNamespace(namespace) => format!("excluded namespace {namespace}"),
        Reason::Rule(rule) => format!("rule: {rule}"),
        Reason::ClusterLocal { reason, .. } => format!("cluster-local: {reason}"),
        _ => reason.label().replace('_', " "),
    }
}

impl KeyOutcome {
    /// The label in the text report.
    pub fn name(self) -> &'static str {
        match self {
            KeyOutcome::Create => "create",
            KeyOutcome::Overwrite => "overwrite",
            KeyOutcome::Unchanged => "unchanged",
            KeyOutcome::Wait => "wait (for the promotion)",
            KeyOutcome::Paused => "paused",
            KeyOutcome::Delete => "delete",
            KeyOutcome::KeepLocal => "keep (local)",
            KeyOutcome::AskHistory => "delete or keep (by the standby's history)",
            KeyOutcome::Filtered => "filtered",
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use etcd_sync_core::etcd::kv::KeyRange;
    use etcd_sync_core::revision::StandbyRevision;
    use etcd_sync_core::scope::ScopeConfig;

    fn kv(name: &str, value: &str, create_revision: i64) -> KeyValue {
        let key = Bytes::from(format!("/registry/{name}"));
        KeyValue { key, value: Bytes::from(value.to_owned()), create_revision, mod_revision: create_revision, lease: 0 }
    }

    #[test]
    fn plan_classifies_each_key_by_its_sync_action() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let chunk = Chunk {
            range: KeyRange::prefix(b"/registry/"),
            lead: vec![
                kv("configmaps/apps/a", "1", 1),
                kv("configmaps/apps/b", "1", 1),
                kv("configmaps/apps/c", "1", 1),
                kv("configmaps/kube-system/d", "1", 1),
                kv("persistentvolumes/pv", "1", 1),
                kv("pods/apps/e", "1", 1),
            ],
            follow: vec![
                kv("configmaps/apps/b", "2", 5),
                kv("configmaps/apps/c", "1", 5),
                kv("configmaps/apps/gone", "1", 5),
                kv("configmaps/apps/local", "1", 5),
                kv("configmaps/kube-system/own", "1", 5),
            ],
            lead_revision: 1,
            follow_revision: 9,
        };
        let mut plan = CopyPlan::new(10);
        let bounds = OriginBounds {
            base: StandbyRevision::ZERO,
            seen: StandbyRevision(7),
            last_write: StandbyRevision(7),
            session_start: StandbyRevision(9),
        };
        plan.chunk(chunk, &scope, Some(bounds), |key| key.ends_with(b"/local"), |kv| Some(kv.value.clone()));
        let found: Vec<_> = plan.groups().map(|(outcome, _, group)| (outcome, group.count)).collect();
        let expected = [
            (KeyOutcome::Create, 1),
            (KeyOutcome::Overwrite, 1),
            (KeyOutcome::Unchanged, 1),
            (KeyOutcome::Wait, 1),
            (KeyOutcome::Delete, 1),
            (KeyOutcome::KeepLocal, 1),
            (KeyOutcome::Filtered, 1),
            (KeyOutcome::Filtered, 1),
        ];
        assert_eq!(found, expected);
    }
}
