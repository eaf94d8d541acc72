//! The rules for one object, in the order of their precedence.

use super::{Candidate, Completeness, Decision, Dependent, Holder, LiveObject, Reason, Removal, State, Step};
use crate::distribution::deploy::objects::{CUSTOM_STAGE, is_core, is_crd, is_custom, is_workload, stage};
use crate::distribution::model::Feed;

pub(super) struct Rules<'a> {
    pub removal: &'a Removal,
    /// The candidates that were already decided and will be kept.
    pub kept: Vec<&'a Feed>,
}

/// The expected outcome for an object that depends on a deletion candidate.
enum DependentOutcome<'a> {
    Stays,
    /// This removal deletes it.
    RemovedBySelf,
    /// Another holder deletes it.
    Removed(&'a Holder),
    /// The object is already being deleted, or is disposable.
    TerminatingOrDisposable,
}

impl<'a> Rules<'a> {
    pub fn decide(&self, candidate: &Candidate) -> Decision {
        let live = &candidate.live;
        if let Some(resource) = self.resource_losing_its_operator() {
            return Decision::Wait(Reason::Finalizer(resource.clone()));
        }
        if let Some(reason) = self.keep_reason_from_metadata(live) {
            return Decision::Keep(reason);
        }
        if live.deleted.is_some() {
            return Decision::Delete;
        }
        let keep = self.needed_by_parent(live).or_else(|| self.needed_in_child(candidate));
        let keep = keep.or_else(|| self.possible_use_by_incomplete_holder(&live.id, Completeness::Partial));
        let wait = || {
            self.possible_use_by_incomplete_holder(&live.id, Completeness::Pending)
                .or_else(|| self.needed_by_old_version(candidate))
                .or_else(|| self.earlier_removal(candidate))
        };
        keep.map(Decision::Keep).or_else(|| wait().map(Decision::Wait)).unwrap_or(Decision::Delete)
    }

