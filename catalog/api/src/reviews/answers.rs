//! Answers self reviews by running a request's authorization checks without executing it.

use std::collections::{BTreeMap, BTreeSet};

use common_apiserver::auth::Permission;
use common_apiserver::path;
use common_apiserver::proxy::Credentials;
use common_apiserver::status::{Result, Status, quoted};
use etcd_sync_catalog_core::decode::stored_resource;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_store::Store;
use http::request::Parts;
use http::{Method, Request};
use serde_json::{Value, json};

use super::request::{ResourceAttributes, UrlAttributes};
use crate::access::{self, AccessRequest, Decision};
use crate::context::Context;
use crate::discovery::kinds_of;
use crate::route::Route;
use crate::{clusters, forward, live};

const READ_VERBS: [&str; 3] = ["get", "list", "watch"];
const METHODS: [(&str, Method); 5] = [
    ("get", Method::GET),
    ("create", Method::POST),
    ("update", Method::PUT),
    ("patch", Method::PATCH),
    ("delete", Method::DELETE),
];

/// The catalog endpoint that the client addresses as a Kubernetes API server.
pub struct Server<'a> {
    pub context: &'a Context<'a>,
    /// The path segments of the endpoint's URL.
    pub base: &'a [&'a str],
    /// The cluster named in the URL; `None` for all clusters.
    pub cluster: Option<&'a str>,
}

/// Moves an access denial into the inner result. Other errors stay in the outer one.
pub fn decision<T>(result: Result<T>) -> Result<Decision<T>> {
    match result {
        Err(status) if !status.is_refusal() => Err(status),
        decided => Ok(decided),
    }
}

