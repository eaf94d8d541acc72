//! A TLS server on loopback with the faults that a real API server cannot be made to show. The URL's first segment selects one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// The body of error responses. It must not reach a status or a log.
pub const PRIVATE_TEXT: &str = "private-response-text";

pub struct FaultyServer {
    port: u16,
    /// The self-signed certificate, as PEM.
    pub certificate: String,
    requests: Arc<Requests>,
    _task: JoinSet<()>,
}

/// The numbers of some requests.
#[derive(Default)]
struct Requests {
    all: AtomicUsize,
    redirected: AtomicUsize,
    first_pages: AtomicUsize,
    second_pages: AtomicUsize,
}

impl FaultyServer {
    pub async fn start() -> Result<FaultyServer> {
        let (listener, tls, certificate) = crate::tls::listen("127.0.0.1").await?;
        let (port, requests, mut task) = (listener.local_addr()?.port(), Arc::<Requests>::default(), JoinSet::new());
        let counter = requests.clone();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(tls.clone(), stream, counter.clone()));
            }
        });
        Ok(FaultyServer { port, certificate, requests, _task: task })
    }

    pub fn url(&self, fault: &str) -> String {
        format!("https://127.0.0.1:{}/{fault}", self.port)
    }

    /// The number of requests of any kind.
    pub fn requests(&self) -> usize {
        self.requests.all.load(Ordering::SeqCst)
    }

    /// The number of requests that followed a redirect.
    pub fn redirected(&self) -> usize {
        self.requests.redirected.load(Ordering::SeqCst)
    }

    /// The numbers of requests for the two pages of the fault `overloaded`, which refuses the second page once.
    pub fn overloaded_pages(&self) -> [usize; 2] {
        [&self.requests.first_pages, &self.requests.second_pages].map(|count| count.load(Ordering::SeqCst))
    }
}

async fn serve(tls: TlsAcceptor, stream: TcpStream, requests: Arc<Requests>) -> Result<()> {
    let mut stream = BufReader::new(tls.accept(stream).await?);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await? > 0 {}
    let target = head.split(' ').nth(1).unwrap_or_default();
    let (fault, path) = target.trim_start_matches('/').split_once('/').unwrap_or_default();
    let count = |counter: &AtomicUsize| counter.fetch_add(1, Ordering::SeqCst);
    count(&requests.all);
    let is_list =
        path.starts_with("api/v1/configmaps") && !path.contains("watch=true") && !path.contains("includeObject");
    let fault = match fault {
        "redirected" => {
            count(&requests.redirected);
            fault
        }
        "overloaded" if is_list && path.contains("continue=") => {
            if count(&requests.second_pages) == 0 {
                "refuses"
            } else {
                "second-page"
            }
        }
        "overloaded" if is_list => {
            count(&requests.first_pages);
            "first-page"
        }
        _ => fault,
    };
    respond(&mut stream, fault, path).await?;
    Ok(stream.shutdown().await?)
}

async fn respond(out: &mut (impl AsyncWrite + Unpin), fault: &str, path: &str) -> Result<()> {
    let (is_data, is_watch) = (path.starts_with("api/v1/configmaps"), path.contains("watch=true"));
    let status = match fault {
        "hangs" => std::future::pending().await,
        "redirects" => "302 Found\r\nlocation: /redirected/readyz",
        "refuses" => "429 Too Many Requests",
        "unhealthy" => "500 Internal Server Error",
        "compresses" if is_data => "200 OK\r\ncontent-encoding: gzip",
        _ => "200 OK",
    };
    out.write_all(format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n").as_bytes()).await?;
    let list = |items| json!({"metadata": {"resourceVersion": "1"}, "items": items}).to_string();
    let body = match (fault, path) {
        ("redirects" | "refuses" | "unhealthy", _) => PRIVATE_TEXT.to_owned(),
        ("first-page" | "second-page", _) => {
            let metadata = json!({"resourceVersion": "1", "continue": (fault == "first-page").then_some("next")});
            format!(r#"{{"metadata":{metadata},"items":[{}]}}"#, object(fault, "1", 1))
        }
        ("endless-health", _) => return repeat(out, "", |_| "x".repeat(1 << 16)).await,
        (_, "version") => json!({"gitVersion": "v1.36.0"}).to_string(),
        (_, "apis") => json!({"groups": []}).to_string(),
        (_, "api/v1") => {
            let resource =
                json!({"name": "configmaps", "kind": "ConfigMap", "namespaced": true, "verbs": ["list", "watch"]});
            json!({"resources": [resource]}).to_string()
        }
        ("compresses", _) if is_data => format!("\u{1f}{PRIVATE_TEXT}"),
        ("endless-object", _) if is_data => return repeat(out, r#"{"items":[{"a":""#, |_| "x".repeat(1 << 16)).await,
        ("endless-list", _) if is_data => {
            return repeat(out, r#"{"items":["#, |count| format!("{},", object(&format!("c{count}"), "1", 10))).await;
        }
        ("endless-watch", _) if is_data && is_watch => {
            let event = |count: u64| {
                format!(r#"{{"type":"MODIFIED","object":{}}}"#, object("c", &(count + 2).to_string(), 1_000))
            };
            return repeat(out, "", event).await;
        }
        ("odd-objects", _) if is_data && !is_watch => {
            let deep = format!(
                r#"{{"metadata":{{"name":"deep","resourceVersion":"1"}},"a":{}{}}}"#,
                "[".repeat(600),
                "]".repeat(600)
            );
            let items = [deep, object("large", "1", 5 << 20), object("opaque", "first", 1)].join(",");
            format!(r#"{{"items":[{items}],"metadata":{{"resourceVersion":"1"}}}}"#)
        }
        ("odd-objects", _) if is_data && path.ends_with("resourceVersion=1") => {
            format!(r#"{{"type":"MODIFIED","object":{}}}"#, object("opaque", "second", 1))
        }
        _ if is_watch => {
            out.flush().await?;
            std::future::pending().await
        }
        _ => list([0; 0]),
    };
    Ok(out.write_all(body.as_bytes()).await?)
}

/// Writes until the client disconnects.
async fn repeat(out: &mut (impl AsyncWrite + Unpin), start: &str, part: impl Fn(u64) -> String) -> Result<()> {
    out.write_all(start.as_bytes()).await?;
    for count in 0.. {
        out.write_all(part(count).as_bytes()).await?;
    }
    Ok(())
}

fn object(name: &str, version: &str, bytes: usize) -> String {
    let data = "x".repeat(bytes);
    format!(
        r#"{{"metadata":{{"namespace":"n","name":"{name}","resourceVersion":"{version}"}},"data":{{"a":"{data}"}}}}"#
    )
}
