//! Writes one object to the child, without ever deleting it.

use etcd_sync_fleet_core::distribution::deploy::managers;
use etcd_sync_fleet_core::distribution::deploy::merge::{Removal, merge, removes_adopted_field};
use serde_json::Value;

use crate::child::Child;
use crate::error::{Error, Result};

/// Applies an object, or creates or updates it if server-side apply refuses. `live` is null if the object is absent.
///
/// Fails with 409 if `live` is outdated. If `is_exact` is false, only the UID is added as a precondition, and not the
/// resource version.
pub(super) async fn write(
    child: &Child,
    what: &str,
    path: &str,
    mut object: Value,
    mut live: Value,
    is_exact: bool,
) -> Result<()> {
    if let Some(entries) = managers::repaired_managed_fields(&live) {
        live = child.set_managers(what, path, &live, entries).await?;
    }
    for field in ["uid"].into_iter().chain(is_exact.then_some("resourceVersion")) {
        if let Some(precondition) = live["metadata"].get(field) {
            object["metadata"][field] = precondition.clone();
        }
    }
    if removes_adopted_field(&object, &live) {
        return update(child, what, path, &object, &live).await;
    }
    // An API server answers 500 if it cannot merge the object, and 422 if the merged object is invalid.
    let apply_error = match child.apply(what, path, &object).await {
        Err(Error::Refused(status @ (422 | 500), message)) if status == 500 || !live.is_null() => message,
        result => return result,
    };
    let result = match path.rsplit_once('/').filter(|_| live.is_null()) {
        Some((collection, _)) => child.create(what, collection, &object).await,
        None => update(child, what, path, &object, &live).await,
    };
    match result {
        // Include the server-side apply error, which names the mistyped field or explains why the fallback needs
        // another permission.
        Err(Error::Refused(400 | 403, second)) => Err(Error::Refused(422, format!("{apply_error}; {second}"))),
        result => result,
    }
}

/// Updates the object, preserving other managers' subfields. If the result is invalid, retries with dropped fields
/// removed entirely.
async fn update(child: &Child, what: &str, path: &str, object: &Value, live: &Value) -> Result<()> {
    let [first, second] = [Removal::OwnParts, Removal::Whole].map(|removal| merge(object, live, removal));
    match child.update(what, path, &first).await {
        Err(Error::Refused(422, _)) if second != first => child.update(what, path, &second).await,
        result => result,
    }
}
