//! Decides which waiting objects can safely be activated after a promotion.

pub mod decider;
pub mod rounds;

use std::collections::HashMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::{WaitUntil, kind_of};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::{Scope, content};

use self::decider::Live;
use crate::compare::conflicts::{NeededClaim, needed_claim};

/// The name under which an activation saves values, in the place of a command's run.
const SAVED_BY: &str = "activation";

/// The decision for one waiting object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActivationDecision {
    Activate,
    /// The standby's own object, which has this `mod_revision` and holds no data, is saved and replaced.
    Replace(Revision),
    /// The live object is sufficient: the waiting one is an unbound claim, or has the same value.
    Discard,
    /// The standby's own object stays in place of this object, its claim or its owners. The waiting value is saved.
    Omit,
    /// The object keeps waiting.
    KeepWaiting(Blocker),
}

/// A waiting object under its live key, and the decision for it.
#[derive(Clone, Debug)]
pub struct Decided {
    pub kv: KeyValue,
    pub decision: ActivationDecision,
    /// Empty if the value cannot be decoded.
    uid: String,
    /// The UIDs of the owners.
    owners: Vec<String>,
}

/// The reason why an object cannot be activated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Blocker {
    #[error("this cluster already has its own volume with that name")]
    VolumeNameTaken,
    /// This cluster has a different object with the name of the deferred one.
    #[error(
        "this cluster keeps its own object with that name, which may hold the only data; to omit the primary's, \
         run `etcd-sync activate --rule 'exclude key=KEY'`"
    )]
    ObjectNameTaken,
    #[error("its claim is missing or being deleted, so the storage driver would destroy the real volume")]
    ClaimAbsent,
    /// The object's owners keep waiting, or were withheld because this cluster could not decrypt them.
    #[error("its owner is missing, so the garbage collector would delete it")]
    OwnerWithheld,
    #[error("its value cannot be decrypted: pass --encryption-config")]
    Unreadable,
}

/// The objects that have not become live, by their UIDs. Their dependents share their fate, because they belong to the
/// other cluster's object, and the garbage collector would delete them.
#[derive(Clone, Debug, Default)]
pub struct AbsentOwners(HashMap<String, ActivationDecision>);

impl AbsentOwners {
    /// The prefix of the saved values of the objects that activations have omitted.
    pub fn saved_prefix(keys: &StateKeys) -> Bytes {
        keys.saved_run_entry(&Origin { run: SAVED_BY.to_owned(), reason: Reason::Omitted }, b"")
    }

    /// Starts with the objects that an interrupted activation has omitted.
    pub fn new(keyring: &Keyring, omitted: &[KeyValue]) -> Self {
        let headers = omitted.iter().filter_map(|kv| content::header(keyring, kv));
        AbsentOwners(headers.map(|header| (header.uid, ActivationDecision::Omit)).collect())
    }

    /// Changes the decisions for the dependents of absent owners. The owners may be in `decided`, or in an earlier call.
    fn pass_on(&mut self, decided: &mut [Decided]) {
        decided.iter().for_each(|one| self.add(&one.uid, one.decision));
        for one in decided.iter_mut().filter(|one| one.decision != ActivationDecision::Discard) {
            let of_owners: Option<Vec<_>> = one.owners.iter().map(|uid| self.0.get(uid).copied()).collect();
            let Some(of_owners) = of_owners.filter(|all| !all.is_empty()) else { continue };
            one.decision = if of_owners.iter().all(|decision| *decision == ActivationDecision::Omit) {
                ActivationDecision::Omit
            } else {
                ActivationDecision::KeepWaiting(Blocker::OwnerWithheld)
            };
            self.add(&one.uid, one.decision);
        }
    }

    fn add(&mut self, uid: &str, decision: ActivationDecision) {
        if !uid.is_empty() && matches!(decision, ActivationDecision::Omit | ActivationDecision::KeepWaiting(_)) {
            self.0.insert(uid.to_owned(), decision);
        }
    }
}

