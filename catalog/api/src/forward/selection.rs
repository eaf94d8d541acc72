//! Decides whether a request goes to the live cluster. No I/O.

use common_apiserver::auth::Permission;
use common_apiserver::path;
use common_apiserver::proxy::path_below;
use common_apiserver::status::{Result, Status};
use http::request::Parts;

use super::args::ForwardArgs;
use crate::route::{GROUP, VERSION};

const FORWARD_HEADER: &str = "x-clusterpedia-forward";
const FORWARD_LABEL: &str = "search.clusterpedia.io/forward";

/// A request for a live cluster.
#[derive(Debug)]
pub struct Selection {
    /// The cluster's name or alias.
    pub cluster: String,
    /// The percent-encoded path in that cluster.
    pub path: String,
    /// The query, without the forwarding label.
    pub query: Option<String>,
    /// The permission that the cluster itself requires.
    pub permission: Permission,
}

/// Decides whether to forward a request. Returns `None` if the catalog answers it from its database.
pub fn select(args: &ForwardArgs, head: &Parts) -> Result<Option<Selection>> {
    let decoded = path::decode(head.uri.path())?;
    let segments = path::segments(&decoded);
    let without_label = head.uri.query().and_then(remove_forward_label);
    let has_header =
        head.headers.get(FORWARD_HEADER).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"));
    let is_marked = has_header || without_label.is_some();
    let rest = match segments[..] {
        ["apis", GROUP, VERSION, "resources", ref rest @ ..] => rest,
        // Never forward `watch/` paths: they are authorized with the verb `watch` for every HTTP method. Fail instead
        // of returning stored objects that the client would assume are live.
        ["apis", GROUP, VERSION, "watch", "resources", ..] if is_marked => {
            return Err(Status::bad_request("paths below watch/ forward nothing; use a path without that segment"));
        }
        _ => return Ok(None),
    };
    let (cluster, rest, is_proxy_path) = match *rest {
        ["clusters", cluster, "proxy", ref rest @ ..] => (cluster, rest, true),
        ["clusters", cluster, ref rest @ ..] => (cluster, rest, false),
        _ if is_marked => {
            return Err(Status::bad_request("a forwarded request needs one cluster; use a path below clusters/NAME/"));
        }
        _ => return Ok(None),
    };
    let query = without_label.or_else(|| head.uri.query().map(str::to_owned));
    let permission = Permission::for_request(&head.method, rest, query.as_deref());
    let is_listed = match &permission {
        Permission::Resource { group, resource, subresource, .. } => {
            group.is_empty() && args.allows(resource, subresource)
        }
        Permission::Url(..) => false,
    };
    if is_proxy_path {
        require(args.enable_proxy_path_for_forward_request, "--enable-proxy-path-for-forward-request")?;
    } else if is_marked && !is_listed {
        require(args.allow_proxy_requests, "--feature-gates=AllowProxyRequestToClusters=true")?;
    } else if !is_listed {
        return Ok(None);
    }
    let path = path_below(head.uri.path(), segments.len() - rest.len())?.to_owned();
    Ok(Some(Selection { cluster: cluster.to_owned(), path, query, permission }))
}

fn require(is_enabled: bool, flag: &str) -> Result<()> {
    if is_enabled {
        Ok(())
    } else {
        Err(Status::forbidden(format!("this form of forwarding is off; start the catalog with {flag}")))
    }
}

/// The query without the requirements on [`FORWARD_LABEL`]; `None` if it has none.
fn remove_forward_label(query: &str) -> Option<String> {
    let mut parameters = Vec::from_iter(form_urlencoded::parse(query.as_bytes()));
    let (_, selector) = parameters.iter_mut().find(|(name, _)| name == "labelSelector")?;
    let mut is_in_set = false;
    let requirements = selector.split(|letter| {
        is_in_set = letter == '(' || is_in_set && letter != ')';
        letter == ',' && !is_in_set
    });
    let (removed, kept): (Vec<&str>, Vec<&str>) =
        requirements.partition(|requirement| requirement.trim().split([' ', '=', '!']).next() == Some(FORWARD_LABEL));
    if removed.is_empty() {
        return None;
    }
    *selector = kept.join(",").into();
    Some(form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::RESOURCES_PATH;

    fn forwarded_path(args: &ForwardArgs, path: &str) -> Result<Option<String>> {
        let (head, ()) =
            http::Request::get(format!("{RESOURCES_PATH}/clusters/a{path}")).body(()).unwrap().into_parts();
        Ok(select(args, &head)?.map(|selection| selection.path))
    }

    #[test]
    fn only_listed_subresources_are_forwarded() {
        let allowed_proxy_subresources = vec!["pods/log".to_owned(), "proxy".to_owned()];
        let args = ForwardArgs { allowed_proxy_subresources, ..ForwardArgs::default() };
        for path in ["/api/v1/namespaces/b/pods/c/log", "/api/v1/nodes/b/proxy/c%20d/"] {
            assert_eq!(forwarded_path(&args, path).unwrap().as_deref(), Some(path));
        }
        for path in ["/api/v1/namespaces/b/pods/c/exec", "/apis/other/v1/pods/c/log", "/api/v1/secrets/b/proxy", "/api"]
        {
            assert_eq!(forwarded_path(&args, path).unwrap(), None, "{path}");
        }
        for path in ["/api/v1/nodes/b/proxy/../../../secrets", "/api/v1/nodes/b%2Fproxy", "/proxy/api/v1/nodes/b/proxy"]
        {
            assert!(forwarded_path(&args, path).is_err(), "{path}");
        }
    }

    #[test]
    fn forwarding_label_is_stripped_from_query_and_other_selectors_are_kept() {
        let remove = |selector: &str| {
            remove_forward_label(&format!("limit=1&labelSelector={}", selector.replace('F', FORWARD_LABEL)))
        };
        assert_eq!(remove("F").unwrap(), "limit=1&labelSelector=");
        assert_eq!(remove("a,+F=true,b").unwrap(), "limit=1&labelSelector=a%2Cb");
        assert_eq!(remove("F+in+(a,b),c").unwrap(), "limit=1&labelSelector=c");
        assert_eq!([remove("F-x"), remove("a=F"), remove("a+in+(b,F,c)")], [None, None, None]);
    }
}
