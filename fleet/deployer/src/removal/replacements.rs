//! Finds the new workloads that must be ready before the objects of the old version are deleted.

use std::slice::from_ref;

use etcd_sync_fleet_api::apps::{Feed, Health, HelmRelease};
use etcd_sync_fleet_core::distribution::deploy::chart::validate_release;
use etcd_sync_fleet_core::distribution::deploy::manifest::references;
use etcd_sync_fleet_core::distribution::deploy::replacement::{Change, has_ready_pods, is_long_running};
use etcd_sync_fleet_core::distribution::observe::{HealthContext, object_status};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::Value;

use super::found::{self, Forbidden};
use crate::child::Child;
use crate::error::{Error, Result};
use crate::heir::subscription_uid;
use crate::parent::Parent;
use crate::storage::Storage;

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

/// Fails while a release has ready pods, and a chart that its Subscription has added since has not taken over.
pub(crate) async fn await_new_charts(
    parent: &Parent,
    child: &Child,
    release: &HelmRelease,
    old: &[Feed],
) -> Result<()> {
    let subscription = subscription_uid(release.annotations());
    let installed_at = release.status.as_ref().and_then(|status| status.first_deployed.parse::<Timestamp>().ok());
    let mut new_releases = parent.list::<HelmRelease>().await?;
    new_releases.retain(|new| {
        let is_related = subscription.is_some() && subscription_uid(new.annotations()) == subscription;
        let is_wanted = !new.spec.uninstall && validate_release(&new.spec).is_ok() && child.manages_release(&new.spec);
        is_related && is_wanted && new.creation_timestamp().map(|time| time.0) >= installed_at
    });
    let workloads = Vec::from_iter(old.iter().filter(|id| is_long_running(id)).cloned());
    if new_releases.is_empty() || !read(child, &workloads).await?.iter().any(has_ready_pods) {
        return Ok(());
    }
    for new in new_releases {
        if !has_taken_over(child, &new, old).await? {
            return Err(Error::Deferred(format!(
                "the new chart {} is not ready yet; to remove the old one first, run `helm uninstall -n {} {}` in the child",
                new.spec.release_name, release.spec.options.target_namespace, release.spec.release_name
            )));
        }
    }
    Ok(())
}

/// Whether a new release is ready, or cannot become ready while the `old` objects exist.
async fn has_taken_over(child: &Child, new: &HelmRelease, old: &[Feed]) -> Result<bool> {
    let storage = Storage::new(child, &new.spec);
    let Some(latest) = storage.history().await?.0.pop() else {
        // Helm refuses a chart that has an object of another release.
        return Ok(new.status.as_ref().is_some_and(|status| status.description.contains("invalid ownership metadata")));
    };
    let contents = storage.required_contents(latest.number).await?;
    let wanted = workloads(contents.objects(), &new.spec.options.target_namespace);
    if wanted.is_empty() {
        return Ok(latest.status == "deployed");
    }
    let replacements = find(child, Change { wanted: &wanted, deployed: &[], removed: old, known: &[] }).await?;
    Ok(first_unready(child, &replacements).await?.is_none())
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
