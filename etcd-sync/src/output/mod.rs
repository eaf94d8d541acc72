//! The output of commands.
//!
//! A command never looks at the output format. It [`show`]s its plan and progress, and returns an [`Ending`], which the
//! [`Reporter`] prints as text or as one JSON document.

mod confirm;
mod decision;
pub mod dependents;
mod ending;
pub mod findings;
pub mod guards;
pub mod link_status;
pub mod private_file;
mod refusal;
mod reporter;
pub mod reverted;
pub mod site;
pub mod task;
pub mod text;

pub use common_runtime::stdout::print;
pub use confirm::{PARTLY_DONE, Question, Unconfirmed};
pub use decision::{Answer, Answers, Decision, Next, Stop};
pub use ending::{CommandOutcome, CommandReport, Ending, SetOnFailure, to_json};
pub use refusal::{OnRefusal, Refused, is_refusal, refuse};
pub use reporter::{Reporter, announce_values_on_stdout, instruct, palette, remark, show, show_paragraph};
