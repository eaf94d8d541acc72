//! A program seeds its random number generator before it connects. Otherwise, a pod with little CPU would use up the
//! connection's timeout in its first TLS handshake.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::certs::Authority;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// User and system time are each rounded down to a clock tick.
const ROUNDING_TICKS: u64 = 2;

/// Compares CPU times of one process, so the machine's speed and load do not matter.
#[tokio::test]
async fn most_cpu_time_is_used_before_the_connection_is_opened() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let ca = folder.path().join("ca.crt");
    Authority::create(&ca)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let endpoint = format!("https://{}", listener.local_addr()?);

    let mut command = Command::new(tools::etcd_sync()?);
    command.env_clear().stdin(Stdio::null()).arg("journal");
    command.arg(format!("--standby-endpoints={endpoint}"));
    command.arg(format!("--standby-cacert={}", ca.display()));
    let program = Process::spawn("etcd-sync", command)?;

    let (connection, _) = timeout(WAIT_TIMEOUT, listener.accept()).await.context("no connection")??;
    let before = cpu_ticks(&program)?;
    timeout(WAIT_TIMEOUT, connection.peek(&mut [0])).await.context("no ClientHello")??;
    let during = cpu_ticks(&program)? - before;
    let allowed = before / 3 + ROUNDING_TICKS;
    ensure!(during <= allowed, "{before} ticks before connecting, and {during} until the ClientHello");
    Ok(())
}

/// The process's user and system time, in clock ticks.
fn cpu_ticks(process: &Process) -> Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.id()))?;
    let (_, after_name) = stat.rsplit_once(')').context("no process name")?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let user: u64 = fields[11].parse()?;
    let system: u64 = fields[12].parse()?;
    Ok(user + system)
}
