//! Requests to the parent's API server, with limits on their time and size.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::response::Response;
use common_apiserver::status::Status;
use common_text::{causes, escape_json, span};
use http::header::{ACCEPT, CONTENT_TYPE};
use http::request::Builder;
use http::{Request, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use super::error::{Error, Result};

/// The media type of server-side apply.
pub const APPLY: &str = "application/apply-patch+yaml";

const TIMEOUT: Duration = Duration::from_secs(40);
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The hub's client of the parent.
#[derive(Clone)]
pub struct Parent(pub kube::Client);

impl Parent {
    /// Reads a JSON document.
    pub async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<T> {
        parse(self.send(Request::get(url).header(ACCEPT, "application/json"), None).await?).await
    }

    /// Sends a request, and returns the response if it is a success. The default media type is JSON.
    pub async fn send(&self, mut request: Builder, body: Option<&Value>) -> Result<Response> {
        let mut body = body.map(Value::to_string).unwrap_or_default();
        match request.headers_ref().and_then(|headers| headers.get(CONTENT_TYPE)).map(|given| given == APPLY) {
            // An apply patch is parsed as YAML, which refuses some characters that JSON allows.
            Some(true) => body = escape_json(&body),
            Some(false) => {}
            None => request = request.header(CONTENT_TYPE, "application/json"),
        }
        let request = request.body(body.into_bytes().into());
        let request = request.map_err(|error| Error::bad_request(format!("cannot forward the request: {error}")))?;
        let response = timeout(TIMEOUT, self.0.send(request)).await.map_err(|_| timed_out())?;
        let unreachable_error =
            |error| Status::unavailable(format!("the hub cannot reach the parent: {}", causes(&error)));
        let response = response.map_err(unreachable_error)?.map(Body::new);
        match response.status() {
            code if code.is_success() => Ok(response),
            StatusCode::UNAUTHORIZED => Err(Status::unavailable("the parent rejects the hub's credentials").into()),
            code => Err(Error::Api(code, Value::Object(parse(response).await?))),
        }
    }
}

/// Reads the JSON body of a response.
pub async fn parse<T: DeserializeOwned>(response: Response) -> Result<T> {
    let code = response.status();
    let limit = RESPONSE_BYTES_MAX >> 20;
    let body = timeout(TIMEOUT, to_bytes(response.into_body(), RESPONSE_BYTES_MAX)).await.map_err(|_| timed_out())?;
    let bad_gateway =
        |problem: &str| Status::new(StatusCode::BAD_GATEWAY, format!("the parent's response ({code}) {problem}"));
    let body = body.map_err(|_| {
        bad_gateway(&format!("is incomplete or exceeds the limit of {limit} MiB; for a list, lower --chunk-size"))
    })?;
    Ok(serde_json::from_slice(&body).map_err(|_| bad_gateway("is not the expected JSON"))?)
}

fn timed_out() -> Status {
    Status::new(StatusCode::GATEWAY_TIMEOUT, format!("the parent did not answer the hub within {}", span(TIMEOUT)))
}
