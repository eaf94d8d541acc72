//! The derived Services and EndpointSlices of the parent's ServiceImports.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::model::{Declaration, Endpoints, Metadata, NotReady, Object, Port, Readiness, Service};
use super::{ENDPOINTS_MAX, IMPORT_LABEL, NAME_LABEL, NAMESPACE_LABEL, SERVICE_LABEL, hash};
use crate::names::is_dns_label;

/// The label with the dedicated namespace that a derived EndpointSlice comes from.
const SOURCE_LABEL: &str = "multicluster.kubernetes.io/source-cluster";

/// The longest namespace that fits into the name of a derived Service.
const NAMESPACE_MAX: usize = 44;

/// The EndpointSlices that the children export, by dedicated namespace.
#[derive(Debug)]
pub struct Sources(BTreeMap<String, Source>);

/// The derived objects of all ServiceImports.
#[derive(Debug, Default)]
pub struct Derived {
    pub services: Vec<Object<Service>>,
    pub slices: Vec<Object<Endpoints>>,
}

#[derive(Debug, Default)]
struct Source {
    weight: usize,
    slices: Vec<Object<Endpoints>>,
}

/// The reason why no Service can be derived from a ServiceImport.
#[derive(Debug, thiserror::Error)]
enum InvalidImport {
    #[error("name the exported Service in the labels {NAMESPACE_LABEL} and {NAME_LABEL}")]
    NoServiceName,
    #[error("the exported Service's namespace has more than {NAMESPACE_MAX} characters; use a shorter one")]
    NamespaceTooLong,
    #[error("the spec is missing or malformed; correct spec.type and spec.ports")]
    MalformedSpec,
    #[error("headless imports are not supported; set spec.type to ClusterSetIP")]
    Headless,
}

impl Sources {
    /// An empty collection for these dedicated namespaces.
    pub fn new(namespaces: impl IntoIterator<Item = String>) -> Sources {
        Sources(namespaces.into_iter().map(|namespace| (namespace, Source::default())).collect())
    }

    /// Whether a child can write EndpointSlices in this namespace.
    pub fn is_dedicated(&self, namespace: &str) -> bool {
        self.0.contains_key(namespace)
    }

    /// Keeps a slice if it belongs to a child that is within the limit.
    pub fn add(&mut self, mut slice: Object<Endpoints>) {
        let Some(source) = self.0.get_mut(&slice.metadata.namespace) else { return };
        source.weight += slice.weight();
        slice.metadata.labels.retain(|key, _| key == NAME_LABEL || key == NAMESPACE_LABEL);
        source.slices.extend((source.weight <= ENDPOINTS_MAX).then_some(slice));
    }
}

