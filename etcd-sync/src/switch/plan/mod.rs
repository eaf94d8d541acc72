//! The decisions and reports of a switchover and a failover. Their stored runs are in [`etcd_sync_model::journal`].

pub mod decide;
mod manual_tasks;
mod missing;
mod partition;
pub mod promotion;
mod refusal;
mod restarting;
pub mod rewind_record;
pub mod rewind_text;
pub mod run_report;
#[cfg(test)]
mod tests;

pub use manual_tasks::{
    enable_api_servers_task, has_urgent_tasks, leased_keys_warning, manual_tasks, manual_tasks_text, urgent_tasks_text,
};
pub use missing::MissingKeys;
pub use partition::WorkloadReachability;
pub use refusal::SwitchRefusal;
pub use restarting::RestartNote;
