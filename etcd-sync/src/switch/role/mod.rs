//! The two operations that change whether a cluster acts: [`BecomePrimary`] and [`BecomeStandby`]. Each changes the role
//! with the one fenced commit, and sets or lifts the pod block, the holds and the gate.

mod demoted;
mod primary;
mod standby;

pub use self::demoted::DemotedPrimary;
pub use self::primary::{BecomePrimary, PromotionRequest, ensure_links_are_readable, existing_promotion_outcome};
pub use self::standby::{BecomeStandby, ending_pods};
