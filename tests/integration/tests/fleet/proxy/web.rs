//! A plain web server in the child's network.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// `/download` has this many blocks. All bytes of a block are its number, modulo 256.
pub const BLOCKS: usize = 1_000;
pub const BLOCK_BYTES: usize = 100_000;

/// The server. It answers an unknown path with the request's head, and stops when it is dropped.
pub struct Web {
    pub address: String,
    /// The number of open requests for `/endless`.
    pub endless: Arc<AtomicUsize>,
    _task: JoinSet<()>,
}

impl Web {
    pub async fn start() -> Result<Web> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, endless, mut task) = (listener.local_addr()?.to_string(), Arc::default(), JoinSet::new());
        let counter = Arc::clone(&endless);
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(answer(BufReader::new(stream), Arc::clone(&counter)));
            }
        });
        Ok(Web { address, endless, _task: task })
    }
}

async fn answer(mut stream: BufReader<TcpStream>, endless: Arc<AtomicUsize>) -> Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head).await? > 0, "the request is incomplete");
    }
    let success = |length| format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n");
    match head.split(' ').nth(1).unwrap_or_default() {
        "/download" => {
            stream.write_all(success(BLOCKS * BLOCK_BYTES).as_bytes()).await?;
            for block in 0..BLOCKS {
                stream.write_all(&vec![block as u8; BLOCK_BYTES]).await?;
            }
        }
        "/endless" => {
            endless.fetch_add(1, Ordering::SeqCst);
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\nfirst").await?;
            let _ = stream.read_u8().await;
            endless.fetch_sub(1, Ordering::SeqCst);
        }
        "/redirect" => stream.write_all(b"HTTP/1.1 302 Found\r\nLocation: /other\r\n\r\n").await?,
        "/switch" => stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: other\r\n\r\n").await?,
        "/malformed" => stream.write_all(b"<b>\x1b[2J\r\n\r\n").await?,
        _ => stream.write_all((success(head.len()) + &head).as_bytes()).await?,
    }
    Ok(())
}
