//! Decides whether a deployer or Helm may delete an object in a child.
//!
//! An object is deleted only at a user's request, and only if nothing desired or running needs it. When in doubt, it is
//! kept.
//!
//! The deletion order is: custom resources, releases, other objects, Namespaces and CRDs.

mod holder;
mod live;
mod reason;
mod rules;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

pub use holder::{Completeness, Holder, State};
pub use live::{Dependent, LiveObject};
pub use reason::{Decision, Reason};
use rules::Rules;

use super::objects::{is_workload, stage};

/// One holder's request to delete objects, and everything else that is wanted in the child.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// The dedicated namespace.
    pub namespace: String,
    /// The operation that would delete the objects.
    pub step: Step,
    /// The holder that requests the deletion, in its desired state.
    pub remover: Holder,
    /// All other holders.
    pub others: Vec<Holder>,
    /// The custom resources that have finalizers and that [`Self::holders_in_same_subscription`] remove, either
    /// directly or by removing their CRDs.
    pub finalizing: Vec<Dependent>,
}

/// An operation that deletes objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Step {
    /// Deletes the objects that a Description no longer lists.
    #[default]
    Prune,
    /// Deletes the objects of a release that is being uninstalled.
    Uninstall,
    /// Deletes the objects that are missing from a release's next revision.
    Upgrade,
    /// A failed installation or upgrade is undone.
    Undo {
        /// The start time of the failed attempt, in the format of [`LiveObject::created`].
        since: String,
    },
}

/// A candidate for deletion: an object that exists in the child and that its holder no longer wants.
#[derive(Clone, Debug, Default)]
pub struct Candidate {
    pub live: LiveObject,
    /// The contents of a Namespace or a CRD, the claim of a volume, or the pods that use the object. `None` means unknown.
    pub dependents: Option<Vec<Dependent>>,
}

/// Decides whether to delete, keep or wait for each candidate. The caller must delete in descending [`stage`] order,
/// and stop at the first stage that has to wait.
///
/// All other objects in `remover.removed` are assumed to be deleted, so the caller must first drop those that an
/// earlier call kept.
pub fn decide(removal: &Removal, candidates: &[Candidate]) -> Vec<Decision> {
    let mut order = Vec::from_iter(candidates.iter().enumerate());
    order.sort_by_key(|(_, candidate)| Reverse(stage(&candidate.live.id)));
    let mut rules = Rules { removal, kept: Vec::new() };
    let mut decisions = vec![Decision::Delete; candidates.len()];
    for (index, candidate) in order {
        decisions[index] = match (rules.decide(candidate), &removal.step) {
            (wait @ Decision::Wait(Reason::Undeployed(_)), Step::Upgrade) => wait,
            // Keep the object instead of waiting, because the other removal may be blocked until this upgrade or
            // rollback finishes.
            (Decision::Wait(reason), Step::Upgrade | Step::Undo { .. }) => Decision::Keep(reason),
            // An uninstallation must end, although another holder's pods may never be replaced.
            (Decision::Wait(reason @ Reason::OldPods(_)), _) if removal.remover.wanted.is_empty() => {
                Decision::Keep(reason)
            }
            (decision, _) => decision,
        };
        // All candidates wait for a replacement together, so none of them keeps another one for good.
        if matches!(&decisions[index], Decision::Keep(reason) if !matches!(reason, Reason::Replacement(_))) {
            rules.kept.push(&candidate.live.id);
        }
    }
    decisions
}

impl Removal {
    /// The remover and the other holders of its Subscription.
    pub fn holders_in_same_subscription(&self) -> impl Iterator<Item = &Holder> {
        self.others.iter().filter(|other| other.is_related(&self.remover)).chain([&self.remover])
    }

    /// Whether the removal may stop the controller of custom resources. Otherwise `finalizing` has no effect.
    pub fn may_stop_operator(&self) -> bool {
        match self.step {
            Step::Prune => self.remover.removed.iter().any(is_workload),
            Step::Uninstall => true,
            Step::Upgrade => self.remover.removed_crds().next().is_some(),
            Step::Undo { .. } => false,
        }
    }

    fn holders(&self) -> impl Iterator<Item = &Holder> {
        self.others.iter().chain([&self.remover])
    }
}
