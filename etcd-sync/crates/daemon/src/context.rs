//! The state that the leader shares with its background tasks.

use std::sync::Arc;

use common_kms::Encryption;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::pair::Pair;

use crate::health::Health;
use crate::quota::QuotaReserve;

/// The clients and the keys at the start of a task. A later session has its own.
#[derive(Clone)]
pub(crate) struct TaskContext {
    pub pair: Pair,
    pub fence: Fence,
    pub scope: Arc<Scope>,
    pub encryption: Encryption,
    pub health: Arc<Health>,
    pub quota: QuotaReserve,
}
