//! Runs the programs as the chart's pods start them, with the same arguments, environment, files, user and service
//! account. The API servers are real, and the etcd clusters use TLS.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::cases::{Case, run_in_turn};
use etcd_sync_harness::certs::Certs;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map, namespace};
use etcd_sync_harness::kube::pod::Node;
use etcd_sync_harness::kube::{KubePair, PairOptions, path};
use etcd_sync_harness::sites::primary_secrets;

use crate::NAMESPACE;
use crate::helm::Helm;
use crate::release::{Release, await_holder, role};

const TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

async fn tls_pair() -> Result<KubePair> {
    let secured = || ClusterOptions { tls: true, ..ClusterOptions::default() };
    let pair =
        KubePair::start(PairOptions { primary_etcd: secured(), standby_etcd: secured(), ..PairOptions::new() }).await?;
    pair.primary.api().create(&namespace(APPS)).await?;
    pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;
    Ok(pair)
}

/// A control plane node whose Kubernetes directories are all backed by `folder`.
fn node(folder: &Path) -> Node {
    let folders = ["/etc/kubernetes/pki/etcd", "/etc/kubernetes"].map(|path| (path.to_owned(), folder.to_owned()));
    Node { address: Ipv4Addr::LOCALHOST.into(), folders: folders.to_vec() }
}

/// Writes the etcd certificates of a control plane node.
fn node_files(certs: &Certs, folder: &Path) -> Result<()> {
    for (name, from) in [
        ("ca.crt", &certs.ca),
        ("healthcheck-client.crt", &certs.client_cert),
        ("healthcheck-client.key", &certs.client_key),
    ] {
        std::fs::copy(from, folder.join(name))?;
    }
    Ok(())
}

/// Creates the user's Secrets, and applies the rendered chart.
async fn install<'a>(pair: &'a KubePair, node: &'a Node) -> Result<Release<'a>> {
    pair.standby.api().create(&namespace(NAMESPACE)).await?;
    primary_secrets(pair).await?;
    let endpoints = format!("active_cluster_etcd_endpoints={}", pair.link.primary.endpoint(0));
    let endpoint_setting = format!("standby_cluster_etcd_endpoints={}", pair.link.standby.endpoint(0));
    let helm = Helm::new()?;
    let objects = helm.render(NAMESPACE, &["--set", &endpoints, "--set", &endpoint_setting])?;
    Release::apply(pair, node, &helm, objects).await
}

