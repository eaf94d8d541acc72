//! The checks that run before a switch. They include those before a copy, from [`etcd_sync_preflight`].
//!
//! A check is one file in `checks/`, and is registered in that folder's `mod.rs`. Its `gather` function reads the
//! clusters, and its pure `decide` function turns the result into [findings](etcd_sync_state::findings).

mod checks;
mod compatibility;
mod options;
mod sources;
pub mod volume_reader;

pub use self::checks::{Readiness, ReadinessJson, before_switch, without_primary};
pub use self::options::{Limits, Monitor, NameServers, Purpose, ReadinessConfig, SwitchOptions};
pub use self::sources::comparison::{ComparisonError, compare_values, fetch_last_comparison};
pub use self::sources::connections::responding_server;
