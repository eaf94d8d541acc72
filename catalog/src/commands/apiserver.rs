//! The command `apiserver`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Serve the Clusterpedia API without feeds
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
