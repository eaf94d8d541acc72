//! The result of a command.

use std::process::ExitCode;

use anyhow::{Error, Result};
use common_runtime::EXIT_FAILURE;
use serde::Serialize;
use serde_json::Value;

use super::Refused;

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    Success,
    /// The command found differences, did not finish its work, or returned a [`Refused`] error.
    Differences,
    /// A check failed.
    Failed,
    /// The command finished, but the operator must act at once.
    ActionRequired,
}

impl CommandOutcome {
    /// [`Self::Success`] if the condition holds, and otherwise [`Self::Differences`].
    pub fn success_if(condition: bool) -> CommandOutcome {
        if condition { CommandOutcome::Success } else { CommandOutcome::Differences }
    }
}

impl From<CommandOutcome> for ExitCode {
    fn from(outcome: CommandOutcome) -> ExitCode {
        match outcome {
            CommandOutcome::Success => ExitCode::SUCCESS,
            CommandOutcome::Differences => ExitCode::from(1),
            CommandOutcome::Failed => ExitCode::from(EXIT_FAILURE),
            CommandOutcome::ActionRequired => ExitCode::from(3),
        }
    }
}

/// The facts that a command has found or changed, as far as it has come.
pub trait CommandReport {
    /// The closing text. It omits what the command has already passed to [`super::show`].
    fn text(&self) -> String;

    /// The whole report. After a refusal or an error, the reporter sets its field `refused` or `error`.
    fn json(&self) -> Value;

    /// The encoding of [`Self::json`].
    fn encoded_json(&self) -> String {
        format!("{:#}", self.json())
    }
}

/// Converts a report's typed document for [`CommandReport::json`].
///
/// # Panics
/// If the document has a map whose keys are not text.
pub fn to_json(document: impl Serialize) -> Value {
    serde_json::to_value(document).expect("a report's maps have text keys")
}

/// The field `refused` or `error` of a document. It is `null` unless the reporter sets it.
#[derive(Serialize)]
pub struct SetOnFailure;

/// A command's report, and its outcome, refusal or error.
pub struct Ending {
    /// `None` if the command has nothing to report besides its result.
    pub(super) report: Option<Box<dyn CommandReport>>,
    pub(super) result: Result<CommandOutcome>,
}

impl Ending {
    pub fn new(report: impl CommandReport + 'static, result: Result<CommandOutcome>) -> Ending {
        Ending { report: Some(Box::new(report)), result }
    }

    /// Gives a command that stopped before its plan an empty report, so that its JSON document has the usual fields.
    pub fn or_report(self, report: impl CommandReport + 'static) -> Ending {
        Ending { report: self.report.or(Some(Box::new(report))), ..self }
    }

    /// The refusal, if the command refused.
    pub fn refusal(&self) -> Option<&Refused> {
        self.result.as_ref().err()?.downcast_ref()
    }

    /// Whether the command ended with an error other than a refusal.
    pub fn is_error(&self) -> bool {
        self.result.is_err() && self.refusal().is_none()
    }
}

impl From<CommandOutcome> for Ending {
    fn from(outcome: CommandOutcome) -> Ending {
        Ending { report: None, result: Ok(outcome) }
    }
}

impl From<Error> for Ending {
    fn from(error: Error) -> Ending {
        Ending { report: None, result: Err(error) }
    }
}
