//! A reverse proxy for API servers, with watches and protocol upgrades.
//!
//! Each request gets its own HTTP/1.1 connection, so callers share neither a TLS identity nor a flow-control window. The
//! program opens that connection, which may be a stream of a tunnel.

mod credentials;
mod headers;
mod target;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use common_text::{causes, span};
use http::header::{HOST, LOCATION};
use http::{Method, StatusCode};
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, split};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

pub use self::credentials::{CHILD_AUTHORIZATION, Credentials};
pub use self::target::{Target, path_below};
use crate::status::{Result, Status, quoted};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which the target may go on sending after the caller has closed an upgraded connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The largest response head, and the read buffer of a connection.
const BUFFER_BYTES: usize = 128 << 10;

/// A valid request that waits for its connection.
pub struct Outgoing {
    request: Request,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    /// The caller's connection, if the request asks for an upgrade.
    upgrade: Option<OnUpgrade>,
    permit: Option<Arc<OwnedSemaphorePermit>>,
}

impl Outgoing {
    /// Turns a caller's request into one for the target. `path` comes from [`path_below`], and the query stays as it is.
    pub fn new(request: Request, target: &Target, path: &str, credentials: Credentials) -> Result<Outgoing> {
        let (mut head, body) = request.into_parts();
        if head.method == Method::CONNECT {
            return Err(Status::new(StatusCode::METHOD_NOT_ALLOWED, "the proxy does not forward CONNECT requests"));
        }
        let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| headers::is_upgrade(&head.headers));
        let mut request = Request::new(body);
        *request.method_mut() = head.method;
        *request.uri_mut() = target.uri(path, head.uri.query())?;
        *request.headers_mut() = headers::for_target(&head.headers, upgrade.is_some());
        request.headers_mut().insert(HOST, target.host_header());
        request.headers_mut().extend(credentials.headers);
        Ok(Outgoing { request, tls: target.tls(credentials.identity)?, upgrade, permit: None })
    }

    /// Keeps a permit until the connection to the target has closed.
    pub fn with_permit(self, permit: OwnedSemaphorePermit) -> Outgoing {
        Outgoing { permit: Some(Arc::new(permit)), ..self }
    }

    /// Sends the request over a new connection to [`Target::address`]. Dropping the response closes that connection.
    pub async fn send(mut self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Response> {
        let Some((connector, name)) = self.tls.take() else { return self.exchange(stream).await };
        let stream = timeout(HANDSHAKE_TIMEOUT, connector.connect(name, stream)).await.map_err(|_| {
            let message = format!("the target did not finish the TLS handshake within {}", span(HANDSHAKE_TIMEOUT));
            Status::new(StatusCode::GATEWAY_TIMEOUT, message)
        })?;
        let problem = "TLS error; the target needs a certificate for its address from the cluster's CA";
        self.exchange(stream.map_err(|error| bad_gateway(problem, &error))?).await
    }

    async fn exchange(self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Response> {
        let failed = |error: hyper::Error| bad_gateway("the target sent no valid HTTP response", &error);
        let handshake = http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = handshake.map_err(failed)?;
        // The response or its body reports the connection's errors.
        spawn(self.permit.clone(), connection.with_upgrades());
        let mut answer = sender.send_request(self.request).await.map_err(failed)?;
        let is_upgraded = answer.status() == StatusCode::SWITCHING_PROTOCOLS;
        let refuse = |message| Err(Status::new(StatusCode::BAD_GATEWAY, message));
        match self.upgrade {
            // After a refused upgrade, the caller must not get a raw connection (CVE-2018-1002105).
            Some(caller) if is_upgraded => spawn(self.permit, relay(caller, hyper::upgrade::on(&mut answer))),
            None if is_upgraded => return refuse("the target switched protocols, which the request did not ask for"),
            // Clients would send their credentials to the new location (CVE-2022-3172).
            _ if answer.status().is_redirection() && answer.headers().contains_key(LOCATION) => {
                return refuse("the target answered with a redirect, which is not allowed; request the final path");
            }
            _ => {}
        }
        let (head, body) = answer.into_parts();
        let mut response = Response::new(Body::new(body));
        *response.status_mut() = head.status;
        *response.headers_mut() = headers::for_caller(&head.headers, is_upgraded);
        Ok(response)
    }
}

fn spawn(permit: Option<Arc<OwnedSemaphorePermit>>, task: impl Future + Send + 'static) {
    tokio::spawn(async move {
        task.await;
        drop(permit);
    });
}

/// Copies bytes between two upgraded connections until one of them closes.
async fn relay(caller: OnUpgrade, target: OnUpgrade) {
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

/// The cause is quoted, because it can contain names from the target's certificate.
fn bad_gateway(problem: &str, cause: &(dyn Error + 'static)) -> Status {
    Status::new(StatusCode::BAD_GATEWAY, format!("{problem}: {}", quoted(&causes(cause))))
}
