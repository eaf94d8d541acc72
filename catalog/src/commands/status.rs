//! The command `status`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Show the state of each feed
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
