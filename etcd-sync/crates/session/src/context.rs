//! The inputs that all stages read and none of them changes.

use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;

use super::{Now, SessionConfig};

/// Configuration, scope, fence and current time of a session.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) config: SessionConfig,
    pub(super) scope: Arc<Scope>,
    pub(super) fence: Fence,
    /// The rules that every checkpoint of this session records.
    pub(super) pods: PodRules,
    /// Time of the input that is being handled.
    pub(super) now: Now,
}

impl Context {
    /// Maps the key of a waiting entry to the key of its object. Any other key maps to itself.
    pub(super) fn object_key(&self, key: &Bytes) -> Bytes {
        self.fence.keys.waiting_key(key).unwrap_or_else(|| key.clone())
    }
}
