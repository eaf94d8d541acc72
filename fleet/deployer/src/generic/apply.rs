//! Checks the objects of a Description against the child, and then applies them.

use std::collections::HashMap;
use std::time::Duration;

use common_runtime::retry::{self, Retryable};
use etcd_sync_fleet_api::apps::{Description, Feed};
use etcd_sync_fleet_core::distribution::deploy::objects::{defines, owner, owner_in, stage};
use etcd_sync_fleet_core::distribution::names::OWNED_BY_ANNOTATION;
use serde_json::{Value, json};

use super::all;
use crate::child::Child;
use crate::error::{Error, Result};
use crate::parent::Parent;
use crate::resources::Resources;

/// The longest owner annotation: a namespace, a dot and a name.
const MAX_OWNER_BYTES: usize = 63 + 1 + 253;

/// Objects that passed the checks, with their owner annotations.
pub(super) struct Checked {
    items: Vec<Item>,
    owner: String,
}

/// Finds the problems that can be found without changing the child. `objects` is sorted by stage.
pub(super) async fn check(parent: &Parent, child: &Child, name: &str, objects: Vec<Value>) -> Result<Checked> {
    let feeds = Vec::from_iter(objects.iter().map(Feed::of));
    let resources = Resources::discover(child, &feeds).await?;
    let mut items: Vec<Item> = Vec::new();
    for (feed, object) in feeds.into_iter().zip(objects) {
        let has_own_crd = items.iter().any(|earlier| defines(&earlier.object, &feed));
        let path = if has_own_crd { resources.path(&feed).ok() } else { Some(resources.path(&feed)?) };
        items.push(Item { feed, object, path, has_own_crd, live: None });
    }
    all(Vec::from_iter(items.iter_mut().map(|item| item.read(child)))).await?;

    let (owner, mut others) = (format!("{}.{name}", parent.namespace), HashMap::new());
    for item in &mut items {
        let is_ours = match item.live.as_ref().map(|live| owner_in(&parent.namespace, live)) {
            None => true,
            Some(None) => false,
            Some(Some(other)) => other == name || !is_shared(parent, &mut others, other, item).await?,
        };
        item.annotate(is_ours.then_some(&owner));
    }
    // A first installation has nothing to protect from a partial change.
    if items.iter().any(|item| item.live.is_some()) {
        all(Vec::from_iter(items.iter().map(|item| item.dry_run(child)))).await?;
    }
    Ok(Checked { items, owner })
}

impl Checked {
    pub async fn apply(mut self, child: &Child) -> Result<()> {
        let stages = Vec::from_iter(self.items.chunk_by_mut(|a, b| stage(&a.feed) == stage(&b.feed)));
        for items in stages {
            all(Vec::from_iter(items.iter_mut().map(|item| item.apply(child, &self.owner)))).await?;
        }
        Ok(())
    }
}

struct Item {
    feed: Feed,
    object: Value,
    /// Absent while the child does not serve the kind.
    path: Option<String>,
    /// Whether the same Description has the object's CRD.
    has_own_crd: bool,
    /// The object in the child, with only its owner annotation.
    live: Option<Value>,
}

impl Item {
    async fn read(&mut self, child: &Child) -> Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        let Some(live) = child.get_metadata(&format!("read {}", self.feed), path).await? else { return Ok(()) };
        if live["metadata"]["deletionTimestamp"].is_string() {
            return Err(Error::Failed(format!("{} is being deleted in the child; check its finalizers", self.feed)));
        }
        let owner = owner(&live).filter(|owner| owner.len() <= MAX_OWNER_BYTES);
        self.live = Some(json!({"metadata": {"annotations": {OWNED_BY_ANNOTATION: owner}}}));
        Ok(())
    }

    /// Sets the owner, or else keeps that of the object in the child. An object without an owner is never deleted.
    fn annotate(&mut self, new: Option<&str>) {
        let annotations = &mut self.object["metadata"]["annotations"];
        if annotations.is_null() {
            *annotations = json!({});
        }
        // The API server refuses annotations of another type.
        let Some(annotations) = annotations.as_object_mut() else { return };
        match new.or(self.live.as_ref().and_then(owner)) {
            Some(owner) => annotations.insert(OWNED_BY_ANNOTATION.to_owned(), owner.into()),
            None => annotations.remove(OWNED_BY_ANNOTATION),
        };
    }

    async fn dry_run(&self, child: &Child) -> Result<()> {
        let Some(path) = self.path.as_ref().filter(|_| !self.has_own_crd) else { return Ok(()) };
        match child.apply(&format!("apply {}", self.feed), path, &self.object, true).await {
            // A new object may need the namespace or the service account of an earlier stage.
            Err(Error::Refused(403 | 404, _)) if self.live.is_none() => Ok(()),
            result => result,
        }
    }

    async fn apply(&mut self, child: &Child, owner: &str) -> Result<()> {
        let path = match self.path.clone() {
            Some(path) => path,
            None => {
                let path = path_after_crd(child, &self.feed).await?;
                self.path = Some(path.clone());
                // The object can exist if only the CRD's version is new.
                self.read(child).await?;
                self.annotate(self.live.is_none().then_some(owner));
                path
            }
        };
        child.apply(&format!("apply {}", self.feed), &path, &self.object, false).await
    }
}

/// An API server needs a moment to serve a new CRD.
async fn path_after_crd(child: &Child, feed: &Feed) -> Result<String> {
    let path = || async { Resources::discover(child, std::slice::from_ref(feed)).await?.path(feed) };
    let policy = retry::exponential(Duration::from_millis(100), Duration::from_secs(1)).with_max_times(4);
    path.retry(policy).when(|error| matches!(error, Error::Failed(_))).await
}

/// Whether the Description `other` still lists the object. Different contents are refused, as they would overwrite each other.
async fn is_shared(parent: &Parent, known: &mut HashMap<String, Vec<Value>>, other: &str, item: &Item) -> Result<bool> {
    // The name comes from the child, and becomes a part of a path in the parent.
    let is_name = other.starts_with(|c: char| c.is_ascii_alphanumeric())
        && other.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    if is_name && !known.contains_key(other) {
        let description = parent.get::<Description>(other).await?.filter(|description| !description.spec.uninstall);
        let objects = description.iter().flat_map(|it| &it.spec.raw).filter_map(|raw| raw.parse());
        known.insert(other.to_owned(), objects.collect());
    }
    match known.get(other).into_iter().flatten().find(|object| Feed::of(object).is_same_object(&item.feed)) {
        Some(object) if *object != item.object => Err(Error::Failed(format!(
            "the Description {other} deploys {} with other contents; remove it from one Subscription, or use ApplyNow overrides",
            item.feed
        ))),
        found => Ok(found.is_some()),
    }
}
