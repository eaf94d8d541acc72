//! Measures the bandwidth and duration of comparisons for docs/planning/limits.md.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::data;
use etcd_sync_harness::docs::page;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::load::load;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const KEYS: usize = 20_000;

/// 100 Mbit/s, in bytes.
const LINK_BYTES_PER_SECOND: f64 = 12_500_000.0;

/// The burst allowance of a requested comparison, in seconds of its rate limit. Must match the monitor's.
const BURST_SECONDS: f64 = 1_800.0;

async fn start_synchronized_link() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), data::kubernetes(1, KEYS), 4).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    Ok(link)
}

/// Starts a proxy for a local port. Returns the proxy's port and a counter of response bytes.
async fn start_counting_proxy(to: u16) -> Result<(u16, Arc<AtomicU64>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (port, count) = (listener.local_addr()?.port(), Arc::new(AtomicU64::new(0)));
    let counter = Arc::clone(&count);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(("127.0.0.1", to)).await else { continue };
            let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
                (client.into_split(), server.into_split());
            tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
            let counter = Arc::clone(&counter);
            tokio::spawn(async move {
                let mut buffer = vec![0; 64 << 10];
                while let Ok(length @ 1..) = from_server.read(&mut buffer).await {
                    counter.fetch_add(length as u64, Ordering::Relaxed);
                    if to_client.write_all(&buffer[..length]).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    Ok((port, count))
}

/// Reads a flag's default from the generated reference.
fn default_of(flag: &str) -> Result<f64> {
    let parameters = std::fs::read_to_string(page("reference/parameters.md"))?;
    let start = format!("| `--{flag}` | ");
    let row = parameters.lines().find(|line| line.starts_with(&start)).context("the flag is there")?;
    let value = row.rsplit_once("Default: `").context("it has a default")?.1.trim_end_matches("`. |");
    let number: f64 = value.trim_end_matches('M').parse()?;
    Ok(if value.ends_with('M') { number * f64::from(1 << 20) } else { number })
}

fn duration(seconds: f64) -> String {
    match seconds {
        ..1.0 => "under 1 s".to_owned(),
        ..100.0 => format!("{seconds:.0} s"),
        _ => format!("{:.0} min", seconds / 60.0),
    }
}

/// Builds the table of docs/planning/limits.md. `bytes` is the traffic per key, without and with its value.
fn table(bytes: [f64; 2], pace: f64) -> Result<String> {
    let keys_per_second = default_of("check-keys-per-second KEYS")?;
    let mut table =
        "| what is compared | bytes a key | 100,000 keys | 1,000,000 keys |\n|---|---|---|---|\n".to_owned();
    for (of, bytes) in ["keys", "values"].into_iter().zip(bytes) {
        for (who, ahead) in [("at their interval", 0.0), ("when somebody asks", BURST_SECONDS)] {
            let over_the_link = |keys: f64| (keys * bytes / LINK_BYTES_PER_SECOND).max(keys * bytes / pace - ahead);
            // The rate counts the keys of both clusters.
            let seconds = |keys: f64| over_the_link(keys).max(2.0 * keys / keys_per_second);
            let [few, many] = [1e5, 1e6].map(|keys| duration(seconds(keys)));
            table += &format!("| {of}, {who} | {bytes} | {few} | {many} |\n");
        }
    }
    Ok(table)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn comparison_traffic_matches_docs_and_is_limited_to_a_quarter_of_bandwidth() -> Result<()> {
    let link = start_synchronized_link().await?;
    let endpoint = link.primary.endpoint(0);
    let (port, count) = start_counting_proxy(endpoint.rsplit(':').next().context("it has a port")?.parse()?).await?;
    // The table counts uncompressed bytes. With `auto`, a busy machine can look like a slow link and turn gzip on.
    let mut flags = link.flags(&["--check-interval=1d", "--deep-check-interval=0", "--primary-compression=none"]);
    flags.retain(|flag| !flag.starts_with("--primary-endpoints="));
    flags.push(format!("--primary-endpoints=http://127.0.0.1:{port}"));
    let monitor = etcd_sync_harness::daemon::Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    monitor.wait_line("check: consistent", WAIT_TIMEOUT).await?;
    let mut measured = [0.0; 2];
    for (path, measured) in ["/check?full=1", "/check?deep=1"].into_iter().zip(&mut measured) {
        let before = count.load(Ordering::Relaxed);
        let (status, text) = monitor.http_with(path, &[], WAIT_TIMEOUT).await?;
        ensure!(status == 200, "{text}");
        let keys: f64 = text
            .split_once(" keys compared")
            .and_then(|(text, _)| text.rsplit(' ').next()?.parse().ok())
            .context("it counts")?;
        *measured = (count.load(Ordering::Relaxed) - before) as f64 / keys;
    }
    println!("bytes a key: {measured:?}");
    let (file, pace) = (page("planning/limits.md"), default_of("check-bytes-per-second BYTES")?);
    let text = std::fs::read_to_string(&file)?;
    let (before, rest) = text.split_once("<!-- test: pace -->\n").context("the table has a mark")?;
    let (found, after) = rest.split_once("\n\n").context("the table ends")?;
    if std::env::var_os("UPDATE_DOCS").is_some() {
        let table = table(measured.map(f64::round), pace)?;
        std::fs::write(&file, format!("{before}<!-- test: pace -->\n{table}\n{after}"))?;
        return Ok(());
    }
    let documented: Vec<f64> =
        found.lines().skip(2).step_by(2).filter_map(|row| row.split('|').nth(2)?.trim().parse().ok()).collect();
    let documented: [f64; 2] = documented.try_into().ok().context("two numbers")?;
    assert_eq!(format!("{found}\n"), table(documented, pace)?, "UPDATE_DOCS=1 renews the table");
    for (documented, measured) in documented.into_iter().zip(measured) {
        // Allow 25% deviation, because the number of keys that are read twice varies between test runs.
        assert!((documented / measured - 1.0).abs() < 0.25, "{documented} is documented, {measured} measured");
    }
    assert!(pace < LINK_BYTES_PER_SECOND / 4.0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn requested_check_does_not_wait_for_rate_limit() -> Result<()> {
    let link = start_synchronized_link().await?;
    // At this rate limit, the first comparison of each monitor takes more than a minute.
    let flags = ["--check-interval=1d", "--deep-check-interval=0", "--check-bytes-per-second=5K"];
    let (periodic_monitor, asked) = (link.monitor(&flags)?, link.monitor(&flags)?);
    for monitor in [&periodic_monitor, &asked] {
        monitor.wait_line("serving /", WAIT_TIMEOUT).await?;
    }
    let (status, text) = asked.http_with("/check?full=1", &[], WAIT_TIMEOUT).await?;
    ensure!(status == 200, "{text}");
    let reported = periodic_monitor.lines().iter().any(|line| line.contains("check: "));
    ensure!(!reported, "it did not keep to its pace: {}", periodic_monitor.tail());
    Ok(())
}
