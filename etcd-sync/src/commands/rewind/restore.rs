//! `etcd-sync rewind restore`: opens the undo log, a snapshot or saved values, and restores them on the primary.

use std::sync::Arc;

use anyhow::Result;
use etcd_sync_config::Config;

use super::earlier::read_offer;
use super::flags::RestoreArgs;
use super::from_snapshot;
use super::snapshot::OpenSnapshot;
use crate::commands::restore::{Command, Source, restore};
use crate::output::Ending;
use crate::write_back::Selection;
use crate::write_back::destination::{Destination, Target};
use crate::write_back::plan::Links;

pub(super) async fn run(config: &Config, options: &RestoreArgs) -> Result<Ending> {
    let encryption = &config.encryption()?;
    let open = async || {
        let target = Target::find(config).await?;
        let (offer, scope, selection) = match OpenSnapshot::of_source(config, encryption, &options.source).await? {
            Some(mut snapshot) => {
                let offer = from_snapshot::read(&mut snapshot, &target, encryption, options).await?;
                (offer, snapshot.scope, snapshot.selection)
            }
            None => {
                let offer = read_offer(config, Some(&target), &options.source, Links::possible_keys).await?;
                (offer, Arc::clone(&config.scope), Selection::from(&options.source.selection))
            }
        };
        Ok(Source { destination: Destination::Primary(Box::new(target)), offer, scope, selection })
    };
    let command = Command::Rewind { unproved_versions: options.unproved_versions };
    Ok(restore(config, encryption, command, &options.shared, open).await)
}
