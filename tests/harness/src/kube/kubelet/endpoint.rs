//! The kubelet API. Serves logs, and forwards other requests, such as `exec`, to kwok.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use common_http::ServerCertificate;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

use super::log_file;
use crate::certs::self_signed;
use crate::kube::kwok::Kwok;

/// Maximum size of a request head, which includes all `exec` arguments.
const HEAD_MAX: usize = 64 << 10;
/// Poll interval for followed logs.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

struct Handler {
    folder: PathBuf,
    programs: PathBuf,
    kwok: u16,
}

/// Listens on a free port of 127.0.0.1, and returns it.
pub(super) async fn serve(folder: &Path, kwok: &Kwok) -> Result<(u16, JoinHandle<()>)> {
    let cert = folder.join("node.crt");
    let key = folder.join("node.key");
    self_signed("node", false, &cert, &key)?;
    let tls = TlsAcceptor::from(ServerCertificate::load(cert, key)?.config());
    let handler = Arc::new(Handler { folder: folder.to_owned(), programs: kwok.programs(), kwok: kwok.port() });
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let port = listener.local_addr()?.port();
    let task = tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            let tls = tls.clone();
            let handler = Arc::clone(&handler);
            connections.spawn(async move { handler.connection(tls.accept(stream).await?).await });
        }
    });
    Ok((port, task))
}

impl Handler {
    async fn connection(&self, mut client: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < HEAD_MAX {
            head.push(client.read_u8().await?);
        }
        let text = String::from_utf8(head)?;
        let target = text.split(' ').nth(1).context("a request has a target")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        match parts[..] {
            ["containerLogs", _, pod, container] => {
                client.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n").await?;
                self.log(&mut client, &log_file(&self.folder, pod, container), query).await?;
                Ok(client.shutdown().await?)
            }
            ["exec", _, pod, ..] => self.forward_to_kwok(client, &self.rewrite_exec(&text, pod)).await,
            _ => self.forward_to_kwok(client, &text).await,
        }
    }

    /// Rewrites an `exec` of a product binary so that it runs in the pod's container.
    fn rewrite_exec(&self, request: &str, pod: &str) -> String {
        let Some((before, rest)) = request.split_once("command=") else { return request.to_owned() };
        let end = rest.find(['&', ' ']).unwrap_or(rest.len());
        let named = format!("{pod}~{}", &rest[..end]);
        if !self.programs.join(&named).exists() {
            return request.to_owned();
        }
        format!("{before}command={named}{}", &rest[end..])
    }

    async fn forward_to_kwok(&self, mut client: impl AsyncRead + AsyncWrite + Unpin, head: &str) -> Result<()> {
        let mut kwok = TcpStream::connect(("127.0.0.1", self.kwok)).await?;
        kwok.write_all(head.as_bytes()).await?;
        tokio::io::copy_bidirectional(&mut client, &mut kwok).await?;
        Ok(())
    }

    /// Serves a container's log. Supports `tailLines` and `follow`.
    async fn log(&self, client: &mut (impl AsyncRead + AsyncWrite + Unpin), file: &Path, query: &str) -> Result<()> {
        let value = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        let mut written = 0;
        if let Some(tail) = value("tailLines").and_then(|lines| lines.parse::<usize>().ok()) {
            let text = tokio::fs::read(file).await?;
            let starts = text.split_inclusive(|&byte| byte == b'\n').map(<[u8]>::len).collect::<Vec<_>>();
            written = starts.iter().take(starts.len().saturating_sub(tail)).sum();
        }
        loop {
            let text = tokio::fs::read(file).await?;
            client.write_all(&text[written.min(text.len())..]).await?;
            client.flush().await?;
            written = text.len();
            if value("follow") != Some("true") {
                return Ok(());
            }
            // The client disconnects when it stops following.
            if tokio::time::timeout(POLL_INTERVAL, client.read_u8()).await.is_ok() {
                return Ok(());
            }
        }
    }
}
