//! Synchronized webhooks whose Service is filtered.

use bytes::Bytes;

use super::Kind;
use super::bounded::BoundedMap;
use super::crd::{Crd, ServiceReference};
use super::report::ConflictCollector;
use super::service::Services;
use crate::fields::{FAILURE_POLICY, Fields, SERVICE_NAME, SERVICE_NAMESPACE, WEBHOOKS};
use etcd_sync_core::scope::{Decision, Scope};

#[derive(Debug)]
pub(super) struct Webhooks {
    calls: BoundedMap<(Bytes, Kind), Call>,
}

/// The first filtered Service that an object calls, and the number of its webhooks that call a filtered Service.
#[derive(Debug)]
struct Call {
    service: Bytes,
    name: String,
    count: usize,
}

impl Webhooks {
    pub fn new(max: usize) -> Self {
        Webhooks { calls: BoundedMap::new(max) }
    }

    /// Records a synchronized webhook configuration. Returns `false` if decoding fails.
    pub fn add_admission_webhooks(&mut self, scope: &Scope, key: &Bytes, prefix: &str, plain: &[u8]) -> bool {
        let Some(configuration) = Fields::of_well_formed(plain) else { return false };
        for webhook in configuration.all(WEBHOOKS) {
            // The API server's default is Fail.
            let kind = if webhook.text(FAILURE_POLICY) == "Ignore" { Kind::WebhookIgnore } else { Kind::WebhookFail };
            let service =
                ServiceReference { namespace: webhook.text(SERVICE_NAMESPACE), name: webhook.text(SERVICE_NAME) };
            self.add_call(scope, key, prefix, kind, Some(service).filter(|service| !service.name.is_empty()));
        }
        true
    }

    /// Records a synchronized CRD.
    pub fn add_conversion_webhook(&mut self, scope: &Scope, key: &Bytes, prefix: &str, crd: &Crd) {
        self.add_call(scope, key, prefix, Kind::ConversionWebhook, crd.conversion_service());
    }

    pub fn finish(&self, scope: &Scope, services: &Services, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        for ((key, kind), call) in self.calls.iter() {
            let has_local_service = services.has_local(&call.service);
            let standby_note =
                if has_local_service { "the standby has one of its own" } else { "the standby has none" };
            let reason_text = match scope.decide(&call.service) {
                Decision::Out(reason) => reason.to_string(),
                Decision::InScope => String::new(),
            };
            let more = if call.count > 1 { format!(", {} webhooks", call.count) } else { String::new() };
            let service = has_local_service.then_some(&call.service[..]);
            let detail = format!("Service {}: {reason_text}; {standby_note}{more}", call.name);
            found.add_with_severity(*kind, has_local_service, key, service.as_slice(), detail);
        }
        if !self.calls.is_complete() {
            gaps.push(format!("Only the first {} webhook configurations were checked.", self.calls.max()));
        }
    }

    fn add_call(&mut self, scope: &Scope, key: &Bytes, prefix: &str, kind: Kind, service: Option<ServiceReference>) {
        let Some(ServiceReference { namespace, name }) = service else { return };
        let service = Bytes::from(format!("{prefix}services/specs/{namespace}/{name}"));
        if scope.in_scope(&service) {
            return;
        }
        let call = Call { service, name: format!("{namespace}/{name}"), count: 0 };
        if let Some(call) = self.calls.entry((key.clone(), kind), || call) {
            call.count += 1;
        }
    }
}
