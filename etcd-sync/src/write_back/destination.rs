//! The cluster to which a restore writes.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::{ensure_standby, is_standby};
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

pub enum Destination {
    Primary(Box<Target>),
    /// The standby of this pair. It gets values as local keys, which the synchronizer neither deletes nor passes on.
    Standby(Box<Pair>),
}

/// The cluster that serves users.
pub struct Target {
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
pub enum Peer {
    Read(Role),
    /// The cluster cannot be read, for this reason.
    Unreadable(String),
    NotConfigured,
}

impl Destination {
    pub fn etcd(&self) -> &Etcd {
        match self {
            Destination::Primary(target) => &target.pair.primary,
            Destination::Standby(pair) => &pair.standby,
        }
    }

    /// Makes a transaction of puts conditional on the role. On a standby, it also adds the keys to the ledger.
    pub fn fenced(&self, mut txn: Txn) -> Txn {
        match self {
            Destination::Primary(target) => txn.compares.push(target.fence()),
            Destination::Standby(pair) => {
                let entry = |put: &Op| Op::Put { key: pair.keys.local_entry(put.key()), value: Bytes::new(), lease: 0 };
                txn.success.extend(Vec::from_iter(txn.success.iter().map(entry)));
                txn.compares.push(is_standby(&pair.keys));
            }
        }
        txn
    }

    /// Fails if the role has changed since the plan.
    pub async fn ensure_role(&self) -> Result<()> {
        let role = async |pair: &Pair| self.etcd().get(&pair.keys.role).await.context("the role cannot be read");
        match self {
            Destination::Primary(target) => {
                let is_same = role(&target.pair).await?.0 == target.role;
                ensure!(is_same, "the primary's role has changed; check `etcd-sync status`");
            }
            Destination::Standby(pair) => ensure_standby(role(pair).await?.0.as_ref().map(|role| &role.value[..]))?,
        }
        Ok(())
    }
}

impl Target {
    /// Refuses a standby, and a demoted or superseded primary.
    pub async fn find(config: &Config) -> Result<Target> {
        if config.standby.endpoints().is_empty() {
            return Target::without_standby(config).await;
        }
        let mut observed = observe(config, FIRST_TIMEOUT).await?;
        if observed.errors().is_some() {
            observed = observe(config, FIRST_TIMEOUT).await?;
        }
        let (side, mut verdict) = serving_side(&observed.clusters);
        let errors = observed.errors().unwrap_or_default();
        ensure!(verdict != Err(NotServing::Unreadable), "the primary cannot be read. {errors}");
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
    pub fn is_unchecked(&self) -> bool {
        matches!(self.other, Peer::Unreadable(_))
    }

    /// The warning for a plan, if users may work on the other cluster.
    pub fn warning(&self) -> Option<String> {
        match &self.other {
            Peer::Unreadable(error) => {
                Some(format!("The other cluster cannot be read, so it may have taken over. {error}."))
            }
            Peer::Read(Role::None | Role::Primary) if self.role.is_some() => {
                Some("The old primary is up and has not rejoined. If users still work there, cancel now.".into())
            }
            _ => None,
        }
    }

    pub fn readable_clusters(&self) -> impl Iterator<Item = &Etcd> {
        [&self.pair.primary].into_iter().chain(matches!(self.other, Peer::Read(_)).then_some(&self.pair.standby))
    }

    /// Refuses if the other cluster has taken over meanwhile. A failover does not change the role of the target.
    pub async fn verify(&self, config: &Config) -> Result<()> {
        let now = Target::find(config).await?;
        let is_same = now.endpoints == self.endpoints && now.role == self.role;
        if is_same && (!now.is_unchecked() || self.is_unchecked()) { Ok(()) } else { refuse(TargetRefusal::Changed) }
    }

    pub fn has_standby(&self) -> bool {
        self.other == Peer::Read(Role::Standby)
    }

    /// The compare that guards every write to the target.
    pub fn fence(&self) -> Compare {
        role_unchanged(&self.pair.keys, self.role.as_ref())
    }
}

/// Whether `undo --reclaim` on the other cluster has overridden the promotion of the pair's primary.
async fn is_overridden(pair: &Pair) -> Result<bool> {
    let Some(stored) = read_snapshot(&pair.standby, &pair.keys).await?.stored_reclaim()? else { return Ok(false) };
    let promotion = read_snapshot(&pair.primary, &pair.keys).await?.promotion.get()?;
    Ok(promotion.is_some_and(|promotion| stored.overrides(&promotion)))
}
