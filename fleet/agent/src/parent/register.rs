//! Creates the cluster's request, and reads its token from it.

use etcd_sync_fleet_api::ClusterRegistrationRequest;
use etcd_sync_fleet_api::request::RequestSpec;
use etcd_sync_fleet_core::registration::agent::{Step, next_step, request_names};
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};

use super::client::{Failure, call};
use crate::storage::Identity;

const NO_RESPONSE: &str = "waiting for the hub to respond; if this lasts, run `etcd-sync-hub check` in the parent";

/// The content of an approved request.
pub struct ApprovedRegistration {
    pub token: String,
    pub namespace: String,
}

/// Returns the current token if the cluster is approved. Otherwise it creates a missing request, and fails.
pub async fn obtain_registration(
    client: Client,
    identity: &Identity,
    spec: RequestSpec,
) -> Result<ApprovedRegistration, Failure> {
    let api = Api::<ClusterRegistrationRequest>::all(client);
    let id = &identity.cluster_id;
    let key = identity.keys.public().fingerprint();
    let mut found = Vec::new();
    for name in request_names(id, &key) {
        let Some(request) = call("read the request", api.get_opt(&name)).await.map_err(with_advice)? else { continue };
        found.push(request.summary());
        if next_step(id, &key, &found) == Step::Adopt(name) {
            let status = request.status.unwrap_or_default();
            let token = identity.keys.decrypt(id, &status.token.unwrap_or_default().0);
            let token = token.map_err(|error| Failure::Refused(format!("{error}; waiting for the hub to renew it")))?;
            return Ok(ApprovedRegistration { token, namespace: status.dedicated_namespace.unwrap_or_default() });
        }
    }
    Err(match next_step(id, &key, &found) {
        Step::Create(name) => {
            let annotations = Some([identity.keys.public().annotation()].into());
            let metadata = ObjectMeta { name: Some(name), annotations, ..ObjectMeta::default() };
            let request = ClusterRegistrationRequest { metadata, spec, ..ClusterRegistrationRequest::default() };
            call("create the request", api.create(&PostParams::default(), &request)).await.map_err(with_advice)?;
            Failure::Waiting(NO_RESPONSE.to_owned())
        }
        Step::Denied { name, reason } => Failure::Refused(format!(
            "the hub denied the registration: {reason}. To try again now, run `kubectl delete clsrr {name}` in the parent"
        )),
        Step::Wait(message) if !message.is_empty() => Failure::Waiting(format!("the hub reports: {message}")),
        Step::Wait(_) | Step::Adopt(_) => Failure::Waiting(NO_RESPONSE.to_owned()),
    })
}

fn with_advice(failure: Failure) -> Failure {
    let Failure::Refused(text) = failure else { return failure };
    Failure::Refused(format!("{text}; check the registration token, and run `etcd-sync-hub check` in the parent"))
}
