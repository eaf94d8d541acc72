//! Foreign changes: writes of users or controllers to synchronized keys on the standby. Status changes are allowed. Any
//! other change is damage, and is repaired.

use std::fmt;

use bytes::Bytes;
use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::codec::unversioned_entry;
use crate::link::drift::Drift;
use crate::named_enum;
use crate::object::definition::Definition;
use crate::object::encryption::Keyring;
use crate::object::{Header, managers};
use crate::revision::PrimaryRevision;
use crate::scope::Scope;
use crate::scope::content::process_local_reason;

named_enum! {
    #[derive(Deserialize)]
    DamageKind::name {
        Deleted = "deleted",
        /// The object was marked for deletion, so the standby's controllers will delete its contents.
        Marked = "marked",
        /// A field other than the status was changed.
        Edited = "edited",
        /// The key now holds an object with a different UID.
        Replaced = "replaced",
    }
}

impl fmt::Display for DamageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DamageKind::Deleted => "deleted",
            DamageKind::Marked => "marked for deletion",
            DamageKind::Edited => "edited",
            DamageKind::Replaced => "replaced by another object of the same name",
        })
    }
}

/// Entry in the ledger of edited keys for a key that needs a repair. It contains no part of any value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Damage {
    pub touch: DamageKind,
    /// Time of the first change.
    pub since_ms: UnixMs,
    /// Number of recent repairs of the key.
    pub times: u32,
    /// Another writer keeps changing the key, so it is repaired only at long intervals.
    pub contested: bool,
    /// The field manager that made the change, if the object shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager: Option<String>,
    /// The edit was not reverted, because the primary does not respond and the value cannot be saved
    /// ([`super::reverted`]).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsaved: bool,
}

unversioned_entry!(Damage);

impl Damage {
    pub fn new(touch: DamageKind, since_ms: UnixMs, times: u32) -> Self {
        Damage { touch, since_ms, times, contested: false, manager: None, unsaved: false }
    }

    /// Whether the key may be correct, and only needs a comparison with the primary.
    pub fn needs_comparison(&self) -> bool {
        self.since_ms == UnixMs::ZERO
    }
}

/// Ledger entry of an object that was recreated without reading the primary. The object may be stale: if the primary's
/// deletion was applied while the key was absent, it left no trace on the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recreated {
    /// A revision of the primary at which the object existed, or 0 if none is known.
    pub existed_at: PrimaryRevision,
}

unversioned_entry!(Recreated);

/// Classifies the change from `wanted` to `found`. Returns `None` if no repair is needed, as for a status change or an
/// edit of an object that the primary is deleting, or if a value cannot be decrypted.
pub fn classify_damage(
    scope: &Scope,
    keyring: &Keyring,
    key: &[u8],
    wanted: &Bytes,
    found: Option<&Bytes>,
) -> Option<DamageKind> {
    let Some(found) = found else { return Some(DamageKind::Deleted) };
    if wanted == found {
        return None;
    }
    if scope.split(key).is_none() {
        return Some(DamageKind::Edited);
    }
    let profiles = scope.profiles();
    let is_marked = |value: &Bytes| header(keyring, key, value).is_some_and(|header| header.deleting);
    let is_local = || header(keyring, key, found).is_some_and(|found| process_local_reason(profiles, &found).is_some());
    match Drift::between(scope, keyring, key, wanted, found) {
        // A process on the standby now uses the copy as its election lock or for its pod addresses.
        Drift::OtherObject | Drift::Content if is_local() && !is_marked(found) => None,
        Drift::OtherObject => Some(DamageKind::Replaced),
        Drift::Content if is_marked(wanted) => None,
        Drift::Content if is_marked(found) => Some(DamageKind::Marked),
        Drift::Content if header(keyring, key, wanted).is_some_and(|wanted| standby_may_bind(&wanted)) => None,
        Drift::Content if upgraded(keyring, key, wanted, found).is_some() => None,
        Drift::Content => Some(DamageKind::Edited),
        Drift::Status | Drift::Unknown => None,
    }
}

/// Returns the CRD in `found` if it is newer than `wanted`. The standby was then upgraded first, which needs no repair.
pub fn upgraded(keyring: &Keyring, key: &[u8], wanted: &Bytes, found: &Bytes) -> Option<Definition> {
    let found = definition(keyring, key, found)?;
    found.is_newer_than(&definition(keyring, key, wanted)?).then_some(found)
}

/// Decodes a value as a CRD.
pub fn definition(keyring: &Keyring, key: &[u8], value: &Bytes) -> Option<Definition> {
    Definition::read(&keyring.decrypt(key, value).ok()?)
}

/// Whether the primary has not bound this volume or claim, so that the standby's controller may bind it. Repairing that
/// change is useless, because the controller would bind the object again. Unbound objects are live only with
/// `--live-volumes`.
fn standby_may_bind(wanted: &Header) -> bool {
    match &wanted.kind[..] {
        "PersistentVolume" => wanted.bound_to.is_empty(),
        "PersistentVolumeClaim" => !wanted.is_claim_bound(),
        _ => false,
    }
}

