//! Finds objects in a child, deletes them, and waits until they are gone.

use std::time::Duration;

use common_runtime::retry::{self, Retryable};
use etcd_sync_fleet_api::apps::Feed;
use etcd_sync_fleet_core::distribution::deploy::deletion::LiveObject;
use etcd_sync_fleet_core::distribution::deploy::objects::{is_core, is_crd};
use k8s_openapi::jiff::Timestamp;

use crate::child::Child;
use crate::error::{Error, Result};
use crate::requests::all;
use crate::resources::Resources;

/// A deletion that takes longer is reported as a failure.
const SLOW_SECONDS: i64 = 5;
/// The same threshold for PVCs and PersistentVolumes, which must wait for pods to terminate.
const SLOW_VOLUME_SECONDS: i64 = 60;

/// An object that exists in the child.
pub(crate) struct FoundObject {
    pub live: LiveObject,
    pub path: String,
    /// The claim that this volume is bound to.
    pub claim: Option<Feed>,
}

/// The treatment of an object that the deployer may not read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Forbidden {
    Fail,
    Skip,
}

/// Returns those of the objects that exist, in any API version.
pub(crate) async fn find(child: &Child, objects: &[Feed], forbidden: Forbidden) -> Result<Vec<FoundObject>> {
    let resources = Resources::discover(child, objects).await?;
    let found = all(Vec::from_iter(objects.iter().map(|object| read(child, &resources, object, forbidden)))).await?;
    Ok(Vec::from_iter(found.into_iter().flatten()))
}

/// Deletes the objects, and waits briefly until they are gone.
pub(crate) async fn delete(child: &Child, objects: &[FoundObject]) -> Result<()> {
    start_deletion(child, objects).await?;
    await_gone(child, objects).await
}

/// Deletes the objects without waiting for their finalizers.
pub(crate) async fn start_deletion(child: &Child, objects: &[FoundObject]) -> Result<()> {
    let not_yet_deleted = objects.iter().filter(|found| found.live.deleted.is_none());
    all(Vec::from_iter(not_yet_deleted.map(|found| found.delete(child)))).await.map(drop)
}

/// Fails if the deletion of one of the objects does not end soon.
///
/// Namespaces are not awaited. They are deleted last and were already found to be empty, but the namespace controller
/// takes several seconds.
pub(crate) async fn await_gone(child: &Child, objects: &[FoundObject]) -> Result<()> {
    let policy = retry::exponential(Duration::from_millis(100), Duration::from_millis(500)).with_max_times(4);
    for found in objects {
        if !is_core(&found.live.id, "Namespace") {
            let is_gone = || found.check_gone(child);
            is_gone.retry(policy).when(|error| matches!(error, Error::Deferred(_))).await?;
        }
    }
    Ok(())
}

impl FoundObject {
    async fn delete(&self, child: &Child) -> Result<()> {
        child.delete(&format!("delete {}", self.live.id), &self.path, Some(&self.live.uid)).await
    }

    async fn check_gone(&self, child: &Child) -> Result<()> {
        let id = &self.live.id;
        let Some(object) = child.get_metadata(&format!("read {id}"), &self.path).await? else { return Ok(()) };
        let LiveObject { deleted: Some(deleted), finalizers, .. } = LiveObject::of(id.clone(), &object) else {
            return Ok(());
        };
        let is_volume = is_core(id, "PersistentVolumeClaim") || is_core(id, "PersistentVolume");
        let limit = if is_volume { SLOW_VOLUME_SECONDS } else { SLOW_SECONDS };
        if deleted.parse::<Timestamp>().is_ok_and(|since| Timestamp::now().as_second() - since.as_second() < limit) {
            return Err(Error::Deferred(format!("{id} is being deleted")));
        }
        Err(Error::Waiting(match common_text::first(&finalizers, finalizers.len() as u64, 3).as_str() {
            "" => format!("{id} is still being deleted; check its node in the child"),
            names => format!("the deletion of {id} waits for the finalizer {names}; check its controller in the child"),
        }))
    }
}

async fn read(child: &Child, resources: &Resources, id: &Feed, forbidden: Forbidden) -> Result<Option<FoundObject>> {
    let Some(path) = resources.path_in_any_version(child, id).await? else { return Ok(None) };
    let what = format!("read {id}");
    let object = if is_crd(id) || is_core(id, "PersistentVolume") {
        child.get(&what, &path).await
    } else {
        child.get_metadata(&what, &path).await
    };
    let object = match object {
        Err(Error::Refused(403, _)) if forbidden == Forbidden::Skip => None,
        other => other?,
    };
    Ok(object.map(|object| {
        let reference = &object["spec"]["claimRef"];
        let claim = reference["namespace"].as_str().zip(reference["name"].as_str()).map(|(namespace, name)| Feed {
            api_version: "v1".into(),
            kind: "PersistentVolumeClaim".into(),
            namespace: namespace.into(),
            name: name.into(),
        });
        FoundObject { live: LiveObject::of(id.clone(), &object), path, claim }
    }))
}
