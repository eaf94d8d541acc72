//! The HTTP server. Whatever untrusted clients do, probes and authenticated users get their response.
//! The server speaks HTTP/2 only if its [handshake](crate::Handshake) offers that.
//!
//! After an HTTP/1 upgrade or CONNECT request, a handler can take the connection over with [`hyper::upgrade::on`]. The
//! server then neither counts nor closes that connection, so the handler needs its own limits.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Request, StatusCode};
use common_runtime::lock;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::pki_types::CertificateDer;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tower_service::Service;

use crate::limiter::{ConnectionLimiter, State};
use crate::stall::{StreamExecutor, WatchedBody};
use crate::tls::ServerCertificate;

/// Timeout for a TLS handshake, for a request's headers, and between requests.
const HEADER_TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout for a client that stops reading or becomes unreachable.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum total size of a request's headers. It is large, because browsers also send the cookies of other programs.
const HEADER_BYTES: usize = 64 << 10;

/// Maximum header fields per HTTP/1 request. kube-apiserver sends one for each group of the user.
const HEADER_FIELDS_MAX: usize = 512;

/// Concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 100;

/// Maximum unread bytes of one HTTP/2 request body. The connection's window holds the windows of all streams, so that a
/// stalled upload does not block other requests.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;

/// Number of requests after which an HTTP/2 connection is closed, unless one of them was authenticated. This is enough
/// to load a web page with its assets.
const ANONYMOUS_STREAMS_MAX: u32 = 32;

/// Number of connections to accept before yielding to other tasks.
const ACCEPT_BATCH: u64 = 64;

/// Grace period for running requests at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

type SharedLimiter = Arc<Mutex<ConnectionLimiter<oneshot::Sender<()>>>>;

/// The limits that differ between servers.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum size of a request's headers.
    pub header_bytes: usize,
    /// A factor for the number of connections. With 1, there may be 200 new, 400 anonymous and 200 authenticated ones. More
    /// need [`raise_open_file_limit`](crate::raise_open_file_limit).
    pub connection_scale: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { header_bytes: HEADER_BYTES, connection_scale: 1 }
    }
}

/// The connection of a request. Every request has it as an extension.
#[derive(Clone)]
pub struct Peer {
    id: u64,
    limiter: SharedLimiter,
    /// The client's address.
    pub address: IpAddr,
    /// Whether the connection is encrypted.
    pub tls: bool,
    /// The certificate chain of a client that has proved to have its key. Nothing else about it is verified yet.
    pub certificates: Arc<[CertificateDer<'static>]>,
}

impl Peer {
    /// Protects this connection from eviction by anonymous ones, and keeps it open after the response.
    pub fn mark_authenticated(&self) {
        self.set_state(State::Authenticated);
    }

    fn is_authenticated(&self) -> bool {
        lock(&self.limiter).is_authenticated(self.id)
    }

    fn set_state(&self, state: State) {
        lock(&self.limiter).set_state(self.id, state);
    }
}

/// Removes a connection from the limiter when it is dropped.
struct ConnectionGuard(Peer);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        lock(&self.0.limiter).remove(self.0.id);
    }
}

/// The settings of all connections.
#[derive(Clone)]
struct ConnectionConfig {
    router: Router,
    certificate: Option<Arc<ServerCertificate>>,
    limits: Limits,
}

/// A tokio runtime that is safe to drop in async code.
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
        let site = ConnectionConfig { router, certificate: certificate.map(Arc::new), limits: Limits::default() };
        accept(TcpListener::from_std(listener)?, site, shutdown).await;
        Ok(())
    });
    let _runtime = BackgroundRuntime(Some(runtime));
    accepting.await?
}

/// As [`serve`], for handlers that share connection pools with the rest of the program.
pub async fn serve_on_this_runtime(
    listener: TcpListener,
    router: Router,
    certificate: ServerCertificate,
    limits: Limits,
    shutdown: impl Future<Output = ()>,
) {
    accept(listener, ConnectionConfig { router, certificate: Some(Arc::new(certificate)), limits }, shutdown).await;
}

async fn accept(listener: TcpListener, site: ConnectionConfig, shutdown: impl Future<Output = ()>) {
    let limiter = Arc::new(Mutex::new(ConnectionLimiter::new(site.limits.connection_scale)));
    let draining = watch::Sender::new(());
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
            // File descriptors ran out, or the client already disconnected. Wait for other connections to close.
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let (slot, evicted) = register(&limiter, from.ip(), site.certificate.is_some());
        let answered = serve_connection(stream, slot, site.clone(), draining.subscribe());
        tokio::spawn(async move {
            tokio::select! {
                () = answered => {}
                _ = evicted => {}
            }
        });
    }
    drop(listener);
    draining.send_replace(());
    let _ = timeout(DRAIN_TIMEOUT, draining.closed()).await;
}

