//! The tables that kubectl prints.

use serde_json::Value;

use crate::kind::GroupResource;

/// The `columnDefinitions` of a `Table`. The first column is `Cluster`.
#[allow(unused_variables)]
pub fn columns(resource: &GroupResource) -> Vec<Value> {
    todo!()
}

/// The `cells` of an object's row, one for each of [`columns`].
#[allow(unused_variables)]
pub fn cells(resource: &GroupResource, cluster: &str, object: &Value, now_ms: i64) -> Vec<Value> {
    todo!()
}
