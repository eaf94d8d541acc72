//! Finds admission webhooks that refuse the standby's own writes, because no pod serves them.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_model::findings::{Check, Finding, WarningId};
use etcd_sync_model::recovery::fields::{Fields, Path};

const NAME: Path = Path("/metadata/name", &[1, 1]);
const LABELS: Path = Path("/metadata/labels", &[1, 11]);
const WEBHOOKS: Path = Path("/webhooks", &[2]);
const FAILURE_POLICY: Path = Path("/failurePolicy", &[4]);
const SERVICE_NAMESPACE: Path = Path("/clientConfig/service/namespace", &[2, 1, 1]);
const SERVICE_NAME: Path = Path("/clientConfig/service/name", &[2, 1, 2]);
const ENDPOINTS: Path = Path("/endpoints", &[2]);
const READY: Path = Path("/conditions/ready", &[2, 1]);

/// A Service that a webhook configuration calls, and without which the API server refuses the write.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Webhook {
    pub configuration: String,
    pub namespace: String,
    pub service: String,
}

impl Webhook {
    /// The webhooks of a configuration that fail closed and call a Service.
    pub fn fail_closed(keyring: &Keyring, stored: &KeyValue) -> Vec<Webhook> {
        let Some(object) = Fields::of(keyring, stored) else { return Vec::new() };
        let closed = object.all(WEBHOOKS).into_iter().filter(|webhook| webhook.text(FAILURE_POLICY) != "Ignore");
        let webhooks = closed.map(|webhook| Webhook {
            configuration: object.text(NAME),
            namespace: webhook.text(SERVICE_NAMESPACE),
            service: webhook.text(SERVICE_NAME),
        });
        webhooks.filter(|webhook| !webhook.service.is_empty()).collect()
    }

    /// Whether an EndpointSlice in the webhook's namespace has a ready endpoint for it.
    pub fn is_served_by(&self, keyring: &Keyring, slice: &KeyValue) -> bool {
        Fields::of(keyring, slice).is_some_and(|slice| {
            // An endpoint without the condition counts as ready.
            slice.entry(LABELS, "kubernetes.io/service-name").as_ref() == Some(&self.service)
                && slice.all(ENDPOINTS).iter().any(|endpoint| endpoint.number(READY) != Some(0))
        })
    }

    /// The warning for a webhook without a ready endpoint. `holds` are the names of all holds.
    pub fn finding(&self, holds: &[String]) -> Finding {
        let Webhook { configuration, namespace, service } = self;
        let evidence = format!(
            "the webhook {configuration} fails closed, and its Service {namespace}/{service} has no ready endpoint on the \
             standby, whose API server therefore refuses the writes that it matches"
        );
        let nearby = holds.iter().filter(|hold| hold.split_once('/').is_some_and(|(of, _)| of == namespace));
        let flags: Vec<String> = nearby.map(|hold| format!("--run-controller {hold}")).collect();
        let fix = if flags.is_empty() {
            "check its pods on the standby. If they serve only while they lead, name their Lease with --run-controller"
                .to_owned()
        } else {
            format!("if its pods serve only while they lead, let their controller run: {}", flags.join(" or "))
        };
        Finding::warn(Check::Outside, WarningId::WebhookNotReady.about(&[configuration]), evidence, fix)
    }
}
