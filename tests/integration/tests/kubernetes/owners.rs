//! Owners are written before their dependents, so the standby's garbage collector deletes nothing.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::kube::objects::{APPS, create_crds, create_families, key_of, namespace};
use etcd_sync_harness::kube::{BALLAST_BYTES, KubePair, PairOptions, ballast, prepare_garbage_collector};
use etcd_sync_harness::soak;
use etcd_sync_session::BUFFERED_BYTES_MAX;
use serde_json::{Value, json};

const OWNERS: usize = 200;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_sync_loses_no_dependent_to_garbage_collection() -> Result<()> {
    let pair = KubePair::start(PairOptions::new()).await?;
    create_crds(pair.primary.api()).await?;
    let family = prepare(&pair, OWNERS).await?;
    ballast(&pair, soak::rounds(BUFFERED_BYTES_MAX / BALLAST_BYTES + 2, 60)).await?;
    prepare_garbage_collector(&pair.standby).await?;

    let daemon = pair.sync(&["--checkpoint-interval=200ms"]).await?;
    let outcome = async {
        ensure_never_collected(&pair, &family).await.context("right after the first sync")?;
        tokio::time::sleep(soak::seconds(10, 60)).await;
        pair.caught_up().await?;
        ensure_never_collected(&pair, &family).await.context("after the standby's controllers had their time")
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// A feature gate makes the API server store custom resources as CBOR.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn no_dependent_is_garbage_collected_with_cbor_storage() -> Result<()> {
    let mut options = PairOptions::new();
    for plane in [&mut options.primary, &mut options.standby] {
        plane.feature_gates = "CBORServingAndStorage=true".to_owned();
    }
    let pair = KubePair::start(options).await?;
    create_crds(pair.primary.api()).await?;
    let family = prepare(&pair, OWNERS / 4).await?;
    let stored = pair.link.primary.get(key_of(&family[0])?).await?.context("the primary has it")?;
    ensure!(stored.value.starts_with(&[0xd9, 0xd9, 0xf7]), "the API server stored no CBOR");
    ballast(&pair, soak::rounds(BUFFERED_BYTES_MAX / BALLAST_BYTES + 2, 60)).await?;
    prepare_garbage_collector(&pair.standby).await?;
    let daemon = pair.sync(&[]).await?;
    let outcome = async {
        tokio::time::sleep(soak::seconds(6, 10)).await;
        ensure_never_collected(&pair, &family).await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// Creates the namespace, owners and dependents on the primary.
pub async fn prepare(pair: &KubePair, owners: usize) -> Result<Vec<Value>> {
    pair.primary.api().create(&namespace(APPS)).await?;
    create_families(pair.primary.api(), 0..owners).await
}

/// Like [`ensure_present`], but also fails if any object was ever garbage collected.
pub async fn ensure_never_collected(pair: &KubePair, family: &[Value]) -> Result<()> {
    pair.ensure_nothing_collected(&[APPS])?;
    ensure_present(pair, family).await
}

/// Fails unless the standby serves every object with its UID and the check misses none.
pub async fn ensure_present(pair: &KubePair, family: &[Value]) -> Result<()> {
    let report = pair.check(&[]).await?;
    ensure!(report["localMissedKeys"] == json!([]), "missed: {}", report["localMissedKeys"]);
    let served = pair.standby.api().identities().await?;
    for object in family {
        let key = String::from_utf8(key_of(object)?.to_vec())?;
        let uid = object["metadata"]["uid"].as_str();
        ensure!(served.get(&key).map(String::as_str) == uid, "{key} is absent or another one");
    }
    Ok(())
}
