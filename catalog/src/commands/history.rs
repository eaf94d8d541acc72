//! The command `history`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Show the versions of an object
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
