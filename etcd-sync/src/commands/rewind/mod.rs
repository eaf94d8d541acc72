//! `etcd-sync rewind`: lists the primary's recent changes, and shows, compares and restores earlier objects.

mod changes;
mod convert;
mod diff;
mod earlier;
pub mod flags;
mod from_log;
mod from_snapshot;
mod list;
mod list_snapshot;
mod logs;
mod plan;
mod restore;
mod show;
mod snapshot;

use anyhow::Result;
use etcd_sync_config::Config;

use self::flags::RewindArgs;
use crate::output::{CommandOutcome, Ending};

pub async fn run(config: Config, args: RewindArgs) -> Result<Ending> {
    match &args {
        RewindArgs::List(options) if let Some(file) = &options.from => list_snapshot::run(&config, file, options).await,
        RewindArgs::Show(options) => Box::pin(show::run(&config, options)).await,
        RewindArgs::Diff(options) => Box::pin(diff::run(&config, options)).await,
        RewindArgs::List(options) => Ok(Ending::new(list::run(&config, options).await?, Ok(CommandOutcome::Success))),
        RewindArgs::Restore(options) => Box::pin(restore::run(&config, options)).await,
    }
}
