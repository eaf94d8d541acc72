//! The routes and limits of the shadow API.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common_apiserver::auth::{Authorizer, Permission, User};
use common_apiserver::discovery::resource_list;
use common_apiserver::limits::RateLimiter;
use common_apiserver::path::is_watch;
use common_apiserver::status::{Status, quoted};
use common_text::span;
use etcd_sync_fleet_core::distribution::names::SHADOW_VERSION_HEADER;
use etcd_sync_fleet_core::names::is_dns_label;
use http::{Method, StatusCode};
use serde_json::json;
use tokio::sync::Semaphore;

use super::call::ShadowRequest;
use super::error::{Error, Result};
use super::parent::{APPLY, Parent};
use super::queue::Queue;
use super::resources::Resources;
use super::{apply, read, update, write};
use crate::context::Hub;

/// The API group.
pub const GROUP: &str = "shadow";
/// The version of [`GROUP`].
pub const VERSION: &str = "v1alpha1";

const WATCHES_MAX: usize = 200;
const BODY_BYTES_MAX: usize = 3 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The flags of the shadow API.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "API server")]
#[group(id = "shadow")]
pub struct Args {
    /// Requests per second that one user may send to the shadow API
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    max_shadow_rate: u32,
}

/// The state of the shadow API.
pub struct Shadow {
    hub: Hub,
    reserved_namespace: String,
    resources: Resources,
    rate: RateLimiter,
    queue: Queue,
    watches: Arc<Semaphore>,
}

/// The authenticated user, and the authorizer for additional permission checks.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub user: &'a User,
    pub authorizer: &'a Authorizer,
}

/// The discovery document, which hides the served resources. Otherwise kubectl could prefer them to the real ones, and the
/// parent's garbage collector, quota and namespace controllers would treat their objects as real. Clients report an empty
/// list as an error, so it has one entry without verbs.
pub fn discovery() -> Response {
    let entry = json!({"name": "shadowapis", "singularName": "shadowapi", "kind": "ShadowAPI", "namespaced": false, "verbs": []});
    resource_list(GROUP, VERSION, vec![entry])
}

impl Shadow {
    /// An API that stores its Manifests in this namespace.
    pub fn new(args: &Args, hub: Hub, reserved_namespace: &str) -> Shadow {
        Shadow {
            hub,
            reserved_namespace: reserved_namespace.to_owned(),
            resources: Resources::default(),
            rate: RateLimiter::new("user", args.max_shadow_rate, args.max_shadow_rate),
            queue: Queue::default(),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
        }
    }

    /// The namespace of the Manifests.
    pub fn reserved_namespace(&self) -> &str {
        &self.reserved_namespace
    }

    /// Answers an authorized request. `segments` is the path after the version.
    pub async fn handle(&self, caller: Caller<'_>, segments: &[&str], request: Request) -> Response {
        Box::pin(self.route(caller, segments, request)).await.into_response()
    }

    async fn route(&self, caller: Caller<'_>, segments: &[&str], request: Request) -> Result<Response> {
        self.admit(&caller.user.name, request.method())?;
        let (namespace, plural, name, is_scale) = split(segments)?;
        let _permits = self.queue.enter(&caller.user.name).await?;
        let (head, body) = request.into_parts();
        let body = read_body(body).await?;
        let parent = &Parent(self.hub.client.clone());
        let resources = &self.resources;
        let api_version = head.headers.get(SHADOW_VERSION_HEADER).and_then(|value| value.to_str().ok());
        let resource = resources.find(parent, plural, api_version).await?;
        let is_list = head.method == Method::GET && name.is_empty();
        let fits_scope = if namespace.is_empty() { is_list || !resource.is_namespaced } else { resource.is_namespaced };
        if !fits_scope || is_scale && !resource.is_scalable {
            return Err(Status::unknown_path().into());
        }
        let reserved_namespace = &self.reserved_namespace;
        let call = ShadowRequest { parent, resources, reserved_namespace, resource, namespace, name, head, body };
        self.dispatch(&call, caller, is_scale).await
    }

    fn admit(&self, user: &str, method: &Method) -> Result<()> {
        self.rate.admit(user, Instant::now())?;
        let problem = if !self.hub.gates.shadow_api {
            "the shadow API is off; start the hub with --feature-gates=ShadowAPI=true"
        } else if method != Method::GET && !*self.hub.writable.borrow() {
            "this cluster is a standby, or its role is unknown; make changes in the primary"
        } else {
            return Ok(());
        };
        Err(Status::unavailable(problem).into())
    }

    async fn dispatch(&self, call: &ShadowRequest<'_>, caller: Caller<'_>, is_scale: bool) -> Result<Response> {
        match (call.head.method.as_str(), call.name.is_empty()) {
            ("GET", true) if is_watch(call.head.uri.query()) => {
                let limit_error = |_| {
                    Status::too_many_requests(format!("the limit of {WATCHES_MAX} watches is reached; try again later"))
                };
                read::watch(call, Arc::clone(&self.watches).try_acquire_owned().map_err(limit_error)?).await
            }
            ("GET", true) => read::list(call).await,
            ("GET", false) if is_scale => update::get_scale(call).await,
            ("GET", false) => read::get(call).await,
            ("POST", true) => write::create(call).await,
            ("PATCH", false) if call.media_type() == APPLY && !is_scale => {
                let parts = [GROUP, call.resource.plural.as_str(), "", call.namespace, call.name];
                let [group, resource, subresource, namespace, name] = parts.map(str::to_owned);
                let create = Permission::Resource { verb: "create", group, resource, subresource, namespace, name };
                apply::apply(call, caller.authorizer.require(caller.user, &create)).await
            }
            ("PUT" | "PATCH", false) => update::update(call, is_scale).await,
            ("DELETE", false) if !is_scale => write::delete(call).await,
            _ => {
                Err(Status::new(StatusCode::METHOD_NOT_ALLOWED, "the shadow API does not support this method here")
                    .into())
            }
        }
    }
}

/// Splits a path into the namespace, the resource, the name, and whether it ends in `scale`.
fn split<'a>(segments: &[&'a str]) -> Result<(&'a str, &'a str, &'a str, bool)> {
    let (namespace, rest) = match *segments {
        ["namespaces", namespace, _, ..] if !is_dns_label(namespace) => {
            return Err(Error::bad_request(format!("the namespace {} is not a DNS label", quoted(namespace))));
        }
        ["namespaces", namespace, _, ..] => (namespace, &segments[2..]),
        _ => ("", segments),
    };
    match *rest {
        [plural] => Ok((namespace, plural, "", false)),
        [plural, name] | [plural, name, "scale"] if !name.is_empty() => Ok((namespace, plural, name, rest.len() == 3)),
        _ => Err(Status::new(StatusCode::NOT_FOUND, "the only subresource in the shadow API is scale").into()),
    }
}

async fn read_body(body: Body) -> Result<Bytes> {
    if let Ok(Ok(body)) = tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await {
        return Ok(body);
    }
    let message = format!(
        "the body exceeds the limit of {} MiB, or did not arrive within {}",
        BODY_BYTES_MAX >> 20,
        span(BODY_TIMEOUT)
    );
    Err(Status::new(StatusCode::PAYLOAD_TOO_LARGE, message).into())
}
