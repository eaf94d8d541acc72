//! Kubernetes resources and their discovery data.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use common_object::definition::Version;
use serde::{Deserialize, Serialize};

/// A resource in any version. Both event groups are the one resource `events` of the core group.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupResource {
    /// The API group; empty for the core group.
    pub group: String,
    /// The plural name.
    pub resource: String,
}

impl GroupResource {
    /// The resource with this plural name in this group.
    pub fn new(group: &str, resource: &str) -> GroupResource {
        GroupResource { group: group.to_owned(), resource: resource.to_owned() }
    }
}

/// Writes `deployments.apps` or `pods`.
impl fmt::Display for GroupResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.group.is_empty() { f.write_str(&self.resource) } else { write!(f, "{}.{}", self.resource, self.group) }
    }
}

/// The discovery data of one resource in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Kind {
    pub resource: GroupResource,
    /// The kind, such as `Deployment`.
    pub kind: String,
    /// The singular name.
    pub singular: String,
    /// Whether its objects are in namespaces.
    pub namespaced: bool,
    /// The versions that discovery lists, the preferred one first.
    pub versions: Vec<String>,
    /// Whether the versions differ only in `apiVersion`, as for a CRD with the conversion strategy `None`.
    pub same_in_all_versions: bool,
    /// Short names, such as `deploy`.
    pub short_names: Vec<String>,
    /// Categories, such as `all`.
    pub categories: Vec<String>,
    /// The versions in which a PediaCluster's feed has stored a copy of every object, besides the main rows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<String>,
    /// The printer columns of a PediaCluster's custom resource. For the primary and standby, they are read from the
    /// stored CRDs instead.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: PrinterColumns,
}

/// The printer columns of a CRD by version.
pub type PrinterColumns = BTreeMap<String, Vec<PrinterColumn>>;

/// An entry of a CRD's `additionalPrinterColumns`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PrinterColumn {
    /// The heading.
    pub name: String,
    /// The OpenAPI type, or `date`.
    pub r#type: String,
    /// The OpenAPI format.
    pub format: String,
    pub description: String,
    /// Above 0, kubectl prints the column only with `-o wide`.
    pub priority: i32,
    /// The path of the cell's value; empty if it is unknown.
    pub json_path: String,
}

/// Sorts versions as discovery does: stable ones, then beta, then alpha, and within each of them the newest first.
pub fn sort_versions(versions: &mut [impl AsRef<str>]) {
    versions.sort_by_cached_key(|name| {
        let version = Version::of(name.as_ref());
        let name = name.as_ref();
        let stage = (version != Version::default()).then(|| (!name.contains("alpha"), !name.contains("beta")));
        (Reverse((stage, version)), name.to_owned())
    });
}

/// Joins a group and a version to an `apiVersion`.
pub fn api_version(group: &str, version: &str) -> String {
    if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") }
}
