//! The decisions and reports of a switchover and a failover. Their stored runs are in [`etcd_sync_state::journal`].

pub mod decide;
pub mod liveness;
pub mod loss_report;
mod manual_tasks;
mod missing;
mod orphans;
mod outage;
mod partition;
mod position_text;
mod readiness;
mod refusal;
mod restarting;
pub mod run_report;
#[cfg(test)]
mod tests;
mod verdict;

pub use crate::task::{ManualTask, command_text};
pub use decide::Confirmation;
pub use liveness::Liveness;
pub use manual_tasks::{STOP_API_SERVER, has_urgent_tasks, leased_keys_warning, manual_tasks, manual_tasks_text};
pub use missing::MissingKeys;
pub use orphans::Orphans;
pub use outage::{Outage, OutageJson};
pub use partition::WorkloadReachability;
pub use readiness::readiness_text;
pub use refusal::{MissingKeysRefusal, SwitchRefusal, UncheckedReason};
pub use restarting::RestartNote;
pub use verdict::{HistoryCheck, Verdict, add_failover_findings};
