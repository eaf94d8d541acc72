//! The harness is safe on a user's machine, without namespaces. Each test starts itself again as a second process.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::addresses::Addresses;
use etcd_sync_harness::bind::Bind;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::docs::Shell;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::network::Network;
use etcd_sync_harness::virtual_ip::VirtualIp;
use etcd_sync_harness::{isolation, ports};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// The variable that marks the second process.
const SECOND: &str = "ETCD_SYNC_SECOND_PROCESS";
/// The start of the line in which the second process reports.
const REPORT: &str = "report: ";

#[tokio::test]
async fn killed_test_leaves_no_server() -> Result<()> {
    if is_second_process() {
        let cluster = Cluster::start(ClusterOptions::three()).await?;
        cluster.pause_member(2)?;
        return report_and_wait(&cluster.endpoints().join(" ")).await;
    }
    let folder = tempfile::tempdir()?;
    let (mut second, endpoints) = start_again("killed_test_leaves_no_server", folder.path(), &[]).await?;
    let listening = || {
        let addresses = endpoints.split(' ').map(|endpoint| endpoint.trim_start_matches("http://"));
        addresses.filter(|address| TcpStream::connect(address).is_ok()).count()
    };
    assert_eq!(listening(), 3);
    second.kill().await?;
    await_true("no member listens", WAIT_TIMEOUT, || async { Ok(listening() == 0) }).await
}

#[tokio::test]
async fn two_processes_never_get_the_same_port() -> Result<()> {
    // Enough for several collisions if the processes chose independently.
    const COUNT: usize = 2_000;
    let reserved = ports::free(COUNT)?;
    if is_second_process() {
        return report_and_wait(&serde_json::to_string(&reserved)?).await;
    }
    let folder = tempfile::tempdir()?;
    let (_second, report) = start_again("two_processes_never_get_the_same_port", folder.path(), &[]).await?;
    let mut distinct: BTreeSet<u16> = serde_json::from_str(&report)?;
    distinct.extend(reserved);
    assert_eq!(distinct.len(), 2 * COUNT);
    Ok(())
}

/// The second process stays in this test's namespaces, and only loses the file that marks them.
#[tokio::test]
async fn addresses_mounts_dns_and_fixed_ports_are_refused_outside_isolation() -> Result<()> {
    if is_second_process() {
        let example = Ipv4Addr::new(192, 0, 2, 1);
        let errors = [
            Addresses::default().add(example.into()).err(),
            Network::new().err(),
            VirtualIp::at(example.into()).err(),
            VirtualIp::v6().err(),
            VirtualIp::new().open(2379, (Ipv4Addr::LOCALHOST, 1).into()).await.err(),
            Bind::start(&[], &[]).await.err(),
            Shell::start(&[]).err(),
        ];
        let messages = errors.map(|error| error.map(|error| error.to_string()));
        return report_and_wait(&serde_json::to_string(&messages)?).await;
    }
    isolation::require("mounts")?;
    let folder = tempfile::tempdir()?;
    let hide_marker = ["unshare", "--mount", "sh", "-ec", r#"mount -n -t tmpfs tmpfs /run; exec "$@""#, "sh"];
    let test = "addresses_mounts_dns_and_fixed_ports_are_refused_outside_isolation";
    let (_second, report) = start_again(test, folder.path(), &hide_marker).await?;
    let messages: Vec<Option<String>> = serde_json::from_str(&report)?;
    let is_refusal = |message: &Option<String>| message.as_ref().is_some_and(|text| text.contains("scripts/suite"));
    ensure!(messages.len() == 7 && messages.iter().all(is_refusal), "{messages:#?}");
    Ok(())
}

fn is_second_process() -> bool {
    std::env::var_os(SECOND).is_some()
}

/// Prints the report, and waits until the first process ends.
async fn report_and_wait(report: &str) -> Result<()> {
    println!("\n{REPORT}{report}");
    tokio::task::spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await??;
    Ok(())
}

/// Runs a test of this module as the second process, behind the `wrapper` command, and waits for its report.
async fn start_again(test: &str, temporary: &Path, wrapper: &[&str]) -> Result<(Child, String)> {
    let mut command = Command::new("env");
    command.args(wrapper).arg(std::env::current_exe()?);
    command.args(["--nocapture", "--exact", &format!("host_safety::{test}")]);
    command.env(SECOND, "1").env("TMPDIR", temporary);
    let mut second = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(second.stdout.as_mut().context("the output is piped")?).lines();
    loop {
        let line = lines.next_line().await?.context("the second process ended without a report")?;
        if let Some(report) = line.strip_prefix(REPORT) {
            return Ok((second, report.to_owned()));
        }
    }
}
