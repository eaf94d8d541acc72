//! The limits of the HTTP server.

use std::pin::Pin;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Database, PRIMARY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::postgres::Postgres;
use futures_util::stream::{SelectAll, TryStreamExt, poll_fn};
use serde_json::json;
use sqlx::{Connection, PgConnection};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use super::client::{Curl, RESOURCES, Server};
use super::seed::{Seed, object};

/// Makes curl print only the status code of each response, on stderr, which it does not buffer.
const ONLY_CODES: [&str; 4] = ["--output", "/dev/null", "--write-out", "%{stderr}%{http_code} %header{retry-after}\n"];

async fn with_one_pod(database: Database, flags: &[&str]) -> Result<Server> {
    let mut seed = Seed::new(database).await?;
    seed.put(PRIMARY, &[object("v1/Pod", "shop/web")]).await?;
    Server::start(&seed.database, flags).await
}

/// Sends bytes over TLS as the administrator. The response is the process's output.
async fn send(server: &Server, protocol: &str, request: &[u8]) -> Result<Child> {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-quiet", "-alpn", protocol, "-cert", "admin.crt", "-key", "admin.key", "-connect"]);
    command.arg(format!("127.0.0.1:{}", server.catalog.port())).current_dir(server.folder.path()).kill_on_drop(true);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    child.stdin.as_mut().context("no stdin")?.write_all(request).await?;
    Ok(child)
}

/// Requests a path over HTTP/2 and reads all frames, but never widens the flow control window. Returns when the server
/// resets the stream.
async fn await_reset(server: &Server, path: &str) -> Result<()> {
    const RST_STREAM: u8 = 3;
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    // In HPACK: GET, https, the authority "a", and the path.
    let fields = [&[0x82, 0x87, 1, 1, b'a', 4, path.len() as u8], path.as_bytes()].concat();
    let headers = [0, 0, fields.len() as u8, 1, 5, 0, 0, 0, 1];
    let request = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings, &headers, &fields].concat();
    let mut client = send(server, "h2", &request).await?;
    let (frames, mut head, mut received) = (client.stdout.as_mut().context("no stdout")?, [0; 9], 0);
    while head[3] != RST_STREAM {
        frames.read_exact(&mut head).await.context("the connection ended before the stream")?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        received += frames.read_exact(&mut vec![0; length]).await?;
    }
    ensure!(received >= usize::from(u16::MAX), "the stream was reset after only {received} bytes");
    Ok(())
}

#[tokio::test]
async fn oversized_urls_headers_and_parameters_are_rejected() -> Result<()> {
    let server = with_one_pod(Database::sqlite()?, &[]).await?;
    let pods = format!("{RESOURCES}/api/v1/pods");
    let url = |bytes: usize| format!("{pods}?x={}", "a".repeat(bytes - pods.len() - 3));
    for protocol in ["--http1.1", "--http2"] {
        let curl = server.admin.with(&[protocol]);
        curl.json(&url(60 << 10)).await?;
        curl.refused(&url((60 << 10) + 1), 414, "61441 bytes, and the limit is 61440").await?;
    }
    // Use openssl, because curl cannot send headers this large.
    for (bytes, expected) in [(128 << 10, "200 OK"), ((128 << 10) + 1, "131073 bytes, and the limit is 131072")] {
        let start = format!("GET {pods} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nX: ");
        let request = format!("{start}{}\r\n\r\n", "a".repeat(bytes - start.len() - 4));
        let response = send(&server, "http/1.1", request.as_bytes()).await?.wait_with_output().await?.stdout;
        let response = String::from_utf8(response)?;
        ensure!(response.contains(expected), "{response}");
    }

    let list = |count: usize, item: &str, separator: &str| vec![item; count].join(separator);
    let parameters: [(usize, &dyn Fn(usize) -> String); 5] = [
        (32 << 10, &|bytes| format!("fieldSelector=a={}", "b".repeat(bytes - 2))),
        (100, &|count| format!("labelSelector={}", list(count, "a", ","))),
        (2_000, &|count| format!("names={}", list(count, "a", ","))),
        (32, &|count| format!("fieldSelector={}", list(count, "a", "."))),
        (16, &|count| format!("clusters=site-a&ownerName=a&ownerSeniority={count}")),
    ];
    for (limit, parameter) in parameters {
        server.admin.json(&format!("{pods}?{}", parameter(limit))).await?;
        let message = format!("is {}, and the limit is {limit}", limit + 1);
        server.admin.refused(&format!("{pods}?{}", parameter(limit + 1)), 400, &message).await?;
    }
    Ok(())
}

