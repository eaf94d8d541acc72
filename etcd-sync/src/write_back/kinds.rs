//! The names that kubectl accepts for a resource.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::definition::Version;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::plural::{Spelling, plural};
use etcd_sync_model::recovery::fields::{Fields, Path};

/// Source: the methods `ShortNames` in kubernetes/pkg/registry and in apiextensions-apiserver.
const SHORT_NAMES: [(&str, &str); 29] = [
    ("cj", "cronjobs"),
    ("cm", "configmaps"),
    ("crd", "customresourcedefinitions"),
    ("crds", "customresourcedefinitions"),
    ("csr", "certificatesigningrequests"),
    ("deploy", "deployments"),
    ("ds", "daemonsets"),
    ("ep", "endpoints"),
    ("ev", "events"),
    ("hpa", "horizontalpodautoscalers"),
    ("ing", "ingresses"),
    ("ip", "ipaddresses"),
    ("limits", "limitranges"),
    ("netpol", "networkpolicies"),
    ("no", "nodes"),
    ("ns", "namespaces"),
    ("pc", "priorityclasses"),
    ("pdb", "poddisruptionbudgets"),
    ("po", "pods"),
    ("pv", "persistentvolumes"),
    ("pvc", "persistentvolumeclaims"),
    ("quota", "resourcequotas"),
    ("rc", "replicationcontrollers"),
    ("rs", "replicasets"),
    ("sa", "serviceaccounts"),
    ("sc", "storageclasses"),
    ("sts", "statefulsets"),
    ("svc", "services"),
    ("vac", "volumeattributesclasses"),
];

/// Common built-in resources that have no short name.
const OTHER_RESOURCES: [&str; 6] = ["clusterrolebindings", "clusterroles", "jobs", "rolebindings", "roles", "secrets"];

/// Splits a normalized name, or that of a CRD, into the kind or resource and the group.
pub fn split(name: &str) -> (&str, Option<&str>) {
    name.split_once('.').map_or((name, None), |(kind, group)| (kind, Some(group)))
}

/// Whether a normalized name without a group is a resource, or its regular singular.
pub fn names_resource(kind: &str, resource: &str) -> bool {
    resource == kind || resource == plural(kind, Spelling::ApiMachinery)
}

/// Whether a normalized name is known to be that of a built-in resource.
pub fn is_built_in(wanted: &str) -> bool {
    let mut resources = SHORT_NAMES.into_iter().map(|(_, resource)| resource).chain(OTHER_RESOURCES);
    resources.any(|resource| names_resource(wanted, resource))
}

/// Returns a name in lower case, without its version, and with the plural for a built-in short name.
pub fn normalize(wanted: &str) -> String {
    let wanted = wanted.to_lowercase();
    let mut parts: Vec<&str> = wanted.split('.').filter(|part| !part.is_empty()).collect();
    if parts.get(1).is_some_and(|version| Version::of(version) != Version::default()) {
        parts.remove(1);
    }
    if let Some((_, resource)) = SHORT_NAMES.iter().find(|(short, _)| parts.first() == Some(short)) {
        parts[0] = resource;
    }
    parts.join(".")
}

/// Returns a CRD's resource as `plural.group`, if `wanted` is its kind, its singular or one of its short names.
pub fn custom_resource(keyring: &Keyring, crd: &KeyValue, wanted: &str) -> Option<String> {
    let crd = Fields::of(keyring, crd)?;
    let group = crd.text(Path("/spec/group", &[]));
    let name = wanted.strip_suffix(&format!(".{group}")).unwrap_or(wanted);
    let pointers = ["/spec/names/kind", "/spec/names/singular", "/spec/names/shortNames"];
    let mut names = pointers.into_iter().flat_map(|pointer| crd.all(Path(pointer, &[])));
    let is_named = names.any(|found| found.to_text().eq_ignore_ascii_case(name));
    is_named.then(|| format!("{}.{group}", crd.text(Path("/spec/names/plural", &[]))))
}
