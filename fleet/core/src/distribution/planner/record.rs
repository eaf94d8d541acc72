//! The hub's state Secret for each Subscription. It stores the state between plans, and detects deletion with `--cascade=orphan`.
//!
//! The garbage collector removes the finalizer `orphan` at once, even while the hub is down. But it first removes the
//! owner references of all dependents, including this Secret. With the other policies, the Secret keeps its owner or is
//! deleted.

use serde_json::{Value, json};

use super::action::{Action, Change, Content, Kind};
use super::input::{Input, Metadata, Stored};
use crate::distribution::model::Reference;
use crate::distribution::names::{self, API_VERSION, FINALIZER, SUBSCRIPTION_UID};
use crate::names::CLUSTER_LOCAL_LABEL;

/// Whether a deleted Subscription must leave its objects installed.
pub fn is_orphaned(input: &Input, subscription: &Metadata) -> bool {
    let has_finalizer = |finalizer: &str| subscription.finalizers.iter().any(|name| name == finalizer);
    has_finalizer("orphan")
        || !has_finalizer(FINALIZER)
        || matching_record(input, subscription).is_some_and(|record| record.metadata.owner_references.is_empty())
}

/// The Secret's data, unless it belongs to another Subscription of the same name.
pub fn data<'a>(input: &'a Input, subscription: &Metadata) -> Option<&'a Value> {
    matching_record(input, subscription)?.spec.as_ref()
}

/// Creates or replaces the Secret unless it is current.
pub fn put(input: &Input, subscription: &Metadata, data: Value) -> Option<Action> {
    let old = input.record.as_ref();
    let Reference { namespace, name } = names::record(&subscription.reference());
    let mut metadata = old.map_or(Metadata { namespace, name, ..Metadata::default() }, |old| old.metadata.clone());
    let name = &subscription.name;
    let uid = &subscription.uid;
    metadata.owner_references =
        vec![json!({"apiVersion": API_VERSION, "kind": "Subscription", "name": name, "uid": uid})];
    metadata.annotations.insert(SUBSCRIPTION_UID.to_owned(), uid.clone());
    match subscription.labels.get(CLUSTER_LOCAL_LABEL) {
        Some(value) => metadata.labels.insert(CLUSTER_LOCAL_LABEL.to_owned(), value.clone()),
        None => metadata.labels.remove(CLUSTER_LOCAL_LABEL),
    };
    let is_current = old.is_some_and(|old| old.metadata == metadata && old.spec.as_ref() == Some(&data));
    (!is_current).then(|| Action::new(Kind::Secret, &metadata, Change::Put(Box::new(Content::Secret(data)))))
}

/// Deletes the Secret, which has no owner after `--cascade=orphan`.
pub fn delete(input: &Input) -> Option<Action> {
    input.record.as_ref().map(|record| Action::new(Kind::Secret, &record.metadata, Change::Delete))
}

fn matching_record<'a>(input: &'a Input, subscription: &Metadata) -> Option<&'a Stored<Value>> {
    input.record.as_ref().filter(|record| record.metadata.annotations.get(SUBSCRIPTION_UID) == Some(&subscription.uid))
}
