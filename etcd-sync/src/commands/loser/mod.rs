//! `etcd-sync rejoin --loser`: the operator's choice between two primaries after `undo --reclaim`.

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::direction::Purpose;
use etcd_sync_pair::direction::directed;
use etcd_sync_pair::pair::Pair;

use super::discard::flags::DiscardConfig;
use super::discard::state::Observed;
use super::rejoin::flags::RejoinArgs;
use super::{discard, rejoin};
use crate::commands::rejoin::plan::RejoinRefusal;
use crate::output::{Ending, refuse};

/// How long to wait until the loser receives no more writes.
const WRITERS_TIMEOUT: Duration = Duration::from_mins(15);

/// Makes the named cluster the standby: by a rejoin if it is the old primary, and otherwise by a discard.
pub async fn run(config: Config, options: RejoinArgs) -> Result<Ending> {
    let config = Box::pin(directed(config, Purpose::Rejoin { switched_back: options.switched_back })).await?;
    match Box::pin(discard_instead(&config, &options)).await? {
        Some(discard) => Box::pin(discard::run(config, discard)).await,
        None => Box::pin(rejoin::run(config, options)).await,
    }
}

/// Checks `--loser`. If it names the cluster whose promotion a reclaim has overridden, returns the settings of the
/// `discard` that makes that cluster the standby. `config` must have the direction of the rejoin.
async fn discard_instead(config: &Config, options: &RejoinArgs) -> Result<Option<DiscardConfig>> {
    let Some(name) = &options.loser else { return Ok(None) };
    let Pair { primary, standby, keys } = &Pair::new(config)?;
    let Observed { cluster: new, record: new_record } = Observed::read(primary, keys, &config.primary).await?;
    let Observed { cluster: old, record: old_record } = Observed::read(standby, keys, &config.standby).await?;
    let unreadable = "the record of the reclaim cannot be read";
    let discards = match (old.is_named(name), new.is_named(name)) {
        // An interrupted attempt may already have changed the role.
        (true, false) => old.role == Role::Standby && new_record.reclaim.get().context(unreadable)?.is_some(),
        (false, true) => match old_record.stored_reclaim().context(unreadable)?.zip(new.promotion) {
            Some((reclaim, (promotion, _))) if reclaim.overrides(&promotion) => true,
            _ => return refuse(RejoinRefusal::WrongLoser { name: name.clone(), old: old.name() }),
        },
        _ => return refuse(RejoinRefusal::WrongLoser { name: name.clone(), old: old.name() }),
    };
    Ok(discards.then(|| DiscardConfig {
        cluster: Some(name.clone()),
        stop_command: None,
        writers_timeout: WRITERS_TIMEOUT,
        shared: options.clone(),
    }))
}
