//! Gathers the evidence that the primary is down. Everything that promotes without the primary uses [`PrimaryProbe`].

mod credit;
pub mod position;
mod recorded;
mod servers;
mod silence;

use std::time::Duration;

use anyhow::Result;
use common_text::age;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::promotion::{Alive, Consent, Despite, Risks};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role::role;
use etcd_sync_pair::sighting::contradict_silence;
use futures_util::FutureExt;
use tokio::sync::Notify;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use self::credit::{Credit, SilenceRead};
use self::position::{Contacts, FinalPosition, await_final_position};
use self::silence::{NEXT_SIGHTING_WITHIN, await_silence};
use super::responding_server;
use crate::output::show;

pub use self::recorded::{probe_addresses, probe_members, read_addresses};
pub use self::servers::{probe_api_server, probe_etcd};

/// The time limit of a request to a primary that may be down.
pub const PRIMARY_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit of [`PrimaryProbe::briefly`].
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that etcd and the API server get to answer before the other servers are probed too.
const OTHERS_DELAY: Duration = Duration::from_millis(250);

/// Probes the primary at its configured addresses, and at those where it was last reached.
pub struct PrimaryProbe<'a> {
    config: &'a Config,
    pair: &'a Pair,
    recorded: Option<PrimaryAddresses>,
    /// Another cluster answers at the configured addresses.
    is_replaced: bool,
}

/// Probes the primary once. Fails if its recorded addresses cannot be read.
pub async fn probe_primary(config: &Config, pair: &Pair) -> Result<Option<Alive>> {
    let liveness = PrimaryProbe::new(config, pair).await?.once().await;
    share_sighting(pair, liveness.as_ref()).await;
    Ok(liveness)
}

/// Keeps a later command from crediting a silence that this one has disproved.
pub async fn share_sighting(pair: &Pair, alive: Option<&Alive>) {
    if matches!(alive, Some(Alive::Etcd | Alive::RecordedEtcd(_) | Alive::Api(_)))
        && let Ok(Some(recorded)) = read_addresses(pair).await
    {
        contradict_silence(pair, recorded.primary, None).await;
    }
}

/// Probes the primary once for the leader. Returns its ID if the pair's standby has that role, and has reached the
/// primary before, and if the primary's whole site is silent now.
pub async fn silent_primary(config: &Config, pair: &Pair) -> Option<ClusterId> {
    let (role, probe) = tokio::join!(role(&pair.standby), PrimaryProbe::new(config, pair));
    let (Ok(Role::Standby), Ok(probe)) = (role, probe) else { return None };
    let primary = probe.recorded.as_ref()?.primary;
    probe.once().await.is_none().then_some(primary)
}

impl<'a> PrimaryProbe<'a> {
    pub async fn new(config: &'a Config, pair: &'a Pair) -> Result<Self> {
        Ok(PrimaryProbe { config, pair, recorded: read_addresses(pair).await?, is_replaced: false })
    }

    /// Probes only the recorded addresses if another cluster answers at the configured ones.
    pub fn replaced(self, is_replaced: bool) -> Self {
        PrimaryProbe { is_replaced, ..self }
    }

    /// Watches the primary and the synchronizer for `time`. The silence that the leader has observed counts towards that
    /// time. It does not wait if the first probe finds more than is `tolerated`. Returns the evidence that the primary is
    /// up, if any, and the standby's final position.
    pub async fn watch(&self, time: Duration, tolerated: Despite) -> Result<(Option<Alive>, FinalPosition)> {
        let credit = Credit::default();
        let refused = Notify::new();
        let probes = async {
            let first = self.once().await;
            let consent = Consent { despite: tolerated, ..Consent::default() };
            if Risks::of_primary(first.clone()).decide(consent).is_err() {
                refused.notify_one();
                return Ok((first, None));
            }
            let liveness = self.repeat(first, "primary", time, &credit).await;
            Ok((liveness, credit.last_observation()))
        };
        let position = async {
            tokio::select! {
                position = await_final_position(self.pair, || credit.total()) => position,
                () = refused.notified() => FinalPosition::now(self.pair).await,
            }
        };
        let watched = Box::pin(async { tokio::try_join!(probes, position) });
        let ((liveness, observed), mut position) = self.with_observers(&credit, watched).await?;
        position.contacts.observed = observed.unwrap_or(position.contacts.observed);
        Ok((liveness.max(position.receiving.then_some(Alive::Receiving)), position))
    }

    /// Like [`Self::watch`], for a cluster that no synchronizer writes to. If a monitor has reported the primary since the
    /// last role change, it waits at least until the next report is due. `name` is the primary's name for the operator.
    pub async fn watch_site(&self, name: &str, time: Duration) -> Result<(Option<Alive>, Contacts)> {
        let record = position::record(self.pair).await?;
        let role_revision = record.role_entry.as_ref().map_or(0, |role| role.mod_revision);
        let is_monitored = record.sighting.known().is_some_and(|sighting| sighting.is_repeated)
            && record.sighting.mod_revision() > role_revision;
        let time = if is_monitored { time.max(NEXT_SIGHTING_WITHIN) } else { time };
        let credit = Credit::default();
        let probes = async { self.repeat(self.once().await, name, time, &credit).await };
        let liveness = self.with_observers(&credit, Box::pin(probes)).await;
        let observed = credit.last_observation().unwrap_or(record.last_observation());
        Ok((liveness, Contacts { observed, ..Contacts::of(&record) }))
    }