/// Reads a field of `/proc/PID/status`.
fn status(daemon: &Daemon, field: &str) -> Result<String> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", daemon.id()))?;
    let line = status.lines().find_map(|line| line.strip_prefix(&format!("{field}:")));
    Ok(line.with_context(|| format!("no {field}"))?.trim().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_replicate_with_only_the_chart_permissions() -> Result<()> {
    let (pair, pki) = (tls_pair().await?, tempfile::tempdir()?);
    let node = node(pki.path());
    let release = install(&pair, &node).await?;
    run_in_turn([
        Case::new(
            "missing or wrong certificates",
            bootstrap_reports_missing_or_wrong_certificates(&pair, &release, pki.path()),
        ),
        Case::new("replication", replicate(&pair, &release, pki.path())),
    ])
    .await
}

async fn replicate(pair: &KubePair, release: &Release<'_>, pki: &Path) -> Result<()> {
    // The bootstrap Job may have stored the wrong certificates of the earlier case.
    let stored = format!("/api/v1/namespaces/{NAMESPACE}/secrets/etcd-sync-standby-etcd");
    pair.standby.api().request("DELETE", &stored, None).await?;
    node_files(pair.link.standby.certs().context("the standby has certificates")?, pki)?;
    let printed = release.bootstrap_with_retries().await?;
    ensure!(printed.contains("Secret cpaas-system/etcd-sync-standby-etcd: created"), "{printed}");
    ensure!(printed.contains("pass  etcd-versions"), "{printed}");

    let first = release.synchronizer("etcd-sync-7d9c5-aaaaa").await?;
    first.wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
    first.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    await_holder(pair, "etcd-sync-7d9c5-aaaaa").await?;
    ensure!(status(&first, "Uid")?.split_whitespace().all(|id| id == "65532"), "{}", status(&first, "Uid")?);
    ensure!(status(&first, "CapEff")?.trim_start_matches('0').is_empty(), "{}", status(&first, "CapEff")?);
    let mounts = std::fs::read_to_string(format!("/proc/{}/mountinfo", first.id()))?;
    let root = mounts.lines().find(|line| line.contains(" - tmpfs "));
    ensure!(root.is_some_and(|line| line.contains(" / / ro,")), "{mounts}");

    let second = release.synchronizer("etcd-sync-7d9c5-bbbbb").await?;
    let monitor = release.monitor("etcd-sync-monitor-6f9c8-x2x4k").await?;
    pair.caught_up().await?;
    let (code, report) = monitor.http("/check").await?;
    ensure!(code == 200 && report.contains("LOCAL ETCD missed keys: 0"), "{code} {report}");
    first.terminate(WAIT_TIMEOUT).await?;
    second.wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
    await_holder(pair, "etcd-sync-7d9c5-bbbbb").await?;

    // Uninstalling keeps the link's state, so a new installation resumes from the checkpoint.
    let recorded = || async { anyhow::Ok((pair.link.checkpoint().await?.context("a record")?, role(pair).await?)) };
    second.terminate(WAIT_TIMEOUT).await?;
    let before = recorded().await?;
    for object in release.non_workloads() {
        pair.standby.api().delete(&path(object)?).await?;
    }
    ensure!(recorded().await?.0.writes == before.0.writes && recorded().await?.1 == "standby", "{before:?}");
    let report = pair.check(&[]).await?;
    ensure!(report["missed"] == 0 && report["keysCompared"].as_u64() > Some(0), "keys went with the release: {report}");
    for object in release.non_workloads() {
        pair.standby.api().create(object).await?;
    }
    pair.primary.api().create(&config_map(APPS, "later", &[])).await?;
    let third = release.synchronizer("etcd-sync-5b8d4-ccccc").await?;
    third.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    pair.caught_up().await?;
    ensure!(
        !third.lines().iter().any(|line| line.contains("first sync begins")),
        "it started again:\n{}",
        third.tail()
    );

    for (account, (verb, what), may) in [
        ("etcd-sync", ("update", "leases.coordination.k8s.io/etcd-sync-mirror"), true),
        ("etcd-sync", ("update", "leases.coordination.k8s.io/other"), false),
        ("etcd-sync", ("get", "secrets"), false),
        ("etcd-sync", ("delete", "pods"), false),
        ("etcd-sync-monitor", ("get", "leases.coordination.k8s.io/etcd-sync-mirror"), false),
    ] {
        let allowed = pair.standby.api().is_allowed((NAMESPACE, account), verb, what, NAMESPACE).await?;
        ensure!(allowed == may, "{account}: {verb} {what}: {allowed}");
    }
    // The mounted token may list Secrets, for the read-back check, but may not get one by name.
    let plane = &pair.standby;
    let secret = format!("https://{}/api/v1/namespaces/{NAMESPACE}/secrets/any", plane.address());
    let token = std::fs::read_to_string(format!("/proc/{}/root{TOKEN}", third.id()))?;
    let curl = tokio::process::Command::new("curl")
        .args(["-sS", "-o", "/dev/null", "-w", "%{http_code}", "--cacert", &plane.authority_file().to_string_lossy()])
        .args(["-H", &format!("Authorization: Bearer {token}"), &secret])
        .output()
        .await?;
    ensure!(curl.stdout == b"403", "{curl:?}");
    Ok(())
}

/// The install fails with the reason, before anything is copied.
async fn bootstrap_reports_missing_or_wrong_certificates(
    pair: &KubePair,
    release: &Release<'_>,
    pki: &Path,
) -> Result<()> {
    let missing = release.bootstrap().await?;
    let printed = String::from_utf8_lossy(&missing.stderr).into_owned();
    ensure!(missing.status.code() == Some(2) && printed.contains("/host/pki/ca.crt"), "{printed}");
    // Give the standby's node the primary's certificates, which its etcd does not accept.
    node_files(pair.link.primary.certs().context("certificates")?, pki)?;
    let wrong = release.bootstrap().await?;
    let printed = String::from_utf8_lossy(&wrong.stderr).into_owned();
    ensure!(!wrong.status.success() && printed.contains("--standby-cacert"), "{printed}");
    Ok(())
}
