//! One connection to one member.
//!
//! A tonic channel normally reconnects by itself. Here each channel connects only once, because after a reconnect the
//! address may lead to another cluster, which a write must not reach.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common_net::{Io, Proxy, tcp};
use common_runtime::lock;
use http::uri::PathAndQuery;
use http::{Extensions, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::lookup_host;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt};

use crate::compression::CompressionPolicy;
use crate::endpoint::Address;
use crate::error::Error;
use crate::fault::{ConnectError, Fault};
use crate::handshake::{TlsCause, TlsFailure};
use crate::observed_stream::{ConnectionDetails, ObservedStream};
use crate::timeouts::ReceivedBytes;
use crate::tls::CertificateFlaw;
use crate::{MAX_RESPONSE_BYTES, tls};

/// The HTTP/2 window of a stream: the data in flight per round trip, and the memory of a stream that is not being read. It allows
/// 30 MiB/s at 100 ms.
const STREAM_WINDOW_BYTES: u32 = 3 << 20;

/// The HTTP/2 window of a connection. Two unread range streams fill less than half of it.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// etcd closes a connection that is pinged more often than every 5 s, or while it has no streams (`PermitWithoutStream:
/// false` in embed/etcd.go). Idle connections are therefore dropped after [`IDLE_LIMIT`] instead.
const PING_EVERY: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that is idle for this long is replaced, because a firewall may have silently dropped it.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// How often the certificate files of a live connection are checked.
const CHECK_FILES_EVERY: Duration = Duration::from_secs(10);

/// How to make connections to one member.
#[derive(Clone)]
pub(crate) struct DialConfig {
    pub address: Arc<Address>,
    pub tls: Option<Arc<tls::Settings>>,
    /// Fixed addresses of the host, used instead of DNS.
    pub fixed_addresses: Option<Vec<IpAddr>>,
    pub proxy: Option<Arc<Proxy>>,
    pub timeout: Duration,
    pub compression: Arc<CompressionPolicy>,
}

/// How to make connections to any member of one cluster.
pub(crate) struct Dialer {
    /// `None` if no https endpoint is configured.
    pub tls: Option<Arc<tls::Settings>>,
    /// Whether certificates are configured.
    pub with_tls_files: bool,
    /// Fixed addresses by host name, used instead of DNS.
    pub fixed_addresses: BTreeMap<String, Vec<IpAddr>>,
    pub proxy: Option<Arc<Proxy>>,
    pub timeout: Duration,
    pub compression: Arc<CompressionPolicy>,
}

impl Dialer {
    /// Returns `None` for an https address if TLS is not configured.
    pub(crate) fn dial(&self, address: Address) -> Option<DialConfig> {
        let tls = if address.tls { Some(Arc::clone(self.tls.as_ref()?)) } else { None };
        let fixed_addresses = self.fixed_addresses.get(&address.host).cloned();
        let proxy = self.proxy.clone();
        let compression = Arc::clone(&self.compression);
        Some(DialConfig { address: Arc::new(address), tls, fixed_addresses, proxy, timeout: self.timeout, compression })
    }
}

/// The settings for calling a method of etcd's API.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Method {
    /// The method's name in errors, as in "did not answer {call}".
    pub call: &'static str,
    /// Ask a member that has lost its leader to refuse at once.
    pub needs_leader: bool,
    /// Whether responses may be large enough to benefit from gzip.
    pub is_compressible: bool,
    /// Larger responses are rejected. Calls through `etcd-client` have its fixed limit of 4 MiB instead.
    pub response_bytes_max: usize,
}

impl Method {
    /// A method that needs a leader and has small responses.
    pub(crate) const fn new(call: &'static str) -> Method {
        Method { call, needs_leader: true, is_compressible: false, response_bytes_max: MAX_RESPONSE_BYTES }
    }
}

