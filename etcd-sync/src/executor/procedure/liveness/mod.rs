//! Gathers the evidence that the primary is down. Everything that promotes without the primary uses [`PrimaryProbe`].

mod credit;
mod recorded;
mod servers;

use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::role::Role;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::role::role;
use etcd_sync_planner::procedure::liveness::{Alive, Liveness};
use etcd_sync_readiness::responding_server;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use self::credit::Credit;
pub use self::recorded::{probe_addresses, probe_members, read_addresses};
use self::servers::probe_api_server;
pub use self::servers::probe_etcd;
use super::facts::{FinalPosition, await_final_position};
use crate::output::show;

/// The pause between two probes.
const PAUSE: Duration = Duration::from_secs(1);

/// Probes the primary at its configured addresses, and at those where it was last reached.
pub struct PrimaryProbe<'a> {
    config: &'a Config,
    pair: &'a Pair,
    recorded: Option<PrimaryAddresses>,
}

/// Probes the primary once. Fails if its recorded addresses cannot be read.
pub async fn probe_primary(config: &Config, pair: &Pair) -> Result<Liveness> {
    Ok(PrimaryProbe::new(config, pair).await?.once().await)
}

/// Probes the primary once for the leader. Returns its ID if the pair's standby has that role, and has reached the
/// primary before, and if the primary's whole site is silent now.
pub async fn silent_primary(config: &Config, pair: &Pair) -> Option<ClusterId> {
    let (role, probe) = tokio::join!(role(&pair.standby), PrimaryProbe::new(config, pair));
    let (Ok(Role::Standby), Ok(probe)) = (role, probe) else { return None };
    let primary = probe.recorded.as_ref()?.primary;
    (probe.once().await == Liveness::Unreachable).then_some(primary)
}

impl<'a> PrimaryProbe<'a> {
    pub async fn new(config: &'a Config, pair: &'a Pair) -> Result<Self> {
        Ok(PrimaryProbe { config, pair, recorded: read_addresses(pair).await? })
    }

    /// Watches the primary and the synchronizer for `time`, after the probe `first`. The silence that the leader has
    /// observed counts towards that time. Returns the evidence that the primary is up, if any, and the standby's final
    /// position.
    pub async fn watch(&self, first: Liveness, time: Duration) -> Result<(Option<Alive>, FinalPosition)> {
        let credit = Credit::default();
        let silent_primary = self.recorded.as_ref().filter(|_| first == Liveness::Unreachable);
        let collect_credit = async {
            match silent_primary {
                Some(recorded) => credit.collect(self.config, self.pair, recorded.primary).await,
                None => std::future::pending().await,
            }
        };
        let probes = async {
            if matches!(first, Liveness::Serving(_)) {
                return Ok(first);
            }
            show(&format!("Checking for {} that the primary is down.\n", humantime::format_duration(time)));
            Ok(first.max(self.repeat(time, &credit).await))
        };
        let watched = async { tokio::try_join!(probes, await_final_position(self.pair, || credit.total())) };
        let (liveness, position) = tokio::select! {
            watched = watched => watched?,
            never = collect_credit => match never {},
        };
        Ok((liveness.evidence(position.receiving), position))
    }

    /// Probes repeatedly for `time`, so that an election or a load balancer's failover is not mistaken for an outage.
    /// Returns as soon as the primary serves.
    pub async fn repeat_for(&self, time: Duration) -> Liveness {
        self.repeat(time, &Credit::default()).await
    }

    async fn repeat(&self, time: Duration, credit: &Credit) -> Liveness {
        let until = Instant::now() + time;
        let mut liveness = Liveness::Unreachable;
        loop {
            liveness = liveness.max(self.once().await);
            let is_settled = match liveness {
                Liveness::Serving(_) => true,
                Liveness::Unreachable => credit.total() >= time,
                Liveness::Responding(_) | Liveness::Unknown(_) => false,
            };
            if is_settled || Instant::now() + PAUSE >= until {
                return liveness;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub async fn once(&self) -> Liveness {
        // Failures are expected here, and logging them every second would bury the plan.
        let liveness = Box::pin(self.probe_servers()).with_subscriber(NoSubscriber::new()).await;
        match self.config.primary.proxy() {
            Some(proxy) => liveness.through_proxy(&proxy.url.to_string()),
            None => liveness,
        }
    }

    /// Probes etcd and the API server. If neither responds, probes the other servers at their addresses.
    async fn probe_servers(&self) -> Liveness {
        let config = self.config;
        let elsewhere = async {
            match &self.recorded {
                Some(recorded) => probe_addresses(config, recorded).await,
                None => Liveness::Unreachable,
            }
        };
        let api_server = probe_api_server(config.api_servers.primary.as_ref());
        let (etcd, api_server, elsewhere) = tokio::join!(probe_etcd(&config.primary), api_server, elsewhere);
        match Liveness::strongest([etcd, api_server, elsewhere]) {
            Liveness::Unreachable => {
                let other = self.recorded.as_ref().and_then(|recorded| recorded::other_api_server(config, recorded));
                responding_server(config, self.pair, other).await.map_or(Liveness::Unreachable, Liveness::Responding)
            }
            liveness => liveness,
        }
    }
}
