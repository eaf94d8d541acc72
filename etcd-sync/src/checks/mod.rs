//! The checks that run before a switch. They include those before a copy, from [`etcd_sync_pair::preflight`].
//!
//! A check is one file in `before_switch/`, and is registered in that folder's `mod.rs`. Its `gather` function reads the
//! clusters, and its pure `decide` function turns the result into [findings](etcd_sync_model::findings).

mod before_switch;
mod compatibility;
pub mod flags;
pub mod liveness;
mod options;
pub mod outage;
pub mod revisions;
mod sources;
pub mod text;
pub mod verdict;

pub use self::before_switch::{Readiness, ReadinessJson, before_switch, without_primary};
pub use self::options::{Monitor, ReadinessConfig, SwitchOptions, default_dns_from};
pub use self::sources::comparison::{compare_values, fetch_last_comparison};
pub use self::sources::connections::responding_server;
