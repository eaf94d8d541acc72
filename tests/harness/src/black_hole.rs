//! A port that drops connection attempts, as a host without power does.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// The time after which a connection on loopback counts as dropped.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A listener whose queue is full, so that the kernel ignores further connection attempts. Freed on drop.
#[derive(Debug)]
pub struct BlackHole {
    _listener: TcpListener,
    _queued: Vec<TcpStream>,
}

impl BlackHole {
    /// Takes the port of a URL such as `http://127.0.0.1:2379`, whose server has stopped.
    pub async fn at(url: &str) -> Result<BlackHole> {
        let address: SocketAddr = url.rsplit('/').next().unwrap_or_default().parse()?;
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(address).with_context(|| format!("listen on {address}"))?;
        let listener = socket.listen(1)?;
        let mut queued = Vec::new();
        while let Ok(connected) = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            queued.push(connected?);
        }
        Ok(BlackHole { _listener: listener, _queued: queued })
    }
}
