//! The custom resource Link.

use etcd_sync_fleet_core::link::Report;
pub use etcd_sync_fleet_core::link::{ConsistencyResult, LinkSpec, LinkStatus};
use kube::api::ObjectMeta;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::resource::api_type;

/// The name of the Link that an agent maintains. It is fixed, because the Link must exist even if the monitor never answers.
pub const LINK_NAME: &str = "etcd-sync";

/// A Link as a child wrote it. Parsing accepts any content, because one object that fails to parse would fail the list of all
/// clusters.
#[derive(Clone, Debug, Deserialize)]
pub struct UntrustedLink {
    /// Only the namespace, the name and the resource version.
    #[serde(deserialize_with = "identity")]
    pub metadata: ObjectMeta,
    #[serde(default)]
    spec: Value,
    #[serde(default)]
    status: Value,
}

impl UntrustedLink {
    /// Validates the spec and the status.
    pub fn report(&self) -> Report {
        Report::parse(&self.spec, &self.status)
    }
}

api_type!(UntrustedLink, "Link", "fleet.etcd-sync.io", "v1alpha1", "links", NamespaceResourceScope);

/// Skips the metadata that a child controls. Annotations can be large, and `managedFields` can exceed the parser's nesting limit.
fn identity<'de, D: Deserializer<'de>>(metadata: D) -> Result<ObjectMeta, D::Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Identity {
        namespace: Option<String>,
        name: Option<String>,
        resource_version: Option<String>,
    }
    let Identity { namespace, name, resource_version } = Identity::deserialize(metadata)?;
    Ok(ObjectMeta { namespace, name, resource_version, ..ObjectMeta::default() })
}
