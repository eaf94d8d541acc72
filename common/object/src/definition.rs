//! Orders API versions and CustomResourceDefinitions by age.

use serde_json::Value;

use crate::document;

/// The parts of a CRD that indicate how recent it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Version names, such as `v1beta1` and `v1`.
    pub versions: Vec<String>,
    /// Number of fields in the newest version's schema.
    fields: usize,
    uid: Value,
    generation: i64,
}

impl Definition {
    /// Parses a stored CRD. Returns `None` for any other value.
    pub fn read(plain: &[u8]) -> Option<Definition> {
        let crd = document::parse(plain).filter(|crd| crd["kind"] == "CustomResourceDefinition")?;
        let name = |version: &Value| version["name"].as_str().unwrap_or_default().to_owned();
        let versions = crd["spec"]["versions"].as_array()?;
        let newest = versions.iter().max_by_key(|version| Version::of(&name(version)))?;
        // CRDs are stored as v1beta1, which keeps a schema shared by all versions in `spec.validation`.
        let schema = newest.get("schema").unwrap_or(&crd["spec"]["validation"]);
        Some(Definition {
            versions: versions.iter().map(name).collect(),
            fields: fields(&schema["openAPIV3Schema"]),
            uid: crd["metadata"]["uid"].clone(),
            generation: crd["metadata"]["generation"].as_i64().unwrap_or(0),
        })
    }

    /// Whether this CRD has a newer version than `other`, or more fields in the same version.
    pub fn is_newer_than(&self, other: &Definition) -> bool {
        let age = |of: &Definition| (of.versions.iter().map(|name| Version::of(name)).max(), of.fields);
        age(self) > age(other)
    }

    /// Whether `other` is a later generation of the same object.
    pub fn precedes(&self, other: &Definition) -> bool {
        self.uid == other.uid && self.generation < other.generation
    }
}

/// An API version in release order: `v1alpha1`, `v1beta1`, `v1`, `v2alpha1`. Names of another form sort first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32, u8, u32);

impl Version {
    /// Parses a version name, with or without its group.
    pub fn of(api_version: &str) -> Version {
        let read = |name: &str| {
            let name = name.strip_prefix('v')?;
            let (stage, (major, minor)) = match (name.split_once("alpha"), name.split_once("beta")) {
                (Some(numbers), _) => (0, numbers),
                (_, Some(numbers)) => (1, numbers),
                _ => (2, (name, "0")),
            };
            Some(Version(major.parse().ok()?, stage, minor.parse().ok()?))
        };
        read(version_name(api_version)).unwrap_or_default()
    }
}

/// An `apiVersion` without its group.
pub fn version_name(api_version: &str) -> &str {
    api_version.rsplit_once('/').map_or(api_version, |(_, name)| name)
}

fn fields(schema: &Value) -> usize {
    let property_counts = schema["properties"].as_object().into_iter().flatten().map(|(_, field)| 1 + fields(field));
    let inner = ["items", "additionalProperties"].into_iter().filter_map(|name| schema.get(name)).map(fields);
    property_counts.chain(inner).sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn definition(versions: &[&str], properties: &Value) -> Definition {
        let versions: Vec<Value> = versions.iter().map(|name| json!({"name": name})).collect();
        let schema = json!({"properties": {"list": {"items": {"properties": properties}}}});
        let spec = json!({"versions": versions, "validation": {"openAPIV3Schema": schema}});
        Definition::read(json!({"kind": "CustomResourceDefinition", "spec": spec}).to_string().as_bytes()).unwrap()
    }

    #[test]
    fn api_versions_sort_by_major_then_alpha_beta_stable() {
        let order = ["latest", "v1alpha2", "v1alpha10", "apps/v1beta1", "v1", "v2beta2", "v2"].map(Version::of);
        assert!(order.is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn crds_are_ordered_by_newest_version_then_field_count() {
        let few = json!({"a": {}});
        let many = json!({"a": {}, "b": {}});
        assert!(definition(&["v1"], &many).is_newer_than(&definition(&["v1"], &few)));
        assert!(definition(&["v1", "v2"], &few).is_newer_than(&definition(&["v1"], &many)));
        assert!(!definition(&["v1beta1", "v1"], &few).is_newer_than(&definition(&["v1"], &few)));
    }
}
