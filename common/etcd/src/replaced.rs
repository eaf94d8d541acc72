//! Another cluster behind the same endpoints.

use crate::labels::Labels;

/// All endpoints of a client lead to another cluster than the one that it was made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the {labels}'s endpoints lead to another cluster now ({found:x}, it was {known:x}): it was rebuilt, or restored \
     with other members; this process exits, and checks the new cluster when it starts again"
)]
pub struct Replaced {
    /// Which cluster.
    pub labels: &'static Labels,
    /// The cluster id that the client began with.
    pub known: u64,
    /// The one found now.
    pub found: u64,
}
