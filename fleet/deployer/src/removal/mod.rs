//! Collects the inputs of [`decide`], which comes before every deletion by a deployer or by Helm.

mod dependents;
mod found;
pub(crate) mod holders;
pub(crate) mod lists;
pub(crate) mod replacements;

use std::collections::BTreeSet;

use dependents::Dependents;
use etcd_sync_fleet_api::apps::{Claims, Feed};
use etcd_sync_fleet_core::distribution::deploy::deletion::{
    Candidate, Decision, Holder, Reason, Removal, Step, decide,
};
use etcd_sync_fleet_core::distribution::deploy::objects::stage;
use etcd_sync_fleet_core::names::is_dns_label;
pub(crate) use found::{Forbidden, FoundObject, await_gone, delete, find, start_deletion};
use holders::Holders;

use crate::child::Child;
use crate::error::{Error, Result};
use crate::heir::Heir;
use crate::parent::{Kind, Parent};

/// Decides which objects of one Description or HelmRelease may be deleted.
pub(crate) struct Remover<'a, K> {
    parent: &'a Parent,
    child: &'a Child,
    object: &'a K,
    holders: Holders,
}

/// Existing objects, grouped by deletion decision.
#[derive(Default)]
pub(crate) struct DeletionDecisions {
    pub deleted: Vec<FoundObject>,
    pub kept: Vec<(Feed, Reason)>,
    pub waiting: Vec<(Feed, Reason)>,
}

impl<'a, K: Kind> Remover<'a, K> {
    pub fn new(parent: &'a Parent, child: &'a Child, object: &'a K) -> Remover<'a, K> {
        Remover { parent, child, object, holders: Holders::default() }
    }

    /// Decides whether to delete, keep or wait for each of `objects`, without changing anything.
    pub async fn review(&mut self, step: Step, remover: Holder, objects: &[Feed]) -> Result<DeletionDecisions> {
        // Unreadable objects must not block an upgrade or a rollback. Helm skips them too.
        let forbidden = if matches!(step, Step::Prune | Step::Uninstall) { Forbidden::Fail } else { Forbidden::Skip };
        let mut found = find(self.child, objects, forbidden).await?;
        if step == Step::Prune {
            if let Some(standby) = &self.child.standby {
                found.retain(|FoundObject { live, .. }| standby.manages(&live.id, live.has_local_labels));
            }
            let heir = Heir::new(self.parent, self.child, self.object);
            for object in &mut found {
                heir.adopt(&mut object.live).await?;
            }
        }
        if found.is_empty() {
            return Ok(DeletionDecisions::default());
        }
        // Read the holders before the dependents. Otherwise, objects of a removal that finishes in between would appear
        // to have another owner.
        let mut others = self.other_holders(&step, &found).await?;
        // Several HelmReleases can share a release, so ignore other holders of the remover's own release.
        others.retain(|other| other.release.is_none() || other.release != remover.release);
        let namespace = self.parent.namespace.clone();
        let mut removal = Removal { namespace, step, remover, others, finalizing: Vec::new() };
        let mut dependents = Dependents::new(self.child);
        let mut candidates = Vec::new();
        removal.finalizing = dependents.finalizing(&removal).await?;
        for object in &found {
            candidates.push(Candidate { live: object.live.clone(), dependents: dependents.of(object).await? });
        }
        let mut review = DeletionDecisions::default();
        for (object, decision) in found.into_iter().zip(decide(&removal, &candidates)) {
            match decision {
                Decision::Delete => review.deleted.push(object),
                Decision::Keep(reason) => review.kept.push((object.live.id, reason)),
                Decision::Wait(reason) => review.waiting.push((object.live.id, reason)),
            }
        }
        Ok(review)
    }

    /// Reports to the parent which objects were not deleted, and why.
    pub async fn report(&self, kept: &[(Feed, Reason)]) {
        let kept = Vec::from_iter(kept.iter().map(|(object, reason)| format!("{object}, because {reason}")));
        self.parent.publish_kept_objects_event(self.object, &kept).await;
    }

    async fn other_holders(&mut self, step: &Step, found: &[FoundObject]) -> Result<Vec<Holder>> {
        let original_metadata = self.object.meta();
        let (current, mut others) =
            self.holders.read(self.parent, self.child, original_metadata.uid.as_deref()).await?;
        let claims = Claims::of(&current.as_ref().unwrap_or(original_metadata).annotations.clone().unwrap_or_default());
        if !matches!(step, Step::Undo { .. }) {
            if claims.is_pending || current.is_none_or(|current| current.generation != original_metadata.generation) {
                return Err(Error::Postponed);
            }
            if claims.is_truncated {
                let advice = "too many of their feeds are not deployed; fix the other Subscriptions of this cluster";
                return Err(Error::Waiting(format!("cannot tell what other Subscriptions need: {advice}")));
            }
        }
        let is_listed = |release: &_, others: &[Holder]| others.iter().any(|it| it.release.as_ref() == Some(release));
        for claimed in Holder::of_claims(&claims) {
            if !claimed.release.as_ref().is_some_and(|release| is_listed(release, &others)) {
                others.push(claimed);
            }
        }
        if *step == Step::Prune {
            for release in BTreeSet::from_iter(found.iter().filter_map(|object| object.live.release.clone())) {
                let is_valid = is_dns_label(&release.namespace) && release.name.split('.').all(is_dns_label);
                if is_valid && !is_listed(&release, &others) {
                    others.extend(holders::of_foreign_release(self.child, &release).await?);
                }
            }
        }
        Ok(others)
    }
}

impl DeletionDecisions {
    /// Whether objects have to wait, but only until the new version serves.
    pub fn waits_only_for_new_version(&self) -> bool {
        !self.waiting.is_empty() && self.waiting.iter().all(|(_, reason)| reason.ends_with_old_version())
    }

    /// The objects that an upgrade keeps only until the new version serves.
    pub fn retired(&self) -> impl Iterator<Item = &Feed> {
        self.kept.iter().filter(|(_, reason)| reason.ends_with_old_version()).map(|(object, _)| object)
    }

    /// Fails if an object has to wait.
    pub fn require_no_wait(&self) -> Result<()> {
        let worst = self.waiting.iter().max_by_key(|(object, reason)| (reason.needs_user(), stage(object)));
        let Some((object, reason)) = worst else { return Ok(()) };
        let message = format!("cannot delete {object} yet: {reason}");
        Err(if reason.needs_user() { Error::Waiting(message) } else { Error::Deferred(message) })
    }
}
