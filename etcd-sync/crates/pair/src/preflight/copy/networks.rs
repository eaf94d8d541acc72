//! Reports the primary's Service networks that the standby lacks.

use std::fmt;
use std::net::IpAddr;

use common_etcd::{Error, Etcd};
use common_text::count;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_model::compare::conflicts::{cluster_ips, service_networks};
use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::cluster::read::Scan;
use crate::preflight::options::Clients;

/// The ServiceCIDR that an API server makes from its `--service-cluster-ip-range`.
const DEFAULT_CIDR: &str = "kubernetes";
const PAGE: i64 = 500;

#[derive(Debug, Default)]
pub enum Input {
    #[default]
    Unknown,
    Undecodable,
    Read {
        /// The first addresses of the default networks. Empty if both clusters have ServiceCIDRs, which say more.
        first_addresses: [Vec<String>; 2],
        missing: Vec<ServiceCidr>,
    },
}

#[derive(Debug)]
pub struct ServiceCidr {
    name: String,
    networks: Vec<Network>,
    /// The number of synchronized Services that need it. They are not counted for the default ServiceCIDR.
    services: u64,
}

#[derive(Clone, Copy, Debug)]
struct Network {
    address: IpAddr,
    prefix_length: u32,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    context.read(Check::Networks, Box::pin(read(context.clients))).await
}

/// Different default networks are no warning, because they are usual, and kube-proxy routes to each Service by its own
/// address. An added ServiceCIDR is an object that the operator may expect to be copied.
pub fn decide(input: &Input) -> Vec<Finding> {
    match input {
        Input::Unknown => Vec::new(),
        Input::Undecodable => vec![Finding::pass(Check::Networks, "not checked: a ServiceCIDR cannot be decoded")],
        Input::Read { first_addresses, missing } => {
            different_defaults(first_addresses).into_iter().chain(missing.iter().map(missing_cidr)).collect()
        }
    }
}

fn different_defaults([primary, standby]: &[Vec<String>; 2]) -> Option<Finding> {
    if primary.is_empty() || standby.is_empty() || primary == standby {
        return None;
    }
    let [primary, standby] = [primary, standby].map(|addresses| addresses.join(" and "));
    let evidence = format!(
        "the Service networks differ: the primary's starts at {primary}, the standby's at {standby}. Copied Services \
         keep their addresses, so a network plugin that routes by --service-cluster-ip-range must know both networks"
    );
    Some(Finding::pass(Check::Networks, evidence))
}

fn missing_cidr(ServiceCidr { name, networks, services }: &ServiceCidr) -> Finding {
    let networks = Vec::from_iter(networks.iter().map(Network::to_string)).join(", ");
    let lack = format!("the standby lacks {networks} of the primary's ServiceCIDR {name}");
    if *services == 0 {
        let consequence =
            "Copied Services keep their addresses, so a network plugin that routes by network must know it";
        return Finding::pass(Check::Networks, format!("{lack}. {consequence}"));
    }
    Finding::warn(
        Check::Networks,
        WarningId::MissingServiceCidr.about(&[name, &networks]),
        format!("{lack}, so its API server reports {} as out of range", count(*services, "copied Service")),
        "ServiceCIDRs are not copied. Create the same one on the standby, and add it to a network plugin that routes by \
         network",
    )
}

async fn read(clients: Clients<'_>) -> Result<Input, Error> {
    let (primary, standby, first_on_primary, first_on_standby) = tokio::try_join!(
        service_cidrs(clients, clients.primary),
        service_cidrs(clients, clients.standby),
        first_addresses(clients, clients.primary),
        first_addresses(clients, clients.standby)
    )?;
    let (Some(mut missing), Some(standby)) = (primary, standby) else { return Ok(Input::Undecodable) };
    let are_comparable = !missing.is_empty() && !standby.is_empty();
    let available = Vec::from_iter(standby.into_iter().flat_map(|cidr| cidr.networks));
    let is_available = |network: &Network| available.iter().any(|other| other.contains(network));
    for cidr in &mut missing {
        cidr.networks.retain(|network| !is_available(network));
    }
    missing.retain(|cidr| !cidr.networks.is_empty() && (are_comparable || cidr.name != DEFAULT_CIDR));
    if missing.iter().any(|cidr| cidr.name != DEFAULT_CIDR) {
        let ranges = clients.scope.ranges_below("services/specs/");
        let mut services = Scan::objects(clients.primary, clients.encryption, ranges, PAGE);
        while let Some(page) = services.next().await? {
            for service in page.kvs.iter().filter(|kv| clients.scope.in_scope(&kv.key)) {
                let addresses = addresses_of(clients, service);
                let addresses = addresses.iter().filter_map(|address| Network::parse(address));
                count_service(&mut missing, &Vec::from_iter(addresses.filter(|address| !is_available(address))));
            }
        }
    }
    let first_addresses = if are_comparable { Default::default() } else { [first_on_primary, first_on_standby] };
    Ok(Input::Read { first_addresses, missing })
}

