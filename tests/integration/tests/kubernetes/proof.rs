//! With the chart's permissions, the synchronizer verifies the encryption keys before copying, and reads the copies
//! back.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::cases::run_in_turn;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, namespace, secret};
use etcd_sync_harness::kube::{KubePair, PairOptions};
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::virtual_ip::VirtualIp;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::lease::account;

/// Long enough for a failed read to be retried, which happens every minute.
const RETRY_TIMEOUT: Duration = Duration::from_secs(150);

const OLD: &str = "{name: old, secret: b2xkIG9sZCBvbGQgb2xkIG9sZCBvbGQgb2xkIG9sZC4=}";
const NEW: &str = "{name: new, secret: bmV3IG5ldyBuZXcgbmV3IG5ldyBuZXcgbmV3IG5ldy4=}";

/// A configuration that encrypts Secrets with the first key, if there is one.
fn config(keys: &[&str]) -> String {
    let cipher = if keys.is_empty() { String::new() } else { format!("  - aescbc: {{keys: [{}]}}\n", keys.join(", ")) };
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
         providers:\n{cipher}  - identity: {{}}\n"
    )
}

/// Starts a pair in which only the primary has a Secret. Also returns the API server flags of a pod on the standby.
async fn pair(primary: &[&str], standby: &[&str]) -> Result<(KubePair, Vec<String>, TempDir)> {
    let mut options = PairOptions::new();
    (options.primary.encryption, options.standby.encryption) = (Some(config(primary)), Some(config(standby)));
    let pair = KubePair::start(options).await?;
    pair.primary.api().create(&namespace(APPS)).await?;
    pair.primary.api().create(&secret(APPS, "password", &[])).await?;
    let plane = &pair.standby;
    plane.api().create(&namespace("cpaas-system")).await?;
    let folder = tempfile::tempdir()?;
    let rules = json!([
        { "apiGroups": [""], "resources": ["secrets"], "verbs": ["create"] },
        { "apiGroups": [""], "resources": ["secrets"], "resourceNames": ["etcd-sync-encryption-probe"], "verbs": ["delete"] },
    ]);
    let token = account(plane, folder.path(), "etcd-sync", rules).await?;
    std::fs::write(folder.path().join("namespace"), "cpaas-system")?;
    let (group, rbac) = ("rbac.authorization.k8s.io", "rbac.authorization.k8s.io/v1");
    for object in [
        json!({ "apiVersion": rbac, "kind": "ClusterRole", "metadata": { "name": "etcd-sync-cpaas-system" },
                "rules": [{ "apiGroups": ["*"], "resources": ["*"], "verbs": ["list"] }] }),
        json!({ "apiVersion": rbac, "kind": "ClusterRoleBinding", "metadata": { "name": "etcd-sync-cpaas-system" },
                "roleRef": { "apiGroup": group, "kind": "ClusterRole", "name": "etcd-sync-cpaas-system" },
                "subjects": [{ "kind": "ServiceAccount", "name": "etcd-sync", "namespace": "cpaas-system" }] }),
    ] {
        plane.api().create(&object).await?;
    }
    let flags = vec![
        format!("--standby-api-server=https://{}", plane.address()),
        format!("--standby-api-token-file={}", token.display()),
        format!("--standby-api-cacert={}", plane.authority_file().display()),
    ];
    Ok((pair, flags, folder))
}

fn daemon(pair: &KubePair, pod: &[String], more: &[&str]) -> Result<Daemon> {
    let mut flags = pair.flags(more)?;
    flags.extend(pod.iter().cloned());
    Daemon::start(&flags, &[])
}

/// Secrets in the standby's etcd.
async fn secrets(pair: &KubePair) -> Result<Vec<String>> {
    let keys = pair.standby_keys().await?.into_keys().filter(|key| key.starts_with(b"/registry/secrets/"));
    Ok(keys.map(|key| String::from_utf8_lossy(&key).into_owned()).collect())
}

async fn status(pair: &KubePair) -> Result<Value> {
    let mut args = vec!["status".to_owned(), "-o=json".to_owned()];
    args.extend(pair.flags(&[])?);
    let output = run_command(&args).await?;
    serde_json::from_str(&output.stdout).with_context(|| format!("no status: {}", output.stderr))
}

