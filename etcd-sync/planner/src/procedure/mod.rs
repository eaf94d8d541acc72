//! Journaled runs: their steps, their records, and the rules for resuming an interrupted run.

pub mod account;
pub mod decide;
pub mod liveness;
mod loss;
mod manual_tasks;
mod missing;
mod orphans;
mod outage;
mod outcome;
mod partition;
mod plan;
mod readiness;
mod refusal;
mod report;
mod restarting;
mod run;
mod step;
#[cfg(test)]
mod tests;
mod verdict;

pub use crate::task::{ManualTask, command_text};
pub use decide::Confirmation;
pub use liveness::Liveness;
pub use loss::Loss;
pub use manual_tasks::STOP_API_SERVER;
pub use missing::MissingKeys;
pub use orphans::Orphans;
pub use outage::Outage;
pub use outcome::{Details, LateWrites, Outcome, Place, StepStatus};
pub use partition::WorkloadReachability;
pub use plan::{Action, PlannedStep, Replanned, RewindTarget, SkipReason};
pub use readiness::readiness_text;
pub use refusal::{MissingKeysRefusal, Refusal, UncheckedReason};
pub use report::table;
pub use restarting::RestartNote;
pub use run::{AcceptedRisks, Attempt, OutagePeriod, Run, State, StepRecord};
pub use step::{Command, REWIND_STEPS, Step};
pub use verdict::{HistoryCheck, Verdict, add_failover_findings};
