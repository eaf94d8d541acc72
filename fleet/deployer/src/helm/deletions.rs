//! Limits Helm's deletions to those that the deployer has decided on.
//!
//! Helm deletes objects that are in the manifest of a stored revision. So the objects that must stay are taken out of that
//! manifest first, and are not changed themselves. An object that only the old version needs is *retired*: the HelmRelease's
//! status lists it, and the deployer deletes it once the new version serves.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use etcd_sync_fleet_api::apps::{Feed, HelmRelease};
use etcd_sync_fleet_core::distribution::deploy::deletion::{Holder, State, Step};
use etcd_sync_fleet_core::distribution::deploy::history::UNINSTALLING;
use etcd_sync_fleet_core::distribution::deploy::manifest::{self, Summary};
use etcd_sync_fleet_core::distribution::deploy::objects::{CUSTOM_STAGE, stage};
use etcd_sync_fleet_core::distribution::deploy::replacement::Change;
use serde_json::json;

use crate::child::Child;
use crate::error::{Error, Result};
use crate::parent::Parent;
use crate::removal::{self, DeletionDecisions, Forbidden, FoundObject, Remover, holders, replacements};
use crate::resources::Resources;
use crate::storage::{Contents, Storage};

/// The stored revision from which Helm is about to delete objects.
pub(crate) struct Deletions<'a> {
    parent: &'a Parent,
    child: &'a Child,
    release: &'a HelmRelease,
    remover: Remover<'a, HelmRelease>,
    number: u32,
    contents: Contents,
    /// The manifest before the kept objects were removed from it.
    original: Option<String>,
}

