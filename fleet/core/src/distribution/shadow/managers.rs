//! Moves a Manifest's fields from client-side apply to server-side apply.
//!
//! kubectl does this by itself for ordinary objects, but it cannot see the managed fields of a Manifest. Without the move, each
//! changed field would be a conflict, and a removed one would stay.

use serde_json::{Value, json};

use crate::distribution::names::API_VERSION;

/// The default manager of `kubectl apply --server-side`.
const KUBECTL: &str = "kubectl";
const LAST_APPLIED: &str =
    "/fieldsV1/f:template/f:metadata/f:annotations/f:kubectl.kubernetes.io~1last-applied-configuration";

/// The managed fields that a Manifest needs before `manager` applies to it; `None` if they need no change.
pub fn migrate(manifest: &Value, manager: &str) -> Option<Vec<Value>> {
    let is_client_side = |entry: &Value| entry["operation"] == "Update" && entry.pointer(LAST_APPLIED).is_some();
    let entries = manifest["metadata"]["managedFields"].as_array()?;
    if manager != KUBECTL || !entries.iter().any(is_client_side) {
        return None;
    }
    let mut kept = Vec::new();
    let mut fields = json!({});
    for entry in entries {
        if is_client_side(entry) || entry["operation"] == "Apply" && entry["manager"] == KUBECTL {
            json_patch::merge(&mut fields, &entry["fieldsV1"]);
        } else {
            kept.push(entry.clone());
        }
    }
    kept.push(json!({
        "manager": KUBECTL, "operation": "Apply", "apiVersion": API_VERSION, "fieldsType": "FieldsV1", "fieldsV1": fields,
    }));
    Some(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kubectl_server_side_apply_takes_over_client_side_apply_fields() {
        let annotations = json!({"f:annotations": {"f:kubectl.kubernetes.io/last-applied-configuration": {}}});
        let entry = |manager, operation, fields| json!({"manager": manager, "operation": operation, "fieldsV1": {"f:template": fields}});
        let label = entry("kubectl-label", "Update", json!({"f:c": {}}));
        let client_side = entry("any", "Update", json!({"f:metadata": annotations, "f:a": {}}));
        let manifest = |entries| json!({"metadata": {"managedFields": entries}});
        let before = manifest(vec![client_side, label.clone(), entry("kubectl", "Apply", json!({"f:b": {}}))]);
        assert_eq!(migrate(&before, "other"), None);
        let after = migrate(&before, "kubectl").unwrap();
        assert_eq!((after.len(), &after[0]), (2, &label));
        assert_eq!(after[1]["fieldsV1"]["f:template"], json!({"f:metadata": annotations, "f:a": {}, "f:b": {}}));
        assert_eq!(migrate(&manifest(after), "kubectl"), None);
    }
}
