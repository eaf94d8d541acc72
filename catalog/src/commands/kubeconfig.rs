//! The command `kubeconfig`.

use std::process::ExitCode;

use anyhow::Result;

use super::Common;

/// Print kubectl entries for the catalog
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
