//! Tells the objects of the platform's cluster `global` from those of its workload clusters.
//!
//! On Alauda Container Platform, both clusters of a pair are named `global`. They manage their own hosts and those of
//! the workload clusters with Cluster API objects in one namespace. `--workload-clusters` puts the keys of all such
//! objects in scope, and [`PlatformObjects`] decides which values are copied. `objects.yaml` lists the objects that belong
//! to no single cluster.
//! Source: docs/en/global/ in github.com/alauda/immutable-infra-docs.

mod membership;
mod object;
mod table;
#[cfg(test)]
mod tests;

use self::table::{TABLE, Treatment};
use crate::etcd::kv::KeyRange;
use crate::object::Header;
use crate::object::object_key::ObjectKey;
use crate::scope::{Scope, find, is_own_installation};

pub use self::membership::{Membership, PlatformObjects};
pub use self::object::PlatformObject;

pub const NAMESPACE: &str = "cpaas-system";

/// The name of both management clusters.
pub const GLOBAL: &str = "global";
/// The label with which the platform assigns its own objects to a cluster.
pub const PLATFORM_CLUSTER_LABEL: &str = "cpaas.io/cluster-name";

/// The directories of the platform's objects, relative to the Kubernetes prefix.
pub const CLUSTERS: &str = "cluster.x-k8s.io/clusters/cpaas-system/";
pub const CONFIG_MAPS: &str = "configmaps/cpaas-system/";
const SECRETS: &str = "secrets/cpaas-system/";
/// The Secrets in which Helm stores its releases. They are large, and no Cluster API object uses them.
const HELM_RELEASES: &str = "secrets/cpaas-system/sh.helm.release.";

/// The API group of the platform's clusters, machines and credentials, as a prefix of `apiVersion`.
const PLATFORM_GROUP: &str = "platform.tkestack.io/";

/// The directories of the API groups whose controllers act on hosts.
const GROUPS: [&str; 7] = [
    "addons.cluster.x-k8s.io/",
    "bootstrap.cluster.x-k8s.io/",
    "cluster.x-k8s.io/",
    "controlplane.cluster.x-k8s.io/",
    "elemental.cattle.io/",
    "infrastructure.cluster.x-k8s.io/",
    "ipam.cluster.x-k8s.io/",
];

impl Scope {
    /// The value of `--workload-clusters`.
    pub fn copies_workload_clusters(&self) -> bool {
        self.workload_clusters
    }

    /// Whether only `--workload-clusters` puts a key in scope, so that its value is copied only for a workload cluster.
    pub fn depends_on_membership(&self, key: &[u8]) -> bool {
        self.workload_clusters
            && self.split(key).is_some_and(|(_, relative)| may_belong_to_workload(relative))
            && find(&self.excluded_namespaces, NAMESPACE.as_bytes()).is_some()
            && self.rule_of(key, None).is_none()
    }

    /// Whether a change of the key can decide what `--workload-clusters` copies. The key itself may be out of scope.
    pub fn affects_membership(&self, key: &[u8]) -> bool {
        self.workload_clusters && self.split(key).is_some_and(|(_, relative)| platform_key(relative).is_some())
    }

    /// The ranges with the objects of Cluster API and its providers, in all namespaces.
    pub fn cluster_api_ranges(&self) -> Vec<KeyRange> {
        GROUPS.into_iter().flat_map(|directory| self.ranges_below(directory)).collect()
    }

    /// The ranges with the ConfigMaps and Secrets that can belong to a cluster.
    pub fn platform_data_ranges(&self) -> Vec<KeyRange> {
        let releases = self.ranges_below(HELM_RELEASES);
        let ranges = [self.ranges_below(CONFIG_MAPS), self.ranges_below(SECRETS)].concat();
        ranges.iter().flat_map(|range| range.without(&releases)).collect()
    }

    /// Whether a key is in the platform's namespace, and each site is known to have its own such object.
    pub fn is_own_platform_object(&self, key: &[u8]) -> bool {
        self.split(key).is_some_and(|(_, relative)| {
            TABLE.treatment(relative) == Some(Treatment::Own)
                || is_own_installation(relative)
                || ObjectKey::parse(relative).is_some_and(|key| is_named_after(key.name, GLOBAL))
        })
    }
}

/// Whether an object installs a plugin of the platform into the cluster `global`. It can name that cluster's nodes.
pub fn is_global_plugin(header: &Header) -> bool {
    header.kind == "ModuleInfo" && header.label(PLATFORM_CLUSTER_LABEL) == Some(GLOBAL)
}

/// Whether an object outside the platform's namespace is a part of the cluster `global`: a plugin, a machine or a
/// credential. Source: modules/node in github.com/alauda/terraform-acp-modules.
pub(super) fn is_part_of_global(header: &Header) -> bool {
    is_global_plugin(header) || (header.api_version.starts_with(PLATFORM_GROUP) && header.bound_to == GLOBAL)
}

/// Whether the name or the labels of an object assign it to the cluster `global`.
pub fn is_marked_as_global(header: &Header) -> bool {
    object::declared_in(header) == Some(Membership::Global)
}

/// Whether `--workload-clusters` puts a relative key in scope.
pub(super) fn is_selected(relative: &[u8]) -> bool {
    match TABLE.treatment(relative) {
        Some(treatment) => treatment == Treatment::Copied && !is_own_installation(relative),
        None => may_belong_to_workload(relative),
    }
}

/// The patterns of the copied keys, apart from those that the name of a workload cluster selects.
pub(crate) fn copied_patterns() -> impl Iterator<Item = &'static str> {
    std::iter::once(CONFIG_MAPS).chain(TABLE.copied_patterns())
}

/// Parses a relative key, if its object can belong to a cluster.
fn platform_key(relative: &[u8]) -> Option<ObjectKey<'_>> {
    let starts_with = |directory: &str| relative.starts_with(directory.as_bytes());
    let is_data = starts_with(CONFIG_MAPS) || starts_with(SECRETS) && !starts_with(HELM_RELEASES);
    let is_relevant = is_data || GROUPS.into_iter().any(starts_with);
    is_relevant.then(|| ObjectKey::parse(relative)).flatten().filter(|key| key.namespace == Some(NAMESPACE))
}

/// Whether a relative key is copied if its object belongs to a workload cluster. The platform forbids workload clusters that
/// are named after `global`. Their keys stay out, so that no decision about a value can touch the standby's own machines.
fn may_belong_to_workload(relative: &[u8]) -> bool {
    platform_key(relative).is_some_and(|key| !is_named_after(key.name, GLOBAL))
        && TABLE.treatment(relative).is_none()
        && !is_own_installation(relative)
}

fn is_named_after(name: &str, cluster: &str) -> bool {
    name.strip_prefix(cluster).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}
