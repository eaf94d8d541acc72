//! The checks that run before a copy and before a switch.
//!
//! A check is one file in `copy/` or `switch/`, and is registered in that folder's `mod.rs`. Its `gather` function
//! reads the clusters, and its pure `decide` function turns the result into findings. The names of checks and warnings
//! are in [`etcd_sync_planner::preflight`], because plans and reports use them too.

mod copy;
mod options;
mod reads;
mod reviewed;
mod sources;
mod switch;

pub use self::copy::{CopyReport, Prober, before_copy, overlap_failure};
pub use self::options::{Clients, Limits, Monitor, NameServers, Purpose, ReadinessConfig, SwitchOptions};
pub use self::reads::FactError;
pub use self::reviewed::{apply_reviews, is_reviewed};
pub use self::sources::comparison::{ComparisonError, compare_values, fetch_last_comparison};
pub use self::sources::connections::responding_server;
pub use self::sources::prefixes::is_plain_pair;
pub use self::switch::{Readiness, before_switch};
