//! Maps resources to their directories below the Kubernetes prefix.

/// Built-in API groups with a dot in their name, up to Kubernetes 1.37. All groups without a dot are built in.
const BUILT_IN_GROUPS: [&str; 17] = [
    "admissionregistration.k8s.io",
    "authentication.k8s.io",
    "authorization.k8s.io",
    "certificates.k8s.io",
    "coordination.k8s.io",
    "discovery.k8s.io",
    "events.k8s.io",
    "flowcontrol.apiserver.k8s.io",
    "internal.apiserver.k8s.io",
    "lifecycle.k8s.io",
    "networking.k8s.io",
    "node.k8s.io",
    "rbac.authorization.k8s.io",
    "resource.k8s.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
    "storagemigration.k8s.io",
];

/// Whether a built-in kind is cluster-scoped, up to Kubernetes 1.37.
pub fn is_cluster_scoped(kind: &str) -> bool {
    const KINDS: [&str; 14] = [
        "CSIDriver",
        "CSINode",
        "CertificateSigningRequest",
        "DeviceTaintRule",
        "FlowSchema",
        "IPAddress",
        "Namespace",
        "Node",
        "PersistentVolume",
        "PriorityLevelConfiguration",
        "ResourcePoolStatusRequest",
        "ResourceSlice",
        "ServiceCIDR",
        "VolumeAttachment",
    ];
    const PREFIXES: [&str; 4] = ["Cluster", "Mutating", "Storage", "Validating"];
    KINDS.contains(&kind) || kind.ends_with("Class") || PREFIXES.iter().any(|start| kind.starts_with(start))
}

/// Whether the etcd keys of this API group omit its name. The keys of apiextensions and apiregistration include it,
/// like those of custom resources.
pub fn keys_omit_group(group: &str) -> bool {
    !group.contains('.') || BUILT_IN_GROUPS.contains(&group)
}

/// The directory of a resource by its group (empty for the core) and its plural name, without a slash at the end.
/// Source: the irregular ones are in kubernetes/pkg/kubeapiserver/default_storage_factory_builder.go, SpecialDefaultResourcePrefixes.
pub fn directory(group: &str, plural: &str) -> String {
    if !keys_omit_group(group) {
        return format!("{group}/{plural}");
    }
    match plural {
        "endpoints" => "services/endpoints",
        "services" => "services/specs",
        "nodes" => "minions",
        "replicationcontrollers" => "controllers",
        "ingresses" => "ingress",
        other => other,
    }
    .to_owned()
}

/// The directory, with a trailing slash, for a kubectl resource name such as `cronjobs.batch`. Returns `None` for an
/// invalid name.
pub fn directory_of(resource: &str) -> Option<String> {
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    let is_label = |label: &str| common_text::names::NameRule::lower_case("-").matches(label);
    let is_group = plural == resource || group.split('.').all(is_label);
    (is_label(plural) && is_group).then(|| format!("{}/", directory(group, plural)))
}

/// The name of a resource as in `kubectl get`, without the group if its keys omit that.
pub fn resource_name(group: &str, plural: &str) -> String {
    if keys_omit_group(group) { plural.to_owned() } else { format!("{plural}.{group}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_names_map_to_api_server_directories() {
        for (resource, directory) in [
            ("cronjobs.batch", "cronjobs/"),
            ("cronjobs", "cronjobs/"),
            ("services", "services/specs/"),
            ("ingresses.networking.k8s.io", "ingress/"),
            ("machines.cluster.x-k8s.io", "cluster.x-k8s.io/machines/"),
            ("jobs.batch.volcano.sh", "batch.volcano.sh/jobs/"),
        ] {
            assert_eq!(directory_of(resource).as_deref(), Some(directory), "{resource}");
        }
        for bad in ["", "CronJob", "cronjobs/batch", "cronjobs.", "a b", ".batch"] {
            assert_eq!(directory_of(bad), None, "{bad}");
        }
    }
}
