//! Objects deleted on the standby are repaired. The cases of `prune` use the same pair.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, printable};
use etcd_sync_harness::cases::run_in_turn;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, GROUP, create_crds, create_families, key_of, namespace};
use etcd_sync_harness::kube::{KubePair, PairOptions, path, prepare_garbage_collector};
use serde_json::Value;

use crate::owners::ensure_present;
use crate::prune;

/// All keys must stay present for this long, because the garbage collector deletes in bursts.
const STABLE_PERIOD: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repairs_and_restores_outlast_the_garbage_collector() -> Result<()> {
    let pair = &KubePair::start(PairOptions::new()).await?;
    create_crds(pair.primary.api()).await?;
    pair.primary.api().create(&namespace(APPS)).await?;
    prepare_garbage_collector(&pair.standby).await?;
    run_in_turn([
        // First, because it deletes every Widget of the standby.
        pair.with_new_link("a restart repairs objects deleted during downtime", restart_repairs_objects(pair)),
        pair.with_new_link("deleted dependents are repaired", deleted_dependents_are_repaired(pair)),
        pair.with_new_link(
            "restored owners and dependents are not garbage collected",
            prune::restored_owners_and_dependents_are_not_garbage_collected(pair),
        ),
        pair.with_new_link(
            "a restored Deployment keeps its ReplicaSet",
            prune::restored_deployment_keeps_its_original_replica_set(pair),
        ),
    ])
    .await
}

async fn deleted_dependents_are_repaired(pair: &KubePair) -> Result<()> {
    let family = create_families(pair.primary.api(), 8..24).await?;
    // The long TTL keeps the leadership across a pause, so that only repair is tested.
    let daemon = pair.sync(&["--leader-ttl=60s"]).await?;
    let outcome = delete_and_await_repairs(pair, &daemon, &family).await;
    pair.explain(Some(&daemon), outcome)
}

async fn delete_and_await_repairs(pair: &KubePair, daemon: &Daemon, family: &[Value]) -> Result<()> {
    let standby = pair.standby.api();
    let (widgets, dependents): (Vec<_>, Vec<_>) = family.iter().partition(|object| object["kind"] == "Widget");

    let begun = pair.link.standby.revision().await?;
    for object in &dependents {
        // The garbage collector may have deleted the object already.
        let answer = standby.request("DELETE", &path(object)?, None).await?;
        ensure!(matches!(answer.status, 200 | 404), "{}", answer.text());
    }
    await_repaired(pair, begun, family, "dependents deleted by hand").await?;

    // kubectl uses background deletion, so the garbage collector deletes the dependents.
    let begun = pair.link.standby.revision().await?;
    let names: Vec<&str> = widgets.iter().filter_map(|widget| widget["metadata"]["name"].as_str()).collect();
    let mut args = vec!["delete", "widgets", "-n", APPS, "--wait=false"];
    args.extend(&names);
    pair.standby.kubectl(&args).await?;
    await_repaired(pair, begun, family, "owners deleted by hand").await?;

    // Pause repairs, so that the restarted garbage collector finds the owners absent.
    daemon.pause()?;
    pair.standby.kill_controllers()?;
    for widget in &widgets {
        standby.delete(&path(widget)?).await?;
    }
    let before = garbage_collected_count(pair)?;
    pair.standby.start_controllers()?;
    let all_collected = || async { Ok(garbage_collected_count(pair)? >= before + dependents.len()) };
    await_true("the new collector has taken all dependents", WAIT_TIMEOUT, all_collected).await?;
    let begun = pair.link.standby.revision().await?;
    daemon.resume()?;
    await_repaired(pair, begun, family, "dependents deleted by a restarted collector").await?;
    ensure!(daemon.exited()?.is_none(), "the daemon ended");
    Ok(())
}

async fn restart_repairs_objects(pair: &KubePair) -> Result<()> {
    let family = create_families(pair.primary.api(), 0..8).await?;
    let daemon = pair.sync(&[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    drop(daemon);
    let before = garbage_collected_count(pair)?;
    // Deleting the owners makes the garbage collector delete whole families.
    let listed = format!("/apis/{GROUP}/v1/namespaces/{APPS}/widgets");
    pair.standby.api().delete(&listed).await?;
    let owners = family.iter().filter(|object| object["kind"] == "Widget").count();
    let all_collected = || async { Ok(garbage_collected_count(pair)? >= before + family.len() - owners) };
    await_true("the collector has taken all dependents", WAIT_TIMEOUT, all_collected).await?;
    let start_revision = pair.link.standby.revision().await?;
    let daemon = pair.sync(&[]).await?;
    let outcome = await_repaired(pair, start_revision, &family, "after a restart of the daemon").await;
    pair.explain(Some(&daemon), outcome)
}

fn garbage_collected_count(pair: &KubePair) -> Result<usize> {
    let events = pair.standby.audit()?;
    Ok(events.iter().filter(|event| event.is_collected() && event.namespace == APPS).count())
}

/// Waits until all keys are repaired and stable. Fails if a repair takes too long, and prints the slowest.
async fn await_repaired(pair: &KubePair, begun: i64, family: &[Value], what: &str) -> Result<()> {
    let keys: Vec<Bytes> = family.iter().map(key_of).collect::<Result<_>>()?;
    let mut missing: BTreeMap<&Bytes, Instant> = BTreeMap::new();
    let (mut longest, mut stable_since) = (Duration::ZERO, Instant::now());
    while stable_since.elapsed() < STABLE_PERIOD {
        let now = Instant::now();
        let existing = pair.standby_keys().await?;
        for key in &keys {
            if existing.contains_key(key) {
                longest = longest.max(missing.remove(key).map_or(Duration::ZERO, |since| since.elapsed()));
            } else {
                missing.entry(key).or_insert(now);
                stable_since = now;
            }
        }
        if let Some((key, since)) = missing.iter().find(|(_, since)| now - **since > WAIT_TIMEOUT) {
            let (lost, all) = (missing.len(), keys.len());
            bail!("{what}: {lost} of {all} keys are away, {} for {:?}", printable(key), now - *since);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let history = pair.link.standby_history(begun + 1).await?;
    let deletions =
        history.iter().filter(|event| matches!(event, Event::Delete { .. }) && keys.contains(event.key())).count();
    println!("{what}: {deletions} deletions, the longest absence was {longest:?}");
    ensure_present(pair, family).await.with_context(|| what.to_owned())
}
