//! The HTTP server. Whatever untrusted clients do, probes and authenticated users get their response.
//! The server speaks only HTTP/1, so a connection never has more than one request in flight.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::header::{CONNECTION, HOST, LOCATION};
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tower_service::Service;

use crate::limiter::{ConnectionLimiter, State};
use crate::tls::ServerCertificate;

/// How long a TLS handshake may take, a request's header, and the pause between two requests.
const HEADER_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a client may take nothing of its answer, or be away.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Largest header of a request. Browsers send cookies of other programs, too.
const HEADER_BYTES: usize = 64 << 10;

/// Connections accepted in a row.
const ACCEPT_BATCH: u64 = 64;

/// How long what is under way may take when the server ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

type SharedLimiter = Arc<Mutex<ConnectionLimiter<oneshot::Sender<()>>>>;

/// The connection of a request. Every request has it as an extension.
#[derive(Clone)]
pub struct Peer {
    id: u64,
    limiter: SharedLimiter,
    /// Whether the connection is encrypted.
    pub tls: bool,
}

impl Peer {
    /// Protects this connection from eviction by anonymous ones, and keeps it open after the response.
    pub fn mark_authenticated(&self) {
        self.set_state(State::Authenticated);
    }

    fn set_state(&self, state: State) {
        lock(&self.limiter).set_state(self.id, state);
    }
}

/// Removes a connection from the limiter when it is dropped.
struct Slot(Peer);

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.0.limiter).remove(self.0.id);
    }
}

/// A runtime that may be dropped anywhere.
struct BackgroundRuntime(Option<Runtime>);

impl Drop for BackgroundRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Serves `router` until `shutdown` resolves, then gives running requests a few seconds. With a certificate, it speaks TLS.
///
/// # Errors
/// The server's thread cannot be started, or cannot use the listener.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    certificate: Option<ServerCertificate>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    // On its own thread, a flood of connections slows nothing else down.
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("http").enable_all().build()?;
    let listener = listener.into_std()?;
    let accepting = runtime.spawn(async move {
        accept(TcpListener::from_std(listener)?, router, certificate.map(Arc::new), shutdown).await;
        Ok(())
    });
    let _runtime = BackgroundRuntime(Some(runtime));
    accepting.await?
}

async fn accept(
    listener: TcpListener,
    router: Router,
    certificate: Option<Arc<ServerCertificate>>,
    shutdown: impl Future<Output = ()>,
) {
    let (limiter, graceful) = (SharedLimiter::default(), GracefulShutdown::new());
    tokio::pin!(shutdown);
    for count in 1_u64.. {
        // Yield, so that accepted connections are served before any is evicted.
        if count.is_multiple_of(ACCEPT_BATCH) {
            yield_now().await;
        }
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut shutdown => break,
        };
        let Ok((stream, from)) = accepted else {
            // No more files, or one that has gone already: others may end meanwhile.
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let (slot, evicted) = register(&limiter, from.ip(), certificate.is_some());
        let answered = serve_connection(stream, slot, router.clone(), certificate.clone(), graceful.watcher());
        tokio::spawn(async move {
            tokio::select! {
                () = answered => {}
                _ = evicted => {}
            }
        });
    }
    drop(listener);
    let _ = timeout(DRAIN_TIMEOUT, graceful.shutdown()).await;
}

fn register(limiter: &SharedLimiter, from: IpAddr, tls: bool) -> (Slot, oneshot::Receiver<()>) {
    let (handle, evicted) = oneshot::channel();
    let id = lock(limiter).insert(from, handle);
    (Slot(Peer { id, limiter: Arc::clone(limiter), tls }), evicted)
}

async fn serve_connection(
    stream: TcpStream,
    slot: Slot,
    router: Router,
    certificate: Option<Arc<ServerCertificate>>,
    watcher: Watcher,
) {
    // The kernel ends it then, also when the client's buffer stays full. Where it cannot, crowds are limited all the same.
    let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(STALL_TIMEOUT));
    let Some(certificate) = certificate else { return serve_requests(stream, &slot, router, watcher).await };
    match timeout(HEADER_TIMEOUT, speaks_tls(&stream)).await {
        Ok(true) => {
            let handshake = TlsAcceptor::from(certificate.config()).accept(stream);
            if let Ok(Ok(stream)) = timeout(HEADER_TIMEOUT, handshake).await {
                serve_requests(stream, &slot, router, watcher).await;
            }
        }
        Ok(false) => serve_requests(stream, &slot, Router::new().fallback(redirect_to_https), watcher).await,
        Err(_) => {}
    }
}

async fn speaks_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    matches!(stream.peek(&mut first).await, Ok(1) if first[0] == TLS_HANDSHAKE)
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    slot: &Slot,
    router: Router,
    watcher: Watcher,
) {
    let service = service_fn(|mut request: Request<Incoming>| {
        slot.0.set_state(State::Anonymous);
        request.extensions_mut().insert(slot.0.clone());
        let answered = router.clone().call(request.map(Body::new));
        async {
            let mut response = answered.await?;
            // An anonymous client gets one request per connection, so pipelining cannot bypass the limits.
            if !lock(&slot.0.limiter).is_authenticated(slot.0.id) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_header_size(HEADER_BYTES)
        .max_buf_size(HEADER_BYTES);
    // A connection that the client breaks off is no error of ours.
    let _ = watcher.watch(http.serve_connection(TokioIo::new(stream), service)).await;
}

/// The answer to plain HTTP where TLS is expected: without it people see only an empty reply.
async fn redirect_to_https(request: Request<Body>) -> Result<Response, Infallible> {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let url = format!("https://{host}{}", request.uri().path_and_query().map_or("/", |path| path.as_str()));
    let body = format!("this server speaks HTTPS only: {url}\n");
    Ok((StatusCode::TEMPORARY_REDIRECT, [(LOCATION, url)], body).into_response())
}

fn lock(limiter: &SharedLimiter) -> std::sync::MutexGuard<'_, ConnectionLimiter<oneshot::Sender<()>>> {
    limiter.lock().unwrap_or_else(PoisonError::into_inner)
}