#[tokio::test]
async fn requests_are_rate_limited_per_user_after_burst() -> Result<()> {
    let server = Server::start(&Database::sqlite()?, &[]).await?;
    let (requests, started) = (1_500, Instant::now());
    let curl = server.admin.with(&ONLY_CODES).with(&["--parallel"]);
    let codes = String::from_utf8(curl.command(&format!("{RESOURCES}/version?[1-{requests}]")).output().await?.stderr)?;
    let count = |code| codes.lines().filter(|line| line.trim() == code).count();
    // Expect the burst of 1,000 requests, plus up to 200 for each elapsed second. This also holds on a slow machine,
    // where the client never reaches the rate limit.
    let allowed = 1_000..=1_001 + (200.0 * started.elapsed().as_secs_f64()) as usize;
    ensure!(allowed.contains(&count("200")), "{} requests were answered, not {allowed:?}", count("200"));
    assert_eq!(count("200") + count("429 1"), requests);
    let files = (server.file("other.crt"), server.file("other.key"));
    server.authority.issue("other", Some("system:masters"), &files.0, &files.1)?;
    Curl::new(server.catalog.port()).certificate(&files).json(&format!("{RESOURCES}/version")).await.map(drop)
}

#[tokio::test]
async fn a_blocked_database_fills_the_queue_and_times_queries_out() -> Result<()> {
    let postgres = Postgres::start().await?;
    let server = with_one_pod(Database::at(postgres.url()), &["--query-timeout=10m"]).await?;
    let mut blocker = PgConnection::connect(&postgres.url()).await?;
    let lock = "BEGIN; LOCK TABLE resources IN ACCESS EXCLUSIVE MODE";
    sqlx::raw_sql(lock).execute(&mut blocker).await?;
    let curl = server.admin.with(&ONLY_CODES).with(&["--max-time", "300"]);
    let mut clients = Vec::new();
    let mut codes = SelectAll::new();
    for mut command in curl.concurrent_commands(&format!("{RESOURCES}/api/v1/pods?x="), 273) {
        let mut client = command.stderr(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(client.stderr.take().context("no stderr")?).lines();
        codes.push(poll_fn(move |context| Pin::new(&mut lines).poll_next_line(context).map(Result::transpose)));
        clients.push(client);
    }
    assert_eq!(codes.try_next().await?.as_deref(), Some("429 1"));
    let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted";
    let observer = tokio::sync::Mutex::new(PgConnection::connect(&postgres.url()).await?);
    await_true("16 queries run", WAIT_TIMEOUT, || async {
        Ok(sqlx::query_scalar::<_, i64>(waiting).fetch_one(&mut *observer.lock().await).await? == 16)
    })
    .await?;
    assert_eq!(server.admin.get("/readyz").await?.status, 200);
    sqlx::raw_sql("COMMIT").execute(&mut blocker).await?;
    for _ in 0..272 {
        assert_eq!(codes.try_next().await?.as_deref(), Some("200 "));
    }

    let server = Server::start(&server.catalog.database, &["--query-timeout=1s"]).await?;
    sqlx::raw_sql(lock).execute(&mut blocker).await?;
    server.admin.refused(&format!("{RESOURCES}/api/v1/pods"), 504, "--query-timeout").await?;
    drop(postgres);
    assert_eq!(server.admin.get("/readyz").await?.status, 503);
    assert_eq!(server.admin.get("/healthz").await?.status, 200);
    Ok(())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn a_client_that_stops_reading_is_disconnected() -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    // The list must exceed what the sockets of both sides can buffer.
    for number in 0..40 {
        let mut map = object("v1/ConfigMap", &format!("shop/large-{number}"));
        map["data"] = json!({"text": "a".repeat(1 << 20)});
        seed.put(PRIMARY, &[map]).await?;
    }
    let server = Server::start(&seed.database, &[]).await?;
    let mut clients = Vec::new();
    for protocol in ["--http1.1", "--http2"] {
        let mut curl = server.admin.with(&[protocol]).command(&format!("{RESOURCES}/api/v1/configmaps"));
        clients.push(curl.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?);
    }
    tokio::time::timeout(WAIT_TIMEOUT, await_reset(&server, &format!("{RESOURCES}/api/v1/configmaps"))).await??;
    await_true("all three queries have ended", WAIT_TIMEOUT, || async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        Ok(server.admin.get("/metrics").await?.body.contains("etcd_sync_catalog_queries_total 3\n"))
    })
    .await?;
    for mut client in clients {
        let received = client.stdout.take().context("no stdout")?.read_to_end(&mut Vec::new()).await?;
        ensure!(received > 0 && !client.wait().await?.success(), "the client got {received} bytes and no error");
    }
    Ok(())
}
