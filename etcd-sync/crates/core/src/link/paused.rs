//! Resources that are not written while the clusters have different versions or encryption keys. Other resources are
//! still replicated. When the cause is gone, a resync copies the skipped changes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::codec::unversioned_entry;
use super::format::Completeness;
use crate::object::Header;
use crate::object::definition::{Version, version_name};
use crate::scope::Scope;
use crate::scope::content::crd_name;
use crate::scope::directory::keys_omit_group;

/// Resources that Kubernetes removed without a successor. Old clusters still have the keys, but never read them.
const REMOVED: [&str; 2] = ["podpresets", "podsecuritypolicies"];

/// The paused resources, by their kubectl names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paused(pub BTreeMap<String, Pause>);

unversioned_entry!(Paused);

/// Why a resource is paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "why", rename_all = "kebab-case")]
pub enum Pause {
    /// A built-in resource is stored in a version that the standby's API server does not serve. One such value would
    /// make the whole resource unreadable there.
    Unserved {
        /// The `apiVersion` on the primary.
        stored: String,
    },
    /// The standby cannot decrypt a value. No change of the resource is applied, not even a deletion.
    Unreadable {
        /// The key of that value.
        key: String,
        /// The decryption error, for display.
        problem: String,
    },
    /// The standby's CRD is newer than the primary's, and is not overwritten.
    NewerDefinition {
        #[serde(flatten)]
        kept: KeptCrd,
    },
    /// The primary's CRD lacks a version in which local objects of the standby are stored.
    DroppedVersion {
        #[serde(flatten)]
        kept: KeptCrd,
        /// The key of one such object.
        object: String,
    },
}

/// A CRD of the standby that is not overwritten.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeptCrd {
    /// The CRD's versions. Objects in these are still replicated.
    pub versions: Vec<String>,
    /// An object in another version was skipped.
    pub lacks_objects: bool,
}

impl From<Vec<String>> for KeptCrd {
    fn from(versions: Vec<String>) -> KeptCrd {
        KeptCrd { versions, lacks_objects: false }
    }
}

/// The newest version in which an API server serves each built-in resource. The API server can also read objects that
/// are stored in older versions, even if it no longer serves those versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Served(BTreeMap<String, Version>);

/// The version skew between the clusters, and the pauses that it causes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skew {
    /// The versions that the standby's API server serves, or `None` if it is unavailable.
    pub served: Option<Served>,
    /// The pauses stored in the standby.
    pub recorded: Paused,
    /// The pauses in effect. A stored pause may be absent here only if the session begins with a copy.
    pub paused: Paused,
}

impl Skew {
    /// Whether a pause has ended, which requires a resync.
    pub fn has_ended_pause(&self) -> bool {
        self.recorded
            .0
            .iter()
            .any(|(resource, was)| self.paused.0.get(resource).is_none_or(|now| now.admits_more_versions_than(was)))
    }
}

impl Served {
    /// Records that a resource, named by its plural, is served in this `apiVersion`.
    pub fn add(&mut self, resource: &str, api_version: &str) {
        let newest = self.0.entry(resource.to_owned()).or_default();
        *newest = Version::of(api_version).max(*newest);
    }

    /// Whether the API server can read objects of a resource that are stored as `api_version`.
    pub fn reads(&self, resource: &str, api_version: &str) -> bool {
        let is_built_in = keys_omit_group(api_version.split_once('/').map_or("", |(group, _)| group));
        let is_served = self.0.get(resource).is_some_and(|newest| *newest >= Version::of(api_version));
        is_served || !is_built_in || REMOVED.contains(&resource)
    }
}

impl Paused {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The completeness of a standby with these pauses.
    pub fn completeness(&self) -> Completeness {
        if self.is_empty() { Completeness::Complete } else { Completeness::PausedKinds }
    }

