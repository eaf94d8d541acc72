//! Untrusted HTTP clients cannot block probes or authenticated requests.

use std::collections::VecDeque;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_sync_harness::certs::Authority;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::load::load;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// The timeout and failure threshold of the chart's probes.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_FAILURE_THRESHOLD: usize = 3;

const TOKEN: (&str, &str) = ("Authorization", "Bearer correct horse");

/// A link that has caught up, its daemon, and a monitor with a token, which compares only when asked.
async fn start_with_monitor_token(folder: &Path, more: &[&str]) -> Result<(Link, Daemon, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), data::kubernetes(1, 300), 4).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let file = folder.join("token");
    std::fs::write(&file, "correct horse\n")?;
    let token = format!("--token-file={}", file.display());
    let monitor = link.monitor(&[&[&token, "--check-interval=1d", "--deep-check-interval=0"], more].concat())?;
    monitor.wait_line("serving /", WAIT_TIMEOUT).await?;
    Ok((link, daemon, monitor))
}

/// Keeps opening connections that send `sent` and never read, and closes the oldest ones.
async fn open_idle_connections(port: u16, sent: String, kept: usize) {
    let mut open = VecDeque::new();
    loop {
        match TcpStream::connect(("127.0.0.1", port)).await {
            Ok(mut stream) => {
                // The server may have closed the connection already.
                let _ = stream.try_write(sent.as_bytes());
                let _ = stream.flush().await;
                open.push_back(stream);
            }
            Err(_) => tokio::task::yield_now().await,
        }
        if open.len() > kept {
            open.pop_front();
        }
    }
}

/// Opens thousands of connections from the address that all clients share, as behind a NodePort.
fn flood(port: u16) -> JoinSet<()> {
    let unread = "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(300);
    let request = "GET /check HTTP/1.1\r\nHost: localhost\r\n\r\n".to_owned();
    let half_a_header = "GET /check HTTP/1.1\r\nHost: loc".to_owned();
    let mut crowds = JoinSet::new();
    for sent in [String::new(), half_a_header, unread, request] {
        crowds.spawn(open_idle_connections(port, sent, 1_000));
    }
    crowds
}

fn open_files(process: &Daemon) -> Result<usize> {
    Ok(std::fs::read_dir(format!("/proc/{}/fd", process.id()))?.count())
}

