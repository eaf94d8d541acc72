//! The cluster to which `rewind restore` writes.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::direction::{NotServing, may_serve, serving_side};
use etcd_sync_pair::direction::{FIRST_TIMEOUT, observe};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;

use crate::output::refuse;

#[derive(Debug, thiserror::Error)]
enum TargetRefusal {
    #[error("the cluster at {endpoints} {reason}. `etcd-sync status` shows the roles, and --follow-roles uses them")]
    NotServing { endpoints: String, reason: NotServing },
    #[error(
        "the roles have changed since the plan was made, or the other cluster no longer answers. Run the command again"
    )]
    Changed,
}

pub(super) struct Target {
    /// The pair, with the target as its primary. A cluster without a standby is on both sides.
    pub pair: Pair,
    pub endpoints: String,
    /// The cluster, as messages call it.
    pub label: String,
    /// The target's role key when the plan was made.
    pub role: Option<KeyValue>,
    pub other: Peer,
}

/// The other cluster of the pair.
#[derive(PartialEq)]
pub(super) enum Peer {
    Read(Role),
    /// The cluster cannot be read, for this reason.
    Unreadable(String),
    NotConfigured,
}

impl Target {
    /// Refuses a standby, and a demoted or superseded primary.
    pub(super) async fn find(config: &Config) -> Result<Target> {
        if config.standby.endpoints().is_empty() {
            return Target::without_standby(config).await;
        }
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
        let other = observed.role(side.other()).map_or(Peer::Unreadable(errors), Peer::Read);
        if other == Peer::Read(Role::Primary) && is_overridden(&pair).await.context("the records cannot be read")? {
            verdict = verdict.and(Err(NotServing::Superseded));
        }
        if let Err(reason) = verdict {
            return refuse(TargetRefusal::NotServing { endpoints, reason });
        }
        let role = pair.primary.get(&pair.keys.role).await.context("the primary cannot be read")?.0;
        if !matches!(Role::of_key(role.as_ref()), Role::None | Role::Primary) {
            return refuse(TargetRefusal::Changed);
        }
        Ok(Target { pair, endpoints, label: connection.label(), role, other })
    }

    async fn without_standby(config: &Config) -> Result<Target> {
        let etcd = config.primary.etcd()?;
        let pair = Pair { primary: etcd.clone(), standby: etcd, keys: StateKeys::new(&config.link) };
        let endpoints = config.primary.endpoints().join(",");
        // The fence uses the cluster's role key. The record also has the role that an earlier release stored for its link.
        let record = read_snapshot(&pair.primary, &pair.keys).await.context("the primary cannot be read")?;
        let role = record.role_entry.clone().filter(|role| role.key == pair.keys.role);
        match may_serve(&record.role()) {
            Ok(()) => Ok(Target { pair, endpoints, label: config.primary.label(), role, other: Peer::NotConfigured }),
            Err(reason) => refuse(TargetRefusal::NotServing { endpoints, reason }),
        }
    }

    /// Whether the other cluster cannot be read, and so may have taken over.
    pub(super) fn is_unchecked(&self) -> bool {
        matches!(self.other, Peer::Unreadable(_))
    }

    pub(super) fn readable_clusters(&self) -> impl Iterator<Item = &Etcd> {
        [&self.pair.primary].into_iter().chain(matches!(self.other, Peer::Read(_)).then_some(&self.pair.standby))
    }

    /// Refuses if the other cluster has taken over meanwhile. A failover does not change the role of the target.
    pub(super) async fn verify(&self, config: &Config) -> Result<()> {
        let now = Target::find(config).await?;
        let is_same = now.endpoints == self.endpoints && now.role == self.role;
        if is_same && (!now.is_unchecked() || self.is_unchecked()) { Ok(()) } else { refuse(TargetRefusal::Changed) }
    }

    pub(super) fn has_standby(&self) -> bool {
        self.other == Peer::Read(Role::Standby)
    }

    /// The compare that guards every write to the target.
    pub(super) fn fence(&self) -> Compare {
        role_unchanged(&self.pair.keys, self.role.as_ref())
    }
}

/// Whether `undo --reclaim` on the other cluster has overridden the promotion of the pair's primary.
async fn is_overridden(pair: &Pair) -> Result<bool> {
    let Some(stored) = read_snapshot(&pair.standby, &pair.keys).await?.stored_reclaim()? else { return Ok(false) };
    let promotion = read_snapshot(&pair.primary, &pair.keys).await?.promotion.get()?;
    Ok(promotion.is_some_and(|promotion| stored.overrides(&promotion)))
}
