//! Waits until a cluster receives no more writes.

use std::io::ErrorKind;
use std::time::Duration;

use anyhow::Result;
use axum::http::Uri;
use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchMessage};
use common_kms::Encryption;
use common_kube::ApiServer;
use common_runtime::clock::now_ms;
use common_runtime::countdown::Countdown;
use common_runtime::retry;
use common_text::{moment, span};
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision, printable};
use etcd_sync_pair::api_server::is_responding;
use etcd_sync_pair::cluster::api_servers::{EndpointLease, GRACE_SECONDS, endpoint_leases, is_running_below};
use etcd_sync_pair::cluster::changes::without_leased;
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

/// The required idle time if the writers are known to be stopped. Otherwise [`IDLE_TIME`] applies, because a running
/// control plane renews its leases at least every ten seconds (IdentityLease in pkg/controlplane/apiserver/config.go,
/// and the master leases).
///
/// They are known to be stopped if no API server has a key below `masterleases/`, and the configured one does not
/// respond. In addition, `--stop-writers-command` must have succeeded, or the earlier addresses must refuse
/// connections.
const IDLE_TIME_IF_STOPPED: Duration = Duration::from_secs(3);
pub const IDLE_TIME: Duration = Duration::from_secs(15);

/// The directory of Kubernetes Events, relative to the prefix.
const EVENTS: &[u8] = b"events/";

const WAITING: &str = "no write may arrive for another";

/// The pause between two checks of a cluster that receives writes.
const PAUSE: Duration = Duration::from_millis(500);

/// The time limit for a connection to an API server that should have stopped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The seconds that the suggested timeout adds to the idle time.
const MARGIN: u64 = 5;

/// The knowledge about how the writers were stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The operator's command for stopping them has succeeded.
    ByCommand,
    /// The only writers are the API servers at these addresses, which the operator stops.
    OfServers(Vec<String>),
    Unverified,
}

impl Stop {
    /// Looks for the API servers that write to `ranges`, before the operator stops them.
    pub async fn by_hand(etcd: &Etcd, ranges: &[KeyRange], prefixes: &[&str]) -> Result<Stop> {
        let mut servers = Vec::new();
        let mut remaining = ranges.to_vec();
        for prefix in prefixes {
            let leases = endpoint_leases(etcd, &[prefix]).await?;
            remaining.retain(|range| leases.is_empty() || !range.start.starts_with(prefix.as_bytes()));
            servers.extend(leases.into_iter().map(|lease| lease.address));
        }
        Ok(if remaining.is_empty() { Stop::OfServers(servers) } else { Stop::Unverified })
    }
}

/// The reason why a cluster was not found to be idle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleTimeout {
    /// The last write or error. `None` if the timeout was shorter than the idle time.
    last: Option<String>,
    /// The required idle time.
    required_idle_time: Duration,
}

