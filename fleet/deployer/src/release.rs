//! The deployer of HelmReleases.

use etcd_sync_fleet_api::apps::{Claims, HelmRelease, HelmReleaseStatus};
use etcd_sync_fleet_core::distribution::deploy::chart::{digest, validate, validate_release};
use etcd_sync_fleet_core::distribution::deploy::history::{DEPLOYER_LABEL, History, Revision, UNINSTALLING};
use etcd_sync_fleet_core::distribution::deploy::ledger::UNINSTALLED;
use etcd_sync_fleet_core::distribution::deploy::redact::printable;
use etcd_sync_fleet_core::distribution::deploy::standby::LEFT_TO_SYNCHRONIZER;
use etcd_sync_fleet_core::distribution::planner::is_same_apart_from_pin;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::child::Child;
use crate::error::{Error, Result};
use crate::generic;
use crate::heir::Heir;
use crate::helm::{Deletions, Helm, Operation};
use crate::ledger;
use crate::observer::invalidate_observation;
use crate::parent::{INDEPENDENT_FIELDS, Parent};
use crate::slots::Slot;
use crate::storage::Storage;

/// Installs, upgrades or uninstalls a release, and reports the outcome. The chart's notes are omitted, as they can show values.
pub(crate) async fn reconcile(parent: &Parent, child: Result<Child>, helm: &Helm, name: &str) -> Result<()> {
    let Some(mut release) = parent.get::<HelmRelease>(name).await? else { return Ok(()) };
    let is_left = child.as_ref().is_ok_and(|child| !child.manages_release(&release.spec));
    let result = match &child {
        _ if release.is_malformed => {
            Err(Error::Failed("the spec is malformed; delete this HelmRelease, and the hub creates it again".into()))
        }
        Ok(child) => match accept(parent, child, &mut release).await {
            Err(error) => Err(error),
            Ok(()) if is_left => Ok(None),
            Ok(()) if release.spec.uninstall => uninstall(parent, child, helm, &release).await.map(|()| None),
            Ok(()) => deploy(parent, child, helm, &release).await.map(Some),
        },
        Err(error) => Err(error.clone()),
    };

    let goal = if release.spec.uninstall { HelmReleaseStatus::UNINSTALLED } else { HelmReleaseStatus::DEPLOYED };
    let old = release.status.clone().unwrap_or_default();
    let mut new = old.clone();
    new.observed_generation = release.metadata.generation.unwrap_or_default();
    match &result {
        Ok(_) => {
            new.description = if is_left { LEFT_TO_SYNCHRONIZER.to_owned() } else { String::new() };
            new.phase = goal.into();
        }
        Err(Error::Postponed) => return Err(Error::Postponed),
        Err(Error::Deferred(reason)) => {
            let phase = if release.spec.uninstall { UNINSTALLING } else { "pending-upgrade" };
            new.phase = phase.into();
            new.description = printable(reason);
        }
        Err(Error::Unavailable(_)) if new == old && old.phase == goal => {}
        Err(error) => {
            new.phase = HelmReleaseStatus::FAILED.into();
            new.description = printable(&error.to_string());
        }
    }
    if let Ok(Some(revision)) = &result {
        new.version = revision.number.into();
        new.last_deployed = printable(&revision.created);
        if new.first_deployed.is_empty() {
            new.first_deployed.clone_from(&new.last_deployed);
        }
    }
    new.is_temporary = new.phase == HelmReleaseStatus::FAILED && result.as_ref().is_err_and(Error::is_temporary);
    if new != old {
        if !matches!(result, Err(Error::Deferred(_))) {
            parent.publish_outcome_event(&release, release.spec.uninstall, &new.description).await;
        }
        parent.write_status(&release, status_patch(&old, &new)).await?;
    }
    match result? {
        Some(revision) => Box::pin(delete_retired(parent, &child?, &release, revision.number)).await,
        // Look again soon, because a promotion hands the release over.
        None if is_left => Err(Error::Postponed),
        None => Ok(()),
    }
}

