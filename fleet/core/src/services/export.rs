//! The EndpointSlices that a child keeps in its dedicated namespace.

use std::collections::BTreeMap;

use super::model::{Declaration, Endpoints, NotReady, Object, Readiness};
use super::{ENDPOINTS_MAX, NAME_LABEL, NAMESPACE_LABEL};

/// A ServiceExport, and the EndpointSlices of its Service.
pub type Export = (Object<Declaration>, Vec<Object<Endpoints>>);

/// The wanted state.
#[derive(Debug, Default)]
pub struct Plan<'a> {
    /// The EndpointSlices in the dedicated namespace.
    pub slices: Vec<Object<Endpoints>>,
    /// The condition of each ServiceExport.
    pub conditions: Vec<(&'a Object<Declaration>, Readiness)>,
}

/// Plans the copies in `namespace`. A Service that would exceed the limit keeps its `stored` copies, and affects no other.
pub fn plan<'a>(
    exports: &'a [Export],
    stored: &[Object<Endpoints>],
    namespace: &str,
    labels: &BTreeMap<String, String>,
) -> Plan<'a> {
    let copies = |export: &'a Object<Declaration>| {
        stored.iter().filter(move |copy| copy.metadata.exported_service() == export.metadata.key())
    };
    let mut total: usize = exports.iter().flat_map(|(export, _)| copies(export)).map(Object::weight).sum();
    let mut plan = Plan::default();
    for (export, slices) in exports {
        let before: usize = copies(export).map(Object::weight).sum();
        let after = total - before + slices.iter().map(Object::weight).sum::<usize>();
        if after > ENDPOINTS_MAX.max(total) {
            plan.slices.extend(copies(export).cloned());
            let message = format!(
                "this Service's endpoints are not updated, because a cluster can export at most {ENDPOINTS_MAX} endpoints; \
                 export fewer Services"
            );
            plan.conditions.push((export, Err(NotReady::new("TooManyEndpoints", message))));
            continue;
        }
        total = after;
        let (service_namespace, name) = export.metadata.key();
        let mut all_labels = vec![(NAMESPACE_LABEL, service_namespace), (NAME_LABEL, name)];
        all_labels.extend(labels.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        plan.slices.extend(slices.iter().map(|slice| slice.copy(namespace, name, &all_labels)));
        let readiness = if slices.is_empty() {
            Err(NotReady::new(
                "NoService",
                format!("no Service {name} with EndpointSlices exists in this namespace; create it"),
            ))
        } else {
            Ok(format!("exported endpoints: {}", slices.iter().map(Object::count).sum::<usize>()))
        };
        plan.conditions.push((export, readiness));
    }
    plan
}
