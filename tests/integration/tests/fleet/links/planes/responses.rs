//! Serves responses that are larger or slower than those of a real monitor.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Answers `/api/state` as set, and every other path with 503.
pub struct Responses {
    pub address: SocketAddr,
    response: watch::Sender<(String, u64)>,
    _server: JoinSet<()>,
}

impl Responses {
    pub async fn start() -> Result<Responses> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, mut server) = (listener.local_addr()?, JoinSet::new());
        let (response, current) = watch::channel((String::new(), 0));
        server.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(respond(stream, current.borrow().clone()));
            }
        });
        Ok(Responses { address, response, _server: server })
    }

    /// Sets the body, and the delay between the headers and the body.
    pub fn set(&self, body: String, delay_ms: u64) {
        self.response.send_replace((body, delay_ms));
    }
}

async fn respond(stream: TcpStream, (body, delay_ms): (String, u64)) -> std::io::Result<()> {
    let (mut stream, mut request) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut request).await? > "\r\n".len() {}
    if !request.starts_with("GET /api/state ") {
        return stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\r\n").await;
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n").await?;
    tokio::time::sleep(Duration::from_millis(delay_ms)).await;
    stream.write_all(body.as_bytes()).await
}