/// Returns the wanted objects, and the condition of each import. The objects of an invalid import stay as they are. If
/// several imports name the same Service, the oldest wins. IP families are checked only after the derived Service is
/// stored, because the API server chooses them.
pub fn plan<'a>(
    imports: &'a [Object<Declaration>],
    sources: &Sources,
    stored: &Derived,
) -> (Derived, Vec<(&'a Object<Declaration>, Readiness)>) {
    let mut imports = Vec::from_iter(imports);
    imports.sort_by_key(|import| (&import.metadata.creation_timestamp, &import.metadata.name));
    let mut wanted = Derived::default();
    let mut conditions = Vec::new();
    let mut claimed_names = BTreeSet::new();
    let mut claim = |service: &Object<Service>| {
        claimed_names.insert((service.metadata.namespace.clone(), service.metadata.name.clone()))
    };
    for import in imports {
        let readiness = match derive_service(import) {
            _ if sources.is_dedicated(&import.metadata.namespace) => {
                Err(NotReady::new("Invalid", "a dedicated namespace cannot import Services; use another namespace"))
            }
            Ok(mut service) if claim(&service) => {
                let old = stored.services.iter().find(|old| old.metadata.key() == service.metadata.key());
                service.body.spec.ip_families = old.map(|old| old.body.spec.ip_families.clone()).unwrap_or_default();
                let readiness = derive_slices(import, &service, sources, stored, &mut wanted.slices);
                wanted.services.push(service);
                readiness
            }
            Ok(_) => Err(NotReady::new(
                "Conflict",
                "an older ServiceImport in this namespace has the same labels; delete one",
            )),
            Err(error) => {
                let derived_services =
                    stored.services.iter().filter(|old| old.metadata.label(IMPORT_LABEL) == import.metadata.uid);
                for service in derived_services.filter(|service| claim(service)) {
                    wanted.services.push(service.clone());
                    wanted.slices.extend(slices_of(stored, service).cloned());
                }
                Err(NotReady::new("Invalid", error.to_string()))
            }
        };
        conditions.push((import, readiness));
    }
    (wanted, conditions)
}

/// Builds the Service for a ServiceImport. The API server's defaults are filled in, so that it compares equal to the
/// stored Service.
fn derive_service(import: &Object<Declaration>) -> Result<Object<Service>, InvalidImport> {
    let (namespace, name) = import.metadata.exported_service();
    let mut spec = import.body.spec.clone();
    if !is_dns_label(namespace) || !is_dns_label(name) {
        return Err(InvalidImport::NoServiceName);
    } else if namespace.len() > NAMESPACE_MAX {
        return Err(InvalidImport::NamespaceTooLong);
    } else if spec.r#type.is_empty() {
        return Err(InvalidImport::MalformedSpec);
    } else if spec.r#type != "ClusterSetIP" {
        return Err(InvalidImport::Headless);
    }
    spec.r#type = "ClusterIP".to_owned();
    spec.ips.clear();
    for port in &mut spec.ports {
        port.protocol.get_or_insert_with(|| "TCP".to_owned());
    }
    let is_sticky = spec.session_affinity.get_or_insert_with(|| "None".to_owned()) == "ClientIP";
    let timeout =
        spec.session_affinity_config.as_ref().and_then(|config| config["clientIP"]["timeoutSeconds"].as_i64());
    spec.session_affinity_config =
        is_sticky.then(|| json!({"clientIP": {"timeoutSeconds": timeout.unwrap_or(10_800)}}));
    let name = format!("derived-{namespace}-{}", hash(name, 10));
    let labels = [(IMPORT_LABEL, import.metadata.uid.as_str())];
    Ok(Object { metadata: Metadata::new(&import.metadata.namespace, name, &labels), body: Service { spec } })
}

fn derive_slices(
    import: &Object<Declaration>,
    service: &Object<Service>,
    sources: &Sources,
    stored: &Derived,
    wanted: &mut Vec<Object<Endpoints>>,
) -> Readiness {
    let (namespace, name) = service.metadata.key();
    let first = wanted.len();
    let mut problem = None;
    let is_imported = |port: &Port| {
        service.body.spec.ports.iter().any(|own| (&own.name, &own.protocol) == (&port.name, &port.protocol))
    };
    let families = &service.body.spec.ip_families;
    let is_served = |slice: &&Object<Endpoints>| families.is_empty() || families.contains(&slice.body.address_type);
    for (child, source) in &sources.0 {
        let mut slices = source
            .slices
            .iter()
            .filter(|slice| slice.metadata.exported_service() == import.metadata.exported_service());
        if source.weight > ENDPOINTS_MAX {
            let before = wanted.len();
            wanted.extend(slices_of(stored, service).filter(|old| old.metadata.label(SOURCE_LABEL) == child).cloned());
            if wanted.len() > before || slices.next().is_some() {
                let message = format!(
                    "the endpoints from {child} are not updated, because it exports more than {ENDPOINTS_MAX}; export fewer Services"
                );
                problem = Some(NotReady::new("TooManyEndpoints", message));
            }
            continue;
        }
        let mut non_empty_slices = slices.clone().filter(|slice| slice.count() > 0).peekable();
        if non_empty_slices.peek().is_some() && !non_empty_slices.any(|slice| is_served(&slice)) {
            let message = format!(
                "the endpoints from {child} get no traffic, because the Service {name} has only {0}; give the exported \
                 Service {0} endpoints, or in a dual-stack parent, set ipFamilyPolicy: PreferDualStack on {name}",
                families.join(" and ")
            );
            problem.get_or_insert(NotReady::new("IPFamilyMismatch", message));
        }
        let labels = [(SERVICE_LABEL, name), (IMPORT_LABEL, &import.metadata.uid), (SOURCE_LABEL, child)];
        for slice in slices {
            // kube-proxy matches ports by name and protocol.
            if slice.count() > 0 && !slice.body.ports.iter().flatten().any(is_imported) {
                let message = format!(
                    "the endpoints from {child} get no traffic; give spec.ports the names and protocols of the exported Service's ports"
                );
                problem.get_or_insert(NotReady::new("PortMismatch", message));
            }
            wanted.push(slice.copy(namespace, name, &labels));
        }
    }
    match (problem, wanted[first..].iter().filter(is_served).map(Object::count_ready).sum::<usize>()) {
        (Some(problem), _) => Err(problem),
        (None, 0) => Err(NotReady::new(
            "NoEndpoints",
            format!("the Service {name} has no ready endpoints; check the ServiceExports and the pods in the children"),
        )),
        (None, count) if import.body.spec.ips.is_empty() => Ok(format!("endpoints of the Service {name}: {count}")),
        (None, count) => Ok(format!("spec.ips is ignored; endpoints of the Service {name}: {count}")),
    }
}

