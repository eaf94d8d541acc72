//! The command `migrate`.

use std::process::ExitCode;

use anyhow::Result;
use etcd_sync_catalog_store::{SCHEMA_VERSION, Store};
use serde::Serialize;

use super::Common;
use crate::output::Printer;

/// Upgrade the database of an earlier release, which then refuses it
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

/// Runs the command.
pub async fn run(common: Common) -> Result<ExitCode> {
    Store::migrate(&common.storage).await?;
    let sentence = format!("The database is ready. It has schema {SCHEMA_VERSION}.");
    Printer::print_outcome(common.output, &sentence, &MigrateJson { schema: SCHEMA_VERSION })?;
    Ok(ExitCode::SUCCESS)
}

/// The document of `migrate`.
#[derive(Serialize)]
struct MigrateJson {
    schema: i64,
}
