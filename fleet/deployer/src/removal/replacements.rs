//! Finds the new workloads that must be ready before the objects of the old version are deleted.

use std::slice::from_ref;

use etcd_sync_fleet_api::apps::{Feed, Health};
use etcd_sync_fleet_core::distribution::deploy::manifest::references;
use etcd_sync_fleet_core::distribution::deploy::replacement::{Change, is_long_running};
use etcd_sync_fleet_core::distribution::observe::{HealthContext, object_status};
use serde_json::Value;

use super::found::{self, Forbidden};
use crate::child::Child;
use crate::error::Result;

/// Selects the objects that can be replacements. `namespace` is the default for those without one.
pub(crate) fn workloads(objects: impl Iterator<Item = Value>, namespace: &str) -> Vec<(Feed, Value)> {
    let identified = objects.map(|object| {
        let [id, _] = references(&Feed::of(&object), namespace);
        (id, object)
    });
    identified.filter(|(id, _)| is_long_running(id)).collect()
}

pub(crate) async fn find(child: &Child, change: Change<'_>) -> Result<Vec<Feed>> {
    let old = change.removed.iter().filter(|id| is_long_running(id) && !change.wanted.is_empty());
    Ok(change.replacements(&read(child, &Vec::from_iter(old.cloned())).await?))
}

pub(crate) async fn first_unready(child: &Child, replacements: &[Feed]) -> Result<Option<Feed>> {
    for id in replacements {
        let is_ready =
            |live: &Value| object_status(id.clone(), live, live, &HealthContext::default()).health == Health::Current;
        if !read(child, from_ref(id)).await?.iter().any(is_ready) {
            return Ok(Some(id.clone()));
        }
    }
    Ok(None)
}

async fn read(child: &Child, workloads: &[Feed]) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for found in found::find(child, workloads, Forbidden::Skip).await? {
        objects.extend(child.get(&format!("read {}", found.live.id), &found.path).await?);
    }
    Ok(objects)
}
