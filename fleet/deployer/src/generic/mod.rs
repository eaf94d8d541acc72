//! The deployer of generic Descriptions.

mod apply;
mod item;
mod owners;
mod prune;
mod write;

use std::time::Duration;

use common_runtime::retry::{self, Retryable};
use etcd_sync_fleet_api::apps::{Deployer, Description, DescriptionPhase, Feed, Raw};
use etcd_sync_fleet_core::distribution::deploy::jobs;
use etcd_sync_fleet_core::distribution::deploy::ledger::UNINSTALLED;
use etcd_sync_fleet_core::distribution::deploy::objects::{MAX_TRACKED, stage};
use etcd_sync_fleet_core::distribution::deploy::redact::printable;
use etcd_sync_fleet_core::distribution::deploy::replacement::Change;
use etcd_sync_fleet_core::distribution::deploy::standby::LEFT_TO_SYNCHRONIZER;
use etcd_sync_fleet_core::distribution::names::hash;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::child::Child;
use crate::error::{Error, Result};
use crate::heir::Heir;
use crate::ledger;
use crate::observer::invalidate_observation;
use crate::parent::Parent;
use crate::removal::replacements;

/// Deploys or uninstalls a Description, and reports the outcome.
pub(crate) async fn reconcile(parent: &Parent, child: Result<Child>, name: &str) -> Result<()> {
    let Some(mut description) = parent.get::<Description>(name).await?.filter(is_generic) else { return Ok(()) };
    let generation = description.metadata.generation.unwrap_or_default();
    let is_uninstall = description.spec.uninstall;
    let goal = if is_uninstall { DescriptionPhase::Uninstalled } else { DescriptionPhase::Success };
    let leaves_objects = child.as_ref().is_ok_and(|child| {
        child.standby.is_some() && description.spec.raw.iter().filter_map(Raw::parse).any(|it| !child.manages(&it))
    });
    let result = async { deploy(parent, &child?, &mut description).await }.await;

    let old = description.status.clone().unwrap_or_default();
    let mut new = old.clone();
    new.observed_generation = generation;
    match &result {
        Ok(tracked) => {
            new.reason = if leaves_objects { LEFT_TO_SYNCHRONIZER.to_owned() } else { String::new() };
            new.phase = Some(goal);
            new.manifest_statuses = tracked.clone();
        }
        Err(Error::Postponed) => return Err(Error::Postponed),
        Err(Error::Deferred(reason)) => {
            let phase = if is_uninstall { DescriptionPhase::Uninstalling } else { DescriptionPhase::Installing };
            new.phase = Some(phase);
            new.reason = printable(reason);
        }
        Err(Error::Unavailable(_)) if new == old && old.phase == Some(goal) => {}
        Err(error) => {
            new.phase = Some(DescriptionPhase::Failure);
            new.reason = printable(&error.to_string());
        }
    }
    new.is_temporary = new.phase == Some(DescriptionPhase::Failure) && result.as_ref().is_err_and(Error::is_temporary);
    if new != old {
        if !matches!(result, Err(Error::Deferred(_))) {
            parent.publish_outcome_event(&description, is_uninstall, &new.reason).await;
        }
        let mut status = json!({
            "phase": new.phase, "reason": Some(&new.reason).filter(|reason| !reason.is_empty()),
            "manifestStatuses": new.manifest_statuses, "observedGeneration": generation,
            "isTemporary": new.is_temporary.then_some(true),
        });
        if (new.phase != old.phase || new.reason != old.reason) && result.is_ok() {
            invalidate_observation(&mut status, old.observed_generation == generation);
        }
        parent.write_status(&description, status).await?;
    }
    // Look again soon if objects of the old version remain, or if a promotion would hand objects over.
    if result?.len() > description.spec.raw.len() || leaves_objects { Err(Error::Postponed) } else { Ok(()) }
}

/// Waits briefly until a Namespace that a Description lists exists. If Helm created the Namespace first, the
/// Description would not own it, and would never delete it.
pub(crate) async fn await_namespace(parent: &Parent, child: &Child, name: &str) -> Result<()> {
    let path = format!("/api/v1/namespaces/{name}");
    let is_ready = || async {
        if child.get_metadata("read the target namespace", &path).await?.is_some() {
            return Ok(());
        }
        let lists_namespace = |description: &Description| {
            is_generic(description)
                && !description.spec.uninstall
                && references(description).any(|object| object.kind == "Namespace" && object.name == name)
        };
        parent.list().await?.into_iter().find(lists_namespace).map_or(Ok(()), |description| {
            Err(Error::Temporary(format!(
                "the Description {} has not created the Namespace {name} yet",
                description.name_any()
            )))
        })
    };
    let policy = retry::constant(Duration::from_millis(500)).with_max_times(4);
    is_ready.retry(policy).when(|error| matches!(error, Error::Temporary(_))).await
}

