//! Reports the primary's Service networks that the standby lacks.

use std::net::IpAddr;

use common_etcd::{Error, Etcd};
use common_text::count;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::waiting::SERVICES;
use etcd_sync_model::compare::conflicts::{cluster_ips, service_networks};
use etcd_sync_model::findings::{Checked, Report, Unreadable, WarningId};
use etcd_sync_model::read_error::ReadError;
use ipnet::IpNet;

use super::CopyObservation;
use super::context::CopyContext;
use crate::cluster::read::Scan;
use crate::preflight::options::Clients;

/// The ServiceCIDR that an API server makes from its `--service-cluster-ip-range`.
const DEFAULT_CIDR: &str = "kubernetes";
const PAGE: i64 = 500;

#[derive(Debug, Default)]
pub struct Input {
    /// The first addresses of the default networks. Empty if both clusters have ServiceCIDRs, which say more.
    pub first_addresses: [Vec<String>; 2],
    pub missing: Vec<ServiceCidr>,
}

#[derive(Debug)]
pub struct ServiceCidr {
    name: String,
    networks: Vec<IpNet>,
    /// The number of synchronized Services that need it. They are not counted for the default ServiceCIDR.
    services: u64,
}

pub async fn read(context: &CopyContext<'_>) -> Result<Input, Unreadable> {
    let undecodable = || ReadError::Failed("a ServiceCIDR cannot be decoded".to_owned());
    let found = context.read(compare(context.clients)).await?;
    found.ok_or_else(|| Unreadable::with_fix(undecodable(), "check --encryption-config"))
}

/// Different default networks are no warning, because they are usual, and kube-proxy routes to each Service by its own
/// address. An added ServiceCIDR is an object that the operator may expect to be copied.
pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let Input { first_addresses: [primary, standby], missing } = report.require(&seen.networks)?;
    if !primary.is_empty() && !standby.is_empty() && primary != standby {
        let [primary, standby] = [primary, standby].map(|addresses| addresses.join(" and "));
        report.pass(format!(
            "the Service networks differ: the primary's starts at {primary}, the standby's at {standby}. Copied \
             Services keep their addresses, so a network plugin that routes by --service-cluster-ip-range must know \
             both networks"
        ));
    }
    for ServiceCidr { name, networks, services } in missing {
        let networks = Vec::from_iter(networks.iter().map(IpNet::to_string)).join(", ");
        let lack = format!("the standby lacks {networks} of the primary's ServiceCIDR {name}");
        if *services == 0 {
            report.pass(format!(
                "{lack}. Copied Services keep their addresses, so a network plugin that routes by network must know it"
            ));
        } else {
            report.warn(
                WarningId::MissingServiceCidr.about(&[name, &networks]),
                format!("{lack}, so its API server reports {} as out of range", count(*services, "copied Service")),
                "ServiceCIDRs are not copied. Create the same one on the standby, and add it to a network plugin that \
                 routes by network",
            );
        }
    }
    Ok(())
}

/// Returns `None` if a ServiceCIDR cannot be decoded.
async fn compare(clients: Clients<'_>) -> Result<Option<Input>, Error> {
    let (primary, standby, first_on_primary, first_on_standby) = tokio::try_join!(
        service_cidrs(clients, clients.primary),
        service_cidrs(clients, clients.standby),
        first_addresses(clients, clients.primary),
        first_addresses(clients, clients.standby)
    )?;
    let (Some(mut missing), Some(standby)) = (primary, standby) else { return Ok(None) };
    let are_comparable = !missing.is_empty() && !standby.is_empty();
    let available = Vec::from_iter(standby.into_iter().flat_map(|cidr| cidr.networks));
    let is_available = |network: &IpNet| available.iter().any(|other| other.contains(network));
    for cidr in &mut missing {
        cidr.networks.retain(|network| !is_available(network));
    }
    missing.retain(|cidr| !cidr.networks.is_empty() && (are_comparable || cidr.name != DEFAULT_CIDR));
    if missing.iter().any(|cidr| cidr.name != DEFAULT_CIDR) {
        let ranges = clients.scope.ranges_below(SERVICES);
        let mut services = Scan::objects(clients.primary, clients.encryption, ranges, PAGE);
        while let Some(page) = services.next().await? {
            for service in page.kvs.iter().filter(|kv| clients.scope.in_scope(&kv.key)) {
                let addresses = addresses_of(clients, service);
                let addresses = addresses.iter().filter_map(|address| address.parse::<IpAddr>().ok().map(IpNet::from));
                count_service(&mut missing, &Vec::from_iter(addresses.filter(|address| !is_available(address))));
            }
        }
    }
    let first_addresses = if are_comparable { Default::default() } else { [first_on_primary, first_on_standby] };
    Ok(Some(Input { first_addresses, missing }))
}

/// Counts a Service for each added ServiceCIDR that contains one of these addresses.
fn count_service(cidrs: &mut [ServiceCidr], addresses: &[IpNet]) {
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
        let networks = service_networks(&plaintext)?.iter().map(|text| text.parse().ok()).collect::<Option<_>>()?;
        Some(ServiceCidr { name: printable(scope.object_key(&kv.key)?.name.as_bytes()), networks, services: 0 })
    };
    let found: Vec<_> = Scan::objects(etcd, encryption, scope.ranges_below("servicecidrs/"), PAGE).map(decode).await?;
    Ok(found.into_iter().collect())
}

/// Reads the cluster IPs of the `kubernetes` Service, which are the first addresses of the default networks.
async fn first_addresses(clients: Clients<'_>, etcd: &Etcd) -> Result<Vec<String>, Error> {
    for prefix in clients.scope.kubernetes_prefixes() {
        if let (Some(service), _) = etcd.get(format!("{prefix}{SERVICES}default/kubernetes").as_bytes()).await? {
            return Ok(addresses_of(clients, &service));
        }
    }
    Ok(Vec::new())
}

fn addresses_of(clients: Clients<'_>, service: &KeyValue) -> Vec<String> {
    let plaintext = clients.encryption.keyring.decrypt(&service.key, &service.value);
    plaintext.map(|plaintext| cluster_ips(&plaintext)).unwrap_or_default()
}
