//! The actions that a user needs permission for. No I/O.

use http::Method;
use k8s_openapi::api::authorization::v1::{NonResourceAttributes, ResourceAttributes, SubjectAccessReviewSpec};

use super::user::User;
use crate::path::is_watch;
use crate::status::{Status, quoted};

/// An action in the terms of a SubjectAccessReview.
#[derive(Clone, Debug)]
pub enum Permission {
    /// A verb on a URL that is not a resource.
    Url(&'static str, String),
    /// A verb on a resource. An empty field means unset.
    Resource {
        /// The verb, such as `get` or `list`.
        verb: &'static str,
        /// The API group.
        group: String,
        resource: String,
        subresource: String,
        /// The namespace; empty for all namespaces.
        namespace: String,
        /// The object's name.
        name: String,
    },
}

impl Permission {
    /// The permission that kube-apiserver requires for a request. An unknown method needs the wildcard verb.
    pub fn for_request(method: &Method, segments: &[&str], query: Option<&str>) -> Permission {
        let (group, rest) = match *segments {
            ["api", _, ref rest @ ..] if !rest.is_empty() => ("", rest),
            ["apis", group, _, ref rest @ ..] if !rest.is_empty() => (group, rest),
            _ => {
                let mut verbs = ["get", "head", "post", "put", "patch", "delete", "options"].into_iter();
                let verb = verbs.find(|verb| verb.eq_ignore_ascii_case(method.as_str())).unwrap_or("*");
                return Permission::Url(verb, format!("/{}", segments.join("/")));
            }
        };
        let (is_watch_path, rest) = rest.strip_prefix(&["watch"]).map_or((false, rest), |rest| (true, rest));
        let (namespace, rest) = match *rest {
            // A request for a Namespace object is authorized within that namespace.
            ["namespaces", namespace] | ["namespaces", namespace, "status" | "finalize", ..] => (namespace, rest),
            ["namespaces", namespace, ref rest @ ..] => (namespace, rest),
            _ => ("", rest),
        };
        let [resource, name, subresource] =
            [0, 1, 2].map(|index| rest.get(index).copied().unwrap_or_default().to_owned());
        let verb = match method.as_str() {
            _ if is_watch_path => "watch",
            "GET" | "HEAD" if !name.is_empty() => "get",
            "GET" | "HEAD" if is_watch(query) => "watch",
            "GET" | "HEAD" => "list",
            "POST" => "create",
            "PUT" => "update",
            "PATCH" => "patch",
            "DELETE" if name.is_empty() => "deletecollection",
            "DELETE" => "delete",
            _ => "*",
        };
        Permission::Resource {
            verb,
            group: group.to_owned(),
            resource,
            subresource,
            namespace: namespace.to_owned(),
            name,
        }
    }

    /// Builds the SubjectAccessReview that checks this permission for `user`.
    pub(super) fn review(&self, user: &User) -> SubjectAccessReviewSpec {
        let non_empty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        let mut spec = SubjectAccessReviewSpec {
            user: Some(user.name.clone()),
            uid: non_empty(&user.uid),
            groups: Some(user.groups.clone()),
            extra: Some(user.extra.clone()),
            ..SubjectAccessReviewSpec::default()
        };
        match self {
            Permission::Url(verb, path) => {
                spec.non_resource_attributes =
                    Some(NonResourceAttributes { path: non_empty(path), verb: non_empty(verb) });
            }
            Permission::Resource { verb, group, resource, subresource, namespace, name } => {
                spec.resource_attributes = Some(ResourceAttributes {
                    verb: non_empty(verb),
                    group: non_empty(group),
                    resource: non_empty(resource),
                    subresource: non_empty(subresource),
                    namespace: non_empty(namespace),
                    name: non_empty(name),
                    ..ResourceAttributes::default()
                });
            }
        }
        spec
    }

    /// The 403 response for a user without this permission. `reason` continues its message.
    pub fn refusal(&self, user: &User, reason: &str) -> Status {
        let action = match self {
            Permission::Url(verb, path) => format!("{verb} path {}", quoted(path)),
            Permission::Resource { verb, group, resource, subresource, namespace, name } => {
                let path = format!("{resource}/{subresource}");
                let name = if name.is_empty() { String::new() } else { format!(" named {}", quoted(name)) };
                let scope = if namespace.is_empty() {
                    "at the cluster scope".to_owned()
                } else {
                    format!("in the namespace {}", quoted(namespace))
                };
                let path = quoted(path.trim_end_matches('/'));
                let group = quoted(group);
                format!("{verb} resource {path}{name} in API group {group} {scope}")
            }
        };
        Status::forbidden(format!("User {} cannot {action}{reason}", quoted(&user.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::path::segments;

    #[test]
    fn requests_need_the_permissions_that_kubernetes_requires() {
        for (method, url, expected) in [
            ("GET", "/apis/apps/v1", "get /apis/apps/v1"),
            ("PUT", "/debug/flags/v", "put /debug/flags/v"),
            ("GET", "/api/v1/pods?watch=False", "list,,,pods,,"),
            ("GET", "/api/v1/pods?a=b&watch=1", "watch,,,pods,,"),
            ("GET", "/api/v1/watch/namespaces/a/pods/b", "watch,,a,pods,b,"),
            ("HEAD", "/api/v1/namespaces/a", "get,,a,namespaces,a,"),
            ("PUT", "/api/v1/namespaces/a/finalize", "update,,a,namespaces,a,finalize"),
            ("POST", "/api/v1/namespaces/a/pods/b/proxy/c", "create,,a,pods,b,proxy"),
            ("DELETE", "/apis/apps/v1/namespaces/a/deployments", "deletecollection,apps,a,deployments,,"),
            ("PURGE", "/api/v1/nodes/a/proxy", "*,,,nodes,a,proxy"),
        ] {
            let url: http::Uri = url.parse().unwrap();
            let found = match Permission::for_request(&method.parse().unwrap(), &segments(url.path()), url.query()) {
                Permission::Url(verb, path) => format!("{verb} {path}"),
                Permission::Resource { verb, group, resource, subresource, namespace, name } => {
                    format!("{verb},{group},{namespace},{resource},{name},{subresource}")
                }
            };
            assert_eq!(found, expected);
        }
    }
}