impl<'a> Deletions<'a> {
    pub async fn read(
        parent: &'a Parent,
        child: &'a Child,
        release: &'a HelmRelease,
        number: u32,
    ) -> Result<Deletions<'a>> {
        let contents = Storage::new(child, &release.spec).required_contents(number).await?;
        let remover = Remover::new(parent, child, release);
        Ok(Deletions { parent, child, release, remover, number, contents, original: None })
    }

    /// Whether Helm will run a hook for this event.
    pub fn runs_hook(&self, event: &str) -> bool {
        !self.release.spec.options.disable_hooks && self.contents.has_hook(event)
    }

    /// Protects the objects that Helm must not delete when it moves to the revision `next`. `None` means an
    /// uninstallation.
    pub async fn before_change(&mut self, step: Step, next: Option<&Contents>) -> Result<()> {
        let review = self.review(step, next).await?;
        review.require_no_wait()?;
        self.remove_from_manifest(&review, &[], None).await
    }

    /// Like [`Self::before_change`], and records the objects to delete after the upgrade.
    pub async fn before_upgrade(&mut self, next: &Contents) -> Result<()> {
        let mut holder = self.holder_after(next);
        let deployed = Summary::of(&self.contents.manifest, self.namespace()).objects;
        let wanted = replacements::workloads(next.objects(), self.namespace());
        let change =
            Change { wanted: &wanted, deployed: &deployed, removed: &holder.removed, known: self.replacements() };
        let found = replacements::find(self.child, change).await?;
        holder.unready_replacement = found.first().cloned();
        let objects = holder.removed.clone();
        let review = self.remover.review(Step::Upgrade, holder, &objects).await?;
        review.require_no_wait()?;
        // The earlier entries stay, because a rollback needs them.
        let retired = BTreeSet::from_iter(review.retired().chain(self.retired()));
        self.record(retired, found.iter().chain(self.replacements()).collect()).await?;
        self.remove_from_manifest(&review, &[], None).await
    }

    /// Deletes the retired objects that this deployed revision has replaced. Returns whether none is left.
    pub async fn delete_retired(mut self) -> Result<bool> {
        let mut holder = self.holder_after(&self.contents);
        let wanted = Vec::from_iter(self.replacements().iter().filter(|it| holder.wanted.contains(it)).cloned());
        holder.unready_replacement = replacements::first_unready(self.child, &wanted).await?;
        let objects = holder.removed.clone();
        let review = self.remover.review(Step::Upgrade, holder, &objects).await?;
        review.require_no_wait()?;
        removal::start_deletion(self.child, &review.deleted).await?;
        let kept = Vec::from_iter(review.kept.iter().filter(|(_, reason)| !reason.ends_with_old_version()).cloned());
        self.remover.report(&kept).await;
        let left = BTreeSet::from_iter(review.retired());
        let is_finished = left.is_empty();
        self.record(left, wanted.iter().filter(|_| !is_finished).collect()).await?;
        Ok(is_finished)
    }

    /// Restores the original manifest after an upgrade, because a rollback may use it.
    pub async fn restore(&self) -> Result<()> {
        match &self.original {
            Some(manifest) => self.storage().edit(self.number, None, Some(manifest)).await,
            None => Ok(()),
        }
    }

    /// Fails until the charts that replace this one serve.
    pub async fn await_new_charts(&self) -> Result<()> {
        replacements::await_new_charts(self.parent, self.child, self.release, &self.objects()).await
    }

    /// Retires the objects that this failed installation has created, because Helm forgets them when it installs again.
    pub async fn retire_created_objects(&self) -> Result<()> {
        // Objects that are older than the HelmRelease were adopted. The revision of the first attempt may be gone.
        let since = self.release.metadata.creation_timestamp.as_ref().map(|time| time.0);
        let found = removal::find(self.child, &self.objects(), Forbidden::Skip).await?;
        let created = found.iter().filter(|it| it.live.created.parse().ok() >= since).map(|it| &it.live.id);
        self.record(created.chain(self.retired()).collect(), self.replacements().iter().collect()).await
    }

    /// Prepares the uninstallation, and returns the objects that Helm is to delete.
    pub async fn before_uninstall(&mut self) -> Result<Vec<FoundObject>> {
        let mut review = self.review(Step::Uninstall, None).await?;
        // Delete custom resources first, unless a pre-delete hook may need them. Helm would delete them last, when
        // their operator may be gone.
        let reviewed_objects =
            review.deleted.iter().map(|found| &found.live.id).chain(review.kept.iter().map(|(id, _)| id));
        let has_custom = reviewed_objects.map(stage).any(|stage| stage == CUSTOM_STAGE);
        if has_custom && !self.runs_hook("pre-delete") {
            self.delete_custom_resources(review).await?;
            review = self.review(Step::Uninstall, None).await?;
        }
        review.require_no_wait()?;

        // Helm fails on an API version that the child no longer serves, even if the object is gone. So delete such
        // objects here, and remove them from the manifest.
        let mut unserved = Summary::of(&self.contents.manifest, self.namespace()).objects;
        let resources = Resources::discover(self.child, &unserved).await?;
        unserved.retain(|object| !resources.serves(object));
        let in_unserved_version =
            Vec::from_iter(review.deleted.extract_if(.., |found| unserved.contains(&found.live.id)));
        removal::delete(self.child, &in_unserved_version).await?;
        // Helm does not know the retired objects. A claim among them is released only when Helm has deleted the workloads.
        let listed = Summary::of(&self.contents.manifest, self.namespace()).objects;
        let retired = Vec::from_iter(review.deleted.extract_if(.., |found| !listed.contains(&found.live.id)));
        removal::start_deletion(self.child, &retired).await?;
        self.remove_from_manifest(&review, &unserved, Some(UNINSTALLING)).await?;
        Ok(review.deleted)
    }

    /// Adds the cause to the error of `helm uninstall`, which does not print it.
    pub async fn add_uninstall_error_cause(&self, error: Error, objects: &[FoundObject]) -> Error {
        for FoundObject { live, path, .. } in objects {
            match self.child.dry_run_delete(&format!("delete {}", live.id), path).await {
                Ok(()) => {}
                Err(cause @ Error::Refused(..)) => {
                    return Error::Failed(format!("{}: {cause}", error.to_string().trim()));
                }
                Err(_) => break,
            }
        }
        error
    }

    async fn delete_custom_resources(&mut self, mut review: DeletionDecisions) -> Result<()> {
        review.kept.retain(|(object, _)| stage(object) >= CUSTOM_STAGE);
        review.deleted.retain(|found| stage(&found.live.id) >= CUSTOM_STAGE);
        review.deleted.sort_by_key(|found| Reverse(stage(&found.live.id)));
        // Set the status `uninstalling`, so that the release is deployed again if the user cancels the uninstallation.
        self.remove_from_manifest(&review, &[], Some(UNINSTALLING)).await?;
        if self.original.is_none() && !self.storage().history().await?.is_uninstalling() {
            self.storage().edit(self.number, Some(UNINSTALLING), None).await?;
        }
        let stages = Vec::from_iter(review.deleted.chunk_by(|a, b| stage(&a.live.id) == stage(&b.live.id)));
        for objects in stages {
            removal::delete(self.child, objects).await?;
        }
        Ok(())
    }

    async fn review(&mut self, step: Step, next: Option<&Contents>) -> Result<DeletionDecisions> {
        if let Some(next) = next {
            let holder = self.holder_after(next);
            let objects = holder.removed.clone();
            return self.remover.review(step, holder, &objects).await;
        }
        let objects = self.objects();
        let removed = [objects.clone(), holders::abandoned_objects(&self.contents, self.namespace())].concat();
        let holder = Holder { state: State::Uninstalling, removed, ..holders::of_release(self.release) };
        self.remover.review(step, holder, &objects).await
    }

    /// The release as it is to be with the revision `next`.
    fn holder_after(&self, next: &Contents) -> Holder {
        let Summary { objects: wanted, used, .. } = Summary::of(&next.manifest, self.namespace());
        let mut removed = self.objects();
        removed.retain(|old| !wanted.iter().any(|new| new.is_same_object(old)));
        Holder { state: State::Wanted, wanted, used, removed, ..holders::of_release(self.release) }
    }

    /// The objects of this revision, and the retired ones.
    fn objects(&self) -> Vec<Feed> {
        let mut objects = Summary::of(&self.contents.manifest, self.namespace()).objects;
        objects.retain(|object| !self.retired().contains(object));
        [&objects[..], self.retired()].concat()
    }

    fn retired(&self) -> &'a [Feed] {
        self.release.status.as_ref().map_or(&[], |status| &status.retired_objects)
    }

    fn replacements(&self) -> &'a [Feed] {
        self.release.status.as_ref().map_or(&[], |status| &status.replacements)
    }

    async fn record(&self, retired: BTreeSet<&Feed>, replacements: BTreeSet<&Feed>) -> Result<()> {
        if retired == self.retired().iter().collect() && replacements == self.replacements().iter().collect() {
            return Ok(());
        }
        let status = json!({"retiredObjects": retired, "replacements": replacements});
        self.parent.write_status(self.release, status).await.map(drop)
    }

    /// Removes the kept objects and `others` from the stored manifest. If the manifest changes, the revision's status
    /// is set to `status`.
    async fn remove_from_manifest(
        &mut self,
        review: &DeletionDecisions,
        others: &[Feed],
        status: Option<&str>,
    ) -> Result<()> {
        let omitted = Vec::from_iter(review.kept.iter().map(|(object, _)| object).chain(others).cloned());
        let is_partial = Summary::of(&self.contents.manifest, self.namespace()).is_partial;
        if omitted.is_empty() && !is_partial {
            return Ok(());
        }
        self.remover.report(&review.kept).await;
        if is_partial {
            let unreadable_message = format!("the objects of revision {} whose YAML cannot be read", self.number);
            self.parent.publish_kept_objects_event(self.release, &[unreadable_message]).await;
        }
        let manifest = manifest::without(&self.contents.manifest, self.namespace(), &omitted);
        self.storage().edit(self.number, status, Some(&manifest)).await?;
        self.original.get_or_insert(std::mem::replace(&mut self.contents.manifest, manifest));
        Ok(())
    }

    fn namespace(&self) -> &'a str {
        &self.release.spec.options.target_namespace
    }

    fn storage(&self) -> Storage<'a> {
        Storage::new(self.child, &self.release.spec)
    }
}
