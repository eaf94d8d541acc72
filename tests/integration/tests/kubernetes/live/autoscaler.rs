//! Objects that the standby's own controllers and programs would keep changing: an autoscaler's workload, and Patroni's
//! Endpoints.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, key_of, namespace};
use etcd_sync_harness::kube::{KubePair, PairOptions, path};
use serde_json::{Value, json};

use super::{deployment, object};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn an_autoscaler_acts_only_after_the_promotion() -> Result<()> {
    // Without controllers the primary keeps 10 replicas, as it would under load. The standby's controller wants 2.
    let mut options = PairOptions::new();
    options.primary.controllers = false;
    let pair = KubePair::start(options).await?;
    let outcome = fail_over(&pair).await;
    pair.explain(None, outcome)
}

async fn fail_over(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    primary.create(&namespace(APPS)).await?;
    let web = primary.create(&deployment(APPS, "web", 10)).await?;
    let scaler = primary.create(&autoscaler("web")).await?;
    let daemon = pair.sync(&[]).await?;
    ensure!(standby.get(&path(&scaler)?).await?.is_none(), "the autoscaler is live on the standby");

    // A local autoscaler proves that the standby's controller works, and that its edits are attributed to it.
    let other = primary.create(&deployment(APPS, "other", 3)).await?;
    pair.caught_up().await?;
    let revision = pair.link.standby.revision().await?;
    let local_autoscaler = standby.create(&autoscaler("other")).await?;
    let entry = pair.link.keys.edited_entry(&key_of(&other)?);
    let damage = async || {
        let history = pair.link.standby_history(revision + 1).await?;
        anyhow::Ok(history.into_iter().find_map(|event| match event {
            Event::Put(kv) if kv.key == entry => Damage::decode(&kv.value),
            _ => None,
        }))
    };
    await_true("the edit is recorded", WAIT_TIMEOUT, || async { Ok(damage().await?.is_some()) }).await?;
    let manager = damage().await?.context("it was recorded")?.manager;
    ensure!(manager.as_deref() == Some("kube-controller-manager"), "{manager:?}");
    standby.delete(&path(&local_autoscaler)?).await?;
    pod_addresses_stay_local(pair).await?;

    let (web, folder) = (path(&web)?, tempfile::tempdir()?);
    let replicas = async || anyhow::Ok(standby.need(&web).await?["spec"]["replicas"].clone());
    ensure!(replicas().await? == 10);
    pair.primary.kill_apiserver()?;
    pair.link.primary.kill_all()?;
    drop(daemon);
    let journal = format!("--journal-folder={}", folder.path().display());
    let output = pair.link.run("failover", &["--yes", "--accept-unchecked", &journal]).await?;
    ensure!(output.is_complete(), "{output:?}");
    await_true("the activated autoscaler acts", WAIT_TIMEOUT, || async { Ok(replicas().await? == 2) }).await
}

fn autoscaler(name: &str) -> Value {
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name});
    object("autoscaling/v2", "HorizontalPodAutoscaler", APPS, name, json!({"scaleTargetRef": target, "maxReplicas": 2}))
}

/// Checks the filters against the protobuf that an API server writes.
async fn pod_addresses_stay_local(pair: &KubePair) -> Result<()> {
    let (pod, ports) = (json!({"kind": "Pod", "name": "db-0"}), json!([{"port": 5432}]));
    let lock = json!({"leader": "db-0", "ttl": "30", "renewTime": "2026-01-02T03:04:05Z"});
    let endpoints = |name: &str, annotations: &Value, target: &Value| {
        json!({
            "apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": name, "namespace": APPS, "annotations": annotations},
            "subsets": [{"addresses": [{"ip": "10.244.0.7", "targetRef": target}], "ports": ports}],
        })
    };
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "pod", "namespace": APPS},
        "addressType": "IPv4", "endpoints": [{"addresses": ["10.244.0.7"], "targetRef": pod}],
    });
    for (object, is_copied) in [
        (endpoints("lock", &lock, &Value::Null), false),
        (endpoints("pod", &Value::Null, &pod), false),
        (slice, false),
        (endpoints("external", &Value::Null, &Value::Null), true),
    ] {
        let key = key_of(&pair.primary.api().create(&object).await?)?;
        pair.caught_up().await?;
        ensure!(pair.link.standby.get(&key).await?.is_some() == is_copied, "{object}");
    }
    Ok(())
}