/// The writes that save the live objects which `moved` replaces. Both values may not fit into one transaction.
pub fn save_replaced(keys: &StateKeys, moved: &[Decided], live: &Live) -> Vec<Change> {
    let replacing = moved.iter().filter(|one| matches!(one.decision, ActivationDecision::Replace(_)));
    let save = |own: &KeyValue| Change {
        key: own.key.clone(),
        compares: Vec::new(),
        ops: vec![save_op(keys, own, Reason::Own)],
    };
    replacing.filter_map(|one| live.get(&one.kv.key)).map(save).collect()
}

/// The operation that saves a value which an activation removes.
fn save_op(keys: &StateKeys, kv: &KeyValue, reason: Reason) -> Op {
    let key = keys.saved_run_entry(&Origin { run: SAVED_BY.to_owned(), reason }, &kv.key);
    Op::Put { key, value: kv.value.clone(), lease: 0 }
}

/// Returns the claim that must be live before a waiting volume is activated. Fails if the volume cannot be decrypted.
pub fn required_claim(
    scope: &Scope,
    keyring: &Keyring,
    waiting: &KeyValue,
) -> Result<Option<(Bytes, NeededClaim)>, Blocker> {
    let is_volume = kind_of(scope, &waiting.key) == Some(WaitUntil::Promotion);
    let Some((prefix, _)) = scope.split(&waiting.key).filter(|_| is_volume) else { return Ok(None) };
    let plaintext = keyring.decrypt(&waiting.key, &waiting.value).map_err(|_| Blocker::Unreadable)?;
    let claim = needed_claim(&plaintext);
    Ok(claim.map(|claim| (format!("{prefix}persistentvolumeclaims/{}", claim.name).into(), claim)))
}

/// Whether a live volume is unbound, or bound to a claim other than `claim`.
pub fn is_bound_elsewhere(scope: &Scope, keyring: &Keyring, volume: &KeyValue, claim: &[u8]) -> bool {
    let claim = scope.split(claim).and_then(|(_, relative)| relative.strip_prefix(b"persistentvolumeclaims/"));
    let bound_to = content::header(keyring, volume).map(|header| header.bound_to);
    claim.zip(bound_to).is_none_or(|(claim, bound_to)| bound_to.as_bytes() != claim)
}

/// Decides whether to activate a waiting object.
///
/// If the object's key already has a different `live` value, the object keeps waiting for the reason `conflict`.
/// Without a `conflict`, it is dropped. `claim` holds the claim that a volume needs, and the live value at that claim's
/// key.
fn decide(
    keyring: &Keyring,
    waiting: &KeyValue,
    conflict: Option<Blocker>,
    live: Option<&KeyValue>,
    claim: Option<(&NeededClaim, Option<&KeyValue>)>,
) -> ActivationDecision {
    if let Some(live) = live {
        return conflict
            .filter(|_| live.value != waiting.value)
            .map_or(ActivationDecision::Discard, ActivationDecision::KeepWaiting);
    }
    let is_claim_live = |(needed, found): (&NeededClaim, Option<&KeyValue>)| {
        // A claim that is being deleted does not count as live. Its deletion would release the volume, and the storage
        // driver would destroy the volume.
        let header = found.and_then(|found| content::header(keyring, found));
        header.is_some_and(|header| header.uid == needed.uid && !header.deleting)
    };
    if claim.is_none_or(is_claim_live) {
        ActivationDecision::Activate
    } else {
        ActivationDecision::KeepWaiting(Blocker::ClaimAbsent)
    }
}

