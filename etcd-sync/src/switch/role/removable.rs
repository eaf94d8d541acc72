//! Waiting objects that represent no external resource, such as autoscalers. They are safe on a standby, so an
//! uninstallation makes them live without a promotion. Their waiting entries remain.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{Header, Owner};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};

/// The treatment of a waiting object when the synchronizer of a standby is uninstalled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UninstallAction {
    /// The waiting value is copied to its live key.
    Copy,
    /// The object keeps waiting, because an autoscaler created it for work that the primary does.
    Leave,
    /// The object must not be live on a standby.
    NeedsPromotion,
}

/// Classifies a waiting object. `header` is `None` if its value cannot be read.
pub fn classify(scope: &Scope, key: &[u8], header: Option<&Header>) -> UninstallAction {
    let is_removable =
        |key: &[u8]| scope.is_removable(key) && !scope.split(key).is_some_and(|(_, relative)| scope.defers(relative));
    let Some(header) = header else { return UninstallAction::NeedsPromotion };
    let is_autoscaler = |owner: &Owner| Kinds::default().keys_of(scope, owner, key).iter().any(|key| is_removable(key));
    if is_removable(key) {
        UninstallAction::Copy
    } else if !scope.is_deferred(key) && !header.owners.is_empty() && header.owners.iter().all(is_autoscaler) {
        UninstallAction::Leave
    } else {
        UninstallAction::NeedsPromotion
    }
}

/// Writes waiting values to their keys, if those are absent and the cluster is a standby.
pub fn copy_into_place(keys: &StateKeys, waiting: &[KeyValue]) -> Txn {
    let absent = waiting.iter().map(|kv| Compare::absent(kv.key.clone()));
    let put = |kv: &KeyValue| Op::Put { key: kv.key.clone(), value: kv.value.clone(), lease: 0 };
    Txn {
        compares: absent.chain([is_standby(keys)]).collect(),
        success: waiting.iter().map(put).collect(),
        failure: Vec::new(),
    }
}

/// Whether `live` was written by [`copy_into_place`], and `waiting` has no newer change apart from its status.
pub fn is_in_place(scope: &Scope, keyring: &Keyring, waiting: &KeyValue, live: &KeyValue) -> bool {
    let uid = |kv: &KeyValue| content::header(keyring, kv).map(|header| header.uid);
    let differs_in_status =
        || Drift::between(scope, keyring, &waiting.key, &waiting.value, &live.value) == Drift::Status;
    scope.is_removable(&waiting.key)
        && uid(waiting).is_some_and(|waiting| Some(waiting) == uid(live))
        && (live.create_revision > waiting.mod_revision || differs_in_status())
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;
    use serde_json::{Value, json};

    use super::*;

    const AUTOSCALER: &str = "/registry/horizontalpodautoscalers/apps/a";

    fn object(key: &str, revision: i64, mut object: Value) -> KeyValue {
        object["apiVersion"] = json!("v1");
        object["kind"] = json!("Any");
        let key = key.to_owned().into();
        let value = object.to_string().into();
        KeyValue { key, value, create_revision: revision, mod_revision: revision, lease: 0 }
    }

    #[test]
    fn deferred_objects_need_promotion_at_uninstall_except_autoscalers_and_dependents() {
        let classify = |deferred: &[&str], key: &str, owners: Value| {
            let deferred = deferred.iter().map(|&name| name.to_owned()).collect();
            let scope = Scope::new(&ScopeConfig { deferred, ..ScopeConfig::default() }).unwrap();
            let kv = object(key, 1, json!({"metadata": {"ownerReferences": owners}}));
            classify(&scope, &kv.key, content::header(&Keyring::none(), &kv).as_ref())
        };
        let scaled_job = json!([{"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledJob", "name": "a", "uid": "a"}]);
        assert_eq!(classify(&[], AUTOSCALER, json!([])), UninstallAction::Copy);
        assert_eq!(classify(&[], "/registry/jobs/apps/a", scaled_job), UninstallAction::Leave);
        assert_eq!(classify(&[], "/registry/jobs/apps/a", json!([])), UninstallAction::NeedsPromotion);
        assert_eq!(classify(&[], "/registry/persistentvolumes/a", json!([])), UninstallAction::NeedsPromotion);
        assert_eq!(classify(&["horizontalpodautoscalers"], AUTOSCALER, json!([])), UninstallAction::NeedsPromotion);
    }

    #[test]
    fn copy_made_at_uninstall_is_outdated_if_the_deferred_value_changed_since() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let version = |revision, uid: &str, max: u32, status: u32| {
            object(
                AUTOSCALER,
                revision,
                json!({"metadata": {"uid": uid}, "spec": {"max": max}, "status": {"now": status}}),
            )
        };
        let is_in_place = |waiting| is_in_place(&scope, &Keyring::none(), &waiting, &version(5, "a", 10, 2));
        assert!(is_in_place(version(4, "a", 20, 9)) && is_in_place(version(6, "a", 10, 9)));
        assert!(!is_in_place(version(6, "a", 20, 2)) && !is_in_place(version(4, "b", 10, 2)));
    }
}
