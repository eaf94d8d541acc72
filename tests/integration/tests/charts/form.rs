//! Tests the parameters of the platform's form on a running pair.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map, key_of, secret as a_secret};
use etcd_sync_harness::kube::path;
use etcd_sync_harness::ports;
use etcd_sync_harness::sites::{ENCRYPTION_FILE, ETCD_PORT, Sites, TOKEN_SECRET, decoded, secret};
use serde_json::{Value, json};

use crate::NAMESPACE;
use crate::helm::Helm;
use crate::release::{Release, await_holder, json_of};

/// A value that no log may show.
const SECRET_VALUE: &str = "vermilion-and-zinnober";
/// The preflight's warning if it cannot query the primary's API server.
const API_VERSIONS_WARNING: &str = "warn api-versions the primary's API versions cannot be read (";

/// All cases share one pair, because starting it is slow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn platform_install_form_parameters_take_effect_in_running_pods() -> Result<()> {
    let (mut sites, helm) = (Sites::start().await?, Helm::new()?);
    let outcome = async {
        check_minimal_values(&sites, &helm).await.context("minimal values")?;
        // Simulate load balancers that do not forward port 2379.
        sites.primary.vip.close(ETCD_PORT).await;
        sites.standby.vip.close(ETCD_PORT).await;
        check_optional_values(&sites, &helm).await.context("optional values")?;
        check_missing_token_warning(&sites, &helm).await.context("no token")
    };
    let outcome = outcome.await;
    sites.pair.explain(None, outcome)
}

/// Checks the defaults: the primary is reached at its virtual IP, and the standby through the node's etcd member and
/// certificates.
async fn check_minimal_values(sites: &Sites, helm: &Helm) -> Result<()> {
    let pair = &sites.pair;
    pair.primary.api().create(&a_secret(APPS, "first", &[])).await?;
    let release = install(sites, helm, &sites.minimal_values()).await?;
    let printed = release.bootstrap_with_retries().await?;
    let version = version(sites).await?;
    for line in [
        "Secret cpaas-system/etcd-sync-standby-etcd: created",
        "Secret cpaas-system/etcd-sync-encryption: created",
        "pass  encryption",
        &format!("pass  api-versions   Kubernetes {version} and {version}"),
    ] {
        ensure!(printed.contains(line), "no {line:?}:\n{printed}");
    }
    let certs = pair.link.standby.certs().context("certificates")?;
    for (name, key, file) in [
        ("etcd-sync-standby-etcd", "ca.crt", &certs.ca),
        ("etcd-sync-standby-etcd", "tls.crt", &certs.client_cert),
        ("etcd-sync-standby-etcd", "tls.key", &certs.client_key),
        ("etcd-sync-encryption", "encryption-provider.conf", &pair.standby.encryption_file()?),
    ] {
        let created_secret = pair.standby.api().need(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/{name}")).await?;
        ensure!(decoded(&created_secret, key)? == std::fs::read(file)?, "{name} has another {key}");
    }

    let pod = "etcd-sync-7d9c5-aaaaa";
    let daemon = release.synchronizer(pod).await?;
    daemon.wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    await_holder(pair, pod).await?;
    let monitor = release.monitor("etcd-sync-monitor-6f9c8-aaaaa").await?;
    let state = json_of(&monitor, "/api/state").await?;
    ensure!(state["checkIntervalMs"] == 60_000, "{state}");
    let (keys, _) = create_and_await_replication(sites, "quiet").await?;
    nothing_is_missed(&monitor).await?;
    ensure!(daemon.metric("etcd_sync_undecodable_total").await == Some(0.0), "it could not decode values");
    daemon.terminate(WAIT_TIMEOUT).await?;
    for key in &keys {
        let shown = daemon.lines().into_iter().find(|line| line.contains(key));
        ensure!(shown.is_none(), "a line for a key, without detail: {shown:?}");
    }
    ensure_no_values_logged(&daemon)
}

/// Sets explicit endpoints (the first is down), a wrong token, a longer check interval and detailed logs.
async fn check_optional_values(sites: &Sites, helm: &Helm) -> Result<()> {
    let (pair, dead) = (&sites.pair, ports::free(2)?);
    secret(pair, "wrong-token", &[("token", b"not-a-token".to_vec()), ("ca.crt", ca_certificate(sites).await?)])
        .await?;
    let values = json!({
        "active_cluster_vip": sites.primary.vip.address(),
        "active_cluster_etcd_endpoints": format!("https://127.0.0.1:{}, {}", dead[0], pair.link.primary.endpoint(0)),
        "standby_cluster_etcd_endpoints": format!("https://127.0.0.1:{},{}", dead[1], pair.link.standby.endpoint(0)),
        "active_cluster_token_secret_ref": "wrong-token",
        "monitor_check_interval": 7,
        "detail": true,
        "encryption": {"hostFile": ENCRYPTION_FILE},
    });
    let release = install(sites, helm, &values.to_string()).await?;
    let printed = release.bootstrap_with_retries().await?;
    ensure!(printed.contains("Secret cpaas-system/etcd-sync-standby-etcd: unchanged"), "{printed}");
    let printed = collapse_whitespace(&printed);
    ensure!(
        printed.contains(API_VERSIONS_WARNING)
            && printed.contains("check --primary-api-token-file: the API server rejects"),
        "{printed}"
    );
    ensure!(!printed.contains("not-a-token"), "it shows the token: {printed}");

    let daemon = release.synchronizer("etcd-sync-5b8d4-bbbbb").await?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let monitor = release.monitor("etcd-sync-monitor-5b8d4-bbbbb").await?;
    let state = json_of(&monitor, "/api/state").await?;
    ensure!(state["checkIntervalMs"] == 420_000, "{state}");
    let (keys, objects) = create_and_await_replication(sites, "logged").await?;
    for key in &keys {
        daemon.wait_line(key, WAIT_TIMEOUT).await?;
    }
    pair.primary.api().delete(&path(&objects[0])?).await?;
    pair.caught_up().await?;
    await_until("the deletion is logged", WAIT_TIMEOUT, || async {
        let logged = daemon.lines().iter().any(|line| line.contains(&keys[0]) && line.contains("deleted"));
        Ok((!logged).then(|| daemon.tail()))
    })
    .await?;
    nothing_is_missed(&monitor).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure_no_values_logged(&daemon)?;
    Ok(())
}

async fn check_missing_token_warning(sites: &Sites, helm: &Helm) -> Result<()> {
    let values = json!({
        "active_cluster_vip": sites.primary.vip.address(),
        "active_cluster_etcd_endpoints": [sites.pair.link.primary.endpoint(0)],
        "standby_cluster_etcd_endpoints": [sites.pair.link.standby.endpoint(0)],
        "encryption": {"hostFile": ENCRYPTION_FILE},
    });
    let printed = install(sites, helm, &values.to_string()).await?.bootstrap_with_retries().await?;
    let printed = collapse_whitespace(&printed);
    ensure!(printed.contains(API_VERSIONS_WARNING) && printed.contains("-> check --primary-api-cacert"), "{printed}");
    Ok(())
}

/// Collapses white space, to undo line wrapping.
fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn install<'a>(sites: &'a Sites, helm: &Helm, values: &str) -> Result<Release<'a>> {
    let file = helm.write_values_file("form.yaml", values)?;
    let objects = helm.render(NAMESPACE, &["--values", &file.to_string_lossy()])?;
    Release::apply(&sites.pair, &sites.standby.node, helm, objects).await
}