fn slices_of<'a>(stored: &'a Derived, service: &'a Object<Service>) -> impl Iterator<Item = &'a Object<Endpoints>> {
    let key = service.metadata.key();
    stored
        .slices
        .iter()
        .filter(move |slice| (slice.metadata.namespace.as_str(), slice.metadata.label(SERVICE_LABEL)) == key)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value};

    use super::*;

    /// The condition of an import whose Service has `families`, with a slice of one endpoint for each type and readiness.
    fn readiness(families: &[&str], slices: &[(&str, bool)]) -> Readiness {
        let labels = json!({NAMESPACE_LABEL: "shop", NAME_LABEL: "web"});
        let object = |namespace: &str, mut body: Value| {
            body["metadata"] = json!({"namespace": namespace, "name": "a", "labels": labels});
            body
        };
        let ports = json!([{"port": 80, "protocol": "TCP"}]);
        let imports = [from_value(object("shop", json!({"spec": {"type": "ClusterSetIP", "ports": ports}}))).unwrap()];
        let mut sources = Sources::new(["child".to_owned()]);
        for (family, ready) in slices {
            let endpoints = json!([{"addresses": ["x"], "conditions": {"ready": ready}}]);
            let slice = object("child", json!({"addressType": family, "endpoints": endpoints, "ports": ports}));
            sources.add(from_value(slice).unwrap());
        }
        let (mut stored, _) = plan(&imports, &sources, &Derived::default());
        stored.services[0].body.spec.ip_families = families.iter().map(|&family| family.to_owned()).collect();
        let (wanted, mut conditions) = plan(&imports, &sources, &stored);
        assert_eq!(wanted.services, stored.services);
        conditions.remove(0).1
    }

    #[test]
    fn import_is_ready_only_with_ready_endpoints_of_a_matching_ip_family() {
        assert_eq!(readiness(&["IPv4"], &[("IPv6", true)]).unwrap_err().reason, "IPFamilyMismatch");
        assert_eq!(readiness(&["IPv4", "IPv6"], &[("FQDN", true)]).unwrap_err().reason, "IPFamilyMismatch");
        assert_eq!(readiness(&["IPv4"], &[("IPv4", false), ("IPv6", true)]).unwrap_err().reason, "NoEndpoints");
        assert!(readiness(&["IPv6"], &[("IPv4", true), ("IPv6", true)]).unwrap().ends_with(": 1"));
        assert!(readiness(&["IPv4", "IPv6"], &[("IPv6", true)]).is_ok());
    }
}
