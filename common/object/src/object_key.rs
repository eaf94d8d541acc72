//! Parses the etcd keys of Kubernetes objects.
//!
//! Built-in resources are stored at `resource/[namespace/]name`, regardless of their API group, and all others at
//! `group/resource/[namespace/]name`. A group always has a dot, and a built-in resource never does. Services and
//! Endpoints share their first segment, and a few resources use a legacy name (`SpecialDefaultResourcePrefixes` in
//! kubernetes/pkg/kubeapiserver).

/// The identity of a Kubernetes object, parsed from its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObjectKey<'a> {
    /// API group of a custom resource, CRD or APIService. The keys of other built-in resources have none.
    pub group: Option<&'a str>,
    /// Plural name of the resource as the API calls it (`nodes`, where the key says `minions`).
    pub resource: &'a str,
    /// Namespace of a namespaced object.
    pub namespace: Option<&'a str>,
    pub name: &'a str,
}

impl<'a> ObjectKey<'a> {
    /// Parses a key relative to the Kubernetes prefix. Returns `None` for malformed keys and for non-objects, such as
    /// `ranges/…`.
    pub fn parse(relative: &'a [u8]) -> Option<Self> {
        let parts = Parts::of(relative)?;
        let text = |bytes| std::str::from_utf8(bytes).ok();
        Some(ObjectKey {
            group: parts.group.map(str::from_utf8).transpose().ok()?,
            resource: match (parts.group, text(parts.resource)?) {
                (None, stored) => api_name(stored),
                (Some(_), resource) => resource,
            },
            namespace: parts.namespace.map(str::from_utf8).transpose().ok()?,
            name: text(parts.name)?,
        })
    }
}

impl ObjectKey<'_> {
    /// The resource as kubectl takes it: `configmaps`, `widgets.example.com`.
    pub fn resource_name(&self) -> String {
        match self.group {
            Some(group) => format!("{}.{group}", self.resource),
            None => self.resource.to_owned(),
        }
    }
}

/// The namespace of a key relative to the Kubernetes prefix. A Namespace belongs to itself. Accepts invalid UTF-8, so
/// that such names still count as part of their namespace.
pub fn namespace_of(relative: &[u8]) -> Option<&[u8]> {
    Parts::of(relative)?.own_namespace()
}

/// The resource directory of a key relative to the Kubernetes prefix, such as `secrets`, `services/specs` or
/// `example.com/widgets`. Accepts any object name, and returns `None` for non-objects.
pub fn resource_of(relative: &[u8]) -> Option<&[u8]> {
    let (first, rest) = split_first(relative);
    let segments = if first == b"services" || first.contains(&b'.') {
        first.len() + 1 + split_first(rest?).0.len()
    } else {
        first.len()
    };
    let resource = &relative[..segments];
    (relative.len() > segments && !first.is_empty() && !NOT_OBJECTS.contains(&first)).then_some(resource)
}

/// Splits a key at its first slash.
pub fn split_first(key: &[u8]) -> (&[u8], Option<&[u8]>) {
    match key.iter().position(|&byte| byte == b'/') {
        Some(slash) => (&key[..slash], Some(&key[slash + 1..])),
        None => (key, None),
    }
}

/// Directories under the Kubernetes prefix that contain no API objects.
const NOT_OBJECTS: [&[u8]; 3] = [b"ranges", b"masterleases", b"peerserverleases"];

/// Like [`ObjectKey`], but with raw bytes and the stored resource name (`minions`, `specs`).
#[derive(Clone, Copy, Debug)]
pub struct Parts<'a> {
    /// API group of a custom resource.
    pub group: Option<&'a [u8]>,
    /// Last segment of the resource's directory.
    pub resource: &'a [u8],
    /// Namespace of a namespaced object.
    pub namespace: Option<&'a [u8]>,
    pub name: &'a [u8],
}

impl<'a> Parts<'a> {
    /// Parses a key relative to the Kubernetes prefix. Returns `None` for non-objects.
    pub fn of(relative: &'a [u8]) -> Option<Self> {
        let mut segments = [&b""[..]; 4];
        let mut count = 0;
        let mut rest = Some(relative);
        while let Some(key) = rest {
            let (segment, tail) = split_first(key);
            if segment.is_empty() || count == segments.len() {
                return None;
            }
            segments[count] = segment;
            count += 1;
            rest = tail;
        }
        let [first, second, third, fourth] = segments;
        if NOT_OBJECTS.contains(&first) {
            return None;
        }
        let grouped = first.contains(&b'.');
        let (group, resource, namespace, name) = match (grouped, count) {
            (false, 4) if first == b"services" && (second == b"specs" || second == b"endpoints") => {
                (None, second, Some(third), fourth)
            }
            (false, 2) => (None, first, None, second),
            (false, 3) if first != b"services" => (None, first, Some(second), third),
            (true, 3) => (Some(first), second, None, third),
            (true, 4) => (Some(first), second, Some(third), fourth),
            _ => return None,
        };
        Some(Parts { group, resource, namespace, name })
    }

