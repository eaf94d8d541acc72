//! Revisions that name their cluster.
//!
//! Each etcd counts its own revisions, so a revision of the primary says nothing about one of the standby. The two
//! types cannot be compared:
//!
//! ```compile_fail,E0308
//! use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
//!
//! let is_behind = StandbyRevision(7) < PrimaryRevision(9);
//! ```
//!
//! The etcd client does not know the role of its cluster, and uses the plain [`Revision`]. Wrap a revision where it is
//! read, and unwrap it only for a request, a log or a metric. A number of revisions is plain too.

use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};

use common_etcd_core::kv::Revision;
use serde::{Deserialize, Serialize};

macro_rules! revision_type {
    ($(#[$doc:meta])* $name:ident, reversed: $other:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub Revision);

        impl $name {
            /// Before every revision. It also stands for an absent key, or an unknown revision.
            pub const ZERO: $name = $name(0);
            /// After every revision.
            pub const MAX: $name = $name(Revision::MAX);

            /// The plain revision.
            pub fn get(self) -> Revision {
                self.0
            }

            /// The same revision of the same cluster, for a link in the opposite direction, as after a switch.
            pub fn reversed(self) -> $other {
                $other(self.0)
            }
        }

        impl Add<Revision> for $name {
            type Output = $name;

            fn add(self, count: Revision) -> $name {
                $name(self.0 + count)
            }
        }

        impl AddAssign<Revision> for $name {
            fn add_assign(&mut self, count: Revision) {
                self.0 += count;
            }
        }

        impl Sub<Revision> for $name {
            type Output = $name;

            fn sub(self, count: Revision) -> $name {
                $name(self.0 - count)
            }
        }

        impl SubAssign<Revision> for $name {
            fn sub_assign(&mut self, count: Revision) {
                self.0 -= count;
            }
        }

        /// The number of revisions between two.
        impl Sub for $name {
            type Output = Revision;

            fn sub(self, earlier: $name) -> Revision {
                self.0 - earlier.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

revision_type! {
    /// A revision of the cluster that a link copies from.
    PrimaryRevision, reversed: StandbyRevision
}

revision_type! {
    /// A revision of the cluster that stores a link's record. It stays the link's standby after a promotion.
    StandbyRevision, reversed: PrimaryRevision
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_the_number_that_every_release_stored() {
        assert_eq!(serde_json::to_string(&(PrimaryRevision(7), StandbyRevision(9))).unwrap(), "[7,9]");
        assert_eq!(serde_json::from_str::<PrimaryRevision>("7").unwrap(), PrimaryRevision(7));
    }
}
