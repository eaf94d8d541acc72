//! The command `clustersynchro-manager`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Run the feeds of PediaClusters
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
