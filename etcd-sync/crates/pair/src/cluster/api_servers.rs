//! Finds the API servers of a cluster in its etcd.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::object::lease::Lease;
use etcd_sync_core::scope::Scope;
use tokio::time::{Instant, sleep};

const ENDPOINT_LEASES: &str = "masterleases/";
const IDENTITY_LEASES: &str = "leases/kube-system/apiserver-";

/// The time between two renewals of a lease.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// The time within which a running API server renews a lease.
pub const RENEWAL_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The maximum number of API servers that are read for one prefix.
const SERVERS_MAX: i64 = 20;
/// An API server renews its identity Lease every ten seconds. The Lease outlives the server by an hour.
const IDENTITY_AGE_MAX_SECONDS: u64 = 15;
/// The time that the only API server of a standby may be gone, beyond that age.
pub const GRACE_SECONDS: u64 = 15;

/// The key below `masterleases/` that an API server renews every ten seconds. The server deletes it when it stops. That
/// of a killed server expires within 15 seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointLease {
    /// The server's advertised IP address.
    pub address: String,
    pub renewed: Revision,
}

/// Reads the leases of the API servers that run. `prefixes` are their etcd prefixes.
pub async fn endpoint_leases(etcd: &Etcd, prefixes: &[&str]) -> Result<Vec<EndpointLease>, Error> {
    let mut leases = Vec::new();
    for prefix in prefixes {
        let directory = format!("{prefix}{ENDPOINT_LEASES}");
        let range = KeyRange::prefix(directory.as_bytes());
        let found = etcd.read(ReadRange { range, limit: SERVERS_MAX, keys_only: false, revision: 0 }).await?.kvs;
        // Other tools copy these keys without their etcd leases, so they never expire.
        for kv in found.into_iter().filter(|kv| kv.lease != 0) {
            leases.push(EndpointLease { address: printable(&kv.key[directory.len()..]), renewed: kv.mod_revision });
        }
    }
    Ok(leases)
}

/// Whether an API server uses this etcd. One that has stopped may count for another 15 seconds, and for `grace_seconds`,
/// which allow for its restart.
pub async fn is_running(
    etcd: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
    grace_seconds: u64,
) -> Result<bool, Error> {
    is_running_below(etcd, &Vec::from_iter(scope.kubernetes_prefixes()), encryption, grace_seconds).await
}

/// [`is_running`] for the API servers with these etcd prefixes.
pub async fn is_running_below(
    etcd: &Etcd,
    prefixes: &[&str],
    encryption: &Encryption,
    grace_seconds: u64,
) -> Result<bool, Error> {
    if !endpoint_leases(etcd, prefixes).await?.is_empty() {
        return Ok(true);
    }
    has_renewed_identity(etcd, prefixes, encryption, IDENTITY_AGE_MAX_SECONDS + grace_seconds).await
}

/// Whether an API server renews a lease after the revision `since`. That of a killed server remains for a while.
pub async fn await_renewal(etcd: &Etcd, scope: &Scope, since: Revision) -> Result<bool, Error> {
    let deadline = Instant::now() + RENEWAL_TIMEOUT;
    while Instant::now() < deadline {
        if leases(etcd, scope).await?.iter().any(|lease| lease.mod_revision > since) {
            return Ok(true);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(false)
}

/// The keys of all leases that API servers renew, without their values.
pub async fn leases(etcd: &Etcd, scope: &Scope) -> Result<Vec<KeyValue>, Error> {
    let mut leases = Vec::new();
    for range in [ENDPOINT_LEASES, IDENTITY_LEASES].map(|directory| scope.ranges_below(directory)).concat() {
        leases.extend(etcd.read(ReadRange { range, limit: SERVERS_MAX, keys_only: true, revision: 0 }).await?.kvs);
    }
    Ok(leases)
}

/// With `--endpoint-reconciler-type=none`, a server has only its identity Lease.
async fn has_renewed_identity(
    etcd: &Etcd,
    prefixes: &[&str],
    encryption: &Encryption,
    age_max_seconds: u64,
) -> Result<bool, Error> {
    for prefix in prefixes {
        let range = KeyRange::prefix(format!("{prefix}{IDENTITY_LEASES}").as_bytes());
        let found = etcd.read(ReadRange { range, limit: SERVERS_MAX, keys_only: false, revision: 0 }).await?.kvs;
        encryption.unwrap_keys(&found).await;
        let plain = found.iter().filter_map(|stored| encryption.keyring.decrypt(&stored.key, &stored.value).ok());
        let mut renewals = plain.filter_map(|plain| Lease::decode(&plain)?.renewed);
        if renewals.any(|renewed| renewed.abs_diff(now_ms().seconds()) <= age_max_seconds) {
            return Ok(true);
        }
    }
    Ok(false)
}
