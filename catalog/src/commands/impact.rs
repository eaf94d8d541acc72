//! The command `impact`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Count what the loss of a cluster affects
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
