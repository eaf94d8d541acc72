//! Detects collisions of cluster IPs and node ports between synchronized and local Services.

use std::net::IpAddr;

use bytes::Bytes;

use super::Kind;
use super::bounded::BoundedMap;
use super::report::ConflictCollector;
use crate::fields::{Fields, Path};

const CLUSTER_IP: Path = Path("/spec/clusterIP", &[2, 3]);
const CLUSTER_IPS: Path = Path("/spec/clusterIPs", &[2, 18]);
const PORTS: Path = Path("/spec/ports", &[2, 1]);
const NODE_PORT: Path = Path("/nodePort", &[5]);
const HEALTH_CHECK_NODE_PORT: Path = Path("/spec/healthCheckNodePort", &[2, 12]);
const CIDRS: Path = Path("/spec/cidrs", &[2, 1]);

/// An address or port that must be unique among Services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Allocation {
    Address(IpAddr),
    NodePort(i64),
}

/// Returns the cluster IPs of a stored Service, or an empty list if decoding fails.
pub fn cluster_ips(plain: &[u8]) -> Vec<String> {
    let Some(service) = Fields::of_well_formed(plain) else { return Vec::new() };
    let listed = service.texts(CLUSTER_IPS);
    let mut addresses = if listed.is_empty() { vec![service.text(CLUSTER_IP)] } else { listed };
    addresses.retain(|address| !address.is_empty());
    addresses
}

/// Returns the networks of a stored ServiceCIDR, or `None` if decoding fails.
pub fn service_networks(plain: &[u8]) -> Option<Vec<String>> {
    Some(Fields::of_well_formed(plain)?.texts(CIDRS))
}

#[derive(Debug)]
pub(super) struct Services {
    written: BoundedMap<Allocation, Bytes>,
    local: BoundedMap<Allocation, Bytes>,
    local_keys: BoundedMap<Bytes, ()>,
}

impl Services {
    pub fn new(max: usize) -> Self {
        Services { written: BoundedMap::new(max), local: BoundedMap::new(max), local_keys: BoundedMap::new(max) }
    }

    /// Records a synchronized Service. Returns `false` if decoding fails.
    pub fn add_synchronized(&mut self, key: &Bytes, plain: &[u8]) -> bool {
        let Some(uses) = allocations(plain) else { return false };
        for used in uses {
            self.written.entry(used, || key.clone());
        }
        true
    }

    /// Records a local Service. Returns `false` if decoding fails.
    pub fn add_local(&mut self, key: &Bytes, plain: &[u8]) -> bool {
        self.local_keys.entry(key.clone(), || ());
        let Some(uses) = allocations(plain) else { return false };
        for used in uses {
            self.local.entry(used, || key.clone());
        }
        true
    }

    pub fn has_local(&self, key: &[u8]) -> bool {
        self.local_keys.get(key).is_some()
    }

    pub fn finish(&self, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        let mut collisions: Vec<_> =
            self.written.iter().filter_map(|(used, key)| Some((key, self.local.get(used)?, used))).collect();
        collisions.sort_by_key(|(key, local, _)| (*key, *local));
        for (key, local, used) in collisions {
            let (kind, detail) = match used {
                Allocation::Address(address) => (Kind::ClusterIp, address.to_string()),
                Allocation::NodePort(port) => (Kind::NodePort, port.to_string()),
            };
            found.add(kind, key, &[local], detail);
        }
        if !(self.written.is_complete() && self.local.is_complete() && self.local_keys.is_complete()) {
            gaps.push(format!(
                "Only the first {} addresses and node ports of Services were compared.",
                self.written.max()
            ));
        }
    }
}

/// Returns the addresses and node ports of a stored Service, or `None` if decoding fails.
pub fn allocations(plain: &[u8]) -> Option<Vec<Allocation>> {
    let service = Fields::of_well_formed(plain)?;
    let addresses = service.texts(CLUSTER_IPS).into_iter().chain([service.text(CLUSTER_IP)]);
    // Skips `None` (headless) and the empty string.
    let addresses = addresses.filter_map(|text| text.parse().ok()).map(Allocation::Address);
    let ports = service.all(PORTS).into_iter().filter_map(|port| port.number(NODE_PORT));
    let ports = ports.chain(service.number(HEALTH_CHECK_NODE_PORT)).map(u64::cast_signed);
    Some(addresses.chain(ports.filter(|port| *port > 0).map(Allocation::NodePort)).collect())
}
