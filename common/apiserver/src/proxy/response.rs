//! Passes the target's response, or its upgraded connection, to the caller.

use std::error::Error;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use common_text::causes;
use http::StatusCode;
use http::header::LOCATION;
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, split};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

use super::headers;
use crate::status::{Result, Status, quoted};

/// How long the target may keep sending after the caller has closed an upgraded connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The caller's side of a forwarded request.
pub(super) struct Caller {
    /// The caller's connection, if the request asks for an upgrade.
    pub upgrade: Option<OnUpgrade>,
    /// Released when the response or the upgraded connection ends.
    pub permit: Option<OwnedSemaphorePermit>,
}

impl Caller {
    /// Turns the target's response into the caller's.
    pub fn respond(self, mut answer: Response) -> Result<Response> {
        let Caller { upgrade, permit } = self;
        let status = answer.status();
        let is_upgraded = answer.status() == StatusCode::SWITCHING_PROTOCOLS;
        let headers = headers::for_caller(answer.headers(), is_upgraded);
        let refuse = |message| Err(Status::new(StatusCode::BAD_GATEWAY, message));
        let body = match upgrade {
            // Relay raw bytes only if the target accepted the upgrade. Otherwise the caller would get unchecked access
            // to the target (CVE-2018-1002105).
            Some(caller) if is_upgraded => {
                tokio::spawn(relay(caller, hyper::upgrade::on(&mut answer), permit));
                Body::empty()
            }
            None if is_upgraded => return refuse("the target switched protocols, which the request did not ask for"),
            // Refuse redirects, because clients would send their credentials to the new location (CVE-2022-3172).
            _ if status.is_redirection() && headers.contains_key(LOCATION) => {
                return refuse("the target answered with a redirect, which is not allowed; request the final path");
            }
            _ => Body::new(answer.into_body().map_err(move |error| {
                let _owned_by_the_body = &permit;
                error
            })),
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        Ok(response)
    }
}

/// The 502 response. The cause is quoted, because it can contain names from the target's certificate.
pub(super) fn bad_gateway(problem: &str, cause: &(dyn Error + 'static)) -> Status {
    Status::new(StatusCode::BAD_GATEWAY, format!("{problem}: {}", quoted(&causes(cause))))
}

/// Copies bytes between two upgraded connections until one of them closes.
async fn relay(caller: OnUpgrade, target: OnUpgrade, _permit: Option<OwnedSemaphorePermit>) {
    let Ok((caller, target)) = tokio::try_join!(caller, target) else { return };
    let (from_caller, to_caller) = split(TokioIo::new(caller));
    let (from_target, to_target) = split(TokioIo::new(target));
    let upstream = async {
        copy_and_close(from_caller, to_target).await;
        sleep(CLOSE_TIMEOUT).await;
    };
    tokio::select! {
        () = upstream => {}
        () = copy_and_close(from_target, to_caller) => {}
    }
}

async fn copy_and_close(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let _ = copy(&mut from, &mut to).await;
    let _ = to.shutdown().await;
}
