//! Parses request paths into routes. No I/O.

use common_apiserver::auth::Permission;
use common_apiserver::discovery::Discovery;
use http::Method;

/// The API group of the catalog.
pub const GROUP: &str = "clusterpedia.io";
/// The version of [`GROUP`].
pub const VERSION: &str = "v1beta1";
/// The path below which the catalog answers like a Kubernetes API server.
pub const RESOURCES_PATH: &str = "/apis/clusterpedia.io/v1beta1/resources";
/// An alias of [`RESOURCES_PATH`], to which kube-apiserver does not apply its request timeout.
pub const LONG_RUNNING_PATH: &str = "/apis/clusterpedia.io/v1beta1/watch/resources";

/// The endpoint that an authenticated request addresses.
#[derive(Debug, PartialEq, Eq)]
pub enum Route<'a> {
    /// The clusters that the user can see.
    Clusters,
    /// Prometheus metrics.
    Metrics,
    /// Discovery of the catalog's own group.
    OwnDiscovery(Discovery<'a>),
    /// The list of collection resources.
    Collections,
    /// One collection resource.
    Collection(&'a str),
    /// The Kubernetes version, of one cluster or of all.
    Version(Option<&'a str>),
    /// Discovery of the stored resources, in one cluster or in all.
    Discovery(Option<&'a str>, Discovery<'a>),
    /// Stored objects, in one cluster or in all.
    Objects(Option<&'a str>, Objects<'a>),
    /// A path that matches no endpoint.
    Unknown,
}

/// The parts of a Kubernetes resource path.
#[derive(Debug, PartialEq, Eq)]
pub struct Objects<'a> {
    pub group: &'a str,
    /// The API version, without the group.
    pub version: &'a str,
    pub namespace: Option<&'a str>,
    /// The resource's plural name.
    pub resource: &'a str,
    /// The object's name.
    pub name: Option<&'a str>,
    pub subresource: Option<&'a str>,
}

/// The permission for the path of one cluster.
pub fn cluster_permission(cluster: &str) -> Permission {
    Permission::for_request(&Method::GET, &["apis", GROUP, VERSION, "resources", "clusters", cluster], None)
}

/// Whether kube-apiserver treats this path as a watch, and so exempts it from its request timeout.
pub fn is_long_running(path: &str) -> bool {
    path.strip_prefix("/apis/clusterpedia.io/v1beta1/").is_some_and(|rest| rest.starts_with("watch/"))
}

impl<'a> Route<'a> {
    /// Interprets the segments of a path.
    pub fn parse(segments: &[&'a str]) -> Route<'a> {
        if segments.iter().any(|segment| matches!(*segment, "" | "." | "..")) {
            return Route::Unknown;
        }
        match *segments {
            ["clusters"] => Route::Clusters,
            ["metrics"] => Route::Metrics,
            ["apis"] => Route::OwnDiscovery(Discovery::Groups),
            ["apis", GROUP] => Route::OwnDiscovery(Discovery::Group(GROUP)),
            ["apis", GROUP, VERSION] => Route::OwnDiscovery(Discovery::Resources(GROUP, VERSION)),
            ["apis", GROUP, VERSION, "collectionresources"] => Route::Collections,
            ["apis", GROUP, VERSION, "collectionresources", name] => Route::Collection(name),
            ["apis", GROUP, VERSION, "resources", ref rest @ ..]
            | ["apis", GROUP, VERSION, "watch", "resources", ref rest @ ..] => match *rest {
                ["clusters", cluster, ref rest @ ..] => parse_resource_path(Some(cluster), rest),
                _ => parse_resource_path(None, rest),
            },
            _ => Route::Unknown,
        }
    }
}

fn parse_resource_path<'a>(cluster: Option<&'a str>, segments: &[&'a str]) -> Route<'a> {
    let (group, version, rest) = match *segments {
        ["version"] => return Route::Version(cluster),
        ["api"] => return Route::Discovery(cluster, Discovery::CoreVersions),
        ["apis"] => return Route::Discovery(cluster, Discovery::Groups),
        ["apis", group] => return Route::Discovery(cluster, Discovery::Group(group)),
        ["api", version, ref rest @ ..] => ("", version, rest),
        ["apis", group, version, ref rest @ ..] => (group, version, rest),
        _ => return Route::Unknown,
    };
    let (namespace, rest) = match *rest {
        ["namespaces", _] | ["namespaces", _, "status" | "finalize"] => (None, rest),
        ["namespaces", namespace, ref rest @ ..] => (Some(namespace), rest),
        _ => (None, rest),
    };
    let Some(&resource) = rest.first() else { return Route::Discovery(cluster, Discovery::Resources(group, version)) };
    let name = rest.get(1).copied();
    let subresource = rest.get(2).copied();
    Route::Objects(cluster, Objects { group, version, namespace, resource, name, subresource })
}

#[cfg(test)]
mod tests {
    use common_apiserver::path::{decode, segments};

    use super::*;

    fn describe(path: &str) -> String {
        let path = decode(&format!("{RESOURCES_PATH}{path}")).unwrap();
        match Route::parse(&segments(&path)) {
            Route::Objects(cluster, Objects { group, version, namespace, resource, name, subresource }) => {
                let parts = [cluster, Some(group), Some(version), namespace, Some(resource), name, subresource];
                parts.map(|part| part.unwrap_or("-")).join(" ")
            }
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn routing_distinguishes_namespace_objects_from_namespaced_resources() {
        assert_eq!(describe("/api/v1/namespaces"), "-  v1 - namespaces - -");
        assert_eq!(describe("/api/v1/namespaces/shop"), "-  v1 - namespaces shop -");
        assert_eq!(describe("/api/v1/namespaces/shop/status"), "-  v1 - namespaces shop status");
        assert_eq!(describe("/clusters/a/api/v1/namespaces/shop/pods/web/log"), "a  v1 shop pods web log");
        assert_eq!(describe("/clusters/a/apis/apps/v1/deployments/"), "a apps v1 - deployments - -");
    }

    #[test]
    fn path_is_decoded_before_routing_and_traversal_is_rejected() {
        assert_eq!(describe("/clusters/a%2Fapi/v1/pods"), "a  v1 - pods - -");
        for path in ["//clusters/a/api/v1/pods", "/api/../clusters/a/api/v1/pods", "/clusters/a/openapi/v3", ""] {
            assert_eq!(describe(path), "Unknown");
        }
        assert!(decode("/a%00").is_err() && decode("/a%ff").is_err());
    }
}