/// Returns the primary's Kubernetes version.
async fn version(sites: &Sites) -> Result<String> {
    let response = sites.pair.primary.api().need("/version").await?;
    Ok(response["gitVersion"].as_str().context("a version")?.to_owned())
}

async fn ca_certificate(sites: &Sites) -> Result<Vec<u8>> {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/{TOKEN_SECRET}");
    decoded(&sites.pair.standby.api().need(&path).await?, "ca.crt")
}

/// Creates a ConfigMap and a Secret on the primary, and waits until the standby serves them. Returns their keys and the
/// objects.
async fn create_and_await_replication(sites: &Sites, name: &str) -> Result<(Vec<String>, Vec<Value>)> {
    let pair = &sites.pair;
    let (mut map, mut secret) = (config_map(APPS, name, &[]), a_secret(APPS, name, &[]));
    map["data"] = json!({"word": SECRET_VALUE});
    secret["stringData"] = json!({"word": SECRET_VALUE});
    let objects = [map, secret];
    for object in &objects {
        pair.primary.api().create(object).await?;
    }
    pair.caught_up().await?;
    let mut keys = Vec::new();
    for object in &objects {
        let place = path(object)?;
        let copy = pair.standby.api().need(&place).await?;
        ensure!(copy["data"] == pair.primary.api().need(&place).await?["data"], "{place} differs");
        let key = key_of(object)?;
        let stored = pair.link.standby.get(&key).await?.context("it is stored")?;
        ensure!(stored.value.starts_with(b"k8s:enc:secretbox:"), "{place} is stored otherwise");
        keys.push(String::from_utf8(key.to_vec())?);
    }
    Ok((keys, objects.to_vec()))
}

/// Checks that the monitor's comparison of keys and values finds nothing missing.
async fn nothing_is_missed(monitor: &Daemon) -> Result<()> {
    let report = json_of(monitor, "/check?deep=1").await?;
    ensure!(report["localMissedKeys"] == json!([]) && report["keysCompared"].as_u64() > Some(0), "{report}");
    ensure!(report["undecryptable"] == 0 && report["mismatched"] == 0, "{report}");
    let (code, text) = monitor.http("/check").await?;
    ensure!(code == 200 && text.contains("LOCAL ETCD missed keys: 0"), "{code} {text}");
    Ok(())
}

fn ensure_no_values_logged(daemon: &Daemon) -> Result<()> {
    let encoded = STANDARD.encode(SECRET_VALUE);
    let shown = daemon.lines().into_iter().find(|line| line.contains(SECRET_VALUE) || line.contains(&encoded));
    ensure!(shown.is_none(), "a value in the log: {shown:?}");
    Ok(())
}
