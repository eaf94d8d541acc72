//! Putting in place what waits, once the cluster is primary: what may be live, and what would do damage.

use std::fmt;

use bytes::Bytes;

use etcd_sync_compare::conflicts::{NeededClaim, needed_claim};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::{Until, kind_of};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::{Scope, content};

/// What becomes of a value that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is put in place.
    Placed,
    /// What is live under its key serves as well: a claim that was not bound, or the very same value.
    Dropped,
    /// It goes on waiting.
    Kept(Why),
}

/// Why a value goes on waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    /// This cluster has a volume of its own under that name.
    Taken,
    /// This cluster has another object under the name of one that was deferred.
    Own,
    /// The claim that it is bound to is not here, or is being deleted.
    ClaimAbsent,
    /// Its owners were withheld because this cluster could not decrypt them.
    OwnerWithheld,
    /// It cannot be decrypted.
    Unreadable,
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Why::Taken => "this cluster already has its own volume with that name",
            Why::Own => {
                "this cluster has a different object with that name; delete one of the two, then run `etcd-sync \
                 activate`"
            }
            Why::ClaimAbsent => {
                "its claim is missing or being deleted, so the storage driver would destroy the real volume"
            }
            Why::OwnerWithheld => "its owner is missing, so the garbage collector would delete it",
            Why::Unreadable => "its value cannot be decrypted: pass --encryption-config",
        })
    }
}

/// The claim that must be live before a value that waits is put in place, if it needs one.
///
/// # Errors
/// It cannot be read.
pub fn claim_of(scope: &Scope, keyring: &Keyring, waiting: &KeyValue) -> Result<Option<(Bytes, NeededClaim)>, Why> {
    let is_volume = kind_of(scope, &waiting.key).is_some_and(|kind| kind.until == Until::Promotion);
    let Some((prefix, _)) = scope.split(&waiting.key).filter(|_| is_volume) else { return Ok(None) };
    let plain = keyring.decrypt(&waiting.key, &waiting.value).map_err(|_| Why::Unreadable)?;
    let claim = needed_claim(&plain);
    Ok(claim.map(|claim| (format!("{prefix}persistentvolumeclaims/{}", claim.name).into(), claim)))
}

/// Whether a live volume is bound to another claim than this one, or to none.
pub fn is_anothers(scope: &Scope, keyring: &Keyring, volume: &KeyValue, claim: &[u8]) -> bool {
    let claim = scope.split(claim).and_then(|(_, relative)| relative.strip_prefix(b"persistentvolumeclaims/"));
    let bound_to = content::header(keyring, volume).map(|header| header.bound_to);
    claim.zip(bound_to).is_none_or(|(claim, bound_to)| bound_to.as_bytes() != claim)
}

/// Decides about a value that waits. `live` is what this cluster has under its key, `taken` why the value goes on waiting beside that (`None`: it is dropped),
/// `claim` the claim that it needs, with what is live under that one's key.
pub fn decide(
    keyring: &Keyring,
    waiting: &KeyValue,
    taken: Option<Why>,
    live: Option<&KeyValue>,
    claim: Option<(&NeededClaim, Option<&KeyValue>)>,
) -> Fate {
    if let Some(live) = live {
        return taken.filter(|_| live.value != waiting.value).map_or(Fate::Dropped, Fate::Kept);
    }
    let is_there = |(needed, found): (&NeededClaim, Option<&KeyValue>)| {
        // With a claim that goes, the volume would be released, and the driver would destroy the real one.
        let header = found.and_then(|found| content::header(keyring, found));
        header.is_some_and(|header| header.uid == needed.uid && !header.deleting)
    };
    if claim.is_none_or(is_there) { Fate::Placed } else { Fate::Kept(Why::ClaimAbsent) }
}

/// Puts values in place, and takes them off the waiting, in one transaction. Holds only on a cluster whose role is `primary`, and while all
/// is as it was read. `waiting` are entries under the keys that they wait for, each with whether it is placed or dropped.
pub fn place(keys: &StateKeys, waiting: &[(KeyValue, Fate)]) -> Txn {
    let (mut compares, mut success) = (vec![is_primary(keys)], Vec::new());
    for (KeyValue { key, value, mod_revision, .. }, fate) in waiting {
        let entry = keys.waiting_entry(key);
        if *fate == Fate::Placed {
            compares.push(Compare::CreateRevision { key: key.clone(), revision: 0 });
            success.push(Op::Put { key: key.clone(), value: value.clone(), lease: 0 });
        }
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
    fn a_volume_is_live_only_with_its_claim() {
        let (scope, keyring) = (Scope::new(&ScopeConfig::default()).unwrap(), Keyring::none());
        let (key, needed) = claim_of(&scope, &keyring, &volume("Delete")).unwrap().unwrap();
        assert_eq!(key, "/registry/persistentvolumeclaims/apps/data");
        let decide = |live: Option<KeyValue>, claim: Option<KeyValue>| {
            decide(&keyring, &volume("Delete"), Some(Why::Taken), live.as_ref(), Some((&needed, claim.as_ref())))
        };
        assert_eq!(decide(None, Some(claim("u1"))), Fate::Placed);
        assert_eq!(decide(None, Some(claim("u2"))), Fate::Kept(Why::ClaimAbsent));
        assert_eq!(decide(None, None), Fate::Kept(Why::ClaimAbsent));
        let going = claim("u1").value;
        let going = String::from_utf8(going.to_vec())
            .unwrap()
            .replace(r#""uid""#, r#""deletionTimestamp":"2026-01-02T03:04:05Z","uid""#);
        assert_eq!(decide(None, Some(KeyValue { value: going.into(), ..claim("u1") })), Fate::Kept(Why::ClaimAbsent));
        assert_eq!(decide(Some(volume("Retain")), Some(claim("u1"))), Fate::Kept(Why::Taken));
        assert_eq!(decide(Some(volume("Delete")), Some(claim("u1"))), Fate::Dropped);
        // Nobody destroys it.
        assert_eq!(claim_of(&scope, &keyring, &volume("Retain")), Ok(None));
        assert_eq!(claim_of(&scope, &keyring, &claim("u1")), Ok(None));
        let is_anothers = |name: &str| is_anothers(&scope, &keyring, &volume("Delete"), name.as_bytes());
        assert!(!is_anothers("/registry/persistentvolumeclaims/apps/data"));
        assert!(is_anothers("/registry/persistentvolumeclaims/apps/other"));
    }

    #[test]
    fn what_is_placed_is_compared_with_what_was_read() {
        let keys = StateKeys::new("default");
        let txn = place(&keys, &[(volume("Delete"), Fate::Placed), (claim("u1"), Fate::Dropped)]);
        assert_eq!((txn.compares.len(), txn.success.len()), (4, 3));
        assert_eq!(txn.compares[0], is_primary(&keys));
        assert!(txn.success.contains(&Op::Delete { key: keys.waiting_entry(&claim("u1").key) }));
    }
}