/// Records the spec in the child's ledger, unless it is older than the one there.
async fn accept(parent: &Parent, child: &Child, release: &mut HelmRelease) -> Result<()> {
    let digest = if release.spec.uninstall { UNINSTALLED.to_owned() } else { digest(&release.spec) };
    let accepted_at = release.status.as_ref().and_then(|status| status.accepted_at);
    let acceptance = ledger::accept(parent, child, release, digest, accepted_at).await?;
    acceptance.record(parent, child, release).await
}

/// Reads the release's history, after taking over a release of the other cluster of a pair. It also adds the mark of the
/// Subscription where that is missing, because the other cluster needs it.
async fn claimed_history(parent: &Parent, child: &Child, release: &HelmRelease) -> Result<History> {
    let storage = Storage::new(child, &release.spec);
    let history = storage.history().await?;
    let Some(latest) = history.0.last() else { return Ok(history) };
    let heir = Heir::new(parent, child, release);
    let needs_marks = if history.is_foreign(&parent.namespace) {
        heir.inherits(&latest.deployer, latest.subscription.as_deref()).await?
    } else {
        // Of several HelmReleases that share a release, only the oldest marks it.
        latest.subscription != heir.subscription
            && oldest_claimant(parent, release).await?.is_some_and(|first| first.uid() == release.uid())
    };
    if !needs_marks {
        return Ok(history);
    }
    // A rollback copies the labels of an earlier revision. The latest comes last, so that an interrupted attempt is repeated.
    for revision in &history.0 {
        storage.mark(revision.number, &parent.namespace, heir.subscription.as_deref()).await?;
    }
    storage.history().await
}

fn status_patch(old: &HelmReleaseStatus, new: &HelmReleaseStatus) -> Value {
    let mut status = json!(new);
    if let Some(fields) = status.as_object_mut() {
        fields.retain(|name, _| !INDEPENDENT_FIELDS.contains(&name.as_str()));
    }
    status["description"] = json!(Some(&new.description).filter(|text| !text.is_empty()));
    status["isTemporary"] = json!(new.is_temporary.then_some(true));
    if new.phase == HelmReleaseStatus::DEPLOYED
        && (old.phase != new.phase || old.version != new.version || old.description != new.description)
    {
        invalidate_observation(&mut status, old.observed_generation == new.observed_generation);
    }
    status
}

/// Deletes the objects that earlier upgrades have left. Returns [`Error::Postponed`] while some must stay.
async fn delete_retired(parent: &Parent, child: &Child, release: &HelmRelease, revision: u32) -> Result<()> {
    let has_retired = |current: &HelmRelease| current.status.as_ref().is_some_and(|it| !it.retired_objects.is_empty());
    let current = parent.get::<HelmRelease>(&release.name_any()).await?;
    let Some(current) = current.filter(|it| it.spec == release.spec && has_retired(it)) else { return Ok(()) };
    match async { Deletions::read(parent, child, &current, revision).await?.delete_retired().await }.await {
        Ok(true) => Ok(()),
        Ok(false) | Err(Error::Postponed | Error::Deferred(_)) => Err(Error::Postponed),
        Err(error) => {
            parent.event(&current, "Warning", "PruneFailed", &printable(&error.to_string())).await;
            Err(error)
        }
    }
}