/// Waits for the read-back result in `status`.
async fn await_read_back(
    pair: &KubePair,
    timeout: Duration,
    what: &str,
    is_expected: impl Fn(&Value) -> bool,
) -> Result<()> {
    await_until(what, timeout, || async {
        let read = status(pair).await?["readBack"].clone();
        Ok((!is_expected(&read)).then(|| read.to_string()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn standby_key_is_verified_before_and_after_a_rotation() -> Result<()> {
    let (pair, pod, _folder) = &pair(&[OLD], &[OLD]).await?;
    run_in_turn([
        pair.with_new_link("a probe Secret", probe_secret_verifies_the_standby_encryption_key(pair, pod)),
        // The first case has rotated the primary's key.
        pair.with_new_link("two API servers", every_api_server_is_asked_or_named(pair, pod)),
    ])
    .await
}

async fn probe_secret_verifies_the_standby_encryption_key(pair: &KubePair, pod: &[String]) -> Result<()> {
    ensure!(secrets(pair).await?.is_empty(), "the standby has Secrets of its own");
    let outside = pair.daemon(&[])?;
    let outcome = async {
        // Without access to the standby's API server, the key cannot be verified.
        await_ready(&outside, 503, "The standby holds no encrypted value of its own", WAIT_TIMEOUT).await?;
        ensure!(secrets(pair).await?.is_empty() && pair.link.checkpoint().await?.is_none(), "something was written");
        ensure!(outside.terminate(WAIT_TIMEOUT).await?.success());
        anyhow::Ok(())
    };
    pair.explain(Some(&outside), outcome.await)?;

    let daemon = daemon(pair, pod, &[])?;
    let outcome = async {
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        ensure!(secrets(pair).await? == [format!("/registry/secrets/{APPS}/password")], "{:?}", secrets(pair).await?);
        await_read_back(pair, WAIT_TIMEOUT, "everything is read back", |read| {
            read["objects"].as_u64() > Some(0) && read["unreadable"] == json!([]) && read["notAsked"].is_null()
        })
        .await?;
        // Rotate only the primary's key. The synchronizer uses the primary's configuration file.
        pair.primary.change_encryption(&config(&[NEW, OLD])).await?;
        pair.primary.api().create(&secret(APPS, "later", &[])).await?;
        await_read_back(pair, WAIT_TIMEOUT, "status names the resource", |read| {
            read["unreadable"][0]["resource"] == "secrets"
                && read["unreadable"][0]["why"].to_string().contains("secrets/apps/later")
        })
        .await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// The standby first has no encryption configuration, then a wrong key, then the primary's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_sync_waits_until_standby_has_the_encryption_key() -> Result<()> {
    let (pair, pod, _folder) = pair(&[NEW, OLD], &[]).await?;
    let daemon = daemon(&pair, &pod, &[])?;
    let outcome = async {
        await_ready(&daemon, 503, "It does not encrypt a new Secret", WAIT_TIMEOUT).await?;
        // The primary's keys were rotated, the standby's were not.
        pair.standby.change_encryption(&config(&[OLD])).await?;
        await_ready(&daemon, 503, "It has encrypted its own values with aescbc key old", WAIT_TIMEOUT).await?;
        let copied = secrets(&pair).await?.into_iter().filter(|key| key.contains(APPS)).count();
        ensure!(copied == 0 && pair.link.checkpoint().await?.is_none(), "something was copied");
        pair.standby.change_encryption(&config(&[NEW, OLD])).await?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        pair.standby.api().need(&format!("/api/v1/namespaces/{APPS}/secrets/password")).await.map(drop)
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// The operator skips the verification although the keys differ.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn unreadable_resources_are_reported_until_the_standby_can_read_them() -> Result<()> {
    let (pair, pod, _folder) = pair(&[NEW], &[]).await?;
    let daemon = daemon(&pair, &pod, &["--allow-unproved-encryption"])?;
    let outcome = async {
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        let line = daemon.wait_line("cannot read this resource", WAIT_TIMEOUT).await?;
        ensure!(line.contains("ERROR") && line.contains("secrets") && !line.contains("open sesame"), "{line}");
        await_read_back(&pair, WAIT_TIMEOUT, "status names the resource", |read| {
            read["unreadable"].as_array().is_some_and(|kinds| kinds.len() == 1 && kinds[0]["resource"] == "secrets")
        })
        .await?;
        println!("{}", status(&pair).await?["readBack"]);
        let (_, metrics) = daemon.http("/metrics").await?;
        ensure!(metrics.contains("etcd_sync_unreadable_kinds 1"), "{metrics}");
        pair.standby.change_encryption(&config(&[NEW])).await?;
        await_read_back(&pair, RETRY_TIMEOUT, "everything can be read", |read| read["unreadable"] == json!([])).await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// The standby has two API servers. The configured one cannot be reached at its own address, and the other was not
/// restarted with the new key.
async fn every_api_server_is_asked_or_named(pair: &KubePair, pod: &[String]) -> Result<()> {
    pair.link.standby.etcdctl(&["del", "--prefix", "/registry/secrets/"]).await?;
    let other = VirtualIp::at("192.0.2.77".parse()?)?;
    let _other_server = pair.standby.start_other_apiserver(other.address())?;
    pair.standby.change_encryption(&config(&[NEW, OLD])).await?;
    await_true("the other server runs", WAIT_TIMEOUT, || async {
        Ok(pair.link.standby.get("/registry/masterleases/192.0.2.77").await?.is_some())
    })
    .await?;
    let daemon = daemon(pair, pod, &[])?;
    let outcome = async {
        await_read_back(pair, WAIT_TIMEOUT, "status names both servers", |read| {
            read["unreadable"][0]["resource"] == "secrets"
                && read["unreadable"][0]["servers"] == json!([other.address()])
                && read["unaskedServers"] == json!([pair.standby.options().advertise_address])
        })
        .await?;
        let output = run_command(&[vec!["preflight".to_owned()], pair.flags(&[])?].concat()).await?;
        ensure!(output.contains_text("cannot read secrets at 192.0.2.77"), "{output:?}");
        ensure!(output.contains_text("could not be asked"), "{output:?}");
        Ok(())
    };
    pair.explain(Some(&daemon), outcome.await)
}
