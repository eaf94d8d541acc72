//! The tables of Services, their endpoints and addresses, Ingresses and NetworkPolicies.

use std::collections::BTreeSet;

use serde_json::Value;

use super::column::{AGE, Column, NAME, Object};
use super::text::{
    NONE, UNSET, count, group_resource, items, join, join_truncated, labels, or, scalar, selector, text, with_more,
};

/// Maximum number of addresses, ports or hosts in a cell.
const CELL_ITEMS_MAX: usize = 3;

pub(super) const SERVICE: &[Column] = &[
    NAME,
    Column::new("Type", "The way in which the Service is exposed.", |o| text(&o.spec["type"]).into()),
    Column::new("Cluster-IP", "The address inside the cluster.", |o| {
        or(text(&o.spec["clusterIPs"][0]), or(text(&o.spec["clusterIP"]), NONE)).into()
    }),
    Column::new("External-IP", "The addresses outside the cluster.", external_addresses),
    Column::new("Port(s)", "The ports, with their node ports.", ports),
    AGE,
    Column::new("Selector", "The labels of the pods.", |o| labels(&o.spec["selector"]).into()).wide(),
];

pub(super) const INGRESS: &[Column] = &[
    NAME,
    Column::new("Class", "The IngressClass.", |o| o.spec["ingressClassName"].as_str().unwrap_or(NONE).into()),
    Column::new("Hosts", "The hosts of the rules.", hosts),
    Column::new("Address", "The load balancer's addresses.", |o| join(load_balancer(o)).into()),
    Column::new("Ports", "The ports for HTTP and TLS.", |o| {
        if items(&o.spec["tls"]).is_empty() { "80" } else { "80, 443" }.into()
    }),
    AGE,
];

pub(super) const INGRESS_CLASS: &[Column] = &[
    NAME.with_cell(|o| o.name_with_default(&["ingressclass.kubernetes.io/is-default-class"])),
    Column::new("Controller", "The controller of the class.", |o| text(&o.spec["controller"]).into()),
    Column::new("Parameters", "The object with the controller's settings.", |o| match &o.spec["parameters"] {
        Value::Null => NONE.into(),
        reference => {
            let group = reference["apiGroup"].as_str().map(|group| format!(".{group}")).unwrap_or_default();
            format!("{}{group}/{}", text(&reference["kind"]), text(&reference["name"])).into()
        }
    }),
    AGE,
];

pub(super) const ENDPOINTS: &[Column] = &[NAME, Column::new("Endpoints", "The ready addresses.", endpoints), AGE];

pub(super) const ENDPOINT_SLICE: &[Column] = &[
    NAME,
    Column::new("AddressType", "IPv4, IPv6 or FQDN.", |o| text(&o.root["addressType"]).into()),
    Column::new("Ports", "The ports.", |o| {
        let port = |port: &Value| scalar(&port["port"], port["name"].as_str().unwrap_or("*"));
        or(&join_truncated(items(&o.root["ports"]).iter().map(port), CELL_ITEMS_MAX, ","), UNSET).into()
    }),
    Column::new("Endpoints", "The addresses.", |o| {
        let addresses = items(&o.root["endpoints"]).iter().flat_map(|endpoint| items(&endpoint["addresses"]));
        or(&join_truncated(addresses.map(|address| text(address).to_owned()), CELL_ITEMS_MAX, ","), UNSET).into()
    }),
    AGE,
];

pub(super) const POLICY: &[Column] = &[
    NAME,
    Column::new("Pod-Selector", "The labels of the pods.", |o| or(&selector(&o.spec["podSelector"]), NONE).into()),
    AGE,
];

pub(super) const SERVICE_CIDR: &[Column] = &[
    NAME,
    Column::new("CIDRs", "The address ranges.", |o| join(items(&o.spec["cidrs"]).iter().map(text)).into()),
    AGE,
];

pub(super) const IP_ADDRESS: &[Column] = &[
    NAME,
    Column::new("ParentRef", "The object that has the address.", |o| match &o.spec["parentRef"] {
        Value::Null => NONE.into(),
        parent => {
            let namespace = text(&parent["namespace"]);
            let resource = group_resource(parent).to_lowercase();
            let slash = if namespace.is_empty() { "" } else { "/" };
            format!("{resource}{slash}{namespace}/{}", text(&parent["name"])).into()
        }
    }),
];

/// Formats the address and port combinations. Only those displayed are built, because their number can be huge.
fn endpoints(object: &Object<'_>) -> Value {
    let subsets = items(&object.root["subsets"]);
    let mut shown = Vec::new();
    let mut total = 0_usize;
    for subset in subsets {
        let addresses = items(&subset["addresses"]);
        let ports = items(&subset["ports"]);
        total = total.saturating_add(addresses.len().saturating_mul(ports.len().max(1)));
        let ports = ports.iter().map(Some).chain(ports.is_empty().then_some(None));
        let pairs = ports.flat_map(|port| addresses.iter().map(move |address| (text(&address["ip"]), port)));
        let room = CELL_ITEMS_MAX - shown.len();
        shown.extend(pairs.take(room).map(|(ip, port)| match port.map(|port| count(&port["port"])) {
            Some(port) if ip.contains(':') => format!("[{ip}]:{port}"),
            Some(port) => format!("{ip}:{port}"),
            None => ip.to_owned(),
        }));
    }
    if subsets.is_empty() { NONE.into() } else { with_more(shown.join(","), total - shown.len()).into() }
}

fn external_addresses(service: &Object<'_>) -> Value {
    let external = items(&service.spec["externalIPs"]).iter().map(text);
    match text(&service.spec["type"]) {
        "ClusterIP" | "NodePort" => or(&join(external), NONE).into(),
        "LoadBalancer" => or(&join(load_balancer(service).into_iter().chain(external)), "<pending>").into(),
        "ExternalName" => text(&service.spec["externalName"]).into(),
        _ => "<unknown>".into(),
    }
}

fn load_balancer<'a>(object: &Object<'a>) -> BTreeSet<&'a str> {
    let points = items(&object.status["loadBalancer"]["ingress"]).iter();
    points.map(|point| or(text(&point["ip"]), text(&point["hostname"]))).filter(|address| !address.is_empty()).collect()
}

fn ports(service: &Object<'_>) -> Value {
    let port = |port: &Value| match (count(&port["port"]), count(&port["nodePort"]), text(&port["protocol"])) {
        (number, node_port @ 1.., protocol) => format!("{number}:{node_port}/{protocol}"),
        (number, _, protocol) => format!("{number}/{protocol}"),
    };
    or(&join(items(&service.spec["ports"]).iter().map(port)), NONE).into()
}

fn hosts(ingress: &Object<'_>) -> Value {
    let rules = items(&ingress.spec["rules"]);
    let mut unread = rules.iter();
    let shown =
        join(unread.by_ref().map(|rule| text(&rule["host"])).filter(|host| !host.is_empty()).take(CELL_ITEMS_MAX));
    match unread.len() {
        0 => or(&shown, "*").into(),
        _ => with_more(shown, rules.len() - CELL_ITEMS_MAX).into(),
    }
}
