//! Leader election with a Lease, compatible with client-go's.
//!
//! Clocks of different hosts are never compared: a candidate takes the Lease after it has seen no change for the lease duration,
//! and the leader gives up after the shorter renew deadline.

use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::time::Duration;

use common_runtime::retry::jitter;
use common_runtime::{Shutdown, clock, flags};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use crate::error::{Error, request};

/// Limits how long releasing the Lease can delay the exit.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for the leader's work to end after the Lease was lost.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The timing flags of an election, with the names and defaults of Kubernetes.
#[derive(Clone, Debug, clap::Args)]
pub struct ElectionArgs {
    /// How long the other replicas wait before they take a Lease that is not renewed
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = flags::duration("2s", "1h"))]
    leader_elect_lease_duration: Duration,
    /// How long the leader continues without renewing its Lease. Must be shorter than the lease duration
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = flags::duration("1s", "1h"))]
    leader_elect_renew_deadline: Duration,
    /// Time between attempts to take or renew the Lease. Must be shorter than the renew deadline
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = flags::duration("100ms", "1h"))]
    leader_elect_retry_period: Duration,
}

impl ElectionArgs {
    /// Builds and validates the settings for the Lease `namespace/name`.
    pub fn settings(&self, namespace: &str, name: &str, identity: String) -> Result<Settings, TimingError> {
        let settings = Settings {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            identity,
            lease_duration: self.leader_elect_lease_duration,
            renew_deadline: self.leader_elect_renew_deadline,
            retry_period: self.leader_elect_retry_period,
        };
        settings.validated()
    }
}

/// The Lease and the timing of an election.
#[derive(Clone, Debug)]
pub struct Settings {
    pub namespace: String,
    pub name: String,
    /// This candidate's name. No other process may have it.
    pub identity: String,
    /// The time after which others take a Lease that is not renewed.
    pub lease_duration: Duration,
    /// The time for which the leader continues without a renewal. It must be shorter than `lease_duration`.
    pub renew_deadline: Duration,
    /// The pause between attempts. It must be shorter than `renew_deadline`.
    pub retry_period: Duration,
}

/// The durations of an election are not in ascending order.
#[derive(Debug, thiserror::Error)]
#[error(
    "--leader-elect-retry-period ({0:?}) must be shorter than --leader-elect-renew-deadline ({1:?}), and that must be \
     shorter than --leader-elect-lease-duration ({2:?})"
)]
pub struct TimingError(Duration, Duration, Duration);

/// A candidate in an election.
#[derive(Clone)]
pub struct Election {
    api: Api<Lease>,
    settings: Settings,
}

/// Renews the Lease until it is lost, released or dropped.
pub struct Leadership {
    election: Election,
    renewal: JoinSet<()>,
}

/// A Lease's content, and the time at which this candidate first saw it.
type ObservedLease = Option<(LeaseSpec, Instant)>;

/// Runs `work` whenever this replica holds the Lease, or immediately if `election` is `None`. The [`Shutdown`] that
/// `work` receives is requested when the leadership ends or the program shuts down.
pub async fn lead<E>(
    election: Option<&Election>,
    mut shutdown: Shutdown,
    work: impl AsyncFn(Shutdown) -> Result<(), E>,
) -> Result<(), E> {
    let Some(election) = election else { return work(shutdown).await };
    loop {
        let mut leadership = tokio::select! {
            biased;
            () = shutdown.requested() => return Ok(()),
            leadership = election.acquire() => leadership,
        };
        let (guard, stop) = shutdown.child();
        let mut work = pin!(work(stop));
        tokio::select! {
            result = &mut work => {
                leadership.release().await;
                return result;
            }
            () = leadership.lost() => warn!("lost the Lease; stopping the leader's work until this replica is elected again"),
        }
        drop(guard);
        timeout(STOP_TIMEOUT, work).await.unwrap_or(Ok(()))?;
    }
}