/// Builds the transaction that activates or drops objects and deletes their waiting entries. The keys in `waiting` are
/// the live keys, not those of the entries. The transaction applies only on a primary, and only if the keys are
/// unchanged.
pub fn activation_txn(keys: &StateKeys, waiting: &[Decided]) -> Txn {
    let mut compares = vec![is_primary(keys)];
    let mut success = Vec::new();
    for Decided { kv: kv @ KeyValue { key, value, mod_revision, .. }, decision, .. } in waiting {
        let entry = keys.waiting_entry(key);
        let expected = match decision {
            ActivationDecision::Activate => Some(Compare::absent(key.clone())),
            ActivationDecision::Replace(revision) => {
                Some(Compare::ModRevision { key: key.clone(), revision: *revision })
            }
            _ => None,
        };
        if let Some(expected) = expected {
            compares.push(expected);
            success.push(Op::Put { key: key.clone(), value: value.clone(), lease: 0 });
        }
        success.extend((*decision == ActivationDecision::Omit).then(|| save_op(keys, kv, Reason::Omitted)));
        compares.push(Compare::ModRevision { key: entry.clone(), revision: *mod_revision });
        success.push(Op::Delete { key: entry });
    }
    Txn { compares, success, failure: vec![Op::Get { key: keys.role.clone() }] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_sync_core::scope::ScopeConfig;

    fn kv(key: &str, value: String) -> KeyValue {
        KeyValue { key: key.to_owned().into(), value: value.into(), create_revision: 1, mod_revision: 7, lease: 0 }
    }

    fn volume(policy: &str) -> KeyValue {
        let reference = r#"{"namespace":"apps","name":"data","uid":"u1"}"#;
        let spec = format!(r#"{{"claimRef":{reference},"persistentVolumeReclaimPolicy":"{policy}"}}"#);
        kv(
            "/registry/persistentvolumes/pv",
            format!(r#"{{"apiVersion":"v1","kind":"PersistentVolume","metadata":{{}},"spec":{spec}}}"#),
        )
    }

    fn claim(uid: &str) -> KeyValue {
        let value = format!(r#"{{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{{"uid":"{uid}"}}}}"#);
        kv("/registry/persistentvolumeclaims/apps/data", value)
    }

    #[test]
    fn volume_is_activated_only_if_its_claim_is_live() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keyring = Keyring::none();
        let (key, needed) = required_claim(&scope, &keyring, &volume("Delete")).unwrap().unwrap();
        assert_eq!(key, "/registry/persistentvolumeclaims/apps/data");
        let decide = |live: Option<KeyValue>, claim: Option<KeyValue>| {
            decide(
                &keyring,
                &volume("Delete"),
                Some(Blocker::VolumeNameTaken),
                live.as_ref(),
                Some((&needed, claim.as_ref())),
            )
        };
        assert_eq!(decide(None, Some(claim("u1"))), ActivationDecision::Activate);
        assert_eq!(decide(None, Some(claim("u2"))), ActivationDecision::KeepWaiting(Blocker::ClaimAbsent));
        assert_eq!(decide(None, None), ActivationDecision::KeepWaiting(Blocker::ClaimAbsent));
        let deleting = claim("u1").value;
        let deleting = String::from_utf8(deleting.to_vec())
            .unwrap()
            .replace(r#""uid""#, r#""deletionTimestamp":"2026-01-02T03:04:05Z","uid""#);
        assert_eq!(
            decide(None, Some(KeyValue { value: deleting.into(), ..claim("u1") })),
            ActivationDecision::KeepWaiting(Blocker::ClaimAbsent)
        );
        assert_eq!(
            decide(Some(volume("Retain")), Some(claim("u1"))),
            ActivationDecision::KeepWaiting(Blocker::VolumeNameTaken)
        );
        assert_eq!(decide(Some(volume("Delete")), Some(claim("u1"))), ActivationDecision::Discard);
        // A retained volume is never destroyed, so it needs no claim.
        assert_eq!(required_claim(&scope, &keyring, &volume("Retain")), Ok(None));
        assert_eq!(required_claim(&scope, &keyring, &claim("u1")), Ok(None));
        let has_other_claim = |name: &str| is_bound_elsewhere(&scope, &keyring, &volume("Delete"), name.as_bytes());
        assert!(!has_other_claim("/registry/persistentvolumeclaims/apps/data"));
        assert!(has_other_claim("/registry/persistentvolumeclaims/apps/other"));
    }

    #[test]
    fn activation_txn_depends_on_role_and_revisions() {
        let keys = StateKeys::new("default");
        let decided = [(volume("Delete"), ActivationDecision::Activate), (claim("u1"), ActivationDecision::Discard)]
            .map(|(kv, decision)| Decided { kv, decision, uid: String::new(), owners: Vec::new() });
        let txn = activation_txn(&keys, &decided);
        assert_eq!((txn.compares.len(), txn.success.len()), (4, 3));
        assert_eq!(txn.compares[0], is_primary(&keys));
        assert!(txn.success.contains(&Op::Delete { key: keys.waiting_entry(&claim("u1").key) }));
    }
}
