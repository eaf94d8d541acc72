//! The result of a journaled step.

mod details;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use super::SkipReason;

pub use details::{Details, LateWrites, Place, StartSummary};

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOutcome {
    #[serde(rename = "outcome")]
    pub status: StepStatus,
    /// The sentence for the operator.
    #[serde(rename = "what")]
    pub message: String,
    /// Not every stored outcome has details, so resuming must not depend on them.
    #[serde(default, skip_serializing_if = "Details::is_message_only")]
    pub details: Details,
}

/// The effect of a step's result on its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepStatus {
    Done,
    /// There was nothing to do.
    Skipped,
    /// The run continues, but the operator should read the message.
    Warned,
    /// The run stops, and the next attempt repeats this step.
    Failed,
}

impl StepOutcome {
    pub fn done(details: Details, message: impl Into<String>) -> StepOutcome {
        StepOutcome { status: StepStatus::Done, message: message.into(), details }
    }

    pub fn skipped(details: Details, message: impl Into<String>) -> StepOutcome {
        StepOutcome { status: StepStatus::Skipped, message: message.into(), details }
    }

    pub fn warned(details: Details, message: impl Into<String>) -> StepOutcome {
        StepOutcome { status: StepStatus::Warned, message: message.into(), details }
    }

    pub fn failed(details: Details, message: impl Into<String>) -> StepOutcome {
        StepOutcome { status: StepStatus::Failed, message: message.into(), details }
    }

    /// The label in reports.
    pub fn name(&self) -> &'static str {
        match self.status {
            StepStatus::Done => "done",
            StepStatus::Skipped => "skipped",
            StepStatus::Warned => "warned",
            StepStatus::Failed => "FAILED",
        }
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether the run continues after this outcome.
    pub fn is_finished(&self) -> bool {
        self.status != StepStatus::Failed
    }
}

impl From<SkipReason> for StepOutcome {
    fn from(reason: SkipReason) -> StepOutcome {
        let message = reason.to_string();
        StepOutcome::skipped(Details::Skipped { reason }, message)
    }
}
