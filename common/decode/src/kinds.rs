//! The discovery data of built-in resources, and the resource of an etcd key.

use std::sync::LazyLock;

use common_object::object_key::ObjectKey;
use common_object::plural::{Spelling, plural};

use crate::kind::{GroupResource, Kind};

/// The discovery data of all built-in resources that are stored in etcd.
pub fn built_in_kinds() -> &'static [Kind] {
    static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
        let lines = include_str!("kinds.txt").lines().filter(|line| !line.starts_with('#'));
        let mut kinds: Vec<Kind> = lines.map(|line| parse(line).expect("kinds.txt has seven columns")).collect();
        kinds.sort_by(|a, b| a.resource.resource.cmp(&b.resource.resource));
        kinds
    });
    &KINDS
}

/// The resource under which the catalog stores the objects of this one. Both event groups are one resource.
pub fn stored_resource(group: &str, resource: &str) -> GroupResource {
    GroupResource::new(if (group, resource) == ("events.k8s.io", "events") { "" } else { group }, resource)
}

/// The discovery data of a resource, if it is built in.
pub fn built_in(resource: &GroupResource) -> Option<&'static Kind> {
    by_plural(&resource.resource).filter(|kind| kind.resource.group == resource.group)
}

/// The resource and the namespace of a key. The value's type, which may be unknown, matters only if the key has no group.
pub(crate) fn locate<'a>(key: &ObjectKey<'a>, api_version: &str, kind: &str) -> (GroupResource, &'a str) {
    let namespace = key.namespace.unwrap_or_default();
    let group = api_version.split_once('/').map_or("", |(group, _)| group);
    let is_third_party_group = group.contains('.') && !group.ends_with(".k8s.io");
    match (key.group, by_plural(key.resource)) {
        (Some(group), _) => (GroupResource::new(group, key.resource), namespace),
        (None, Some(known)) if !is_third_party_group => (known.resource.clone(), namespace),
        _ => {
            // The key's first segment is not always the resource's plural name: OpenShift has `routes/NS/NAME`, but
            // also `oauth/clients/NAME` and `useridentities/NAME`.
            let singular = kind.to_lowercase();
            let plural = plural(kind, Spelling::English);
            if kind.is_empty() || key.resource == plural || key.resource == singular {
                (GroupResource::new(group, key.resource), namespace)
            } else if key.resource == "oauth" {
                (GroupResource::new(group, &plural), "")
            } else {
                (GroupResource::new(group, &plural), namespace)
            }
        }
    }
}

/// Finds a built-in resource by its plural name. These names are unique, because the etcd keys omit the API group.
fn by_plural(plural: &str) -> Option<&'static Kind> {
    let kinds = built_in_kinds();
    kinds.binary_search_by(|kind| kind.resource.resource.as_str().cmp(plural)).ok().map(|position| &kinds[position])
}

fn parse(line: &str) -> Option<Kind> {
    let mut words = line.split_ascii_whitespace();
    let mut next = || words.next().map(|word| if word == "-" { "" } else { word });
    let list = |word: &str| word.split_terminator(',').map(str::to_owned).collect();
    let group = next()?;
    let version = next()?;
    let plural = next()?;
    let kind = next()?;
    Some(Kind {
        resource: GroupResource::new(group, plural),
        kind: kind.to_owned(),
        singular: kind.to_lowercase(),
        namespaced: next()? == "namespaced",
        versions: vec![version.to_owned()],
        short_names: list(next()?),
        categories: list(next()?),
        ..Kind::default()
    })
}