async fn ensure_responds(program: &Daemon, path: &str) -> Result<()> {
    for _ in 0..PROBE_FAILURE_THRESHOLD {
        match program.http_with(path, &[TOKEN], PROBE_TIMEOUT).await {
            Ok((200, _)) => return Ok(()),
            answer => println!("{path}: {answer:?}"),
        }
    }
    bail!("{path} has failed {PROBE_FAILURE_THRESHOLD} times in a row")
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_flood_blocks_neither_probes_nor_authenticated_clients() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_link, daemon, monitor) = start_with_monitor_token(folder.path(), &[]).await?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    for (program, paths) in [(&monitor, &["/healthz", "/readyz", "/check"][..]), (&daemon, &["/healthz", "/readyz"])] {
        let _crowds = flood(program.port());
        await_until("the flood is there", WAIT_TIMEOUT, || async {
            let open = open_files(program)?;
            Ok((open < 200).then(|| format!("{open} files are open")))
        })
        .await?;
        let mut longest = Duration::ZERO;
        for _ in 0..30 {
            for path in paths {
                let requested_at = Instant::now();
                ensure_responds(program, path).await?;
                longest = longest.max(requested_at.elapsed());
            }
            let open = open_files(program)?;
            ensure!(open < 1_000, "{open} files are open");
        }
        println!("the longest answer took {longest:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deep_check_requires_token_but_key_only_check_does_not() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (link, daemon, monitor) = start_with_monitor_token(folder.path(), &[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.put("/registry/configmaps/apps/new", "1").await?;
    for headers in [&[][..], &[TOKEN]] {
        let (status, text) = monitor.http_with("/check?format=json", headers, WAIT_TIMEOUT).await?;
        let report: Value = serde_json::from_str(&text)?;
        ensure!(status == 200 && report["localMissedKeys"][0] == "/registry/configmaps/apps/new", "{status} {text}");
    }
    assert_eq!(monitor.http("/check?deep=1").await?.0, 401);
    assert_eq!(monitor.http_with("/check?deep=1", &[TOKEN], WAIT_TIMEOUT).await?.0, 200);
    Ok(())
}

async fn curl(args: &[&str]) -> Result<Output> {
    Ok(tokio::process::Command::new("curl").args(["-sS", "-i", "-m", "60"]).args(args).output().await?)
}

async fn curl_text(args: &[&str]) -> Result<String> {
    let output = curl(args).await?;
    ensure!(output.status.success(), "curl {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn untrusted_host_name_needs_token_or_flag() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_link, _daemon, monitor) = start_with_monitor_token(folder.path(), &["--allowed-host=dr.example.com"]).await?;
    let port = monitor.port();
    let request_by_host = async |name: &str, more: &[&str]| {
        let (url, to) = (format!("http://{name}:{port}/check"), format!("{name}:{port}:127.0.0.1"));
        curl_text(&[&["--resolve", &to, &url], more].concat()).await
    };
    let token = format!("{}: {}", TOKEN.0, TOKEN.1);
    for (name, more) in
        [("dr.example.com", &[][..]), ("etcd-sync-monitor", &["-0"]), ("rebound.example", &["-H", &token])]
    {
        let answer = request_by_host(name, more).await?;
        assert!(answer.contains("\nCONSISTENT: "), "{name}: {answer}");
    }
    let refused = request_by_host("rebound.example", &[]).await?;
    assert!(refused.starts_with("HTTP/1.1 403") && refused.contains("--allowed-host=rebound.example"), "{refused}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn https_server_reloads_replaced_certificate() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let (cert, key) = (file("tls.crt"), file("tls.key"));
    Authority::create(&file("old-ca"))?.issue("monitor", None, &cert, &key)?;
    let flags = [format!("--tls-cert={}", cert.display()), format!("--tls-key={}", key.display())];
    let (_link, _daemon, monitor) = start_with_monitor_token(folder.path(), &[&flags[0], &flags[1]]).await?;
    let url = format!("https://localhost:{}", monitor.port());
    let check = async |authority: &str| {
        let authority = file(authority).display().to_string();
        curl(&["--cacert", &authority, &format!("{url}/check")]).await
    };
    let answer = String::from_utf8(check("old-ca").await?.stdout)?;
    assert!(answer.contains("\nCONSISTENT: "), "{answer}");
    let authority = file("old-ca").display().to_string();
    let login = curl_text(&["--cacert", &authority, "-d", "token=correct horse", &format!("{url}/login")]).await?;
    assert!(login.contains("; Secure"), "{login}");

    // A new certificate without its key is not used.
    Authority::create(&file("new-ca"))?.issue("monitor", None, &cert, &file("new.key"))?;
    let mark = monitor.mark();
    await_until("the half is noticed", WAIT_TIMEOUT, || async {
        ensure!(check("old-ca").await?.status.success(), "the old certificate is gone");
        let seen = monitor.lines()[mark..]
            .iter()
            .any(|line| line.contains("cannot load the new server certificate; keeping the old one"));
        Ok((!seen).then(|| "no line in the log".to_owned()))
    })
    .await?;
    std::fs::rename(file("new.key"), &key)?;
    await_until("the new certificate is shown", WAIT_TIMEOUT, || async {
        let output = check("new-ca").await?;
        Ok((!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
    })
    .await
}

/// Sends `first`, then one line more each second, until the connection is closed. Reads nothing unless `reads`.
async fn send_slowly(port: u16, first: &str, reads: bool) -> Result<()> {
    let (mut read, mut write) = TcpStream::connect(("127.0.0.1", port)).await?.into_split();
    write.write_all(first.as_bytes()).await?;
    let (mut rest, mut ticks) = (Vec::new(), tokio::time::interval(Duration::from_secs(1)));
    let reading =
        async { if reads { read.read_to_end(&mut rest).await.map(drop) } else { std::future::pending().await } };
    let closed = async {
        tokio::pin!(reading);
        loop {
            tokio::select! {
                _ = &mut reading => return,
                _ = ticks.tick() => if write.write_all(b"X: y\r\n").await.is_err() { return },
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, closed).await.with_context(|| format!("still open after {first:.40}"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn slow_clients_are_disconnected() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_link, _daemon, monitor) = start_with_monitor_token(folder.path(), &[]).await?;
    let port = monitor.port();
    let mut large = TcpStream::connect(("127.0.0.1", port)).await?;
    large.write_all(format!("GET /check HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(100 << 10)).as_bytes()).await?;
    let mut answer = vec![0; 12];
    large.read_exact(&mut answer).await?;
    assert_eq!(answer, b"HTTP/1.1 431");
    // Send the token, because the server answers only one request on an anonymous connection.
    let unread = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\n{}: {}\r\n\r\n", TOKEN.0, TOKEN.1).repeat(20_000);
    let body = "POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 9000\r\n\r\ntoken=";
    tokio::try_join!(
        send_slowly(port, "GET /check HTTP/1.1\r\n", true),
        send_slowly(port, body, true),
        send_slowly(port, &unread, false),
    )?;
    Ok(())
}
