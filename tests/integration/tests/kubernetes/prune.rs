//! `prune` and `restore` on a live standby. The garbage collector also deletes during a prune, and must not undo a
//! restore.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Output, run_command};
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope};
use etcd_sync_harness::kube::objects::{APPS, create_families, key_of, namespace};
use etcd_sync_harness::kube::{KubePair, path as path_of};
use etcd_sync_harness::saved_keys::read_saved_entries;
use etcd_sync_harness::soak;
use serde_json::{Value, json};

/// The numbers of the families that only the standby has.
const OWNERS: Range<usize> = 100..112;
/// The namespace of the Deployment that only the standby has.
const WEB: &str = "web";

pub async fn restored_owners_and_dependents_are_not_garbage_collected(pair: &KubePair) -> Result<()> {
    let daemon = pair.sync(&["--checkpoint-interval=200ms"]).await?;
    let family = create_families(pair.standby.api(), OWNERS).await?;
    let outcome = prune_and_restore(pair, &family).await;
    pair.explain(Some(&daemon), outcome)
}

async fn prune_and_restore(pair: &KubePair, family: &[Value]) -> Result<()> {
    let keys: Vec<Bytes> = family.iter().map(key_of).collect::<Result<_>>()?;
    let before = values(pair, &keys).await?;
    let recorded = || async { Ok(pair.check(&[]).await?["surplus"] == family.len()) };
    await_true("the check names the families", WAIT_TIMEOUT, recorded).await?;
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("saved").display().to_string();
    let backup = format!("--backup={path}");

    let young = run(pair, "prune", &["--older-than=1h", "--dry-run"]).await?;
    ensure!(young.stdout.starts_with("0 of "), "{}", young.stdout);
    let plan = run(pair, "prune", &["--dry-run"]).await?;
    for part in ["Widget", "Apple", "ConfigMap", "Secret", "local", "owns 3 of the selected keys", APPS] {
        ensure!(plan.stdout.contains(part), "{part:?} is not in:\n{}", plan.stdout);
    }
    let pruned = run(pair, "prune", &["--yes", &backup]).await?;
    ensure!(pruned.code == Some(0), "{}{}", pruned.stdout, pruned.stderr);
    println!("{}", pruned.stdout.lines().filter(|line| line.contains(": ")).collect::<Vec<_>>().join("\n"));
    ensure!(values(pair, &keys).await?.is_empty(), "not everything is gone");
    let check = pair.check(&[]).await?;
    ensure!(check["consistent"] == json!(true), "{check:#}");

    // Give the garbage collector time to observe the change.
    tokio::time::sleep(Duration::from_secs(6)).await;
    let restored = run(pair, "restore", &["--yes", &path, "-o", "json"]).await?;
    ensure!(restored.code == Some(0), "{}{}", restored.stdout, restored.stderr);
    print!("{}", restored.stderr);
    let (restored_at, stable_period) = (Instant::now(), soak::seconds(10, 30));
    while restored_at.elapsed() < stable_period {
        let after = values(pair, &keys).await?;
        let lost: Vec<&Bytes> = before.keys().filter(|key| after.get(*key) != before.get(*key)).collect();
        if !lost.is_empty() {
            let count = lost.len();
            let collected =
                pair.standby.audit()?.into_iter().filter(|event| event.is_collected() && event.namespace == APPS);
            let collected: Vec<String> = collected.map(|event| format!("{}/{}", event.resource, event.name)).collect();
            bail!(
                "after {:?} {count} did not stay as they were: {lost:?}; collected: {collected:?}",
                restored_at.elapsed()
            );
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let served = pair.standby.api().identities().await?;
    for object in family {
        let key = String::from_utf8(key_of(object)?.to_vec())?;
        ensure!(served.get(&key).map(String::as_str) == object["metadata"]["uid"].as_str(), "{key} is another one");
    }
    Ok(())
}

/// If an owner were restored without its dependents, controllers would create new ones.
pub async fn restored_deployment_keeps_its_original_replica_set(pair: &KubePair) -> Result<()> {
    pair.primary.api().create(&namespace(WEB)).await?;
    let daemon = pair.sync(&["--checkpoint-interval=200ms", &format!("--run-namespace={WEB}")]).await?;
    let outcome = deployment(pair).await;
    pair.explain(Some(&daemon), outcome)
}

async fn deployment(pair: &KubePair) -> Result<()> {
    let (api, labels) = (pair.standby.api(), json!({"app": "web"}));
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "none"}]}});
    let created_object = api
        .create(&json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": WEB},
            "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": template},
        }))
        .await?;
    let sets = async || {
        let found = api.need(&format!("/apis/apps/v1/namespaces/{WEB}/replicasets")).await?;
        let uids = found["items"].as_array().into_iter().flatten();
        anyhow::Ok(uids.map(|set| set["metadata"]["uid"].clone()).collect::<Vec<Value>>())
    };
    let pods = async || {
        let found = api.need(&format!("/api/v1/namespaces/{WEB}/pods")).await?;
        anyhow::Ok(found["items"].as_array().map_or(0, Vec::len))
    };
    await_true("the Deployment has its pod", WAIT_TIMEOUT, || async { Ok(pods().await? == 1) }).await?;
    let before = sets().await?;
    ensure!(before.len() == 1, "{before:?}");
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("saved").display().to_string();
    // Wait for status updates to stop, because prune skips objects that changed after the plan.
    pair.await_quiet(&default_scope()?, Duration::from_secs(5), WAIT_TIMEOUT).await?;
    let pruned = run(pair, "prune", &["--yes", &format!("--backup={path}"), &format!("--namespace={WEB}")]).await?;
    ensure!(pruned.code == Some(0), "{}{}", pruned.stdout, pruned.stderr);
    // The result must not depend on whether the garbage collector deleted the ReplicaSet first.
    let saved: Vec<Bytes> = read_saved_entries(Path::new(&path)).into_iter().map(|(key, _)| key).collect();
    ensure!(saved.len() == 2, "not the Deployment and its ReplicaSet are saved, but {saved:?}\n{}", pruned.stdout);
    let none = || async { Ok(pods().await? == 0 && sets().await?.is_empty()) };
    await_true("the collector has taken the pod", WAIT_TIMEOUT, none).await?;
    // Restart the controllers to clear the garbage collector's cache. If the Deployment stayed cached as absent, the
    // collector could delete the restored ReplicaSet much later.
    pair.standby.kill_controllers()?;
    pair.standby.start_controllers()?;
    let restored = run(pair, "restore", &["--yes", &path]).await?;
    ensure!(restored.code == Some(0), "{}{}", restored.stdout, restored.stderr);
    await_true("the Deployment has a pod again", WAIT_TIMEOUT, || async { Ok(pods().await? == 1) }).await?;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let served = api.need(&path_of(&created_object)?).await?;
    assert_eq!(served["metadata"]["uid"], created_object["metadata"]["uid"]);
    assert_eq!((sets().await?, pods().await?), (before, 1));
    Ok(())
}

async fn values(pair: &KubePair, keys: &[Bytes]) -> Result<BTreeMap<Bytes, Bytes>> {
    let mut found = BTreeMap::new();
    for key in keys {
        found.extend(pair.link.standby.get(key).await?.map(|kv| (key.clone(), kv.value)));
    }
    Ok(found)
}

async fn run(pair: &KubePair, command: &str, more: &[&str]) -> Result<Output> {
    let mut args = vec![command.to_owned()];
    args.extend(pair.flags(more)?);
    run_command(&args).await.with_context(|| command.to_owned())
}
