//! The names that kubectl accepts for a resource.

use common_decode::kinds::built_in_kinds;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::definition::Version;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::plural::{Spelling, plural};
use etcd_sync_model::fields::{Fields, Path};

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
    built_in_kinds().iter().any(|kind| names_resource(wanted, &kind.resource.resource))
}

/// Returns a name in lower case, without its version, and with the plural for a built-in short name.
pub fn normalize(wanted: &str) -> String {
    let wanted = wanted.to_lowercase();
    let mut parts: Vec<&str> = wanted.split('.').filter(|part| !part.is_empty()).collect();
    if parts.get(1).is_some_and(|version| Version::of(version) != Version::default()) {
        parts.remove(1);
    }
    if let Some(first) = parts.first_mut()
        && let Some(kind) = built_in_kinds().iter().find(|kind| kind.short_names.iter().any(|short| short == *first))
    {
        *first = &kind.resource.resource;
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