    /// The names of the paused resources, sorted.
    pub fn resources(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// Whether the key is a CRD that must not be overwritten on the standby.
    pub fn keeps_definition(&self, scope: &Scope, key: &[u8]) -> bool {
        crd_name(scope, key).is_some_and(|name| self.0.contains_key(name))
    }

    /// Whether an object of the primary is skipped.
    pub fn covers(&self, scope: &Scope, key: &[u8], header: &Header) -> bool {
        if self.is_empty() {
            return false;
        }
        let object = scope.object_key(key);
        match object.and_then(|object| self.0.get(&object.resource_name())) {
            Some(Pause::Unreadable { .. }) => true,
            Some(Pause::Unserved { stored }) => Version::of(&header.api_version) >= Version::of(stored),
            Some(Pause::NewerDefinition { kept } | Pause::DroppedVersion { kept, .. }) => {
                !kept.versions.iter().any(|version| version == version_name(&header.api_version))
            }
            None => self.keeps_definition(scope, key),
        }
    }

    /// Whether any resource is withheld because the standby cannot decrypt it.
    pub fn has_unreadable_resource(&self) -> bool {
        self.0.values().any(|pause| matches!(pause, Pause::Unreadable { .. }))
    }

    /// Whether the resource of this key is withheld.
    pub fn withholds_key(&self, scope: &Scope, key: &[u8]) -> bool {
        let object = || scope.object_key(key);
        !self.is_empty()
            && object()
                .is_some_and(|object| matches!(self.0.get(&object.resource_name()), Some(Pause::Unreadable { .. })))
    }

    /// Whether objects are skipped, and not only CRDs.
    pub fn lacks_objects(&self) -> bool {
        self.0.values().any(|pause| pause.kept().is_none_or(|kept| kept.lacks_objects))
    }

    /// One message for each paused resource.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(resource, pause)| pause.line(resource))
    }
}

impl Pause {
    /// Whether this pause admits objects that `before` skipped.
    pub fn admits_more_versions_than(&self, before: &Pause) -> bool {
        let kept_pair = self.kept().zip(before.kept());
        kept_pair.is_some_and(|(now, before)| now.versions.iter().any(|version| !before.versions.contains(version)))
    }

    /// Extends this pause to all objects that the pause `before` skipped. They must stay skipped, because only a resync
    /// can copy the missed changes.
    pub fn merged_with(mut self, before: &Pause) -> Pause {
        if let Some((now, before)) = self.kept_mut().zip(before.kept()) {
            now.versions.retain(|version| before.versions.contains(version));
            now.lacks_objects |= before.lacks_objects;
        }
        self
    }

    fn kept(&self) -> Option<&KeptCrd> {
        let (Pause::NewerDefinition { kept } | Pause::DroppedVersion { kept, .. }) = self else { return None };
        Some(kept)
    }

    pub fn kept_mut(&mut self) -> Option<&mut KeptCrd> {
        let (Pause::NewerDefinition { kept } | Pause::DroppedVersion { kept, .. }) = self else { return None };
        Some(kept)
    }

    /// Describes the cause and the fix.
    pub fn line(&self, resource: &str) -> String {
        match self {
            Pause::Unreadable { key, problem } => {
                format!("changes of {resource} are not replicated, because the standby cannot read {key}: {problem}")
            }
            Pause::Unserved { stored } => format!(
                "{resource} are stored as {stored}, which the standby's API server does not serve. Upgrade it, enable \
                 that version, or set --rule 'exclude {resource}'"
            ),
            Pause::NewerDefinition { .. } => {
                format!(
                    "the standby's CRD {resource} is newer than the primary's and is not overwritten. Upgrade the \
                     primary too"
                )
            }
            Pause::DroppedVersion { object, .. } => format!(
                "the primary's CRD {resource} lacks a version in which the standby's own objects are stored, such as \
                 {object}. Migrate them to another version, or delete them"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    #[test]
    fn versions_older_than_the_served_version_count_as_readable() {
        let mut served = Served::default();
        served.add("ingresses", "networking.k8s.io/v1");
        assert!(served.reads("ingresses", "extensions/v1beta1"));
        assert!(!served.reads("ingresses", "networking.k8s.io/v2alpha1"));
        assert!(!served.reads("workloads", "scheduling.k8s.io/v1alpha1"));
        assert!(served.reads("podsecuritypolicies", "policy/v1beta1"));
        assert!(served.reads("routes", "route.openshift.io/v1"));
    }

    #[test]
    fn objects_in_versions_of_the_kept_crd_are_not_paused() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let pause = Pause::NewerDefinition { kept: vec!["v1".into(), "v2".into()].into() };
        let paused = Paused([("widgets.example.com".to_owned(), pause)].into());
        let covers = |key: &str, version: &str| {
            paused.covers(&scope, key.as_bytes(), &Header { api_version: version.into(), ..Header::default() })
        };
        assert!(covers("/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com", ""));
        assert!(covers("/registry/example.com/widgets/apps/one", "example.com/v1beta1"));
        assert!(!covers("/registry/example.com/widgets/apps/one", "example.com/v1"));
        assert!(!covers("/registry/example.com/gadgets/apps/one", "example.com/v1beta1"));
    }
}