/// Returns the objects that the Description has in the child afterwards.
async fn deploy(parent: &Parent, child: &Child, description: &mut Description) -> Result<Vec<Feed>> {
    if description.is_malformed {
        return Err(Error::Failed(
            "the spec is malformed; delete this Description, and the hub creates it again".into(),
        ));
    }
    let objects = if description.spec.uninstall { Vec::new() } else { parse(description)? };
    accept(parent, child, description).await?;
    let heir = Heir::new(parent, child, description);
    let tracked = description.status.as_ref().map_or(&[][..], |status| &status.manifest_statuses);
    if tracked.len() > MAX_TRACKED {
        return Err(too_many_objects_error());
    }
    let listed = Vec::from_iter(objects.iter().map(Feed::of));
    let mut removed = tracked.to_vec();
    removed.retain(|old| !listed.iter().any(|new| new.is_same_object(old)));
    if description.spec.uninstall {
        let untracked = Vec::from_iter(references(description).filter(|object| !tracked.contains(object)));
        removed.extend(prune::find_owned_untracked_objects(parent, child, &heir, &untracked).await?);
    }
    let known = description.status.as_ref().map_or(&[][..], |status| &status.replacements);
    let workloads = replacements::workloads(objects.iter().filter(|object| child.manages(object)).cloned(), "");
    let replacements =
        replacements::find(child, Change { wanted: &workloads, deployed: tracked, removed: &removed, known }).await?;
    let has_new_replacements = replacements != known;
    let checked = apply::check(child, &heir, tracked, objects).await?;
    // Objects are tracked before they exist, so none is forgotten if this process is killed.
    if has_new_replacements || checked.feeds.iter().any(|object| !tracked.contains(object)) {
        let all = [&checked.feeds[..], &removed].concat();
        if all.len() > MAX_TRACKED {
            return Err(too_many_objects_error());
        }
        let mut status =
            json!({"manifestStatuses": all, "replacements": Some(&replacements).filter(|it| !it.is_empty())});
        if tracked.is_empty() && checked.has_inherited_objects() {
            status["jobs"] = jobs_as_run(description);
        }
        *description = parent.write_status(description, status).await?;
    }
    checked.apply(parent, child, &heir, description).await?;
    let count = removed.len();
    let result = Box::pin(prune::prune(parent, child, description, &mut removed)).await;
    if result.is_err() && removed.len() < count {
        // Stop tracking the kept objects, because other removals would wait for their deletion.
        let still_tracked = [&listed[..], &removed].concat();
        *description = parent.write_status(description, json!({"manifestStatuses": still_tracked})).await?;
    }
    if removed.is_empty() && !replacements.is_empty() {
        // The removals of a later change must not wait for these workloads.
        *description = parent.write_status(description, json!({"replacements": null})).await?;
    }
    result.map(|()| [listed, removed].concat())
}

/// Records the spec in the child's ledger, unless it is older than the one there.
async fn accept(parent: &Parent, child: &Child, description: &mut Description) -> Result<()> {
    let spec = &description.spec;
    let digest = if spec.uninstall { UNINSTALLED.to_owned() } else { hash(json!(spec.raw).to_string()) };
    let accepted_at = description.status.as_ref().and_then(|status| status.accepted_at);
    let acceptance = ledger::accept(parent, child, description, digest, accepted_at).await?;
    if acceptance.is_forgotten {
        *description = parent.write_status(description, json!({"jobs": jobs_as_run(description)})).await?;
    }
    acceptance.record(parent, child, description).await
}

/// The value of `status.jobs` for a spec that was deployed without this status. Its Jobs may have run and expired.
fn jobs_as_run(description: &Description) -> Value {
    let records = description.status.as_ref().map_or(&[][..], |status| &status.jobs);
    let objects = description.spec.raw.iter().filter_map(Raw::parse);
    let jobs = Vec::from_iter(objects.filter_map(|object| jobs::record_as_run(records, &object)));
    json!(Some(jobs).filter(|jobs| !jobs.is_empty()))
}

fn is_generic(description: &Description) -> bool {
    description.is_malformed || description.spec.deployer == Some(Deployer::Generic)
}

/// The objects, sorted by stage.
fn parse(description: &Description) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for (index, raw) in description.spec.raw.iter().enumerate() {
        let object = raw.parse().ok_or_else(|| Error::Failed(format!("spec.raw[{index}] is not valid JSON")))?;
        objects.push(object);
    }
    objects.sort_by_cached_key(|object| stage(&Feed::of(object)));
    Ok(objects)
}

fn references(description: &Description) -> impl Iterator<Item = Feed> {
    description.spec.raw.iter().filter_map(|raw| Some(Feed::of(&raw.parse()?)))
}

fn too_many_objects_error() -> Error {
    Error::Failed(format!("the listed and the removed objects exceed the limit of {MAX_TRACKED}; remove feeds first"))
}
