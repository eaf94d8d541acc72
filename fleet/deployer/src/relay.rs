//! A CONNECT proxy on loopback that leads only to one child's API server. TLS remains end to end.
//!
//! The proxy lets `helm` use the tunnel, keeps a child from redirecting it to another host, and cuts off a `helm` process
//! that outlives a killed hub or agent.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common_net::Io;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

const MAX_HEAD_BYTES: usize = 8 << 10;
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens a connection to a child's API server.
pub type Dial = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Box<dyn Io>>> + Send + Sync>;

/// Dials a host without a tunnel.
pub fn dial_directly(host: &str, port: u16) -> Dial {
    let host = host.trim_matches(['[', ']']).to_owned();
    Arc::new(move || {
        let host = host.clone();
        Box::pin(async move { common_net::connect(None, &host, port).await })
    })
}

/// A loopback proxy to one child's API server. Dropping it closes all its connections.
pub(crate) struct Relay {
    pub url: String,
    /// The first failure to dial, which clients see only as a closed connection.
    pub failure: Arc<OnceLock<String>>,
    _server: JoinSet<()>,
}

impl Relay {
    pub async fn start(dial: Dial) -> io::Result<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let failure = Arc::new(OnceLock::new());
        let mut server = JoinSet::new();
        server.spawn(serve(listener, dial, failure.clone()));
        Ok(Relay { url, failure, _server: server })
    }
}

async fn serve(listener: TcpListener, dial: Dial, failure: Arc<OnceLock<String>>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        connections.spawn(forward(client, dial.clone(), failure.clone()));
    }
}

async fn forward(client: TcpStream, dial: Dial, failure: Arc<OnceLock<String>>) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut client = BufReader::new(client);
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < MAX_HEAD_BYTES {
        head.push(client.read_u8().await?);
    }
    if !head.starts_with(b"CONNECT ") || head.len() == MAX_HEAD_BYTES {
        return client.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    }
    let server = timeout(DIAL_TIMEOUT, dial()).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let mut server = server.inspect_err(|error| _ = failure.set(error.to_string()))?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
