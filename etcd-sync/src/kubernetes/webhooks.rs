//! Reads admission webhooks, and whether a pod serves them.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::content::header;
use etcd_sync_model::fields::{FAILURE_POLICY, Fields, Path, SERVICE_NAME, SERVICE_NAMESPACE, WEBHOOKS};
use etcd_sync_model::findings::{Check, Finding, WarningId};

const NAME: Path = Path("/metadata/name", &[1, 1]);
const LABELS: Path = Path("/metadata/labels", &[1, 11]);
const RULES: Path = Path("/rules", &[3]);
const OPERATIONS: Path = Path("/operations", &[1]);
const API_GROUPS: Path = Path("/apiGroups", &[2, 1]);
const RESOURCES: Path = Path("/resources", &[2, 3]);
const ENDPOINTS: Path = Path("/endpoints", &[2]);
const TARGET_UID: Path = Path("/targetRef/uid", &[4, 4]);
const READY: Path = Path("/conditions/ready", &[2, 1]);

/// A Service that a webhook configuration calls.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Webhook {
    pub configuration: String,
    pub namespace: String,
    pub service: String,
    /// Without the Service, the API server refuses the write.
    pub fails_closed: bool,
    /// It is called for new pods.
    pub admits_pods: bool,
    matches_built_in_group: bool,
    is_mutating: bool,
}

impl Webhook {
    /// The webhooks of a configuration that call a Service.
    pub fn all(keyring: &Keyring, stored: &KeyValue) -> Vec<Webhook> {
        let Some(object) = Fields::of(keyring, stored) else { return Vec::new() };
        let is_mutating = header(keyring, stored).is_some_and(|header| header.kind == "MutatingWebhookConfiguration");
        let has = |rule: &Fields, list: Path, matches: fn(&str) -> bool| {
            rule.texts(list).iter().any(|name| name == "*" || matches(name))
        };
        let admits_pods = |rule: &Fields| {
            has(rule, OPERATIONS, |operation| operation == "CREATE")
                && has(rule, API_GROUPS, str::is_empty)
                && has(rule, RESOURCES, |resource| matches!(resource, "pods" | "pods/*" | "*/*"))
        };
        let is_built_in =
            |rule: &Fields| has(rule, API_GROUPS, |group| !group.contains('.') || group.ends_with(".k8s.io"));
        let webhooks = object.all(WEBHOOKS).into_iter().map(|webhook| Webhook {
            configuration: object.text(NAME),
            namespace: webhook.text(SERVICE_NAMESPACE),
            service: webhook.text(SERVICE_NAME),
            fails_closed: webhook.text(FAILURE_POLICY) != "Ignore",
            admits_pods: webhook.all(RULES).iter().any(admits_pods),
            matches_built_in_group: webhook.all(RULES).iter().any(is_built_in),
            is_mutating,
        });
        webhooks.filter(|webhook| !webhook.service.is_empty()).collect()
    }

    /// Whether it can keep programs from starting while it has no backend. They need pods, endpoints, Leases and Secrets.
    pub fn may_refuse_backends(&self) -> bool {
        self.fails_closed && self.matches_built_in_group
    }

    pub fn changes_pods(&self) -> bool {
        self.is_mutating && self.admits_pods
    }

    /// Whether an EndpointSlice in the webhook's namespace has a ready endpoint for it. A slice outlives its pods while
    /// no controller runs, so `has_pod` is asked for their UIDs.
    pub fn is_served_by(&self, keyring: &Keyring, slice: &KeyValue, has_pod: impl Fn(&str) -> bool) -> bool {
        let serves = |endpoint: &Fields| {
            let pod = endpoint.text(TARGET_UID);
            // An endpoint without the condition counts as ready.
            endpoint.number(READY) != Some(0) && (pod.is_empty() || has_pod(&pod))
        };
        Fields::of(keyring, slice).is_some_and(|slice| {
            slice.entry(LABELS, "kubernetes.io/service-name").as_ref() == Some(&self.service)
                && slice.all(ENDPOINTS).iter().any(serves)
        })
    }

    /// The warning for a webhook without a ready endpoint. `holds` are the names of all holds.
    pub fn finding(&self, holds: &[String]) -> Finding {
        let Webhook { configuration, namespace, service, .. } = self;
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
