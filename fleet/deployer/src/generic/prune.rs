//! Deletes the objects that a Description no longer lists.

use std::cmp::Reverse;

use etcd_sync_fleet_api::apps::{Deployer, Description, Feed, HelmRelease, HelmReleaseStatus};
use etcd_sync_fleet_core::distribution::deploy::objects::{contains, owner_in, stage};

use super::{all, references};
use crate::child::Child;
use crate::error::{Error, Result};
use crate::parent::Parent;
use crate::resources::Resources;

/// Deletes those of the objects that this dedicated namespace created, and that nothing in it still needs.
pub(super) async fn prune(parent: &Parent, child: &Child, mut removed: Vec<Feed>) -> Result<()> {
    if removed.is_empty() {
        return Ok(());
    }
    let needs = Needs::read(parent).await?;
    removed.retain(|old| !needs.kept.iter().any(|kept| kept.is_same_object(old)));
    removed.sort_by_key(|object| Reverse(stage(object)));
    let resources = Resources::discover(child, &removed).await?;
    let stages = Vec::from_iter(removed.chunk_by(|a, b| stage(a) == stage(b)));
    for objects in stages {
        all(Vec::from_iter(objects.iter().map(|object| delete(parent, child, &resources, &needs, object)))).await?;
    }
    Ok(())
}

/// The contents of a dedicated namespace. A release counts as an object in its target namespace.
#[derive(Default)]
struct Needs {
    kept: Vec<Feed>,
    /// Releases whose uninstallation is not finished. It needs their Secrets, and may run hooks.
    uninstalling: Vec<Feed>,
}

impl Needs {
    async fn read(parent: &Parent) -> Result<Needs> {
        let mut needs = Needs::default();
        for description in parent.list::<Description>().await? {
            if !description.spec.uninstall && description.spec.deployer != Some(Deployer::Helm) {
                needs.kept.extend(references(&description));
            }
        }
        for HelmRelease { spec, status, .. } in parent.list().await? {
            let (namespace, name) = (spec.options.target_namespace, spec.release_name);
            let release = Feed { kind: "release".into(), namespace, name, ..Feed::default() };
            if !spec.uninstall {
                needs.kept.push(release);
            } else if status.is_none_or(|status| status.phase != HelmReleaseStatus::UNINSTALLED) {
                needs.uninstalling.push(release);
            }
        }
        Ok(needs)
    }
}

async fn delete(parent: &Parent, child: &Child, resources: &Resources, needs: &Needs, object: &Feed) -> Result<()> {
    let Some(path) = resources.path_in_any_version(child, object).await? else { return Ok(()) };
    let what = format!("delete {object}");
    let Some(live) = child.get(&what, &path).await? else { return Ok(()) };
    if owner_in(&parent.namespace, &live).is_none()
        || live["metadata"]["deletionTimestamp"].is_string()
        || needs.kept.iter().any(|kept| contains(&live, kept))
    {
        return Ok(());
    }
    if let Some(release) = needs.uninstalling.iter().find(|release| contains(&live, release)) {
        return Err(Error::Unavailable(format!("cannot {what} until the {release} is uninstalled")));
    }
    child.delete(&what, &path, live["metadata"]["uid"].as_str()).await
}