/// The header of a value, if it can be decrypted and decoded.
pub fn header(keyring: &Keyring, key: &[u8], value: &Bytes) -> Option<Header> {
    crate::object::header(&keyring.decrypt(key, value).ok()?).ok()
}

/// The field manager that last changed a field other than the status, if the object records it.
pub fn manager(keyring: &Keyring, key: &[u8], value: &Bytes) -> Option<String> {
    managers::last_manager(&keyring.decrypt(key, value).ok()?)
}

/// The field manager that changed `wanted` to `found`; `None` if the values do not show it.
pub fn changing_manager(keyring: &Keyring, key: &[u8], wanted: &Bytes, found: &Bytes) -> Option<String> {
    managers::changing_manager(&keyring.decrypt(key, wanted).ok()?, &keyring.decrypt(key, found).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn widget(uid: &str, size: u32, status: &str, marked: bool) -> Bytes {
        let mark = if marked { r#","deletionTimestamp":"2026-01-02T03:04:05Z""# } else { "" };
        format!(
            r#"{{"apiVersion":"acme.io/v1","kind":"Widget","metadata":{{"name":"a","uid":"{uid}"{mark}}},"spec":{{"size":{size}}},"status":"{status}"}}"#
        )
        .into()
    }

    fn classify_at(key: &str, wanted: &Bytes, found: Option<Bytes>) -> Option<DamageKind> {
        let scope = Scope::new(&Default::default()).unwrap();
        classify_damage(&scope, &Keyring::none(), key.as_bytes(), wanted, found.as_ref())
    }

    #[test]
    fn only_changes_outside_the_status_are_damage() {
        let wanted = widget("u", 1, "ready", false);
        let classify = |wanted: &Bytes, found| classify_at("/registry/acme.io/widgets/apps/a", wanted, found);
        assert_eq!(classify(&wanted, None), Some(DamageKind::Deleted));
        assert_eq!(classify(&wanted, Some(wanted.clone())), None);
        assert_eq!(classify(&wanted, Some(widget("u", 1, "pending", false))), None);
        assert_eq!(classify(&wanted, Some(widget("u", 2, "ready", false))), Some(DamageKind::Edited));
        assert_eq!(classify(&wanted, Some(widget("u", 1, "pending", true))), Some(DamageKind::Marked));
        assert_eq!(classify(&wanted, Some(widget("v", 1, "ready", false))), Some(DamageKind::Replaced));
        assert_eq!(classify(&wanted, Some(Bytes::from_static(b"rubbish"))), Some(DamageKind::Edited));
        assert_eq!(classify(&Bytes::from_static(b"1"), Some(Bytes::from_static(b"2"))), Some(DamageKind::Edited));
        assert_eq!(classify(&wanted, Some(Bytes::from_static(b"k8s:enc:aescbc:v1:lost:x"))), None);
        // The primary is deleting the object too, so the deletion mark is not damage.
        let marked = widget("u", 1, "ready", true);
        assert_eq!(classify(&marked, Some(widget("u", 1, "pending", true))), None);
        assert_eq!(classify(&marked, Some(widget("u", 2, "pending", true))), None);
    }

    #[test]
    fn binding_a_claim_is_damage_only_if_the_primary_bound_it() {
        const BOUND: &str = r#","annotations":{"pv.kubernetes.io/bind-completed":"yes"}"#;
        let claim = |volume: &str, metadata: &str| {
            Bytes::from(format!(
                r#"{{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{{"name":"a","uid":"u"{metadata}}},"spec":{{"volumeName":"{volume}"}}}}"#
            ))
        };
        let classify = |wanted, found| classify_at("/registry/persistentvolumeclaims/apps/a", &wanted, Some(found));
        assert_eq!(classify(claim("", ""), claim("pv", BOUND)), None);
        assert_eq!(classify(claim("pv", BOUND), claim("other", BOUND)), Some(DamageKind::Edited));
        let mark = r#","deletionTimestamp":"2026-01-02T03:04:05Z""#;
        assert_eq!(classify(claim("", ""), claim("pv", mark)), Some(DamageKind::Marked));
    }

    #[test]
    fn damage_entry_round_trips_and_other_entries_do_not_decode() {
        let damage = Damage {
            touch: DamageKind::Marked,
            since_ms: UnixMs(7),
            times: 2,
            contested: false,
            manager: Some("kubectl".to_owned()),
            unsaved: false,
        };
        let entry = damage.encode();
        assert_eq!(entry, r#"{"touch":"marked","sinceMs":7,"times":2,"contested":false,"manager":"kubectl"}"#);
        assert_eq!(Damage::decode(&entry), Some(damage));
        assert_eq!(Damage::decode(b""), None);
        assert_eq!(Damage::decode(br#"{"valueBytes":7}"#), None);
    }
}
