//! Lists the copied resources at the standby's configured address, and the encrypted ones at each of its API servers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_kube::Cluster;
use common_kube::discovery::{Resource, discover};
use common_runtime::clock::now_ms;
use common_runtime::retry;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::read_back::{ReadBack, Unreadable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::directory::{directory, resource_name};
use etcd_sync_pair::api_server::kinds::{KindRead, read_kind};
use etcd_sync_pair::api_server::own_port;
use etcd_sync_pair::cluster::api_servers::endpoint_leases;
use etcd_sync_pair::cluster::sample::{ENCRYPTED, read_sample};
use etcd_sync_pair::copy::conversion;
use etcd_sync_pair::{SampleTarget, resource};
use tokio::time::sleep;
use tracing::debug;

/// Attempts at listing a resource. Lists can fail briefly after an API server has received thousands of objects.
const TRIES: usize = 3;
const TRIES_PAUSE: Duration = Duration::from_secs(5);

/// The reason why an API server cannot be asked.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotListed {
    #[error("no API server of the standby is known: set --standby-api-server")]
    NoApiServer,
    #[error("its lease names no IP address, or its port is not listed")]
    NoAddress,
    #[error("{0}")]
    Denied(String),
    #[error(transparent)]
    ApiServer(#[from] common_kube::Error),
    #[error(transparent)]
    Etcd(#[from] Error),
}

pub(super) struct Lister<'a> {
    pub standby: &'a Etcd,
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
}

impl Lister<'_> {
    /// Lists what has not passed in `previous`, a result for the same keys. Fails if the check cannot run.
    pub async fn list(&self, cluster: &Cluster, previous: Option<&ReadBack>) -> Result<ReadBack, NotListed> {
        let before = previous.filter(|previous| previous.not_asked.is_none() || !previous.unreadable.is_empty());
        let written = self.directories().await?;
        let mut found = ReadBack {
            objects: before.map_or(0, |before| before.objects),
            passed_servers: before.map(|before| before.passed_servers.clone()).unwrap_or_default(),
            ..ReadBack::default()
        };
        let mut encrypted = Vec::new();
        for kind in discover(cluster).await?.resources {
            let Some(&is_encrypted) = written.get(&directory(&kind.group, &kind.resource)) else { continue };
            // A failed list would not show whether the values are at fault.
            let blocked = conversion::blocked_namespace(self.standby, self.scope, self.keyring, &kind).await;
            if blocked?.is_some() {
                continue;
            }
            let resource = resource_name(&kind.group, &kind.resource);
            if before.is_none_or(|before| before.unreadable.iter().any(|other| other.resource == resource)) {
                let read = read_with_retries(cluster, &kind).await;
                match read.error {
                    None => found.objects += read.count,
                    Some(why) if read.is_access_error => return Err(NotListed::Denied(why)),
                    Some(why) => found.unreadable.push(Unreadable { resource, why, servers: Vec::new() }),
                }
            }
            encrypted.extend(is_encrypted.then_some(kind));
        }
        // Each API server has its own copy of the encryption configuration.
        for server in self.pending_servers(&found.passed_servers).await? {
            match list_at(cluster, &server, &encrypted).await {
                Ok(failures) if failures.is_empty() => {
                    found.passed_servers.insert(server);
                }
                Ok(failures) => failures.into_iter().for_each(|failure| add_failure(&mut found, failure)),
                Err(why) => {
                    debug!(server, %why, "cannot ask this API server of the standby");
                    // A known failure stays until the server passes.
                    let known = before.iter().flat_map(|before| &before.unreadable);
                    for failure in known.filter(|failure| failure.servers.contains(&server)) {
                        add_failure(&mut found, Unreadable { servers: vec![server.clone()], ..failure.clone() });
                    }
                    found.unasked_servers.insert(server);
                }
            }
        }
        found.at_ms = now_ms();
        Ok(found)
    }

    /// The addresses of the API servers that run and have not `passed`. A single server is the configured one.
    pub async fn pending_servers(&self, passed: &BTreeSet<String>) -> Result<BTreeSet<String>, Error> {
        let leases = endpoint_leases(self.standby, &Vec::from_iter(self.scope.kubernetes_prefixes())).await?;
        let servers: BTreeSet<String> = leases.into_iter().map(|lease| lease.address).collect();
        Ok(if servers.len() > 1 { &servers - passed } else { BTreeSet::new() })
    }

    /// The resource directories that have keys in scope on the standby, and whether they hold encrypted values.
    pub async fn directories(&self) -> Result<BTreeMap<String, bool>, Error> {
        let mut all = BTreeMap::new();
        for prefix in self.scope.kubernetes_prefixes() {
            for kv in read_sample(self.standby, prefix, self.scope, SampleTarget::InScope).await? {
                if let Some(directory) = resource(prefix, &kv.key).filter(|_| self.scope.in_scope(&kv.key)) {
                    *all.entry(printable(directory)).or_default() |= kv.value.starts_with(ENCRYPTED);
                }
            }
        }
        Ok(all)
    }
}

/// Returns the kinds that the API server at this IP address cannot read. Fails if it cannot be asked.
async fn list_at(cluster: &Cluster, address: &str, kinds: &[Resource]) -> Result<Vec<Unreadable>, NotListed> {
    let mut failures = Vec::new();
    if kinds.is_empty() {
        return Ok(failures);
    }
    let ip = address.parse().map_err(|_| NotListed::NoAddress)?;
    let port = own_port(cluster).await?.ok_or(NotListed::NoAddress)?;
    let server = cluster.at(SocketAddr::new(ip, port)).await?;
    for kind in kinds {
        let read = read_with_retries(&server, kind).await;
        match read.error {
            None => {}
            Some(why) if read.is_access_error => return Err(NotListed::Denied(why)),
            Some(why) => {
                let resource = resource_name(&kind.group, &kind.resource);
                failures.push(Unreadable { resource, why, servers: vec![address.to_owned()] });
            }
        }
    }
    Ok(failures)
}

/// Keeps one entry for each unreadable resource.
fn add_failure(found: &mut ReadBack, failure: Unreadable) {
    match found.unreadable.iter_mut().find(|known| known.resource == failure.resource) {
        Some(known) => known.servers.extend(failure.servers),
        None => found.unreadable.push(failure),
    }
}

async fn read_with_retries(cluster: &Cluster, kind: &Resource) -> KindRead {
    let mut tries = 1;
    loop {
        // Sleep as long as each page took, to limit the load on the API server.
        let read = read_kind(cluster, kind, 1).await;
        debug!(
            resource = resource_name(&kind.group, &kind.resource),
            objects = read.count,
            error = read.error,
            "listed all objects through the standby's API server"
        );
        if read.error.is_none() || read.is_access_error || tries == TRIES {
            return read;
        }
        tries += 1;
        sleep(retry::jitter(TRIES_PAUSE)).await;
    }
}