    /// Collects the evidence of the other observers in `credit` during `work`.
    async fn with_observers<T>(&self, credit: &Credit, work: impl Future<Output = T>) -> T {
        let Some(recorded) = &self.recorded else { return work.await };
        tokio::select! {
            done = work => done,
            never = credit.collect(self.config, self.pair, recorded.primary) => never,
        }
    }

    /// The last check before a promotion, with the `record` that it depends on. Returns the evidence that the primary has
    /// come back since [`Self::watch`] found the `known` contacts. `is_brief` selects [`Self::briefly`].
    pub async fn recheck(&self, known: &Contacts, record: &ClusterSnapshot, is_brief: bool) -> Option<Alive> {
        if record.primary_contact != known.leader {
            return Some(Alive::Receiving);
        }
        if record.last_observation() > known.observed {
            return Some(Alive::Observed);
        }
        let alive = if is_brief { self.briefly().await } else { self.once().await };
        share_sighting(self.pair, alive.as_ref()).await;
        alive
    }

    /// Whether the leader's record suggests that [`Self::watch`] will not have to wait for `time`.
    pub async fn expects_full_credit(&self, time: Duration) -> bool {
        let Some(recorded) = &self.recorded else { return false };
        let read = SilenceRead::of(self.config, self.pair, recorded.primary).await;
        read.and_then(|read| read.silence).is_some_and(|silence| silence >= time)
    }

    /// Continues the probe `first` for `time`, so that an election or a load balancer's failover is not mistaken for an
    /// outage. Returns as soon as the primary serves.
    async fn repeat(&self, first: Option<Alive>, name: &str, time: Duration, credit: &Credit) -> Option<Alive> {
        if !time.is_zero() && !first.as_ref().is_some_and(Alive::serves) {
            show(&format!("Checking for {} that the {name} is down.\n", humantime::format_duration(time)));
        }
        let liveness = await_silence(first, time, credit, || self.once()).await;
        if liveness.is_none() && !credit.total().is_zero() {
            show(&format!("The synchronizer has had no answer for {}. That time counts.\n", age(credit.total())));
        }
        liveness
    }

    async fn once(&self) -> Option<Alive> {
        if !self.is_replaced {
            return self.run(Box::pin(self.probe_servers())).await;
        }
        let elsewhere = self.run(Box::pin(self.probe_recorded(PRIMARY_TIMEOUT))).await;
        Some(Alive::Unknown("another cluster answers at its endpoints".to_owned())).max(elsewhere)
    }

    async fn probe_recorded(&self, limit: Duration) -> Option<Alive> {
        probe_addresses(self.config, self.recorded.as_ref()?, limit).await
    }

    /// Looks for a server that has returned since a probe a moment ago. It does not wait for those that drop packets.
    async fn briefly(&self) -> Option<Alive> {
        self.run(Box::pin(self.probe_etcd_and_api_server(BRIEF_TIMEOUT))).await
    }

    async fn run(&self, probe: impl Future<Output = Option<Alive>>) -> Option<Alive> {
        // Failures are expected here, and logging them every second would bury the plan.
        let liveness = probe.with_subscriber(NoSubscriber::new()).await;
        // A broken tunnel is as silent as a failed primary, so only the operator can confirm that the primary is down.
        liveness.or_else(|| {
            let url = &self.config.primary.proxy()?.url;
            Some(Alive::Unknown(format!(
                "it does not answer through the proxy {url}, but the proxy or its tunnel may have failed instead"
            )))
        })
    }

    /// Probes etcd and the API server. If neither responds, the other servers at their addresses count too.
    async fn probe_servers(&self) -> Option<Alive> {
        let config = self.config;
        let others = async {
            let other = self.recorded.as_ref().and_then(|recorded| recorded::other_api_server(config, recorded));
            responding_server(config, self.pair, other).await.map(Alive::Responding)
        };
        let others = Box::pin(others).shared();
        // If packets are dropped, all probes wait for their time limits, so they must overlap.
        let start_others = async {
            tokio::time::sleep(OTHERS_DELAY).await;
            others.clone().await;
            std::future::pending().await
        };
        let liveness = tokio::select! {
            liveness = self.probe_etcd_and_api_server(PRIMARY_TIMEOUT) => liveness,
            never = start_others => never,
        };
        if liveness.is_none() { others.await } else { liveness }
    }

    async fn probe_etcd_and_api_server(&self, limit: Duration) -> Option<Alive> {
        let config = self.config;
        let elsewhere = self.probe_recorded(limit);
        let api_server =
            async { probe_api_server(config.api_servers.primary_cluster().await.ok().flatten(), limit).await };
        let (etcd, api_server, elsewhere) = tokio::join!(probe_etcd(&config.primary, limit), api_server, elsewhere);
        etcd.max(api_server).max(elsewhere)
    }
}
