//! Finds the API servers of a cluster in its etcd.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;

/// The maximum number of API servers that are read for one prefix.
const SERVERS_MAX: i64 = 20;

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