/// A connection that is established on first use.
pub(crate) struct Connection {
    channel: Channel,
    dial: DialConfig,
    connected: Arc<ConnectionDetails>,
    /// The result of checking that this connection leads to a usable member of the pinned cluster.
    pub verified: OnceCell<Result<(), Fault>>,
    times: Mutex<ConnectionTimes>,
}

#[derive(Clone, Copy)]
struct ConnectionTimes {
    used: Instant,
    files_checked: Instant,
}

impl Connection {
    /// Prepares a connection; must run inside a tokio runtime.
    pub(crate) fn new(dial: &DialConfig) -> Arc<Self> {
        let endpoint = Endpoint::from(dial.address.uri.clone())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(false);
        let connected = Arc::new(ConnectionDetails::default());
        let target = dial.clone();
        let details = Arc::clone(&connected);
        let connector = tower::service_fn(move |_: Uri| connect_once(target.clone(), Arc::clone(&details)));
        let now = Instant::now();
        Arc::new(Connection {
            channel: Channel::new(connector, endpoint),
            dial: dial.clone(),
            connected,
            verified: OnceCell::new(),
            times: Mutex::new(ConnectionTimes { used: now, files_checked: now }),
        })
    }

    /// The remote address, once connected.
    pub(crate) fn peer(&self) -> Option<SocketAddr> {
        self.connected.peer.get().copied()
    }

    /// Whether a new request may go over this connection: not idle for too long, and its certificates are still those
    /// in the files.
    pub(crate) async fn is_fresh(&self) -> bool {
        let now = Instant::now();
        let check_files = {
            let mut times = lock(&self.times);
            if now - times.used > IDLE_LIMIT {
                return false;
            }
            times.used = now;
            let due = now - times.files_checked >= CHECK_FILES_EVERY;
            if due {
                times.files_checked = now;
            }
            due
        };
        !check_files || !self.files_changed().await
    }

    pub(crate) fn received(&self) -> &ReceivedBytes {
        &self.connected.received
    }

    async fn files_changed(&self) -> bool {
        let (Some(settings), Some(&known)) = (&self.dial.tls, self.connected.fingerprint.get()) else {
            return false;
        };
        let url = &self.dial.address.url;
        match load(settings).await {
            Ok(material) if material.fingerprint == known => false,
            Ok(_) => {
                tracing::info!(endpoint = %url, "certificate files changed: connecting again");
                true
            }
            // Files being replaced right now may be unreadable for a moment; the live connection is still good.
            Err(error) => {
                tracing::warn!(endpoint = %url, %error, "cannot reload the certificate files, so a new connection would fail; keeping the old one");
                false
            }
        }
    }

    /// Wraps this connection for one call through `etcd-client`. The wrapper adds the metadata, because the crate accepts no token
    /// from its caller.
    pub(crate) fn client_channel(&self, method: Method, token: Token) -> etcd_client::Channel {
        let channel = self.channel.clone();
        let compression = Arc::clone(&self.dial.compression);
        let headers = Arc::new(metadata(method, token).into_headers());
        let service = tower::service_fn(move |mut request: http::Request<tonic::body::Body>| {
            request.headers_mut().extend(headers.as_ref().clone());
            let mut channel = channel.clone();
            let compression = Arc::clone(&compression);
            async move {
                channel.ready().await?;
                let sent = Instant::now();
                let response = channel.call(request).await?;
                // A status in the headers is a refusal, which may come from a nearby proxy.
                if !response.headers().contains_key("grpc-status") {
                    compression.on_round_trip(sent.elapsed());
                }
                Ok::<_, BoxError>(response)
            }
        });
        etcd_client::Channel::Custom(BoxCloneSyncService::new(service))
    }