    /// Whether the key is that of a Namespace.
    pub fn is_namespace(&self) -> bool {
        self.group.is_none() && self.namespace.is_none() && self.resource == b"namespaces"
    }

    /// The object's namespace. A Namespace belongs to itself.
    pub fn own_namespace(&self) -> Option<&'a [u8]> {
        if self.is_namespace() { Some(self.name) } else { self.namespace }
    }
}

/// Maps a built-in resource's stored name to its API name. `specs` can only come from `services/specs`.
fn api_name(stored: &str) -> &str {
    match stored {
        "specs" => "services",
        "controllers" => "replicationcontrollers",
        "minions" => "nodes",
        "ingress" => "ingresses",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(key: &str) -> Option<String> {
        let ObjectKey { group, resource, namespace, name } = ObjectKey::parse(key.as_bytes())?;
        Some(format!("{}|{resource}|{}|{name}", group.unwrap_or("-"), namespace.unwrap_or("-")))
    }

    #[test]
    fn keys_parse_into_group_resource_namespace_and_name() {
        for (key, expected) in [
            ("secrets/ns/a", Some("-|secrets|ns|a")),
            ("persistentvolumes/pv-1", Some("-|persistentvolumes|-|pv-1")),
            ("namespaces/team-a", Some("-|namespaces|-|team-a")),
            ("minions/node.example.com", Some("-|nodes|-|node.example.com")),
            ("controllers/ns/a", Some("-|replicationcontrollers|ns|a")),
            ("ingress/ns/a", Some("-|ingresses|ns|a")),
            ("services/specs/ns/a", Some("-|services|ns|a")),
            ("services/endpoints/ns/a", Some("-|endpoints|ns|a")),
            ("clusterroles/system:node", Some("-|clusterroles|-|system:node")),
            ("example.com/widgets/w", Some("example.com|widgets|-|w")),
            ("example.com/widgets/ns/w", Some("example.com|widgets|ns|w")),
            (
                "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com",
                Some("apiextensions.k8s.io|customresourcedefinitions|-|widgets.example.com"),
            ),
            ("apiregistration.k8s.io/apiservices/v1.apps", Some("apiregistration.k8s.io|apiservices|-|v1.apps")),
            ("ranges/serviceips", None),
            ("masterleases/10.0.0.1", None),
            ("peerserverleases/apiserver-x", None),
            ("health", None),
            ("", None),
            ("secrets/", None),
            ("secrets//a", None),
            ("/secrets/ns/a", None),
            ("services/specs/a", None),
            ("secrets/ns/a/b", None),
            ("example.com/widgets", None),
            ("example.com/widgets/ns/w/x", None),
        ] {
            assert_eq!(shown(key).as_deref(), expected, "{key}");
        }
    }

    #[test]
    fn resource_of_returns_the_resource_directory() {
        for (key, expected) in [
            (&b"secrets/ns/\xff"[..], Some(&b"secrets"[..])),
            (b"namespaces/a", Some(b"namespaces")),
            (b"services/specs/ns/a", Some(b"services/specs")),
            (b"example.com/widgets/w", Some(b"example.com/widgets")),
            (b"example.com/widgets", None),
            (b"example.com", None),
            (b"services", None),
            (b"ranges/serviceips", None),
            (b"health", None),
            (b"/a", None),
            (b"", None),
        ] {
            assert_eq!(resource_of(key), expected, "{}", String::from_utf8_lossy(key));
        }
    }

    #[test]
    fn legacy_resource_names_do_not_apply_to_custom_resources() {
        // A custom resource may have the same name as a built-in resource's directory.
        assert_eq!(shown("example.com/minions/ns/m").as_deref(), Some("example.com|minions|ns|m"));
        assert_eq!(shown("example.com/specs/ns/m").as_deref(), Some("example.com|specs|ns|m"));
    }

    #[test]
    fn namespace_of_handles_namespace_objects_and_invalid_utf8() {
        assert_eq!(namespace_of(b"namespaces/kube-system"), Some(&b"kube-system"[..]));
        assert_eq!(namespace_of(b"secrets/kube-system/\xff\xfe"), Some(&b"kube-system"[..]));
        assert_eq!(ObjectKey::parse(b"secrets/kube-system/\xff\xfe"), None);
        assert_eq!(namespace_of(b"persistentvolumes/kube-system"), None);
        assert_eq!(namespace_of(b"example.com/namespaces/kube-system"), None);
    }

    proptest! {
        #[test]
        fn parsing_arbitrary_bytes_never_panics(key in proptest::collection::vec(any::<u8>(), 0..64)) {
            let parsed = ObjectKey::parse(&key);
            if let Some(ObjectKey { namespace: Some(namespace), .. }) = parsed {
                prop_assert_eq!(namespace_of(&key), Some(namespace.as_bytes()));
            }
        }

        #[test]
        fn parsing_arbitrary_segments_never_panics(key in "([a-z.]{0,3}/?){0,7}") {
            let _ = (ObjectKey::parse(key.as_bytes()), resource_of(key.as_bytes()));
        }
    }
}