    /// Finds a retained custom resource with a finalizer whose operator this removal would delete. The holder of the
    /// CRD is assumed to have installed the operator.
    fn resource_losing_its_operator(&self) -> Option<&'a Feed> {
        let is_replaced = |crd: &str| self.removal.holders().flat_map(|it| &it.wanted).any(|it| it.name == crd);
        let mut resources = self.finalizing().filter(|it| self.is_crd_removed(it) && !is_replaced(&it.crd));
        resources.find(|resource| self.stays(resource)).map(|resource| &resource.object.id)
    }

    /// Returns a reason to keep the object based on its own metadata, such as a keep policy or another owner.
    fn keep_reason_from_metadata(&self, live: &LiveObject) -> Option<Reason> {
        let Removal { namespace, step, remover, .. } = self.removal;
        let is_own = match step {
            Step::Prune => live.is_created_by(namespace),
            Step::Uninstall | Step::Upgrade => live.release == remover.release,
            // A rollback must not delete an existing object that the failed attempt only adopted.
            Step::Undo { since } => {
                live.release == remover.release && live.created >= *since && live.description.is_none()
            }
        };
        match live.release.clone().filter(|release| Some(release) != remover.release.as_ref()) {
            _ if live.has_keep_policy => Some(Reason::Policy),
            _ if is_own => None,
            Some(release) => Some(Reason::Adopted(release)),
            None => Some(Reason::Foreign),
        }
    }

    fn needed_by_parent(&self, live: &LiveObject) -> Option<Reason> {
        let is_adopter = |holder: &Holder| live.release.is_some() && holder.release == live.release;
        let needs = |holder: &&Holder| {
            holder.wants(&live.id)
                || holder.used.iter().any(|used| used.is_same_object(&live.id))
                || holder.wanted.iter().any(|wanted| live.contains(wanted))
                || holder.state == State::Wanted && is_release_namespace(live, holder)
        };
        let adopter = || self.removal.others.iter().find(|other| other.state == State::Wanted && is_adopter(other));
        self.removal.holders().find(needs).or_else(adopter).map(|holder| Reason::Wanted(holder.name.clone()))
    }

    fn needed_in_child(&self, Candidate { live, dependents }: &Candidate) -> Option<Reason> {
        let Some(dependents) = dependents else { return holds_data(&live.id).then_some(Reason::Unlisted) };
        let user = dependents.iter().find(|it| self.stays(it) && !self.is_old_pod(it, live))?;
        Some(Reason::InUse(user.root.as_ref().unwrap_or(&user.object).id.clone()))
    }

    /// The reason to wait until the new version has taken over from the old one.
    fn needed_by_old_version(&self, Candidate { live, dependents }: &Candidate) -> Option<Reason> {
        if matches!(self.removal.step, Step::Undo { .. }) {
            return None;
        }
        if let Some(replacement) = &self.removal.remover.unready_replacement {
            return Some(Reason::Replacement(replacement.clone()));
        }
        let pod = dependents.iter().flatten().find(|it| self.stays(it) && self.is_old_pod(it, live))?;
        Some(Reason::OldPods(pod.root.as_ref()?.id.clone()))
    }

    /// Whether a pod uses `used`, although the template of its wanted workload no longer does. A StatefulSet's claims
    /// are never in the template. Their names end in a pod's name.
    fn is_old_pod(&self, Dependent { object, root, .. }: &Dependent, used: &LiveObject) -> bool {
        !is_namespace_or_crd(&used.id)
            && !used.id.name.ends_with(&format!("-{}", object.id.name))
            && root.as_ref().is_some_and(|root| is_workload(&root.id) && self.is_wanted(&root.id))
    }

    fn stays(&self, dependent: &Dependent) -> bool {
        matches!(self.dependent_outcome(dependent), DependentOutcome::Stays)
    }

    /// Finds a holder with an incomplete object list that may need `object`. Only objects that store data are
    /// protected, so that one broken chart does not block all deletions.
    fn possible_use_by_incomplete_holder(&self, object: &Feed, completeness: Completeness) -> Option<Reason> {
        let namespace = if is_core(object, "Namespace") { &object.name } else { &object.namespace };
        let may_need = |holder: &&Holder| {
            let may_use_any_namespace = holder.release.is_none() || holder.is_release_in("");
            holder.completeness == completeness
                && (may_use_any_namespace || namespace.is_empty() || holder.is_release_in(namespace))
        };
        let holder = self.removal.others.iter().find(may_need).filter(|_| holds_data(object))?;
        Some(Reason::Undeployed(holder.name.clone()))
    }

    /// Finds another removal that must finish before this object is deleted.
    fn earlier_removal(&self, Candidate { live, dependents }: &Candidate) -> Option<Reason> {
        let Removal { step, remover, others, .. } = self.removal;
        let is_late = stage(&live.id) < CUSTOM_STAGE;
        // Avoid a deadlock: a release that deletes a Namespace already waits for the remover's objects in it.
        let is_awaited_by = |release: &Holder| {
            let mut objects = remover.removed.iter().filter(|object| stage(object) < CUSTOM_STAGE);
            objects.any(|it| release.removed.iter().any(|ns| is_core(ns, "Namespace") && ns.name == it.namespace))
        };
        let must_finish_first = |release: &&Holder| {
            let may_run_hooks = release.state == State::Uninstalling && release.is_related(remover);
            is_release_namespace(live, release)
                || live.release.is_some() && live.release == release.release
                || *step == Step::Prune && is_late && may_run_hooks && !is_awaited_by(release)
        };
        // A release does not wait for pods, because two releases could deadlock on each other's pods.
        let mut dependents =
            dependents.iter().flatten().filter(|_| is_namespace_or_crd(&live.id) || *step == Step::Prune);
        let release = others.iter().find(must_finish_first).map(|release| Reason::Removing(release.name.clone()));
        let wait_reason =
            release.or_else(|| dependents.find_map(|dependent| self.wait_reason_for_dependent(dependent)));
        wait_reason.or_else(|| self.unfinalized_resource().filter(|_| is_late))
    }

    /// Finds a resource that is to be deleted, and whose finalizer may need the remover's objects.
    fn unfinalized_resource(&self) -> Option<Reason> {
        let remover = &self.removal.remover;
        // If both releases have resources with finalizers, only the one with the CRD waits. This avoids a deadlock.
        let removes_finalizing_resource = self
            .finalizing()
            .any(|resource| matches!(self.dependent_outcome(resource), DependentOutcome::RemovedBySelf));
        let mut resources = self
            .finalizing()
            .filter(|it| !removes_finalizing_resource || remover.removed_crds().any(|crd| crd == it.crd));
        resources.find_map(|resource| self.wait_reason_for_dependent(resource))
    }

    /// The reason to wait for a dependent that someone else deletes.
    fn wait_reason_for_dependent(&self, dependent: &Dependent) -> Option<Reason> {
        let LiveObject { id, finalizers, .. } = &dependent.object;
        match self.dependent_outcome(dependent) {
            DependentOutcome::Removed(holder) => Some(Reason::Removing(holder.name.clone())),
            DependentOutcome::TerminatingOrDisposable if is_custom(id) && !finalizers.is_empty() => {
                Some(Reason::Finalizer(id.clone()))
            }
            _ => None,
        }
    }

    fn dependent_outcome(&self, Dependent { object, root, .. }: &Dependent) -> DependentOutcome<'a> {
        let Some(root) = root else { return DependentOutcome::TerminatingOrDisposable };
        let is_terminating = object.deleted.is_some() || root.deleted.is_some();
        let removes = |holder: &Holder| {
            holder.removes(&root.id)
                || holder.state != State::Wanted && root.revision_of.is_some() && root.revision_of == holder.release
        };
        let is_protected =
            root.has_keep_policy || self.is_wanted(&root.id) || self.kept.iter().any(|it| it.is_same_object(&root.id));
        match self.removal.others.iter().find(|other| removes(other)) {
            _ if is_protected && !is_terminating => DependentOutcome::Stays,
            _ if removes(&self.removal.remover) => DependentOutcome::RemovedBySelf,
            Some(holder) => DependentOutcome::Removed(holder),
            None if is_terminating || root.is_disposable => DependentOutcome::TerminatingOrDisposable,
            None => DependentOutcome::Stays,
        }
    }

    fn finalizing(&self) -> impl Iterator<Item = &'a Dependent> + use<'a> {
        let resources = if self.removal.may_stop_operator() { &self.removal.finalizing[..] } else { &[] };
        resources.iter()
    }

    fn is_crd_removed(&self, resource: &Dependent) -> bool {
        self.removal.holders_in_same_subscription().flat_map(Holder::removed_crds).any(|crd| crd == resource.crd)
    }

    fn is_wanted(&self, object: &Feed) -> bool {
        self.removal.holders().any(|holder| holder.wants(object))
    }
}

fn is_release_namespace(live: &LiveObject, holder: &Holder) -> bool {
    is_core(&live.id, "Namespace") && holder.is_release_in(&live.id.name)
}

fn is_namespace_or_crd(object: &Feed) -> bool {
    is_core(object, "Namespace") || is_crd(object)
}

/// Whether deleting the object loses data that redeploying cannot restore.
fn holds_data(object: &Feed) -> bool {
    is_namespace_or_crd(object) || is_core(object, "PersistentVolumeClaim") || is_core(object, "PersistentVolume")
}
