//! Presents stored rows in the API version that a request names.
//!
//! The catalog converts built-in kinds, and CRDs without a conversion webhook. For other resources, a PediaCluster's feed
//! reads each version. One version gives the *main* rows, and the others give *copies*, which only a [`View`] selects.

mod annotation;
mod autoscaler;
mod built_in;
mod event;
mod metric;

use serde_json::Value;

pub(crate) use self::annotation::escape_as_go;
pub use self::built_in::{convertible_versions, served_versions};
use crate::decode::to_value;
use crate::kind::{GroupResource, Kind, api_version};
use crate::row::{Row, StoredRow};

/// Key prefix reserved for copies of objects in additional API versions.
pub const COPY_MARK: char = '@';

/// The second group that serves events.
pub const EVENTS_GROUP: &str = "events.k8s.io";

/// One resource in a requested group and version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The resource as it is stored.
    pub resource: GroupResource,
    /// The requested group. It differs from the resource's group only for events.
    pub group: String,
    /// The requested version.
    pub version: String,
    /// The stored versions that can be converted in every cluster, including the requested one.
    pub source_versions: Vec<String>,
    /// The clusters in which any stored version differs from the requested one only in `apiVersion`.
    pub clusters_with_identical_versions: Vec<String>,
    /// The clusters whose copies in the requested version replace their main rows.
    pub clusters_with_copies: Vec<String>,
    /// The treatment of rows that cannot be converted.
    pub inconvertible: Inconvertible,
}

/// The treatment of rows that a [`View`] cannot convert.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Inconvertible {
    #[default]
    Include,
    Exclude,
    Only,
}

/// Returns the row key of an object's copy in an additional API version.
pub fn copy_key(version: &str, main_key: &str) -> String {
    format!("{COPY_MARK}{version}/{main_key}")
}

/// Whether a row key belongs to a copy in an additional API version.
pub fn is_copy(key: &str) -> bool {
    key.starts_with(COPY_MARK)
}

/// Whether a request may name a version for a resource with this discovery data.
pub fn is_served_version(kind: &Kind, version: &str) -> bool {
    kind.versions.iter().any(|own| own == version) || served_versions(&kind.resource).contains(&version)
}

/// A row's object for rendering as a Kubernetes `Table`.
pub fn table_object(row: &Row) -> Option<Value> {
    let mut object = to_value(&row.object)?;
    if autoscaler::is_resource(&row.resource) && row.version == "v1" && row.flag.is_none() {
        autoscaler::to_v2(&mut object);
    }
    Some(object)
}

impl View {
    /// The view of a resource, given the discovery data of all clusters.
    pub fn new(resource: &GroupResource, group: &str, version: &str, kinds: &[(String, Kind)]) -> View {
        let clusters = |test: fn(&Kind) -> &[String]| {
            let kinds = kinds.iter().filter(|(_, kind)| kind.resource == *resource);
            let kinds = kinds.filter(|(_, kind)| test(kind).iter().any(|own| own == version));
            kinds.map(|(cluster, _)| cluster.clone()).collect()
        };
        let sources = Some(convertible_versions(resource)).filter(|sources| sources.contains(&version));
        View {
            resource: resource.clone(),
            group: group.to_owned(),
            version: version.to_owned(),
            source_versions: sources.unwrap_or_else(|| vec![version]).into_iter().map(str::to_owned).collect(),
            clusters_with_identical_versions: clusters(
                |kind| if kind.same_in_all_versions { &kind.versions } else { &[] },
            ),
            clusters_with_copies: clusters(|kind| &kind.copies),
            inconvertible: Inconvertible::Include,
        }
    }

    /// The requested `apiVersion`.
    pub fn api_version(&self) -> String {
        api_version(&self.group, &self.version)
    }

    /// Whether every row of these clusters can be converted, whatever they store. The core group has only one version.
    pub fn is_complete(&self, clusters: &[String]) -> bool {
        let is_covered = |cluster| {
            self.clusters_with_identical_versions.contains(cluster) || self.clusters_with_copies.contains(cluster)
        };
        self.resource.group.is_empty() || clusters.iter().all(is_covered)
    }

