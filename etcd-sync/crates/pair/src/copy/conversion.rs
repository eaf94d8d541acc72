//! Finds custom resources that the standby's API server may be unable to list until the promotion.

use common_etcd::{Error, Etcd};
use common_kube::discovery::Resource;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_model::fields::{Fields, Path};

/// The namespace of the conversion webhook's Service, in a CRD of `v1beta1` and of `v1`. CRDs are stored as JSON.
const NAMESPACE: [Path; 2] = [
    Path("/spec/conversion/webhookClientConfig/service/namespace", &[]),
    Path("/spec/conversion/webhook/clientConfig/service/namespace", &[]),
];

/// The namespace of a resource's conversion webhook, if the pod block covers it. Unlike an admission webhook, this one
/// cannot wait, because it is a part of the CRD. `scope` has the link's rules for pods.
pub async fn blocked_namespace(
    standby: &Etcd,
    scope: &Scope,
    keyring: &Keyring,
    kind: &Resource,
) -> Result<Option<String>, Error> {
    if !scope.pod_rules().has_block() || !kind.group.contains('.') {
        return Ok(None);
    }
    for prefix in scope.kubernetes_prefixes() {
        let (stored, _) = standby.get(format!("{prefix}{CRDS}{}.{}", kind.resource, kind.group).as_bytes()).await?;
        let Some(definition) = stored.and_then(|stored| Fields::of(keyring, &stored)) else { continue };
        let mut namespaces = NAMESPACE.into_iter().map(|path| definition.text(path));
        if let Some(namespace) = namespaces.find(|name| !name.is_empty() && scope.blocks_pods(prefix, name)) {
            return Ok(Some(namespace));
        }
    }
    Ok(None)
}