async fn deploy(parent: &Parent, child: &Child, helm: &Helm, release: &HelmRelease) -> Result<Revision> {
    let spec = &release.spec;
    let wanted_digest = digest(&release.spec);
    validate(&spec.options)?;
    validate_release(spec)?;
    let storage = Storage::new(child, spec);
    let history = claimed_history(parent, child, release).await?;
    if history.is_foreign(&parent.namespace) {
        let namespace = &spec.options.target_namespace;
        let name = &spec.release_name;
        return Err(Error::Failed(format!(
            "someone else installed the release {name}; to adopt it, run `kubectl label secret --overwrite -n {namespace} \
             -l owner=helm,name={name} {DEPLOYER_LABEL}={}` in the child",
            parent.namespace
        )));
    }
    if let Some(revision) = history.deployed_with_digest(&wanted_digest) {
        return Ok(revision.clone());
    }
    match oldest_claimant(parent, release).await? {
        Some(first) if first.uid() != release.uid() && digest(&first.spec) != wanted_digest => {
            if is_same_apart_from_pin(&first.spec, spec) {
                let pending =
                    || Error::Deferred(format!("the HelmRelease {} deploys the same release", first.name_any()));
                return history.deployed_with_digest(&digest(&first.spec)).cloned().ok_or_else(pending);
            }
            return Err(Error::Failed(format!(
                "the HelmRelease {} deploys the same release with another chart or other values; rename one HelmChart",
                first.name_any()
            )));
        }
        _ => {}
    }
    if history.0.is_empty() && spec.options.create_namespace {
        generic::await_namespace(parent, child, &spec.options.target_namespace).await?;
    }
    let login = parent.login(&spec.options).await?;
    let slot = await_slot(parent, child, helm, release).await?;
    Box::pin(Operation::new(helm, parent, child, release)?.deploy(slot, login)).await?;
    let concurrent_change_error = || Error::Failed("another program changed the release during its deployment".into());
    storage.history().await?.deployed_with_digest(&wanted_digest).cloned().ok_or_else(concurrent_change_error)
}

async fn uninstall(parent: &Parent, child: &Child, helm: &Helm, release: &HelmRelease) -> Result<()> {
    // A release with invalid names was never installed.
    if validate_release(&release.spec).is_err() {
        return Ok(());
    }
    let history = claimed_history(parent, child, release).await?;
    if history.0.is_empty() || history.is_foreign(&parent.namespace) || is_wanted(parent, release).await? {
        return Ok(());
    }
    let _slot = await_slot(parent, child, helm, release).await?;
    // Another HelmRelease may have claimed the release during the wait.
    if is_wanted(parent, release).await? {
        return Ok(());
    }
    Box::pin(Operation::new(helm, parent, child, release)?.uninstall()).await
}

/// Whether another HelmRelease or a Subscription that is not deployed yet needs the same release.
async fn is_wanted(parent: &Parent, release: &HelmRelease) -> Result<bool> {
    let current = parent.get::<HelmRelease>(&release.name_any()).await?.ok_or(Error::Postponed)?;
    let claims = Claims::of(current.annotations());
    let spec = &release.spec;
    let is_claimed = claims.releases.iter().any(|claimed| {
        claimed.name == spec.release_name
            && ["", spec.options.target_namespace.as_str()].contains(&claimed.namespace.as_str())
    });
    if is_claimed {
        let kept_message = format!("the release {}, because another Subscription lists it", spec.release_name);
        parent.publish_kept_objects_event(release, &[kept_message]).await;
    }
    Ok(is_claimed || oldest_claimant(parent, release).await?.is_some())
}

/// Waits for a Helm slot. That can take minutes, so the work is postponed if the request or the child's role has changed since.
async fn await_slot<'a>(parent: &Parent, child: &Child, helm: &'a Helm, release: &HelmRelease) -> Result<Slot<'a>> {
    let slot = helm.slot(&release.metadata, &release.spec.options).await?;
    let current = parent.get::<HelmRelease>(&release.name_any()).await?;
    let is_unchanged = current.is_some_and(|current| current.spec == release.spec) && child.has_same_gate().await?;
    is_unchanged.then_some(slot).ok_or(Error::Postponed)
}

/// The oldest HelmRelease that wants the same release in the child.
async fn oldest_claimant(parent: &Parent, release: &HelmRelease) -> Result<Option<HelmRelease>> {
    let users = parent.list::<HelmRelease>().await?.into_iter().filter(|other| {
        !other.spec.uninstall
            && other.spec.release_name == release.spec.release_name
            && other.spec.options.target_namespace == release.spec.options.target_namespace
    });
    Ok(users.min_by_key(|user| (user.creation_timestamp(), user.name_any())))
}
