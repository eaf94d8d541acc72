//! `etcd-sync rewind`: lists the primary's recent changes, and restores earlier objects on it.

mod changes;
pub mod flags;
mod from_log;
mod from_saved;
mod list;
mod logs;
mod restore;
mod source;
mod target;
mod write;

use anyhow::Result;
use etcd_sync_config::Config;

use self::flags::RewindArgs;
use crate::output::{Ending, Outcome};

pub async fn run(config: Config, args: RewindArgs) -> Result<Ending> {
    match args {
        RewindArgs::List(options) => Ok(Ending::new(list::run(&config, &options).await?, Ok(Outcome::Success))),
        RewindArgs::Restore(options) => Box::pin(restore::run(&config, &options)).await,
    }
}
