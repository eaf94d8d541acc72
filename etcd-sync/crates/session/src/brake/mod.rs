//! Limits and counters of the brake. `stream/brake/` applies them to the stream.

mod window;

use bytes::Bytes;

pub use self::window::{BrakeState, Contents, WINDOW_MS, crd_objects_directory, directory_of};
use etcd_sync_core::etcd::request::ReadRange;

/// The deletions that the stream may apply within 60 seconds before the brake engages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrakeLimits {
    /// Number of keys that is always allowed. 0 disables this limit.
    pub keys: u64,
    /// Percentage of the standby's keys below the synchronized prefixes that is always allowed.
    pub percent: u64,
    /// A resource with at least this many objects may not lose all of them. 0 disables this limit.
    pub resource_keys: u64,
    /// Whether deleting a CRD that has objects engages the brake.
    pub crd: bool,
}

impl BrakeLimits {
    pub const DEFAULT: BrakeLimits = BrakeLimits { keys: 1_000, percent: 5, resource_keys: 20, crd: true };

    pub const OFF: BrakeLimits = BrakeLimits { keys: 0, percent: 0, resource_keys: 0, crd: false };

    pub fn is_off(&self) -> bool {
        self.keys == 0 && self.resource_keys == 0 && !self.crd
    }
}

/// A read of the standby that the brake waits for.
#[derive(Clone, Debug)]
pub struct Query {
    pub purpose: QueryPurpose,
    /// Kept for a retry with fewer keys if the response is too large.
    pub request: ReadRange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryPurpose {
    /// The standby's copy of the Namespace or CRD that is being deleted.
    Container,
    /// The next resource that the standby has.
    Resources,
    /// The objects in the Namespace, or of the CRD's kind.
    Contents,
    /// The remaining objects in this resource directory.
    Rest(Bytes),
    /// The number of keys on the standby.
    Size,
}
