//! The state that all watches of a process share: their limits, and one reader of the change log.

mod registry;
mod tail;

use common_runtime::Shutdown;
use etcd_sync_catalog_store::Store;
use tokio::sync::Semaphore;

pub use self::registry::Registration;
use self::registry::Registry;
use self::tail::Tail;
pub use self::tail::{Lookup, RecentSegments, SharedSegment};

/// Maximum number of concurrent database reads by watches, so that most query slots remain for other requests.
const READS_AT_ONCE: usize = 4;
/// Maximum number of watches whose permissions are checked at once.
const CHECKS_AT_ONCE: usize = 4;

/// The state that all watches share.
pub struct Watchers {
    /// The running watches.
    pub registry: Registry,
    /// The end of the change log.
    pub tail: Tail,
    /// Limits concurrent database reads.
    pub reads: Semaphore,
    /// Limits concurrent permission checks.
    pub checks: Semaphore,
    /// The shutdown signal that ends all watches.
    pub shutdown: Shutdown,
}

impl Watchers {
    pub fn new(shutdown: Shutdown) -> Watchers {
        let reads = Semaphore::new(READS_AT_ONCE);
        let checks = Semaphore::new(CHECKS_AT_ONCE);
        Watchers { registry: Registry::default(), tail: Tail::default(), reads, checks, shutdown }
    }

    /// Follows the change log while there are watches, without end.
    pub async fn run(&self, store: &Store) {
        self.tail.follow(store, &self.registry).await;
    }
}
