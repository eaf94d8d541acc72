//! The command `run`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Run the feeds of a pair and the API server
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
