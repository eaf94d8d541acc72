//! Journaled runs: their steps, their records, and the rules for resuming an interrupted run.

pub mod account;
pub mod loss_report;
mod outcome;
mod plan;
mod position;
pub mod position_text;
pub mod redact;
mod run;
mod step;
mod volume_pods;

pub use self::outcome::{Details, LateWrites, Place, StartSummary, StepOutcome, StepStatus};
pub use self::plan::{Action, PlannedStep, Replanned, RewindTarget, SkipReason};
pub use self::position::Loss;
pub use self::run::{AcceptedRisks, Attempt, Run, State, StepRecord};
pub use self::step::{REWIND_STEPS, Step};
pub use self::volume_pods::{Pod, PodOwner, VolumePods};
pub use crate::command::Command;
