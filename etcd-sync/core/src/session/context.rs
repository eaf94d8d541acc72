//! The inputs that all stages read and none of them changes.

use std::sync::Arc;

use super::{Now, SessionConfig};
use crate::link::fence::Fence;
use crate::scope::Scope;

/// Configuration, scope, fence and current time of a session.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) config: SessionConfig,
    pub(super) scope: Arc<Scope>,
    pub(super) fence: Fence,
    /// Time of the input that is being handled.
    pub(super) now: Now,
}
