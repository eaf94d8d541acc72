//! Finds the paths of objects in a child.

use std::collections::HashMap;

use etcd_sync_fleet_api::apps::Feed;
use etcd_sync_fleet_core::distribution::deploy::manifest::references;
use etcd_sync_fleet_core::names::is_dns_label;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::child::Child;
use crate::error::{Error, Result};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');
/// The maximum number of versions of an API group to search for a kind.
const MAX_VERSIONS: usize = 16;

/// The plural of each API version and kind, and whether it is namespaced.
#[derive(Default)]
pub(crate) struct Resources(HashMap<(String, String), (String, bool)>);

impl Resources {
    /// Reads only the API versions of these objects, so that a broken aggregated API does not affect others.
    pub async fn discover(child: &Child, objects: &[Feed]) -> Result<Resources> {
        let mut versions: HashMap<String, Vec<&Feed>> = HashMap::new();
        for object in objects.iter().filter(|object| validate(object).is_ok()) {
            versions.entry(api_version_path(object)).or_default().push(object);
        }
        let mut resources = Resources::default();
        for (root, objects) in versions {
            let list = child.get(&format!("read {root}"), &root).await?.unwrap_or_default();
            for resource in list["resources"].as_array().into_iter().flatten() {
                let plural = resource["name"].as_str().filter(|name| is_dns_label(name));
                if let Some((plural, object)) = plural.zip(objects.iter().find(|it| resource["kind"] == it.kind)) {
                    resources.0.insert(key(object), (plural.to_owned(), resource["namespaced"] == true));
                }
            }
        }
        Ok(resources)
    }

    /// The path of an object, even if the child no longer serves its version. `None` means that no such object can exist.
    pub async fn path_in_any_version(&self, child: &Child, object: &Feed) -> Result<Option<String>> {
        if self.serves(object) || object.group().is_empty() || validate(object).is_err() {
            return Ok(self.path(object).ok());
        }
        let root = format!("/apis/{}", object.group());
        let group = child.get(&format!("read {root}"), &root).await?.unwrap_or_default();
        let mut candidates = Vec::new();
        for entry in group["versions"].as_array().into_iter().flatten().take(MAX_VERSIONS) {
            let api_version = format!("{}/{}", object.group(), entry["version"].as_str().unwrap_or_default());
            candidates.push(Feed { api_version, ..object.clone() });
        }
        let served = Resources::discover(child, &candidates).await?;
        Ok(candidates.iter().find_map(|candidate| served.path(candidate).ok()))
    }

    /// Whether the child serves the object's kind in its own version.
    pub fn serves(&self, object: &Feed) -> bool {
        self.0.contains_key(&key(object))
    }

    /// The path of an entry in the manifest of a release in this namespace.
    pub fn path_in_release(&self, object: &Feed, namespace: &str) -> Option<String> {
        references(object, namespace).iter().find_map(|object| self.path(object).ok())
    }

    /// The path of an object in its own version.
    pub fn path(&self, object: &Feed) -> Result<String> {
        validate(object)?;
        let apply_error = |problem: &str| Error::Failed(format!("cannot apply {object}: {problem}"));
        let (plural, is_namespaced) = self.0.get(&key(object)).ok_or_else(|| {
            apply_error(&format!("the child does not serve this kind in {}; install its CRD", object.api_version))
        })?;
        let root = api_version_path(object);
        let name = utf8_percent_encode(&object.name, ESCAPED);
        match (is_namespaced, object.namespace.as_str()) {
            (true, "") => Err(apply_error("set metadata.namespace")),
            (true, namespace) => Ok(format!("{root}/namespaces/{namespace}/{plural}/{name}")),
            (false, "") => Ok(format!("{root}/{plural}/{name}")),
            (false, _) => Err(apply_error("this kind is cluster-scoped; remove metadata.namespace")),
        }
    }
}

/// Refuses names that would change the meaning of a path.
pub(crate) fn validate(object: &Feed) -> Result<()> {
    let is_valid = is_dns_label(object.version())
        && object.api_version.split(['.', '/']).all(is_dns_label)
        && is_dns_label(&object.kind.to_ascii_lowercase())
        && (object.namespace.is_empty() || is_dns_label(&object.namespace))
        && !matches!(object.name.as_str(), "" | "." | "..")
        && !object.name.contains(['/', '%']);
    let invalid = || Error::Failed(format!("{object} needs a valid apiVersion, kind, namespace and name"));
    is_valid.then_some(()).ok_or_else(invalid)
}

/// The path of an object's API version.
pub(crate) fn api_version_path(object: &Feed) -> String {
    format!("/{}/{}", if object.group().is_empty() { "api" } else { "apis" }, object.api_version)
}

fn key(object: &Feed) -> (String, String) {
    (object.api_version.clone(), object.kind.clone())
}