fn register(limiter: &SharedLimiter, from: IpAddr, tls: bool) -> (ConnectionGuard, oneshot::Receiver<()>) {
    let (handle, evicted) = oneshot::channel();
    let id = lock(limiter).insert(from, handle);
    (
        ConnectionGuard(Peer { id, limiter: Arc::clone(limiter), address: from, tls, certificates: Arc::default() }),
        evicted,
    )
}

async fn serve_connection(
    stream: TcpStream,
    mut slot: ConnectionGuard,
    mut site: ConnectionConfig,
    draining: watch::Receiver<()>,
) {
    // The kernel then closes a stalled connection, even if the client's receive buffer stays full. If this option is
    // unsupported, the connection limits still apply.
    let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(STALL_TIMEOUT));
    // Otherwise the last part of a streamed response waits for the client's delayed acknowledgement.
    let _ = stream.set_nodelay(true);
    let Some(certificate) = site.certificate.take() else { return serve_http1(stream, &slot.0, site, draining).await };
    let handshake = TlsAcceptor::from(certificate.config()).accept(stream);
    let Ok(Ok(stream)) = timeout(HEADER_TIMEOUT, handshake).await else { return };
    let (_, session) = stream.get_ref();
    slot.0.certificates = session.peer_certificates().unwrap_or_default().into();
    match session.alpn_protocol() {
        Some(b"h2") => serve_http2(stream, &slot.0, site, draining).await,
        _ => serve_http1(stream, &slot.0, site, draining).await,
    }
}

async fn serve_http1(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: &Peer,
    site: ConnectionConfig,
    mut draining: watch::Receiver<()>,
) {
    let service = service_fn(|mut request: Request<Incoming>| {
        peer.set_state(State::Anonymous);
        request.extensions_mut().insert(peer.clone());
        let answered = site.router.clone().call(request.map(Body::new));
        async {
            let mut response = answered.await?;
            // An anonymous client gets one request per connection, so pipelining cannot bypass the limits.
            if !peer.is_authenticated() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, !>(response)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_headers(HEADER_FIELDS_MAX)
        .max_header_size(site.limits.header_bytes)
        .max_buf_size(site.limits.header_bytes);
    let mut connection = http.serve_connection(TokioIo::new(stream), service).with_upgrades();
    // Ignore errors from clients that disconnect.
    tokio::select! {
        _ = &mut connection => return,
        _ = draining.changed() => Pin::new(&mut connection).graceful_shutdown(),
    }
    let _ = connection.await;
}

/// Serves an HTTP/2 connection. Requests overlap, so it stays authenticated after its first authenticated request.
async fn serve_http2(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: &Peer,
    site: ConnectionConfig,
    mut draining: watch::Receiver<()>,
) {
    let anonymous = AtomicU32::new(0);
    let exhausted = Notify::new();
    let service = service_fn(|mut request: Request<Incoming>| {
        if !peer.is_authenticated() {
            peer.set_state(State::Anonymous);
            if anonymous.fetch_add(1, Ordering::Relaxed) + 1 == ANONYMOUS_STREAMS_MAX {
                exhausted.notify_one();
            }
        }
        request.extensions_mut().insert(peer.clone());
        let answered = site.router.clone().call(request.map(Body::new));
        async { Ok::<_, !>(answered.await?.map(WatchedBody)) }
    });
    let mut http = http2::Builder::new(StreamExecutor(STALL_TIMEOUT));
    http.timer(TokioTimer::new())
        .keep_alive_interval(STALL_TIMEOUT)
        .keep_alive_timeout(STALL_TIMEOUT)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES * STREAMS_MAX)
        .max_header_list_size(u32::try_from(site.limits.header_bytes).unwrap_or(u32::MAX));
    let mut connection = http.serve_connection(TokioIo::new(stream), service);
    let stays_anonymous = async {
        let _ = timeout(HEADER_TIMEOUT, exhausted.notified()).await;
        wait_forever_if_authenticated(peer).await;
    };
    tokio::select! {
        _ = &mut connection => return,
        _ = draining.changed() => {}
        () = stays_anonymous => {}
    }
    Pin::new(&mut connection).graceful_shutdown();
    // A client can ignore the request to close, so drop an anonymous connection after a timeout.
    tokio::select! {
        _ = connection => {}
        () = async { sleep(HEADER_TIMEOUT).await; wait_forever_if_authenticated(peer).await } => {}
    }
}

/// Returns at once for an anonymous connection, and never for an authenticated one.
async fn wait_forever_if_authenticated(peer: &Peer) {
    if peer.is_authenticated() {
        std::future::pending::<()>().await;
    }
}