/// A unique name for this candidate. It begins with the name of the pod or the host, or else with `program`.
pub fn identity(program: &str) -> String {
    let host = ["POD_NAME", "HOSTNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    format!("{}_{:016x}", host.as_deref().unwrap_or(program), RandomState::new().hash_one(clock::now_ms()))
}

impl Settings {
    /// Checks the order of the durations.
    pub fn validated(self) -> Result<Settings, TimingError> {
        if self.retry_period < self.renew_deadline && self.renew_deadline < self.lease_duration {
            Ok(self)
        } else {
            Err(TimingError(self.retry_period, self.renew_deadline, self.lease_duration))
        }
    }
}

impl Election {
    /// Prepares a candidate. Nothing is sent yet.
    pub fn new(client: Client, settings: Settings) -> Election {
        Election { api: Api::namespaced(client, &settings.namespace), settings }
    }

    /// Whether the API server reports that the Lease's namespace does not exist. This needs only the permission to create Leases.
    pub async fn lacks_namespace(&self) -> bool {
        let dry_run = PostParams { dry_run: true, field_manager: None };
        let lease = self.new_lease();
        let result = self.request("create", self.api.create(&dry_run, &lease)).await;
        result.is_err_and(|error| error.status() == Some(404))
    }

    /// Waits until this candidate is the leader. Failures are logged once and retried.
    pub async fn acquire(&self) -> Leadership {
        let mut seen = None;
        let mut warned = None;
        loop {
            let started = Instant::now();
            match self.try_hold(&mut seen).await {
                Ok(true) if started.elapsed() < self.settings.renew_deadline => {
                    info!(lease = self.settings.name, identity = self.settings.identity, "became the leader");
                    let mut renewal = JoinSet::new();
                    renewal.spawn(self.clone().renew(started));
                    return Leadership { election: self.clone(), renewal };
                }
                Ok(_) => warned = None,
                Err(error) if error.status() == Some(409) => {}
                Err(error) => warn_once(&mut warned, &error),
            }
            sleep(jitter(self.settings.retry_period)).await;
        }
    }

    /// Renews the Lease, and returns when the leadership is lost. The deadline counts from the time at which a renewal
    /// was sent, because other candidates cannot see the renewal earlier than that.
    async fn renew(self, mut renewed: Instant) {
        let mut warned = None;
        loop {
            let deadline = renewed + self.settings.renew_deadline;
            let attempt = async {
                sleep(self.settings.retry_period).await;
                // Pass no earlier observation, so that a Lease of another holder never counts as expired.
                (Instant::now(), self.try_hold(&mut None).await)
            };
            match timeout_at(deadline, attempt).await {
                Ok((started, Ok(true))) => {
                    renewed = started;
                    warned = None;
                }
                Ok((_, Err(error))) => warn_once(&mut warned, &error),
                Ok((_, Ok(false))) | Err(_) => return,
            }
        }
    }

    /// Takes or renews the Lease, unless another candidate holds it.
    async fn try_hold(&self, seen: &mut ObservedLease) -> Result<bool, Error> {
        let Settings { name, identity, lease_duration, .. } = &self.settings;
        let found = self.request("read", self.api.get_opt(name)).await?;
        let params = PostParams::default();
        if let Some(spec) = found.as_ref().and_then(|lease| lease.spec.as_ref())
            && seen.as_ref().is_none_or(|(earlier, _)| earlier != spec)
        {
            *seen = Some((spec.clone(), Instant::now()));
        }
        // The holder of a deleted Lease may still be running, so the last observation applies to that case too.
        if seen.as_ref().is_some_and(|(spec, since)| is_held_by_other(spec, identity, since.elapsed())) {
            return Ok(false);
        }
        let mut lease = found.clone().unwrap_or_else(|| self.new_lease());
        let spec = lease.spec.get_or_insert_default();
        let now = MicroTime(Timestamp::now());
        if spec.holder_identity.as_ref() != Some(identity) {
            spec.holder_identity = Some(identity.clone());
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(spec.lease_transitions.map_or(0, |count| count.saturating_add(1)));
        }
        spec.renew_time = Some(now);
        spec.lease_duration_seconds = Some(lease_duration.as_secs_f64().ceil() as i32);
        match found {
            Some(_) => self.request("update", self.api.replace(name, &params, &lease)).await?,
            None => self.request("create", self.api.create(&params, &lease)).await?,
        };
        Ok(true)
    }

    fn new_lease(&self) -> Lease {
        Lease { metadata: ObjectMeta { name: Some(self.settings.name.clone()), ..ObjectMeta::default() }, spec: None }
    }

    async fn request<T>(&self, verb: &str, response: impl Future<Output = Result<T, kube::Error>>) -> Result<T, Error> {
        let Settings { namespace, name, .. } = &self.settings;
        request("leader election", &format!("{verb} the Lease {namespace}/{name}"), response).await
    }
}

impl Leadership {
    /// Waits until the Lease could not be renewed in time, or has another holder. The leader's work must then stop at once.
    pub async fn lost(&mut self) {
        self.renewal.join_next().await;
    }

    /// Lets another candidate take over without waiting. Call this after the leader's work has stopped.
    pub async fn release(mut self) {
        self.renewal.shutdown().await;
        let Election { api, settings } = &self.election;
        let release = async {
            loop {
                let mut lease = api.get(&settings.name).await?;
                let spec = lease.spec.get_or_insert_default();
                if spec.holder_identity.take_if(|holder| *holder == settings.identity).is_none() {
                    return Ok(());
                }
                match api.replace(&settings.name, &PostParams::default(), &lease).await {
                    // The update conflicted with the last renewal, which was still in flight. Try again.
                    Err(kube::Error::Api(status)) if status.code == 409 => {}
                    result => return result.map(drop),
                }
            }
        };
        if !matches!(timeout(RELEASE_TIMEOUT, release).await, Ok(Ok(()))) {
            warn!(lease = settings.name, "cannot release the Lease; another replica takes it after it expires");
        }
    }
}

fn is_held_by_other(spec: &LeaseSpec, identity: &str, unchanged_for: Duration) -> bool {
    let duration = Duration::from_secs(spec.lease_duration_seconds.unwrap_or(0).max(0).unsigned_abs().into());
    spec.holder_identity.as_ref().is_some_and(|holder| !holder.is_empty() && holder != identity)
        && unchanged_for < duration
}

fn warn_once(last: &mut Option<String>, error: &Error) {
    let text = error.to_string();
    if last.as_ref() != Some(&text) {
        warn!("{text}");
        *last = Some(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_can_be_acquired_if_it_has_no_holder_or_has_expired() {
        let held = |holder: Option<&str>, seconds| {
            let holder_identity = holder.map(String::from);
            let spec = LeaseSpec { holder_identity, lease_duration_seconds: Some(15), ..LeaseSpec::default() };
            is_held_by_other(&spec, "a", Duration::from_secs(seconds))
        };
        assert!(held(Some("b"), 14));
        assert!(!held(Some("b"), 15) && !held(Some("a"), 0) && !held(Some(""), 0) && !held(None, 0));
    }
}