    /// Makes a unary call. Repeats it uncompressed if the server lacks gzip.
    pub(crate) async fn unary<Q, A>(
        &self,
        path: &'static str,
        method: Method,
        request: Q,
        token: Token,
    ) -> Result<A, Status>
    where
        Q: prost::Message + Clone + 'static,
        A: prost::Message + Default + 'static,
    {
        if method.is_compressible && self.dial.compression.compresses() {
            match self.timed_unary(path, method, request.clone(), token.clone(), true).await {
                Err(status) if status.code() == Code::Unimplemented => self.dial.compression.on_gzip_unsupported(),
                response => return response.map_err(|status| self.with_tls_alert(status)),
            }
        }
        self.timed_unary(path, method, request, token, false).await.map_err(|status| self.with_tls_alert(status))
    }

    /// Makes a unary call through the streaming API, which is identical on the wire but shows when the headers arrive.
    async fn timed_unary<Q, A>(
        &self,
        path: &'static str,
        method: Method,
        request: Q,
        token: Token,
        gzip: bool,
    ) -> Result<A, Status>
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
    {
        let mut grpc = self.grpc(method, gzip);
        grpc.ready().await.map_err(closed)?;
        let codec: ProstCodec<Q, A> = ProstCodec::default();
        let request = Request::from_parts(metadata(method, token), Extensions::new(), request);
        let sent = Instant::now();
        let mut body = grpc.server_streaming(request, PathAndQuery::from_static(path), codec).await?.into_inner();
        let head = Instant::now();
        let before = self.received().bytes();
        let response = body.message().await?.ok_or_else(|| Status::internal("the response is empty"))?;
        body.trailers().await?;
        self.dial.compression.on_round_trip(head - sent);
        self.dial.compression.on_body(self.received().bytes() - before, head.elapsed());
        Ok(response)
    }

    /// Opens a bidirectional stream.
    pub(crate) async fn streaming<Q, A, S>(
        &self,
        path: &'static str,
        method: Method,
        requests: S,
        token: Token,
    ) -> Result<Streaming<A>, Status>
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
        S: futures_util::Stream<Item = Q> + Send + 'static,
    {
        let gzip = method.is_compressible && self.dial.compression.compresses();
        let mut grpc = self.grpc(method, gzip);
        grpc.ready().await.map_err(closed)?;
        let codec: ProstCodec<Q, A> = ProstCodec::default();
        let request = Request::from_parts(metadata(method, token), Extensions::new(), requests);
        let responses = grpc.streaming(request, PathAndQuery::from_static(path), codec).await;
        // Check the message too, because an unknown method also returns Unimplemented.
        let lacks_gzip = |status: &Status| status.code() == Code::Unimplemented && status.message().contains("gzip");
        if gzip && responses.as_ref().is_err_and(lacks_gzip) {
            self.dial.compression.on_gzip_unsupported();
            return Err(Status::unavailable("etcd does not support gzip: retrying without compression"));
        }
        responses.map(Response::into_inner).map_err(|status| self.with_tls_alert(status))
    }

    /// Replaces a generic failure with the TLS alert that ended the connection, if there was one.
    pub(crate) fn with_tls_alert(&self, status: Status) -> Status {
        let flaw = self.connected.flaw.get().cloned();
        let cause = match (self.connected.alert.get(), &flaw) {
            (Some(alert), _) => TlsCause::Protocol(rustls::Error::AlertReceived(*alert)),
            // The alert is lost if the server closes the connection before the alert is read. Report the known
            // certificate defect as the likely cause.
            (None, Some(CertificateFlaw::Expired(_) | CertificateFlaw::Missing)) if status.source().is_some() => {
                TlsCause::ClosedWithoutAlert
            }
            (None, _) => return status,
        };
        Status::from_error(Box::new(ConnectError::Alert(TlsFailure { cause, flaw })))
    }

    fn grpc(&self, method: Method, gzip: bool) -> Grpc<Channel> {
        let grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(method.response_bytes_max);
        if gzip {
            grpc.send_compressed(CompressionEncoding::Gzip).accept_compressed(CompressionEncoding::Gzip)
        } else {
            grpc
        }
    }
}

/// An etcd authentication token; `None` when none is in use.
pub(crate) type Token = Option<AsciiMetadataValue>;

