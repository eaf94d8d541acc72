//! `etcd-sync restore`: restores saved values, on the cluster where they belong.
//!
//! `rewind restore` opens other sources, and then runs the same [`restore`].

mod decision;
mod discard;
pub mod flags;
mod operation;
mod report;
mod saved;
#[cfg(test)]
mod tests;

use anyhow::Result;
use etcd_sync_config::Config;

use self::discard::DiscardSaved;
use self::flags::RestoreArgs;
pub use self::operation::{Source, restore};
pub use self::report::Command;
use super::change::perform;
use crate::output::Ending;

pub async fn run(config: Config, options: RestoreArgs) -> Result<Ending> {
    let shared = &options.shared;
    if options.discard {
        return Ok(perform(&DiscardSaved { config: &config, limit: shared.limit }, shared.confirm).await);
    }
    let command = Command::Restore { without_primary: options.without_primary };
    let open = async || saved::open(&config, &options).await;
    Ok(restore(&config, &config.encryption()?, command, shared, open).await)
}
