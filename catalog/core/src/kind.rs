//! Kubernetes resources and their discovery data.

use std::fmt;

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
        match self.group.is_empty() {
            true => f.write_str(&self.resource),
            false => write!(f, "{}.{}", self.resource, self.group),
        }
    }
}

/// The discovery data of one resource in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Kind {
    /// The resource.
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
}

/// Joins a group and a version to an `apiVersion`.
pub fn api_version(group: &str, version: &str) -> String {
    if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") }
}
