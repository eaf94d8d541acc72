//! Kubernetes without Alauda Container Platform, and with a CA injector in each cluster.

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_core::link::band::BAND;
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::cases::run_in_turn;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::crd;
use etcd_sync_harness::kube::{ControlPlane, KubePair, PairOptions, path};
use serde_json::{Value, json};

use crate::fixture::{DOMAIN, ZONE};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pair_works_on_upstream_kubernetes() -> Result<()> {
    let mut options = PairOptions::new();
    (options.primary.controllers, options.standby.controllers) = (false, false);
    let pair = &KubePair::start(options).await?;
    run_in_turn([
        pair.with_new_link("a conversion webhook", standby_keeps_its_own_conversion_webhook_ca(pair)),
        pair.with_new_link("a failover", failover_omits_platform_steps(pair)),
    ])
    .await
}

async fn failover_omits_platform_steps(pair: &KubePair) -> Result<()> {
    let (folder, key) = (tempfile::tempdir()?, Key::new("failover-key")?);
    let zone =
        Zone::Primary { name: ZONE.into(), records: "global 1 IN A 10.0.0.1\n".into(), update: Some(key.name.clone()) };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    key.write(&folder.path().join("key"))?;
    pair.primary.api().create(&crd("Gadget", "Namespaced")).await?;
    // Raise the standby's revisions. Otherwise the failover would ask for a restart of the clients.
    let snapshot = folder.path().join("snapshot.db");
    pair.standby.kill_apiserver()?;
    pair.link.standby.snapshot_save(&snapshot).await?;
    pair.link
        .standby
        .restore_in_place_with(&snapshot, &[&format!("--bump-revision={BAND}"), "--mark-compacted"])
        .await?;
    pair.standby.start_apiserver().await?;
    let _daemon = pair.sync(&[]).await?;
    pair.primary.kill_apiserver()?;
    pair.link.primary.kill_all()?;

    let flags = [
        format!("--standby-kubeconfig={}", pair.standby.kubeconfig_file().display()),
        format!("--journal-folder={}", folder.path().display()),
        format!("--domain={DOMAIN}"),
        format!("--dns-server={}", bind.address()),
        format!("--dns-resolver={}", bind.address()),
        format!("--dns-zone={ZONE}"),
        format!("--dns-tsig-key-file={}", folder.path().join("key").display()),
    ];
    let fixed = ["--yes", "--accept-unchecked", "--dns-address=10.0.0.2", "--dns-from=10.0.0.1", "--dns-ttl=1"];
    let output = pair.link.run("failover", &flags.iter().map(String::as_str).chain(fixed).collect::<Vec<_>>()).await?;
    ensure!(output.code == Some(0), "{output:?}");
    for word in ["sentry", "cpaas", "NOW:", "platform's"] {
        ensure!(!output.contains_text(word), "{word}: {}", output.stdout);
    }
    Ok(())
}

/// The part of a CRD that a cluster's injector writes.
fn injected_ca_fields(plane: &ControlPlane) -> Result<Value> {
    let client =
        json!({"url": "https://127.0.0.1:1", "caBundle": STANDARD.encode(std::fs::read(plane.authority_file())?)});
    Ok(json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client}}))
}

async fn standby_keeps_its_own_conversion_webhook_ca(pair: &KubePair) -> Result<()> {
    let mut definition = crd("Widget", "Namespaced");
    definition["spec"]["conversion"] = injected_ca_fields(&pair.primary)?;
    let path = path(&pair.primary.api().create(&definition).await?)?;
    let is_established =
        || async { Ok(pair.primary.api().need(&path).await?.to_string().contains("InitialNamesAccepted")) };
    await_true("it is established", WAIT_TIMEOUT, is_established).await?;
    let daemon = pair.sync(&[]).await?;
    pair.caught_up().await?;

    let (standby, own) = (pair.standby.api(), injected_ca_fields(&pair.standby)?);
    standby.patch(&path, &json!({"spec": {"conversion": own}})).await?;
    // The repair of this edit restores the last value that was not damaged.
    standby.patch(&path, &json!({"metadata": {"labels": {"edited": "yes"}}})).await?;
    let is_repaired = || async { Ok(standby.need(&path).await?["metadata"]["labels"].is_null()) };
    await_true("the edit is repaired", WAIT_TIMEOUT, is_repaired).await.with_context(|| daemon.tail())?;
    ensure!(standby.need(&path).await?["spec"]["conversion"] == own, "the standby's CA was overwritten");
    let report = pair.check(&["--deep"]).await?;
    ensure!(report["consistent"] == true, "{report:#}");
    let kubeconfig = format!("--standby-kubeconfig={}", pair.standby.kubeconfig_file().display());
    let flags = ["--dry-run", "--accept=revisions", "--stop-writers-command=true", &kubeconfig];
    let output = pair.link.run("switchover", &flags).await?;
    ensure!(output.code == Some(0), "{output:?}");
    Ok(())
}
