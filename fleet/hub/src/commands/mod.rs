//! The operator's commands for the registration.

pub mod approve;
pub mod check;

/// The format of a command's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Output {
    /// Text for people
    Text,
    /// One JSON object
    Json,
}