fn metadata(method: Method, token: Token) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    if method.needs_leader {
        metadata.insert("hasleader", AsciiMetadataValue::from_static("true"));
    }
    if let Some(token) = token {
        metadata.insert("token", token);
    }
    metadata
}

/// Converts the error of a stopped channel worker, which occurs only during runtime shutdown.
fn closed(error: tonic::transport::Error) -> Status {
    Status::from_error(Box::new(error))
}

async fn load(settings: &Arc<tls::Settings>) -> Result<tls::LoadedConfig, Error> {
    let settings = Arc::clone(settings);
    common_runtime::task::output(tokio::task::spawn_blocking(move || settings.load()).await).await
}

/// Makes the one connection of a channel.
async fn connect_once(
    dial: DialConfig,
    details: Arc<ConnectionDetails>,
) -> Result<TokioIo<ObservedStream<Box<dyn Io>>>, ConnectError> {
    if details.connect_attempted.swap(true, Ordering::Relaxed) {
        return Err(ConnectError::Stale);
    }
    let stream = connect(&dial, &details, b"h2").await?;
    Ok(TokioIo::new(ObservedStream { stream, details }))
}

async fn connect_tcp(dial: &DialConfig, connected: &ConnectionDetails) -> Result<Box<dyn Io>, ConnectError> {
    let address = &dial.address;
    let refused = |error: io::Error| ConnectError::Tcp(error.to_string());
    if let Some(proxy) = dial.proxy.as_deref() {
        return common_net::connect(Some(proxy), &address.host, address.port).await.map_err(refused);
    }
    let addresses: Vec<SocketAddr> = match &dial.fixed_addresses {
        Some(known) => known.iter().map(|&known| SocketAddr::new(known, address.port)).collect(),
        None => lookup_host((address.host.as_str(), address.port)).await.map_err(refused)?.collect(),
    };
    let tcp = tcp::connect(&addresses).await.map_err(refused)?;
    tcp.set_nodelay(true).map_err(refused)?;
    if let Ok(peer) = tcp.peer_addr() {
        let _ = connected.peer.set(peer);
    }
    Ok(Box::new(tcp))
}

/// `protocol` is offered in the TLS handshake.
pub(crate) async fn connect(
    dial: &DialConfig,
    connected: &ConnectionDetails,
    protocol: &[u8],
) -> Result<Box<dyn Io>, ConnectError> {
    let address = &dial.address;
    let too_slow = |_| match &dial.proxy {
        Some(proxy) => {
            ConnectError::Tcp(format!("no connection through the proxy {} within {:?}", proxy.url, dial.timeout))
        }
        None => ConnectError::Slow(dial.timeout),
    };
    let tcp = tokio::time::timeout(dial.timeout, connect_tcp(dial, connected)).await.map_err(too_slow)??;
    let Some(settings) = &dial.tls else {
        return Ok(tcp);
    };
    let material = load(settings).await.map_err(|error| ConnectError::Files(Box::new(error)))?;
    let tls_failed = |cause| ConnectError::Tls(TlsFailure { cause, flaw: material.flaw() });
    let name =
        settings.server_name(&address.host).ok_or_else(|| tls_failed(TlsCause::InvalidHost(address.host.clone())))?;
    let connector = tokio_rustls::TlsConnector::from(Arc::clone(&material.config));
    let handshake = connector.with_alpn(vec![protocol.to_vec()]).connect(name, tcp);
    // A member that hangs still accepts connections. The search for another member must have the time to succeed.
    let limit = 2 * dial.timeout;
    let stream = tokio::time::timeout(limit, handshake)
        .await
        .map_err(|_| ConnectError::Slow(limit))?
        .map_err(|error| tls_failed(error.into()))?;
    let _ = connected.fingerprint.set(material.fingerprint);
    if let Some(flaw) = material.flaw() {
        let _ = connected.flaw.set(flaw);
    }
    Ok(Box::new(stream))
}
