//! Decodes the fields of a CRD that conflict detection needs. Unlike [`crate::fields`], it skips the large schemas.

use serde::Deserialize;
use serde_json::Value;

/// A CRD's versions and conversion settings. API servers still store CRDs as `v1beta1` JSON
/// (kubernetes/pkg/controlplane/apiserver/apiextensions.go). `v1` is also accepted.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Crd {
    pub spec: CrdSpec,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct CrdSpec {
    pub group: String,
    pub names: CrdNames,
    pub versions: Option<Vec<CrdVersion>>,
    #[serde(default)]
    conversion: Value,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct CrdNames {
    pub plural: String,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct CrdVersion {
    pub name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ServiceReference {
    pub namespace: String,
    pub name: String,
}

impl Crd {
    pub fn read(plain: &[u8]) -> Option<Crd> {
        serde_json::from_slice(plain).ok()
    }

    /// The Service of the conversion webhook, if there is one.
    pub fn conversion_service(&self) -> Option<ServiceReference> {
        let conversion = Some(&self.spec.conversion).filter(|conversion| conversion["strategy"] == "Webhook")?;
        let services = ["/webhookClientConfig/service", "/webhook/clientConfig/service"];
        services.iter().find_map(|path| ServiceReference::deserialize(conversion.pointer(path)?).ok())
    }
}
