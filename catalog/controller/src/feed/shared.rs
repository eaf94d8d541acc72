//! The inputs that all feeds share.

use common_runtime::clock;
use etcd_sync_catalog_core::decode::Decoder;
use etcd_sync_catalog_store::Store;

use crate::args::LimitArgs;

/// The database, the decoder and the limits.
pub struct Shared {
    /// The local API server, for clusters behind the hub.
    pub local: kube::Client,
    pub store: Store,
    pub decoder: Decoder,
    pub limits: LimitArgs,
}

/// The current time in Unix milliseconds.
pub fn now_ms() -> i64 {
    clock::now_ms().signed()
}
