//! A gRPC proxy to an etcd without TLS, which fails chosen connections and requests.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Result, bail};
use bytes::Bytes;
use etcd_sync_harness::etcd::Cluster;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response, client, server};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The compression flag and the length that precede a gRPC message.
const MESSAGE_PREFIX_BYTES: usize = 5;

type Body = BoxBody<Bytes, hyper::Error>;

/// A fault. Connections, requests and writes are counted from 1.
///
/// The client retries on other members only, and the proxy is its only endpoint. So each fault reaches the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// This many connections are closed at once.
    FirstConnections(usize),
    /// This request never reaches etcd. It fails as during a leader election.
    RejectedRequest(usize),
    /// etcd applies this write, but its reply is lost. A read whose reply is lost equals a rejected one.
    LostReply(usize),
}

/// The traffic since the last [`FaultProxy::arm`].
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    pub connections: usize,
    pub requests: usize,
    pub writes: usize,
    /// The request or the last connection that the fault names, once it has failed.
    pub failed: Option<String>,
    fault: Option<Fault>,
}

#[derive(Clone, Default)]
struct SharedTraffic(Arc<Mutex<Traffic>>);

impl SharedTraffic {
    fn lock(&self) -> MutexGuard<'_, Traffic> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a connection, and returns whether it must fail.
    fn count_connection(&self) -> bool {
        let mut traffic = self.lock();
        traffic.connections += 1;
        let Some(Fault::FirstConnections(count)) = traffic.fault else { return false };
        if traffic.connections == count {
            traffic.failed = Some(format!("connection {count}"));
        }
        traffic.connections <= count
    }

    /// Counts a request, and returns the fault that applies to it.
    fn count_request(&self, call: Call) -> Option<Fault> {
        let mut traffic = self.lock();
        traffic.requests += 1;
        traffic.writes += usize::from(call.is_write);
        let fault = traffic.fault.filter(|fault| match *fault {
            Fault::FirstConnections(_) => false,
            Fault::RejectedRequest(number) => number == traffic.requests,
            Fault::LostReply(number) => call.is_write && number == traffic.writes,
        })?;
        traffic.failed = Some(call.description);
        Some(fault)
    }
}

/// A running proxy. Dropping it closes all its connections.
pub struct FaultProxy {
    port: u16,
    traffic: SharedTraffic,
    _task: JoinSet<()>,
}

impl FaultProxy {
    /// Starts a proxy to the first member of a cluster.
    pub async fn in_front_of(cluster: &Cluster) -> Result<FaultProxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let target = cluster.endpoint(0).replace("http://", "");
        let traffic = SharedTraffic::default();
        let shared = traffic.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                if !shared.count_connection() {
                    connections.spawn(serve(client, target.clone(), shared.clone()));
                }
            }
        });
        Ok(FaultProxy { port, traffic, _task: task })
    }

    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Sets the next fault, and counts from zero again.
    pub fn arm(&self, fault: Option<Fault>) {
        *self.traffic.lock() = Traffic { fault, ..Traffic::default() };
    }

    pub fn traffic(&self) -> Traffic {
        self.traffic.lock().clone()
    }
}

async fn serve(client: TcpStream, target: String, traffic: SharedTraffic) -> Result<()> {
    let etcd = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    etcd.set_nodelay(true)?;
    let (sender, to_etcd) = client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(etcd)).await?;
    let service = service_fn(move |request| forward(request, sender.clone(), traffic.clone()));
    let to_client =
        server::conn::http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(client), service);
    tokio::select! {
        ended = to_etcd => Ok(ended?),
        ended = to_client => Ok(ended?),
    }
}

/// Forwards one request. An error resets its stream.
async fn forward(
    request: Request<Incoming>,
    mut etcd: SendRequest<Body>,
    traffic: SharedTraffic,
) -> Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let method = head.uri.path().rsplit('/').next().unwrap_or_default();
    let (call, body) = if matches!(method, "Range" | "Txn") {
        let bytes = body.collect().await?.to_bytes();
        (Call::of_message(method, &bytes[MESSAGE_PREFIX_BYTES..])?, boxed(Full::new(bytes)))
    } else {
        let is_write = matches!(method, "LeaseGrant" | "LeaseRevoke");
        (Call { description: method.to_owned(), is_write }, body.boxed())
    };
    let fault = traffic.count_request(call);
    if matches!(fault, Some(Fault::RejectedRequest(_))) {
        let unavailable = Response::builder()
            .header("content-type", "application/grpc")
            .header("grpc-status", "14")
            .header("grpc-message", "etcdserver: leader changed");
        return Ok(unavailable.body(boxed(Empty::new()))?);
    }
    let response = etcd.send_request(Request::from_parts(head, body)).await?;
    if fault.is_some() {
        response.collect().await?;
        bail!("the reply is lost");
    }
    Ok(response.map(BodyExt::boxed))
}

fn boxed(body: impl hyper::body::Body<Data = Bytes, Error = !> + Send + Sync + 'static) -> Body {
    body.map_err(|never| match never {}).boxed()
}

/// A request, without its values.
struct Call {
    /// The method and its first key.
    description: String,
    is_write: bool,
}

impl Call {
    fn of_message(method: &str, message: &[u8]) -> Result<Call> {
        let (target, is_write) = if method == "Range" {
            (Some(Keyed::decode(message)?), false)
        } else {
            let operations = TxnRequest::decode(message)?.success;
            let write = operations.iter().find_map(|operation| operation.put.clone().or(operation.delete.clone()));
            let is_write = write.is_some();
            (write.or_else(|| operations.into_iter().find_map(|operation| operation.range)), is_write)
        };
        let key = target.unwrap_or_default().key;
        let verb = if is_write { "writes" } else { "reads" };
        Ok(Call { description: format!("{method} that {verb} {}", key.escape_ascii()), is_write })
    }
}

/// The first field of etcd's `RangeRequest`, `PutRequest` and `DeleteRangeRequest`.
#[derive(Clone, Message)]
struct Keyed {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    range: Option<Keyed>,
    #[prost(message, optional, tag = "2")]
    put: Option<Keyed>,
    #[prost(message, optional, tag = "3")]
    delete: Option<Keyed>,
}
