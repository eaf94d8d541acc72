//! Reads everything that one dedicated namespace wants in its child, including the contents of releases.

use std::collections::HashMap;

use etcd_sync_fleet_api::apps::{Deployer, Description, HelmRelease, HelmReleaseStatus, Reference};
use etcd_sync_fleet_core::distribution::deploy::chart::{digest, validate_release};
use etcd_sync_fleet_core::distribution::deploy::deletion::{Completeness, Holder, State};
use etcd_sync_fleet_core::distribution::deploy::manifest::Summary;
use etcd_sync_fleet_core::distribution::deploy::objects::{is_crd, is_custom};
use etcd_sync_fleet_core::distribution::model::Feed;
use etcd_sync_fleet_core::distribution::names::{SUBSCRIPTION_NAME_LABEL, SUBSCRIPTION_NAMESPACE_LABEL};
use kube::ResourceExt;
use kube::api::ObjectMeta;

use crate::child::Child;
use crate::error::{Error, Result};
use crate::parent::{Kind, Parent};
use crate::storage::{Contents, Storage};

/// Caches the contents of releases during one removal, by HelmRelease UID and resource version.
#[derive(Default)]
pub(super) struct Holders(HashMap<(Option<String>, Option<String>), Holder>);

impl Holders {
    /// Returns the current metadata of the object with this UID, and the holders of all other objects.
    pub async fn read(
        &mut self,
        parent: &Parent,
        child: &Child,
        uid: Option<&str>,
    ) -> Result<(Option<ObjectMeta>, Vec<Holder>)> {
        let mut own_metadata = None;
        let mut others = Vec::new();
        for description in parent.list::<Description>().await? {
            if description.metadata.uid.as_deref() == uid {
                own_metadata = Some(description.metadata);
            } else if description.spec.deployer != Some(Deployer::Helm) {
                others.push(of_description(&description));
            }
        }
        for release in parent.list::<HelmRelease>().await? {
            let key = (release.uid(), release.resource_version());
            if key.0.as_deref() == uid {
                own_metadata = Some(release.metadata);
            } else if let Some(known) = self.0.get(&key) {
                others.push(known.clone());
            } else if !is_finished(&release) {
                let holder = read_release(parent, child, &release).await?;
                others.push(holder.clone());
                // Do not cache a release that is being uninstalled, because its objects change without a new resource
                // version.
                self.0.extend((holder.state == State::Wanted).then_some((key, holder)));
            }
        }
        Ok((own_metadata, others))
    }
}

/// Builds the holder of a generic Description. If the spec is malformed, all tracked objects count as wanted.
pub(crate) fn of_description(description: &Description) -> Holder {
    let mut holder = empty_holder(description);
    let spec = &description.spec;
    let mut is_malformed = description.is_malformed || spec.deployer.is_none();
    for raw in spec.raw.iter().filter(|_| !spec.uninstall) {
        match raw.parse() {
            Some(object) => holder.want(&object),
            None => is_malformed = true,
        }
    }
    let mut unlisted_objects =
        description.status.as_ref().map_or_else(Vec::new, |status| status.manifest_statuses.clone());
    unlisted_objects.retain(|old| !holder.wanted.iter().any(|new| new.is_same_object(old)));
    if is_malformed {
        holder.completeness = Completeness::Partial;
        holder.wanted.extend(unlisted_objects);
    } else {
        holder.removed = unlisted_objects;
    }
    holder
}

/// The holder of a release, without objects.
pub(crate) fn of_release(release: &HelmRelease) -> Holder {
    let namespace = release.spec.options.target_namespace.clone();
    let name = release.spec.release_name.clone();
    let state = if release.spec.uninstall { State::Uninstalling } else { State::Wanted };
    Holder { release: Some(Reference { namespace, name }), state, ..empty_holder(release) }
}

/// The objects that Helm never deletes, but that affect the order of uninstallation.
pub(crate) fn abandoned_objects(contents: &Contents, namespace: &str) -> Vec<Feed> {
    let mut objects = contents.permanent_objects(namespace);
    objects.retain(|object| is_crd(object) || is_custom(object));
    objects
}

/// The holder of a release that no HelmRelease names, if it exists.
pub(super) async fn of_foreign_release(child: &Child, release: &Reference) -> Result<Option<Holder>> {
    let exists = match Storage::of(child, release).history().await {
        Ok(history) => !history.0.is_empty(),
        Err(Error::Refused(..)) => true,
        Err(error) => return Err(error),
    };
    let name = format!("the release {release}");
    Ok(exists.then(|| Holder { name, release: Some(release.clone()), ..Holder::default() }))
}

async fn read_release(parent: &Parent, child: &Child, release: &HelmRelease) -> Result<Holder> {
    let mut holder = of_release(release);
    // A release with invalid names can never be installed.
    if !release.is_malformed && validate_release(&release.spec).is_err() {
        return Ok(holder);
    }
    let result = if release.is_malformed { Ok(false) } else { add_objects(parent, child, release, &mut holder).await };
    let is_attempted = release.status.as_ref().map(|status| status.observed_generation) == release.metadata.generation;
    holder.completeness = match result {
        Err(error @ Error::Unavailable(_)) => return Err(error),
        Ok(true) => Completeness::Complete,
        _ if release.spec.uninstall => Completeness::Complete,
        _ if is_attempted => Completeness::Partial,
        _ => Completeness::Pending,
    };
    Ok(holder)
}

/// Adds the objects of Helm's stored revisions to `holder`, and returns whether the list of wanted objects is complete.
async fn add_objects(parent: &Parent, child: &Child, release: &HelmRelease, holder: &mut Holder) -> Result<bool> {
    let spec = &release.spec;
    let storage = Storage::new(child, &release.spec);
    let namespace = &spec.options.target_namespace;
    let history = storage.history().await?;
    if spec.uninstall && history.is_foreign(&parent.namespace) {
        return Ok(true);
    }
    if spec.uninstall && history.is_uninstalled() {
        holder.state = State::Uninstalled;
    }
    let mut is_complete = history.deployed_with_digest(&digest(spec)).is_some();
    for number in history.revisions_with_live_objects() {
        let Some(contents) = storage.contents(number).await? else { return Ok(false) };
        let Summary { objects, used, is_partial } = Summary::of(&contents.manifest, namespace);
        is_complete &= !is_partial;
        if spec.uninstall {
            holder.removed.extend(objects.into_iter().chain(abandoned_objects(&contents, namespace)));
        } else {
            holder.wanted.extend(objects.into_iter().chain(contents.permanent_objects(namespace)));
            holder.used.extend(used);
        }
    }
    Ok(is_complete)
}

fn is_finished(HelmRelease { metadata, spec, status, .. }: &HelmRelease) -> bool {
    let uninstalled_status = status.as_ref().filter(|status| status.phase == HelmReleaseStatus::UNINSTALLED);
    spec.uninstall && uninstalled_status.map(|status| status.observed_generation) == metadata.generation
}

fn empty_holder<K: Kind>(object: &K) -> Holder {
    let label = |key: &str| object.labels().get(key).cloned();
    let subscription = label(SUBSCRIPTION_NAMESPACE_LABEL).zip(label(SUBSCRIPTION_NAME_LABEL));
    Holder {
        name: format!("the {} {}", K::kind(&()), object.name_any()),
        subscription: subscription.map(|(namespace, name)| Reference { namespace, name }),
        ..Holder::default()
    }
}
