//! Waits until a cluster receives no more writes.

use std::time::Duration;

use anyhow::Result;
use common_etcd::{Etcd, WatchMessage};
use common_kube::ApiServer;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use common_text::{moment, span};
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_inspect::apiserver;
use tokio::time::{Instant, timeout_at};

/// The required idle time if the writers are known to be stopped. Otherwise [`IDLE_TIME`] applies, because a running
/// control plane renews its leases at least every ten seconds (IdentityLease in pkg/controlplane/apiserver/config.go,
/// and the master leases).
const IDLE_TIME_IF_STOPPED: Duration = Duration::from_secs(3);
pub const IDLE_TIME: Duration = Duration::from_secs(15);

/// The pause between two checks of a cluster that receives writes.
const PAUSE: Duration = Duration::from_millis(500);

/// The maximum number of API servers that are named.
const SERVERS_MAX: i64 = 20;

/// The seconds that the suggested timeout adds to the idle time.
const MARGIN: u64 = 5;

pub enum IdleResult {
    /// The cluster is idle at this revision.
    Idle(Revision),
    TimedOut(IdleTimeout),
}

/// The reason why a cluster was not found to be idle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleTimeout {
    /// The last write or error. `None` if the timeout was shorter than the idle time.
    last: Option<String>,
    /// The required idle time.
    required_idle_time: Duration,
}

/// Waits until no key in `ranges`, synchronized or not, has been written for the required idle time. `stopped` means
/// that a command has stopped the writers. `prefixes` are the API servers' etcd prefixes.
pub async fn await_idle(
    etcd: &Etcd,
    ranges: &[KeyRange],
    api: Option<&ApiServer>,
    prefixes: &[&str],
    stopped: bool,
    limit: Duration,
    writes: impl Fn(&str),
) -> Result<IdleResult> {
    let deadline = Instant::now() + limit;
    let has_lease = has_api_server_lease(etcd, prefixes).await?;
    let mut first_revision = None;
    let mut timed_out =
        IdleTimeout { last: None, required_idle_time: if stopped { IDLE_TIME_IF_STOPPED } else { IDLE_TIME } };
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
            // Use the short idle time only if a command stopped the writers, and the API server is down or has no
            // lease. An unreachable API server alone is not enough, because the cluster may have others.
            let stopped = stopped && !may_have_servers && (is_reachable(api).await == Some(false) || !has_lease);
            timed_out.required_idle_time = if stopped { IDLE_TIME_IF_STOPPED } else { IDLE_TIME };
            let idle_at = began + timed_out.required_idle_time;
            if head.is_none() && Instant::now() >= idle_at {
                head = Some(etcd.identity().await?.revision);
            }
            if let Some(head) = head.filter(|head| seen >= *head) {
                return Ok(IdleResult::Idle(head));
            }
            match timeout_at(if head.is_some() { deadline } else { idle_at.min(deadline) }, watch.next()).await {
                Ok(Ok(WatchMessage::Events { events, complete, .. })) => {
                    let counts = |event: &&Event| ranges.iter().any(|range| range.contains(event.key()));
                    if let Some(event) = events.iter().rfind(counts) {
                        break Some(event.key().clone());
                    }
                    seen = events.last().map_or(seen, |event| event.revision() - Revision::from(!complete));
                }
                Ok(Ok(WatchMessage::Progress { revision })) => seen = seen.max(revision),
                Err(_) if head.is_none() && Instant::now() >= idle_at => {}
                Ok(Err(_)) | Err(_) => break None,
            }
        };
        if let Some(key) = written {
            let mut last = format!("{} was written at {}", printable(&key), moment(now_ms()));
            for (server, renewed) in endpoint_leases(etcd, prefixes).await.unwrap_or_default() {
                if renewed > first_revision {
                    last += &format!("; the API server {server} still runs");
                }
            }
            writes(&last);
            timed_out.last = Some(last);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(IdleResult::TimedOut(timed_out))
}

impl IdleTimeout {
    /// The failure message for the journal.
    pub fn text(&self, waited: Duration) -> String {
        self.text_for("primary", waited)
    }

    /// Like [`Self::text`], with another name for the cluster.
    pub fn text_for(&self, cluster: &str, waited: Duration) -> String {
        let waited = span(waited);
        let needed = self.required_idle_time.as_secs();
        match &self.last {
            Some(last) => format!(
                "the {cluster} still receives writes after {waited} ({last}). Stop its API servers and other writers, \
                 or close its etcd port 2379"
            ),
            None => format!(
                "no write was seen, but the {cluster} must be idle for {needed} s and the wait ended after {waited}. \
                 Set --writers-timeout to at least {} s",
                needed + MARGIN
            ),
        }
    }
}

/// The address of each API server that has an endpoint lease, with the revision of its last renewal. A server renews it
/// every ten seconds, and deletes it when it stops. That of a killed server expires within 15 seconds.
async fn endpoint_leases(etcd: &Etcd, prefixes: &[&str]) -> Result<Vec<(String, Revision)>> {
    let mut leases = Vec::new();
    for prefix in prefixes {
        let directory = format!("{prefix}masterleases/");
        let request = ReadRange {
            range: KeyRange::prefix(directory.as_bytes()),
            limit: SERVERS_MAX,
            keys_only: true,
            revision: 0,
        };
        let page = etcd.read(request).await?;
        leases.extend(page.kvs.iter().map(|kv| (printable(&kv.key[directory.len()..]), kv.mod_revision)));
    }
    Ok(leases)
}

/// Whether the cluster has an API server's endpoint or identity lease. These are gone an hour after the last server
/// stops.
async fn has_api_server_lease(etcd: &Etcd, prefixes: &[&str]) -> Result<bool> {
    for prefix in prefixes {
        for part in ["masterleases/", "leases/kube-system/apiserver-"] {
            if etcd.count(&KeyRange::prefix(format!("{prefix}{part}").as_bytes())).await?.0 > 0 {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether the API server sends any response. `None` if it cannot be asked, or if it does not respond through a proxy.
async fn is_reachable(api: Option<&ApiServer>) -> Option<bool> {
    let api = api?;
    apiserver::is_responding(api).await.filter(|answers| *answers || api.proxy.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_timeout_is_not_reported_as_ongoing_writes() {
        let text = |last: Option<&str>| {
            IdleTimeout { last: last.map(str::to_owned), required_idle_time: IDLE_TIME }.text(Duration::from_secs(10))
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
