//! Finds the API servers of a cluster in its etcd.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::object::lease::Lease;
use etcd_sync_core::scope::Scope;

/// The maximum number of API servers that are read for one prefix.
const SERVERS_MAX: i64 = 20;
/// An API server renews its identity Lease every ten seconds. The Lease outlives the server by an hour.
const IDENTITY_AGE_MAX_SECONDS: u64 = 15;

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
        let directory = format!("{prefix}masterleases/");
        let range = KeyRange::prefix(directory.as_bytes());
        for kv in etcd.read(ReadRange { range, limit: SERVERS_MAX, keys_only: true, revision: 0 }).await?.kvs {
            leases.push(EndpointLease { address: printable(&kv.key[directory.len()..]), renewed: kv.mod_revision });
        }
    }
    Ok(leases)
}

/// Whether an API server uses this etcd. One that has stopped may count for another 15 seconds.
pub async fn is_running(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<bool, Error> {
    if !endpoint_leases(etcd, &Vec::from_iter(scope.kubernetes_prefixes())).await?.is_empty() {
        return Ok(true);
    }
    // With --endpoint-reconciler-type=none, a server has only its identity Lease.
    for range in scope.ranges_below("leases/kube-system/apiserver-") {
        let found = etcd.read(ReadRange { range, limit: SERVERS_MAX, keys_only: false, revision: 0 }).await?.kvs;
        encryption.unwrap_keys(&found).await;
        let plain = found.iter().filter_map(|stored| encryption.keyring.decrypt(&stored.key, &stored.value).ok());
        let mut renewals = plain.filter_map(|plain| Lease::decode(&plain)?.renewed);
        if renewals.any(|renewed| renewed.abs_diff(now_ms().seconds()) <= IDENTITY_AGE_MAX_SECONDS) {
            return Ok(true);
        }
    }
    Ok(false)
}
