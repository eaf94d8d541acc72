//! The unit in which losses are counted and approved.

use std::collections::HashSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::etcd::kv::KeyRange;
use crate::scope::Scope;
use crate::scope::directory::directory;

/// Maximum number of groups that are read one by one.
const RANGES_MAX: usize = 100;

/// Wildcard for the namespace of a group. It is not a valid namespace name.
pub const ALL_NAMESPACES: &str = "*";

/// Objects of one resource in one namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Group {
    /// The resource with its API group, such as `deployments` or `widgets.example.com`; empty for keys of another form.
    pub resource: String,
    /// Empty for cluster-scoped objects. An approval may use [`ALL_NAMESPACES`].
    pub namespace: String,
}

impl Group {
    /// The group of a key in scope.
    pub fn of(scope: &Scope, key: &[u8]) -> Self {
        let parsed = scope.object_key(key);
        parsed.map_or_else(Group::default, |object| Group {
            resource: object.resource_name(),
            namespace: object.namespace.map(str::to_owned).unwrap_or_default(),
        })
    }

    /// Disjoint ranges with all keys of these groups. Returns `None` if reading the whole scope is necessary or cheaper.
    pub fn ranges(scope: &Scope, groups: &HashSet<Group>) -> Option<Vec<KeyRange>> {
        if groups.len() > RANGES_MAX || groups.iter().any(|group| group.resource.is_empty()) {
            return None;
        }
        let mut directories = Vec::from_iter(groups.iter().flat_map(Group::directories));
        directories.sort();
        directories.dedup_by(|inner, outer| inner.starts_with(outer.as_str()));
        Some(directories.iter().flat_map(|directory| scope.ranges_below(directory)).collect())
    }

    /// A few built-in resources are stored under another name, but another API server may use the plain one.
    fn directories(&self) -> [String; 2] {
        let resources = match self.resource.split_once('.') {
            Some((plural, group)) => [format!("{group}/{plural}"), directory(group, plural)],
            None => [self.resource.clone(), directory("", &self.resource)],
        };
        resources.map(|resource| match self.namespace.as_str() {
            "" | ALL_NAMESPACES => format!("{resource}/"),
            namespace => format!("{resource}/{namespace}/"),
        })
    }
}

/// Formats as `deployments in team-a`.
impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.resource[..], &self.namespace[..]) {
            ("", _) => f.write_str("other keys"),
            (resource, "") => f.write_str(resource),
            (resource, namespace) => write!(f, "{resource} in {namespace}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    fn scope() -> Scope {
        Scope::new(&ScopeConfig::default()).unwrap()
    }

    #[test]
    fn keys_are_grouped_by_resource_and_namespace() {
        let group = |key: &str| {
            let Group { resource, namespace } = Group::of(&scope(), key.as_bytes());
            (resource, namespace)
        };
        let pair = |resource: &str, namespace: &str| (resource.to_owned(), namespace.to_owned());
        assert_eq!(group("/registry/configmaps/apps/a"), pair("configmaps", "apps"));
        assert_eq!(group("/registry/namespaces/apps"), pair("namespaces", ""));
        assert_eq!(group("/registry/example.com/widgets/apps/a"), pair("widgets.example.com", "apps"));
        assert_eq!(group("/elsewhere"), pair("", ""));
    }

    #[test]
    fn ranges_have_each_key_of_the_groups_once() {
        let scope = scope();
        let keys =
            ["services/specs/apps/a", "ingress/apps/a", "example.com/widgets/apps/a", "namespaces/apps", "secrets/a/b"];
        let keys = keys.map(|key| format!("/registry/{key}"));
        let mut groups = HashSet::from_iter(keys.iter().map(|key| Group::of(&scope, key.as_bytes())));
        groups.insert(Group { resource: "secrets".into(), namespace: ALL_NAMESPACES.into() });
        let ranges = Group::ranges(&scope, &groups).unwrap();
        let count = |key: &str| ranges.iter().filter(|range| range.contains(key.as_bytes())).count();
        assert_eq!(keys.map(|key| count(&key)), [1; 5]);
        assert_eq!((count("/registry/secrets/other/a"), count("/registry/ingress/apps-2/a")), (1, 0));
        groups.insert(Group::default());
        assert_eq!(Group::ranges(&scope, &groups), None);
    }
}