/// Counts a Service for each added ServiceCIDR that contains one of these addresses.
fn count_service(cidrs: &mut [ServiceCidr], addresses: &[Network]) {
    for cidr in cidrs.iter_mut().filter(|cidr| cidr.name != DEFAULT_CIDR) {
        let is_needed = addresses.iter().any(|address| cidr.networks.iter().any(|network| network.contains(address)));
        cidr.services += u64::from(is_needed);
    }
}

/// Reads the ServiceCIDRs of a cluster, which has none before Kubernetes 1.33. Returns `None` if one cannot be decoded.
async fn service_cidrs(clients: Clients<'_>, etcd: &Etcd) -> Result<Option<Vec<ServiceCidr>>, Error> {
    let Clients { scope, encryption, .. } = clients;
    let decode = |kv: KeyValue| {
        let plaintext = encryption.keyring.decrypt(&kv.key, &kv.value).ok()?;
        let networks = service_networks(&plaintext)?.iter().map(|text| Network::parse(text)).collect::<Option<_>>()?;
        Some(ServiceCidr { name: printable(scope.object_key(&kv.key)?.name.as_bytes()), networks, services: 0 })
    };
    let found: Vec<_> = Scan::objects(etcd, encryption, scope.ranges_below("servicecidrs/"), PAGE).map(decode).await?;
    Ok(found.into_iter().collect())
}

/// Reads the cluster IPs of the `kubernetes` Service, which are the first addresses of the default networks.
async fn first_addresses(clients: Clients<'_>, etcd: &Etcd) -> Result<Vec<String>, Error> {
    for prefix in clients.scope.kubernetes_prefixes() {
        if let (Some(service), _) = etcd.get(format!("{prefix}services/specs/default/kubernetes").as_bytes()).await? {
            return Ok(addresses_of(clients, &service));
        }
    }
    Ok(Vec::new())
}

fn addresses_of(clients: Clients<'_>, service: &KeyValue) -> Vec<String> {
    let plaintext = clients.encryption.keyring.decrypt(&service.key, &service.value);
    plaintext.map(|plaintext| cluster_ips(&plaintext)).unwrap_or_default()
}

impl Network {
    /// Parses a CIDR, or an address as the network that has no other.
    fn parse(text: &str) -> Option<Network> {
        let (address, length) = text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
        let address: IpAddr = address.parse().ok()?;
        let bits = if address.is_ipv4() { u32::BITS } else { u128::BITS };
        let prefix_length = length.map_or(Ok(bits), str::parse).ok().filter(|length| *length <= bits)?;
        Some(Network { address, prefix_length })
    }

    fn contains(&self, other: &Network) -> bool {
        let common_bits = match (self.address, other.address) {
            (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        self.prefix_length <= common_bits.min(other.prefix_length)
    }
}

impl fmt::Display for Network {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.address, self.prefix_length)
    }
}

#[cfg(test)]
mod tests {
    use super::Network;

    #[test]
    fn network_contains_only_its_own_addresses_and_subnets() {
        for (outer, inner, expected) in [
            ("10.96.0.0/12", "10.96.0.0/12", true),
            ("10.96.0.0/12", "10.111.0.0/16", true),
            ("10.96.0.0/16", "10.96.0.0/12", false),
            ("10.96.0.0/12", "10.111.255.255", true),
            ("10.96.0.0/12", "10.112.0.0", false),
            ("fd00::/64", "fd00::ffff:1", true),
            ("fd00::/64", "fd00:0:0:1::1", false),
            ("::/0", "10.96.0.1", false),
        ] {
            let found = Network::parse(outer).unwrap().contains(&Network::parse(inner).unwrap());
            assert_eq!(found, expected, "{outer}, {inner}");
        }
        assert!(["None", "", "10.0.0.0/33", "10.0.0.0/"].iter().all(|text| Network::parse(text).is_none()));
    }
}
