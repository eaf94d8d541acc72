//! The HTTP server of both programs. Untrusted clients reach it: whatever they do, a probe and an operator get their answer.
//! HTTP/1 only, so that a connection never has more than one request under way.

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

use crate::limiter::{Guests, Standing};
use crate::tls::Identity;

/// How long a TLS handshake may take, a request's header, and the pause between two requests.
const HEADER: Duration = Duration::from_secs(15);

/// How long a client may take nothing of its answer, or be away.
const STALLED: Duration = Duration::from_secs(30);

/// Largest header of a request. Browsers send cookies of other programs, too.
const HEADER_BYTES: usize = 64 << 10;

/// Connections accepted in a row.
const GROUP: u64 = 64;

/// How long what is under way may take when the server ends.
const DRAIN: Duration = Duration::from_secs(3);

/// The first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

type Door = Arc<Mutex<Guests<oneshot::Sender<()>>>>;

/// Who sent a request; every request has it as an extension.
#[derive(Clone)]
pub struct Caller {
    id: u64,
    door: Door,
    /// Whether the connection is encrypted.
    pub tls: bool,
}

impl Caller {
    /// The request has the token: no crowd without it takes this connection's place.
    pub fn known(&self) {
        self.stands(Standing::Known);
    }

    fn stands(&self, standing: Standing) {
        lock(&self.door).stands(self.id, standing);
    }
}

/// Its place is free again when the connection ends, whatever ends it.
struct Place(Caller);

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.0.door).leave(self.0.id);
    }
}

/// A runtime that may be dropped anywhere.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Answers with `router` until `stop`, then lets what is under way end for a moment. With an identity it speaks TLS.
///
/// # Errors
/// The system gives it no thread, or takes the listener away.
pub async fn answer(
    listener: TcpListener,
    router: Router,
    identity: Option<Identity>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    // A thread of its own: a crowd at the door slows nothing else down.
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("http").enable_all().build()?;
    let listener = listener.into_std()?;
    let accepting = runtime.spawn(async move {
        accept(TcpListener::from_std(listener)?, router, identity.map(Arc::new), stop).await;
        Ok(())
    });
    let _threads = Threads(Some(runtime));
    accepting.await?
}

async fn accept(
    listener: TcpListener,
    router: Router,
    identity: Option<Arc<Identity>>,
    stop: impl Future<Output = ()>,
) {
    let (door, graceful) = (Door::default(), GracefulShutdown::new());
    tokio::pin!(stop);
    for count in 1_u64.. {
        // Who is in has a turn before many others come: else it might have to go before it was served.
        if count.is_multiple_of(GROUP) {
            yield_now().await;
        }
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut stop => break,
        };
        let Ok((stream, from)) = accepted else {
            // No more files, or one that has gone already: others may end meanwhile.
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        let (place, sent_away) = enter(&door, from.ip(), identity.is_some());
        let answered = connection(stream, place, router.clone(), identity.clone(), graceful.watcher());
        tokio::spawn(async move {
            tokio::select! {
                () = answered => {}
                _ = sent_away => {}
            }
        });
    }
    drop(listener);
    let _ = timeout(DRAIN, graceful.shutdown()).await;
}

fn enter(door: &Door, from: IpAddr, tls: bool) -> (Place, oneshot::Receiver<()>) {
    let (ticket, sent_away) = oneshot::channel();
    let id = lock(door).enter(from, ticket);
    (Place(Caller { id, door: Arc::clone(door), tls }), sent_away)
}

async fn connection(
    stream: TcpStream,
    place: Place,
    router: Router,
    identity: Option<Arc<Identity>>,
    watcher: Watcher,
) {
    // The kernel ends it then, also when the client's buffer stays full. Where it cannot, crowds are limited all the same.
    let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(STALLED));
    let Some(identity) = identity else { return requests(stream, &place, router, watcher).await };
    match timeout(HEADER, speaks_tls(&stream)).await {
        Ok(true) => {
            let handshake = TlsAcceptor::from(identity.config()).accept(stream);
            if let Ok(Ok(stream)) = timeout(HEADER, handshake).await {
                requests(stream, &place, router, watcher).await;
            }
        }
        Ok(false) => requests(stream, &place, Router::new().fallback(over_tls), watcher).await,
        Err(_) => {}
    }
}

async fn speaks_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    matches!(stream.peek(&mut first).await, Ok(1) if first[0] == TLS_HANDSHAKE)
}

async fn requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    place: &Place,
    router: Router,
    watcher: Watcher,
) {
    let service = service_fn(|mut request: Request<Incoming>| {
        place.0.stands(Standing::Asking);
        request.extensions_mut().insert(place.0.clone());
        let answered = router.clone().call(request.map(Body::new));
        async {
            let mut response = answered.await?;
            // Who lacks the token comes in again for each request: a thousand sent at once are one.
            if !lock(&place.0.door).is_known(place.0.id) {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER).max_header_size(HEADER_BYTES).max_buf_size(HEADER_BYTES);
    // What a client breaks off is its own affair.
    let _ = watcher.watch(http.serve_connection(TokioIo::new(stream), service)).await;
}

/// The answer to plain HTTP where TLS is expected: without it people see only an empty reply.
async fn over_tls(request: Request<Body>) -> Result<Response, Infallible> {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let url = format!("https://{host}{}", request.uri().path_and_query().map_or("/", |path| path.as_str()));
    let body = format!("this server speaks HTTPS only: {url}\n");
    Ok((StatusCode::TEMPORARY_REDIRECT, [(LOCATION, url)], body).into_response())
}

fn lock(door: &Door) -> std::sync::MutexGuard<'_, Guests<oneshot::Sender<()>>> {
    door.lock().unwrap_or_else(PoisonError::into_inner)
}
