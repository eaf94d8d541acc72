//! The preflight, and the evidence that the primary is down.
//!
//! `before_switch/mod.rs` has the observation, and the list of all checks. A check is a pure function of the observation.

mod before_switch;
pub mod flags;
pub mod liveness;
mod options;
pub mod outage;
pub mod revisions;
mod sources;
pub mod text;
pub mod verdict;

pub use self::before_switch::{CopyReport, Readiness, before_copy, before_switch, check_copy, without_primary};
pub use self::options::{Monitor, ReadinessConfig, SwitchOptions, default_dns_from};
pub use self::sources::comparison::{compare_values, fetch_last_comparison};
pub use self::sources::connections::responding_server;
