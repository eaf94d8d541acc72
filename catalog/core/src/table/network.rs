//! The tables of Services and Ingresses.

use std::collections::BTreeSet;

use serde_json::Value;

use super::column::{AGE, Column, NAME, Object};
use super::text::{NONE, count, items, join, labels, or, text};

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
    const SHOWN: usize = 3;
    let rules = items(&ingress.spec["rules"]);
    let mut unread = rules.iter();
    let shown = join(unread.by_ref().map(|rule| text(&rule["host"])).filter(|host| !host.is_empty()).take(SHOWN));
    match unread.len() {
        0 => or(&shown, "*").into(),
        _ => format!("{shown} + {} more...", rules.len() - SHOWN).into(),
    }
}
