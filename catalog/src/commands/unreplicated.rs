//! The command `unreplicated`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// List the changes that have not reached the standby
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