impl Server<'_> {
    /// Refuses an action on a resource that the catalog would not serve.
    pub async fn check_resource(
        &self,
        action: &ResourceAttributes,
        credentials: Credentials,
        head: &Parts,
    ) -> Result<()> {
        if !action.subresource.is_empty() {
            return self.check_forwarded(action, credentials, head).await;
        }
        let verb = READ_VERBS.into_iter().find(|verb| *verb == action.verb).ok_or_else(read_only)?;
        let context = self.context;
        context.api.authorizer.require(&context.user, &self.group_permission(&action.group)).await?;
        let reader = context.api.database.reader()?;
        let feeds = reader.run(Store::feeds).await?;
        let selected = clusters::in_path(&feeds, self.cluster)?;
        let resource = stored_resource(&action.group, &action.resource);
        let kinds = reader.kinds().await?;
        let visible = access::visible_feeds(context, &selected).await?;
        let namespace = match kinds_of(&kinds, &visible).find(|(_, kind)| kind.resource == resource) {
            // Kubernetes authorizes access to a Namespace object within that same namespace.
            Some(_) if verb == "get" && resource == GroupResource::new("", "namespaces") => action.name.as_str(),
            // Ignore the namespace for a cluster-scoped kind, because kubectl sends its current namespace for every
            // resource.
            Some((_, kind)) if !kind.namespaced => "",
            None if action.resource != "*" => {
                return Err(Status::forbidden(format!(
                    "the catalog has no resource {}",
                    quoted(&resource.to_string())
                )));
            }
            _ => action.namespace.as_str(),
        };
        let namespaces = Vec::from_iter((!namespace.is_empty()).then(|| namespace.to_owned()));
        let wanted =
            AccessRequest { name: &action.name, ..access_request(verb, std::slice::from_ref(&resource), &namespaces) };
        access::authorize_request(context, &reader, &feeds, &selected, wanted).await.map(drop)
    }

    /// Refuses a URL other than those of discovery and the version.
    pub async fn check_url(&self, action: &UrlAttributes) -> Result<()> {
        let segments = [self.base, &path::segments(&action.path)].concat();
        if action.verb != "get" || !matches!(Route::parse(&segments), Route::Version(_) | Route::Discovery(..)) {
            return Err(Status::forbidden("the catalog serves only discovery and /version, and only with GET"));
        }
        let permission = Permission::for_request(&Method::GET, &segments, None);
        self.context.api.authorizer.require(&self.context.user, &permission).await
    }

    /// The status of a SelfSubjectRulesReview.
    pub async fn rules(&self, namespace: &str) -> Result<Value> {
        let (verbs, all_allowed) = self.verbs(namespace).await?;
        let rule = |(resource, verbs): (&GroupResource, _)| json!({"verbs": verbs, "apiGroups": [resource.group], "resources": [resource.resource]});
        let mut urls = Vec::new();
        for url in ["/api", "/apis", "/version"] {
            let checked = self.check_url(&UrlAttributes { path: url.to_owned(), verb: "get".to_owned() }).await;
            urls.extend(decision(checked)?.is_ok().then(|| json!({"verbs": ["get"], "nonResourceURLs": [url]})));
        }
        let incomplete = !all_allowed || !self.context.api.args.forward.allowed_proxy_subresources.is_empty();
        let omission = if incomplete { "permissions for single objects and for forwarding are not listed" } else { "" };
        Ok(json!({
            "resourceRules": Vec::from_iter(verbs.iter().map(rule)), "nonResourceRules": urls,
            "incomplete": incomplete, "evaluationError": omission,
        }))
    }

    /// The verbs that each stored resource allows, and whether nothing was refused.
    async fn verbs(&self, namespace: &str) -> Result<(BTreeMap<GroupResource, Vec<&'static str>>, bool)> {
        let context = self.context;
        let mut verbs = BTreeMap::<_, Vec<_>>::new();
        if self.cluster.is_some() && !context.is_allowed_using_rules(&self.group_permission("")).await? {
            return Ok((verbs, true));
        }
        let reader = context.api.database.reader()?;
        let feeds = reader.run(Store::feeds).await?;
        let visible = access::visible_feeds(context, &clusters::in_path(&feeds, self.cluster)?).await?;
        let kinds = reader.kinds().await?;
        let mut namespaced = BTreeSet::new();
        let mut cluster_scoped = BTreeSet::new();
        for (_, kind) in kinds_of(&kinds, &visible) {
            if context.is_allowed_using_rules(&self.group_permission(&kind.resource.group)).await? {
                if kind.namespaced { &mut namespaced } else { &mut cluster_scoped }.insert(kind.resource.clone());
            }
        }
        let mut all_allowed = true;
        for (resources, namespaces) in [(namespaced, vec![namespace.to_owned()]), (cluster_scoped, Vec::new())] {
            let resources = Vec::from_iter(resources);
            for verb in READ_VERBS {
                let wanted = access_request(verb, &resources, &namespaces);
                let allowed = access::allowed_anywhere(context, &reader, &feeds, &visible, wanted).await?;
                all_allowed &= allowed.len() == resources.len();
                allowed.into_iter().for_each(|resource| verbs.entry(resource).or_default().push(verb));
            }
        }
        Ok((verbs, all_allowed))
    }

    /// Refuses a subresource unless requests for it would be forwarded. Forwarding by header, label or proxy path needs
    /// no check here, because the review request itself then goes to the live cluster.
    async fn check_forwarded(&self, action: &ResourceAttributes, credentials: Credentials, head: &Parts) -> Result<()> {
        let ResourceAttributes { namespace, group, resource, subresource, name, .. } = action.clone();
        let (verb, method) = METHODS.into_iter().find(|(verb, _)| *verb == action.verb).ok_or_else(read_only)?;
        let url = format!("/{}/api/v1/{resource}/NAME/{subresource}", self.base.join("/"));
        let not_forwarded =
            || Status::forbidden("the catalog does not forward this subresource; see --allowed-proxy-subresources");
        let request = Request::builder().method(method).uri(url).body(()).map_err(|_| not_forwarded())?.into_parts().0;
        let selection = forward::select(&self.context.api.args.forward, &request).ok().flatten();
        let selection = selection.filter(|_| group.is_empty()).ok_or_else(not_forwarded)?;
        live::require_path(self.context, &request).await?;
        let namespace = if resource == "nodes" { String::new() } else { namespace };
        let permission = Permission::Resource { verb, group, resource, subresource, namespace, name };
        live::authorize(self.context, &selection.cluster, permission, credentials, &head.headers).await.map(drop)
    }

    /// The permission for the catalog's paths of an API group.
    fn group_permission(&self, group: &str) -> Permission {
        let group_path = if group.is_empty() { ["api", "v1"] } else { ["apis", group] };
        Permission::for_request(&Method::GET, &[self.base, &group_path].concat(), None)
    }
}

fn access_request<'a>(
    verb: &'static str,
    resources: &'a [GroupResource],
    namespaces: &'a [String],
) -> AccessRequest<'a> {
    AccessRequest { verb, resources, subresource: "", namespaces, name: "", history: false, events: false }
}

fn read_only() -> Status {
    Status::forbidden("the catalog is read-only")
}
