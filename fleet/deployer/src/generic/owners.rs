//! Decides which Description owns an object in the child. An object without an owner is never deleted.

use std::collections::HashMap;

use common_text::names::NameRule;
use etcd_sync_fleet_api::apps::{Description, Feed};
use etcd_sync_fleet_core::distribution::deploy::deletion::LiveObject;
use etcd_sync_fleet_core::distribution::names::{OWNED_BY_ANNOTATION, SUBSCRIPTION_UID};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::error::{Error, Result};
use crate::heir::Heir;
use crate::parent::Parent;

/// The longest owner annotation: a namespace, a dot and a name.
const MAX_OWNER_BYTES: usize = 63 + 1 + 253;

/// Resolves object ownership for one attempt to deploy a Description.
pub(super) struct Owners<'a> {
    parent: &'a Parent,
    heir: &'a Heir<'a>,
    name: String,
    /// The objects of the other Descriptions that were read.
    others: Mutex<HashMap<String, Vec<Value>>>,
}

impl<'a> Owners<'a> {
    pub fn new(parent: &'a Parent, heir: &'a Heir<'a>, name: String) -> Owners<'a> {
        Owners { parent, heir, name, others: Mutex::default() }
    }

    /// Sets the ownership marks on `object`, which is about to be applied. `listed` is its version in the Description,
    /// and `live` its version in the child, or null.
    pub async fn annotate(&self, object: &mut Value, listed: &Value, live: &Value) -> Result<()> {
        let mut marks = LiveObject::of(Feed::of(listed), live);
        marks.description.take_if(|owner| owner.len() > MAX_OWNER_BYTES);
        marks.subscription.take_if(|uid| uid.len() > MAX_OWNER_BYTES);
        self.heir.adopt(&mut marks).await?;
        let should_own = match marks.description.as_ref().and_then(|owner| owner.split_once('.')) {
            Some((namespace, other)) if namespace == self.parent.namespace => {
                other == self.name || !self.is_shared(other, listed).await?
            }
            _ => live.is_null(),
        };
        if should_own {
            marks.description = Some(format!("{}.{}", self.parent.namespace, self.name));
            marks.subscription.clone_from(&self.heir.subscription);
        }
        let annotations = &mut object["metadata"]["annotations"];
        if annotations.is_null() {
            *annotations = json!({});
        }
        // Leave malformed annotations for the API server to reject.
        let Some(annotations) = annotations.as_object_mut() else { return Ok(()) };
        for (key, mark) in [(OWNED_BY_ANNOTATION, marks.description), (SUBSCRIPTION_UID, marks.subscription)] {
            match mark {
                Some(mark) => annotations.insert(key.to_owned(), mark.into()),
                None => annotations.remove(key),
            };
        }
        Ok(())
    }

    /// Whether the Description `other` still lists the object. Fails if it lists different contents, because the two
    /// Descriptions would overwrite each other's changes.
    async fn is_shared(&self, other: &str, listed: &Value) -> Result<bool> {
        // Validate the name, because it comes from the child and becomes a part of a request path in the parent.
        let is_name = NameRule::any_case("-.").alphanumeric_start().matches(other);
        let mut objects_by_description = self.others.lock().await;
        let feed = Feed::of(listed);
        if is_name && !objects_by_description.contains_key(other) {
            let description = self.parent.get::<Description>(other).await?.filter(|it| !it.spec.uninstall);
            if description.as_ref().is_some_and(|it| it.is_malformed) {
                return Err(Error::Failed(format!(
                    "{feed} belongs to the Description {other}, which is malformed; delete it"
                )));
            }
            let objects = description.iter().flat_map(|it| &it.spec.raw).filter_map(|raw| raw.parse());
            objects_by_description.insert(other.to_owned(), objects.collect());
        }
        match objects_by_description
            .get(other)
            .into_iter()
            .flatten()
            .find(|object| Feed::of(object).is_same_object(&feed))
        {
            Some(object) if object != listed => Err(Error::Failed(format!(
                "the Description {other} deploys {feed} with other contents; remove it from one Subscription, or use ApplyNow overrides"
            ))),
            found => Ok(found.is_some()),
        }
    }
}
