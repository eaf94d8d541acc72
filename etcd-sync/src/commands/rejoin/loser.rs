//! The operator's choice between two primaries after `undo --reclaim`.

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_planner::rejoin::{Divergence, Refusal, WritesOfBoth};
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::role::reclaim;

use super::context::Rejoin;
use super::flags::RejoinArgs;
use super::state::RejoinState;
use crate::commands::discard::flags::DiscardConfig;
use crate::commands::discard::state::Observed;
use crate::output::refuse;

/// How long to wait until the loser receives no more writes.
const WRITERS_TIMEOUT: Duration = Duration::from_mins(15);

/// Checks `--loser`. If it names the cluster whose promotion a reclaim has overridden, returns the settings of the
/// `discard` that makes that cluster the standby. `config` must have the direction of the rejoin.
pub async fn discard_instead(config: &Config, options: &RejoinArgs) -> Result<Option<DiscardConfig>> {
    let Some(name) = &options.loser else { return Ok(None) };
    let Pair { primary, standby, keys } = &Pair::new(config)?;
    let new = Observed::read(primary, keys, &config.primary).await?.cluster;
    let old = Observed::read(standby, keys, &config.standby).await?.cluster;
    let unreadable = "the record of the reclaim cannot be read";
    let discards = match (old.is_named(name), new.is_named(name)) {
        // An interrupted attempt may already have changed the role.
        (true, false) => old.role == Role::Standby && reclaim(primary).await.context(unreadable)?.is_some(),
        (false, true) => match reclaim(standby).await.context(unreadable)?.zip(new.promotion) {
            Some((reclaim, (promotion, _))) if reclaim.overrides(&promotion) => true,
            _ => return refuse(Refusal::WrongLoser { name: name.clone(), old: old.name() }),
        },
        _ => return refuse(Refusal::WrongLoser { name: name.clone(), old: old.name() }),
    };
    Ok(discards.then(|| DiscardConfig {
        cluster: Some(name.clone()),
        stop_command: None,
        writers_timeout: WRITERS_TIMEOUT,
        shared: options.clone(),
    }))
}

impl Rejoin<'_> {
    /// Lists the keys that each cluster has changed since the point of divergence.
    pub async fn writes_of_both(&self, state: &RejoinState, divergence: Divergence) -> Result<WritesOfBoth> {
        let clusters = [&self.config.standby, &self.config.primary];
        let endpoints = clusters.map(|cluster| cluster.endpoints().first().cloned().unwrap_or_default());
        let mut writes = WritesOfBoth { endpoints, ..WritesOfBoth::default() };
        let compared = self.compare(state, divergence, async |page| {
            page.iter().for_each(|one| writes.add(&one.key, one.class, one.new_revision, &divergence));
            Ok(())
        });
        compared.await?;
        Ok(writes)
    }
}
