//! The cluster to which `rewind restore` writes.

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_facts::roles::{FIRST_TIMEOUT, observe};
use etcd_sync_planner::direction::{NotServing, serving_side};
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::record::Record;
use etcd_sync_store::link::role::reclaim;

use crate::output::refuse;

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the cluster at {endpoints} {reason}. `etcd-sync status` shows the roles, and --follow-roles uses them")]
    NotServing { endpoints: String, reason: NotServing },
    #[error(
        "the roles have changed since the plan was made, or the other cluster no longer answers. Run the command again"
    )]
    Changed,
}

pub(super) struct Target {
    /// The pair, with the target as its primary.
    pub pair: Pair,
    pub endpoints: String,
    /// The target's role key when the plan was made.
    pub role: Option<KeyValue>,
    /// The other cluster's role, or the reason why it cannot be read.
    pub other: Result<Role, String>,
}

impl Target {
    /// Refuses a standby, and a demoted or superseded primary.
    pub(super) async fn find(config: &Config) -> Result<Target> {
        let mut observed = observe(config, FIRST_TIMEOUT).await?;
        if observed.errors().is_some() {
            observed = observe(config, FIRST_TIMEOUT).await?;
        }
        let (side, mut verdict) = serving_side(&observed.clusters);
        let errors = observed.errors().unwrap_or_default();
        anyhow::ensure!(verdict != Err(NotServing::Unreadable), "the primary cannot be read. {errors}");
        let (pair, connection) = match side {
            Side::Primary => (Pair::new(config)?, &config.primary),
            Side::Standby => (Pair::new(config)?.reversed(), &config.standby),
        };
        let endpoints = connection.endpoints().join(",");
        let other = observed.role(side.other()).cloned().ok_or(errors);
        if other == Ok(Role::Primary) && is_overridden(&pair).await.context("the records cannot be read")? {
            verdict = verdict.and(Err(NotServing::Superseded));
        }
        if let Err(reason) = verdict {
            return refuse(Refusal::NotServing { endpoints, reason });
        }
        let role = pair.primary.get(&pair.keys.role).await.context("the primary cannot be read")?.0;
        if !matches!(Role::of_key(role.as_ref()), Role::None | Role::Primary) {
            return refuse(Refusal::Changed);
        }
        Ok(Target { pair, endpoints, role, other })
    }

    /// Refuses if the other cluster has taken over meanwhile. A failover does not change the role of the target.
    pub(super) async fn verify(&self, config: &Config) -> Result<()> {
        let now = Target::find(config).await?;
        let is_same = now.endpoints == self.endpoints && now.role == self.role;
        if is_same && (now.other.is_ok() || self.other.is_err()) { Ok(()) } else { refuse(Refusal::Changed) }
    }

    pub(super) fn has_standby(&self) -> bool {
        self.other == Ok(Role::Standby)
    }

    /// The compare that guards every write to the target.
    pub(super) fn fence(&self) -> Compare {
        role_unchanged(&self.pair.keys, self.role.as_ref())
    }
}

/// Whether `undo --reclaim` on the other cluster has overridden the promotion of the pair's primary.
async fn is_overridden(pair: &Pair) -> Result<bool> {
    let Some(stored) = reclaim(&pair.standby).await? else { return Ok(false) };
    Ok(Record::read(&pair.primary, &pair.keys)
        .await?
        .promotion()?
        .is_some_and(|promotion| stored.overrides(&promotion)))
}
