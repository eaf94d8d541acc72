//! Self reviews, with which clients such as k9s and `kubectl auth` ask what they may do.
//!
//! An answer says what the catalog would do with the request, not what the cluster would do. As in Kubernetes, a review
//! needs no permission. Each answer first checks the permission for the URL path, so it reveals nothing about a
//! forbidden cluster.

mod answers;
mod request;

use axum::body::Body;
use axum::response::Response;
use common_apiserver::proxy::Credentials;
use common_apiserver::status::{Result, Status};
use common_http::response::json;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use serde_json::{Value, json};

use self::answers::Server;
use self::request::{AccessSpec, RulesSpec};
use crate::context::Context;
use crate::route::Route;

const BODY_BYTES_MAX: usize = 64 << 10;
/// The segments of a review's path below the server's: `apis`, the group, the version and the resource.
const REVIEW_PATH_SEGMENTS: usize = 4;

/// The type of a self review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Review {
    /// SelfSubjectAccessReview: checks one action.
    Access,
    /// SelfSubjectRulesReview: lists the allowed actions in a namespace.
    Rules,
    /// The user's name and groups.
    Identity,
}

impl Review {
    /// The review that a POST to this route creates, and its cluster.
    pub fn of<'a>(route: &Route<'a>) -> Option<(Review, Option<&'a str>)> {
        let Route::Objects(cluster, path) = route else { return None };
        let review = match (path.group, path.version, path.namespace, path.resource, path.name) {
            ("authorization.k8s.io", "v1", None, "selfsubjectaccessreviews", None) => Review::Access,
            ("authorization.k8s.io", "v1", None, "selfsubjectrulesreviews", None) => Review::Rules,
            ("authentication.k8s.io", "v1", None, "selfsubjectreviews", None) => Review::Identity,
            _ => return None,
        };
        Some((review, *cluster))
    }
}

/// Answers a review. `segments` are those of its path, and `credentials` those for forwarded requests.
pub async fn serve(
    context: &Context<'_>,
    (review, cluster): (Review, Option<&str>),
    segments: &[&str],
    credentials: Credentials,
    head: &Parts,
    body: Body,
) -> Result<Response> {
    let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| {
        let message = format!("the review is incomplete or exceeds the limit of {} KiB", BODY_BYTES_MAX >> 10);
        Status::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    })?;
    let content_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (base, review_path) = segments.split_at(segments.len() - REVIEW_PATH_SEGMENTS);
    let server = Server { context, base, cluster };
    let (kind, mut answer) = match review {
        Review::Access => {
            let spec: AccessSpec = request::spec(content_type, &body)?;
            let checked = match (&spec.resource_attributes, &spec.non_resource_attributes) {
                (Some(action), None) => server.check_resource(action, credentials, head).await,
                (None, Some(action)) => server.check_url(action).await,
                _ => {
                    return Err(Status::bad_request(
                        "set one of spec.resourceAttributes and spec.nonResourceAttributes",
                    ));
                }
            };
            let status = match answers::decision(checked)? {
                Ok(()) => json!({"allowed": true}),
                Err(refusal) => json!({"allowed": false, "reason": refusal.to_string()}),
            };
            ("SelfSubjectAccessReview", json!({"spec": spec, "status": status}))
        }
        Review::Rules => {
            let spec: RulesSpec = request::spec(content_type, &body)?;
            if spec.namespace.is_empty() {
                return Err(Status::bad_request("set spec.namespace"));
            }
            let status = server.rules(&spec.namespace).await?;
            ("SelfSubjectRulesReview", json!({"spec": spec, "status": status}))
        }
        Review::Identity => ("SelfSubjectReview", identity(context)),
    };
    answer["kind"] = kind.into();
    answer["apiVersion"] = review_path[1..3].join("/").into();
    answer["metadata"] = json!({});
    Ok(json(StatusCode::CREATED, format!("{answer}\n")))
}

fn identity(context: &Context<'_>) -> Value {
    let user = &context.user;
    json!({"status": {"userInfo": {"username": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra}}})
}
