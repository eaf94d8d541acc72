//! A deleted namespace or CRD comes back on real control planes: on the live primary, and on a standby that is promoted.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope};
use etcd_sync_harness::kube::objects::{APPS, config_map, crd, create_families, custom, namespace, owned_by};
use etcd_sync_harness::kube::{
    ControlPlane, KubePair, PairOptions, await_garbage_collector, path, prepare_garbage_collector,
    restart_garbage_collector,
};
use etcd_sync_harness::process::GO_SAVE_CPU;
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::json;

const TEMPLATE: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: registry.example.com/app:1}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_namespace_returns_by_restore_and_by_failover() -> Result<()> {
    let pair = KubePair::start(PairOptions::new()).await?;
    let primary = pair.primary.api();
    prepare_garbage_collector(&pair.primary).await?;
    primary.create(&namespace(APPS)).await?;
    create_families(primary, 0..4).await?;
    // A live Secret shows that the API server can read unencrypted ones.
    pair.primary.kubectl(&["create", "secret", "generic", "other", "--namespace=default"]).await?;
    let folder = tempfile::tempdir()?;
    std::fs::create_dir(folder.path().join("templates"))?;
    std::fs::write(folder.path().join("Chart.yaml"), "{apiVersion: v2, name: shop, version: 1.0.0}")?;
    std::fs::write(folder.path().join("templates/all.yaml"), TEMPLATE)?;
    let chart = folder.path().to_string_lossy();
    helm(&pair.primary, &["install", "shop", &chart, "--disable-openapi-validation"]).await?;
    let mut blocked = config_map(APPS, "blocked", &[]);
    blocked["metadata"]["finalizers"] = json!(["example.com/hold"]);
    let blocked = path(&primary.create(&blocked).await?)?;
    let daemon = pair.sync(&[]).await?;

    let outcome = async {
        await_true("the Deployment has its ReplicaSet", WAIT_TIMEOUT, || async {
            Ok(identities(&pair.primary).await?.keys().any(|key| key.contains("/replicasets/")))
        })
        .await?;
        pair.await_same(WAIT_TIMEOUT).await?;
        // A standby has usually known its kinds for long. Until it watches them, its garbage collector sees no order.
        restart_garbage_collector(&pair.standby).await?;
        let service = format!("/api/v1/namespaces/{APPS}/services/web");
        let (before, address) =
            (identities(&pair.primary).await?, primary.need(&service).await?["spec"]["clusterIP"].take());
        let to = format!("--to=revision:{}", pair.link.primary.revision().await?);
        let mut restore = ["rewind", "restore"].map(str::to_owned).to_vec();
        restore.extend(pair.flags(&[&to, &format!("--namespace={APPS}"), "--credentials=restore", "--yes"])?);

        primary.delete(&path(&namespace(APPS))?).await?;
        pair.caught_up().await?;
        let refused = run_command(&restore).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("is still being deleted"), "{refused:?}");
        finish_deletion(&pair, &blocked).await?;

        let audited = pair.primary.audit()?.len();
        let output = run_command(&restore).await?;
        ensure!(output.code == Some(0), "{output:?}");
        ensure_restored(&pair.primary, &before, audited).await.with_context(|| format!("{output:?}"))?;
        ensure!(primary.need(&service).await?["spec"]["clusterIP"] == address);
        ensure_allocated(&pair.primary, address.as_str().context("the Service has no address")?).await?;
        pair.await_same(WAIT_TIMEOUT).await?;

        let to = format!("--to=revision:{}", pair.link.primary.revision().await?);
        primary.delete(&path(&namespace(APPS))?).await?;
        finish_deletion(&pair, &blocked).await?;
        let audited = pair.standby.audit()?.len();
        pair.primary.kill_controllers()?;
        pair.primary.kill_apiserver()?;
        pair.link.primary.kill_all()?;
        daemon.kill()?;
        pair.link.expire_leader().await?;
        let (journal, backup) = (format!("--journal-folder={chart}"), format!("--backup={chart}/newer.jsonl"));
        let output = pair.link.run("failover", &[&to, &journal, &backup, "--yes", "--accept-unchecked"]).await?;
        ensure!(output.is_complete(), "{output:?}");
        ensure_restored(&pair.standby, &before, audited).await.with_context(|| format!("{output:?}"))
    };
    pair.explain(Some(&daemon), outcome.await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn deleted_crds_return_with_all_generations_of_their_objects() -> Result<()> {
    let pair = KubePair::start(PairOptions::new()).await?;
    let primary = pair.primary.api();
    prepare_garbage_collector(&pair.primary).await?;
    primary.create(&namespace(APPS)).await?;
    create_families(primary, 0..4).await?;
    pair.primary.kubectl(&["create", "secret", "generic", "other", "--namespace=default"]).await?;
    let daemon = pair.sync(&["--brake-crd=false"]).await?;

    let outcome = async {
        pair.await_same(WAIT_TIMEOUT).await?;
        let before = identities(&pair.primary).await?;
        let to = format!("--to=revision:{}", pair.link.primary.revision().await?);
        for kind in ["Widget", "Apple"] {
            let definition = path(&crd(kind, "Namespaced"))?;
            primary.delete(&definition).await?;
            await_true("the CRD and the dependents of its objects are gone", WAIT_TIMEOUT, || async {
                let has_dependents = identities(&pair.primary).await?.keys().any(|key| key.contains("/family-"));
                Ok(primary.get(&definition).await?.is_none() && !has_dependents)
            })
            .await?;
        }
        // The garbage collector stops watching the kinds at its next discovery.
        tokio::time::sleep(Duration::from_secs(35)).await;
        pair.caught_up().await?;

        let mut restore = ["rewind", "restore"].map(str::to_owned).to_vec();
        restore.extend(pair.flags(&[&to, "--credentials=restore", "--yes"])?);
        let output = run_command(&restore).await?;
        ensure!(output.code == Some(0), "{output:?}");
        await_garbage_collector(&pair.primary).await?;
        let after = identities(&pair.primary).await?;
        ensure!(after == before, "{after:#?}, but before: {before:#?}\n{output:?}");
        Ok(())
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// The UIDs of the namespace's synchronized objects, by key.
async fn identities(plane: &ControlPlane) -> Result<BTreeMap<String, String>> {
    let (scope, mut all) = (default_scope()?, plane.api().identities().await?);
    all.retain(|key, _| scope.in_scope(key.as_bytes()) && key.split('/').any(|part| part == APPS));
    Ok(all)
}

/// Removes the finalizer, and waits until the namespace is gone from both clusters.
async fn finish_deletion(pair: &KubePair, blocked: &str) -> Result<()> {
    pair.primary.api().patch(blocked, &json!({"metadata": {"finalizers": null}})).await?;
    for plane in [&pair.primary, &pair.standby] {
        await_true("the namespace is gone", WAIT_TIMEOUT, || async {
            Ok(plane.api().get(&path(&namespace(APPS))?).await?.is_none())
        })
        .await?;
    }
    pair.caught_up().await
}

/// Checks the objects and the release, and that the garbage collector has deleted nothing after `audited` audit events.
async fn ensure_restored(plane: &ControlPlane, before: &BTreeMap<String, String>, audited: usize) -> Result<()> {
    // The garbage collector works in order, so it has seen the restored objects when it deletes this later orphan.
    let mut absent = custom("Widget", "default", "absent", &[]);
    absent["metadata"]["uid"] = json!("00000000-0000-4000-8000-000000000001");
    let mut orphan = config_map("default", "later-orphan", &[owned_by(&absent)]);
    orphan = plane.api().create(&orphan).await?;
    await_true("the orphan is deleted", WAIT_TIMEOUT, || async {
        Ok(plane.api().get(&path(&orphan)?).await?.is_none())
    })
    .await?;
    await_until("the same objects exist", WAIT_TIMEOUT, || async {
        let after = identities(plane).await?;
        Ok((after != *before).then(|| format!("{after:#?}, but before: {before:#?}")))
    })
    .await?;
    let events = plane.audit()?.split_off(audited);
    let collected: Vec<_> = events.iter().filter(|event| event.is_collected() && event.namespace == APPS).collect();
    ensure!(collected.is_empty(), "the garbage collector deleted {collected:?}");
    ensure!(helm(plane, &["status", "shop"]).await?.contains("STATUS: deployed"));
    Ok(())
}

/// Waits until the API server has recorded a restored Service's address as allocated.
async fn ensure_allocated(plane: &ControlPlane, address: &str) -> Result<()> {
    await_true("the address is allocated", WAIT_TIMEOUT, || async {
        let found = plane.api().get(&format!("/apis/networking.k8s.io/v1/ipaddresses/{address}")).await?;
        Ok(found.is_some_and(|found| found["spec"]["parentRef"]["name"] == "web"))
    })
    .await
}

async fn helm(plane: &ControlPlane, args: &[&str]) -> Result<String> {
    let (mut command, home) =
        (tokio::process::Command::new(tools::helm(HelmVersion::default())?), tempfile::tempdir()?);
    command.env_clear().envs(GO_SAVE_CPU).env("HOME", home.path()).kill_on_drop(true);
    let output =
        command.args(args).args(["--namespace", APPS, "--kubeconfig"]).arg(plane.kubeconfig_file()).output().await?;
    ensure!(output.status.success(), "helm: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