/// Waits until no key in `ranges`, synchronized or not, has been written for the required idle time. `prefixes` are
/// the API servers' etcd prefixes. Returns the revision at which the cluster is idle.
pub async fn await_idle(
    etcd: &Etcd,
    ranges: &[KeyRange],
    api: Option<&ApiServer>,
    (prefixes, encryption): (&[&str], &Encryption),
    stop: Stop,
    limit: Duration,
    writes: impl Fn(&str),
) -> Result<Result<Revision, IdleTimeout>> {
    let deadline = Instant::now() + limit;
    let was_running = is_running_below(etcd, prefixes, encryption, GRACE_SECONDS).await?;
    let mut first_revision = None;
    let required_idle_time = if stop == Stop::ByCommand { IDLE_TIME_IF_STOPPED } else { IDLE_TIME };
    let mut timed_out = IdleTimeout { last: None, required_idle_time };
    let countdown = Countdown::start(WAITING, required_idle_time);
    while Instant::now() < deadline {
        let from = match etcd.identity().await {
            Ok(identity) => identity.revision,
            Err(error) if error.is_transient() => {
                timed_out.last = Some(format!("it cannot be read: {error}"));
                tokio::time::sleep(retry::jitter(PAUSE)).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let first_revision = *first_revision.get_or_insert(from);
        // Any API server that runs has one, whichever node it is on. If they cannot be read, one may exist.
        let may_have_servers = !endpoint_leases(etcd, prefixes).await.is_ok_and(|leases| leases.is_empty());
        let mut watch = etcd.watch_ranges(ranges, from + 1).await?;
        let began = Instant::now();
        // The watch has delivered everything up to `seen`. `head` is the revision at the end of the idle time.
        let mut seen = from;
        let mut head = None;
        let written = loop {
            // An unreachable API server alone is no proof, because the cluster may have others.
            let stopped = !may_have_servers
                && match &stop {
                    Stop::ByCommand => !was_running || is_reachable(api).await == Some(false),
                    Stop::OfServers(servers) => {
                        is_reachable(api).await == Some(false) && are_closed(servers, api).await
                    }
                    Stop::Unverified => false,
                };
            timed_out.required_idle_time = if stopped { IDLE_TIME_IF_STOPPED } else { IDLE_TIME };
            let idle_at = began + timed_out.required_idle_time;
            countdown.set(WAITING, idle_at.saturating_duration_since(Instant::now()));
            if head.is_none() && Instant::now() >= idle_at {
                head = Some(etcd.identity().await?.revision);
            }
            if let Some(head) = head.filter(|head| seen >= *head) {
                return Ok(Ok(head));
            }
            match timeout_at(if head.is_some() { deadline } else { idle_at.min(deadline) }, watch.next()).await {
                Ok(Ok(WatchMessage::Events { events, complete, .. })) => {
                    seen = events.last().map_or(seen, |event| event.revision() - Revision::from(!complete));
                    match find_write(etcd, events, ranges, prefixes).await {
                        Ok(None) => {}
                        Ok(written) => break written,
                        Err(error) => {
                            timed_out.last = Some(format!("it cannot be read: {error}"));
                            break None;
                        }
                    }
                }
                Ok(Ok(WatchMessage::Progress { revision })) => seen = seen.max(revision),
                Err(_) if head.is_none() && Instant::now() >= idle_at => {}
                Ok(Err(_)) | Err(_) => break None,
            }
        };
        if let Some(key) = written {
            let mut last = format!("{} was written at {}", printable(&key), moment(now_ms()));
            for EndpointLease { address, renewed } in endpoint_leases(etcd, prefixes).await.unwrap_or_default() {
                if renewed > first_revision {
                    last += &format!("; the API server {address} still runs");
                }
            }
            writes(&last);
            timed_out.last = Some(last);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(Err(timed_out))
}

impl IdleTimeout {
    /// The failure message for the journal. `cluster` is a name, or a description such as "the primary".
    pub fn text(&self, cluster: &str, waited: Duration) -> String {
        let waited = span(waited);
        let needed = self.required_idle_time.as_secs();
        match &self.last {
            Some(last) => format!(
                "{cluster} still receives writes after {waited} ({last}). Stop its API servers and other writers, \
                 or close its etcd port 2379"
            ),
            None => format!(
                "no write was seen, but {cluster} must be idle for {needed} s and the wait ended after {waited}. \
                 Set --writers-timeout to at least {} s",
                needed + MARGIN
            ),
        }
    }
}

/// Finds the key of an event that shows a writer. Plain keys end with their leases without one, and Events keep expiring
/// for an hour. The end of an API server's lease counts, because the wait may then be shorter.
async fn find_write(
    etcd: &Etcd,
    events: Vec<Event>,
    ranges: &[KeyRange],
    prefixes: &[&str],
) -> Result<Option<Bytes>, Error> {
    let mut plain_deletions = Vec::new();
    for event in events.into_iter().rev() {
        if !ranges.iter().any(|range| range.contains(event.key())) {
            continue;
        }
        let is_deletion = matches!(event, Event::Delete { .. });
        match prefixes.iter().find_map(|prefix| event.key().strip_prefix(prefix.as_bytes())) {
            Some(relative) if is_deletion && relative.starts_with(EVENTS) => {}
            None if is_deletion => plain_deletions.push(event),
            _ => return Ok(Some(event.key().clone())),
        }
    }
    Ok(without_leased(etcd, plain_deletions).await?.first().map(|event| event.key().clone()))
}

/// Whether the API server sends any response. `None` if it cannot be asked, or if it does not respond through a proxy.
async fn is_reachable(api: Option<&ApiServer>) -> Option<bool> {
    let api = api?;
    is_responding(api).await.filter(|answers| *answers || api.proxy.is_none())
}

/// Whether each of these API servers refuses connections at the configured server's port. A server gives up its lease
/// when its shutdown begins, and may serve for another minute.
async fn are_closed(servers: &[String], api: Option<&ApiServer>) -> bool {
    let url = api.filter(|api| api.proxy.is_none()).and_then(|api| api.url.parse::<Uri>().ok());
    let Some(port) = url.map(|url| url.port_u16().unwrap_or(443)) else { return false };
    let refusals = servers.iter().map(async |server| {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect((server.as_str(), port))).await;
        matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
    });
    join_all(refusals).await.into_iter().all(|is_refused| is_refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_timeout_is_not_reported_as_ongoing_writes() {
        let text = |last: Option<&str>| {
            IdleTimeout { last: last.map(str::to_owned), required_idle_time: IDLE_TIME }
                .text("the primary", Duration::from_secs(10))
        };
        let none = text(None);
        assert!(
            none.contains("no write was seen, but the primary must be idle for 15 s and the wait ended after 10.0 s"),
            "{none}"
        );
        assert!(none.contains("--writers-timeout to at least 20 s") && !none.contains("still receives"), "{none}");
        assert!(
            text(Some("/a was written")).starts_with("the primary still receives writes after 10.0 s (/a was written)")
        );
    }
}