    /// Whether this view returns the row. An object can be stored in several API versions, of which at most one is
    /// selected.
    pub fn selects(&self, stored: &StoredRow) -> bool {
        let is_source = if self.clusters_with_copies.contains(&stored.cluster) {
            stored.row.key.starts_with(&copy_key(&self.version, ""))
        } else {
            !is_copy(&stored.row.key)
        };
        is_source
            && match self.inconvertible {
                Inconvertible::Include => true,
                Inconvertible::Exclude => self.can_convert(stored),
                Inconvertible::Only => !self.can_convert(stored),
            }
    }

    /// Whether a row can be returned in this version. A flagged row has only metadata, which is the same in all versions.
    pub fn can_convert(&self, stored: &StoredRow) -> bool {
        stored.row.flag.is_some()
            || self.source_versions.contains(&stored.row.version)
            || self.clusters_with_identical_versions.contains(&stored.cluster)
    }

    /// Whether the conversion of a row changes more than its `apiVersion`.
    pub fn needs_field_conversion(&self, row: &Row) -> bool {
        self.rewrite(row).is_some()
    }

    /// Whether the conversion of some row can change a field. `path` has the leading names of the field's path.
    pub fn can_change(&self, path: &[&str]) -> bool {
        match path {
            ["apiVersion", ..] => true,
            _ if !autoscaler::is_resource(&self.resource) => {
                self.group != self.resource.group && path.first() != Some(&"metadata")
            }
            ["metadata", "annotations", name, ..] => name.starts_with(autoscaler::ANNOTATION_PREFIX),
            _ => path.first() != Some(&"metadata"),
        }
    }

    /// A row's object in this version; `None` if it cannot be converted.
    pub fn convert(&self, stored: &StoredRow) -> Option<Value> {
        let mut object =
            to_value(&stored.row.object).filter(|object| object.is_object() && self.can_convert(stored))?;
        if let Some(rewrite) = self.rewrite(&stored.row) {
            rewrite(&mut object);
        }
        object["apiVersion"] = self.api_version().into();
        Some(object)
    }

    fn rewrite(&self, row: &Row) -> Option<fn(&mut Value)> {
        match (row.version.as_str(), self.version.as_str()) {
            _ if row.flag.is_some() => None,
            _ if self.group != self.resource.group => Some(event::from_core),
            _ if !autoscaler::is_resource(&self.resource) => None,
            ("v1", "v2" | "v2beta2") => Some(autoscaler::to_v2),
            ("v2" | "v2beta2", "v1") => Some(autoscaler::to_v1),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::Flag;

    #[test]
    fn view_selects_one_stored_version_per_object_and_cluster() {
        let resource = GroupResource::new("example.com", "widgets");
        let kinds =
            [("copied", "v1 v2", false), ("hooked", "v1 v2", false), ("old", "v1", true), ("plain", "v1 v2", true)];
        let kinds = kinds.map(|(cluster, versions, same_in_all_versions)| {
            let versions = versions.split(' ').map(String::from).collect();
            let copies = Vec::from_iter((cluster == "copied").then(|| "v2".to_owned()));
            let kind = Kind { resource: resource.clone(), versions, copies, same_in_all_versions, ..Kind::default() };
            (cluster.to_owned(), kind)
        });
        let view = View { inconvertible: Inconvertible::Exclude, ..View::new(&resource, "example.com", "v2", &kinds) };
        for (cluster, key, version, expected) in [
            ("copied", "k", "v1", false),
            ("copied", "@v2/k", "v2", true),
            ("copied", "@v2beta1/k", "v2beta1", false),
            ("hooked", "k", "v1", false),
            ("hooked", "k", "v2", true),
            ("hooked", "k", "", true),
            ("hooked", "@v2/k", "v2", false),
            ("old", "k", "v1", false),
            ("plain", "k", "v1", true),
        ] {
            let flag = version.is_empty().then_some(Flag::CannotBeDecrypted);
            let row = Row { key: key.into(), version: version.into(), flag, ..Row::default() };
            let stored = StoredRow { cluster: cluster.into(), row, ..StoredRow::default() };
            assert_eq!(view.selects(&stored), expected, "{cluster} {key} {version}");
        }
    }
}
