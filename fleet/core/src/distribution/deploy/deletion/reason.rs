//! The outcomes of the decision about one object.

use crate::distribution::model::{Feed, Reference};

/// The next step for an object that a Description or a release no longer has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Delete the object, and wait until it is gone.
    Delete,
    /// Keep the object, report the reason, and stop tracking the object.
    Keep(Reason),
    /// Decide again later.
    Wait(Reason),
}

/// The reason not to delete an object. Each string is the name of a holder.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Reason {
    #[error("it has helm.sh/resource-policy: keep")]
    Policy,
    #[error("someone else created it")]
    Foreign,
    #[error("it belongs to the release {0}")]
    Adopted(Reference),
    #[error("{0} needs it")]
    Wanted(String),
    #[error("{0} in the child needs it")]
    InUse(Feed),
    #[error("old pods of {0} still use it")]
    OldPods(Feed),
    #[error("the new {0} is not ready yet")]
    Replacement(Feed),
    #[error("the objects that need it cannot be listed; check agent.deployerRules and the child's APIServices")]
    Unlisted,
    #[error("{0} is not deployed, and may need it")]
    Undeployed(String),
    #[error("{0} has not finished its own removal")]
    Removing(String),
    #[error(
        "{0} has a finalizer that may need it; delete that resource first, or check its controller; \
         if a chart's hook removes it, run `helm uninstall` in the child"
    )]
    Finalizer(Feed),
}

impl Reason {
    /// Whether the object is needed only until the new version serves. The deployment succeeds without its deletion.
    pub fn ends_with_old_version(&self) -> bool {
        matches!(self, Reason::OldPods(_) | Reason::Replacement(_))
    }

    /// Whether the wait may require user action. Other waits depend on operations that report their own failures.
    pub fn needs_user(&self) -> bool {
        matches!(self, Reason::Finalizer(_))
    }
}
