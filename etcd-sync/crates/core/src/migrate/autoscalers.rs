//! Recognizes the autoscalers that the uninstall hook of 0.7.0 and earlier made live on a standby. Their waiting entries
//! remained.

use crate::etcd::kv::KeyValue;
use crate::link::drift::Drift;
use crate::object::encryption::Keyring;
use crate::scope::{Scope, content};

/// Whether `live` is such a copy, and `waiting` has no newer change apart from its status.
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
    use serde_json::{Value, json};

    use super::*;
    use crate::scope::ScopeConfig;

    const AUTOSCALER: &str = "/registry/horizontalpodautoscalers/apps/a";

    fn object(key: &str, revision: i64, mut object: Value) -> KeyValue {
        object["apiVersion"] = json!("v1");
        object["kind"] = json!("Any");
        let key = key.to_owned().into();
        let value = object.to_string().into();
        KeyValue { key, value, create_revision: revision, mod_revision: revision, lease: 0 }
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
