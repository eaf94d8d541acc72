//! Kills the hub and the agent while they install, upgrade and uninstall.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::kube::path;
use etcd_sync_harness::soak;
use serde_json::Value;

use super::fixture::{CONFIG_MAPS, Fixture, SHORT_DELAY, SUBSCRIPTION};
use crate::distribution::planning::objects::{change, config_map, feeds, layer};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn killing_the_hub_and_the_agent_does_not_change_the_final_state() -> Result<()> {
    let (mut fixture, seed) = (Fixture::start(&[SHORT_DELAY]).await?, soak::seed()?);
    for round in 0..soak::rounds(1, 20) as u64 {
        let delay = Duration::from_millis((seed % 1000 + round) * 137 % 1000);
        let outcome = run_round(&mut fixture, delay).await;
        outcome.with_context(|| format!("with kills after {delay:?}\n{}", fixture.logs()))?;
    }
    Ok(())
}

async fn run_round(f: &mut Fixture, delay: Duration) -> Result<()> {
    f.api().create(&f.subscription()).await?;
    kill_both(f, delay).await?;
    f.await_completed(SUBSCRIPTION).await?;
    f.ensure_names(CONFIG_MAPS, "bystander one two web").await?;

    let staying = format!("{CONFIG_MAPS}?fieldSelector=metadata.name!=two");
    let (uids, values) = (f.list(&staying, "uid").await?, layer("", "values", &f.chart, &[change("Helm", "a: b")]));
    f.api().create(&values).await?;
    f.api().patch(SUBSCRIPTION, &feeds(&[&config_map("one"), &f.chart])).await?;
    kill_both(f, delay).await?;
    f.await_completed(SUBSCRIPTION).await?;
    f.await_data("web", "values", r#"{"a":"b"}"#).await?;
    ensure!(f.list(CONFIG_MAPS, "uid").await? == uids, "an object was replaced, or the removed feed is left");

    f.api().delete(SUBSCRIPTION).await?;
    kill_both(f, delay).await?;
    f.parent.await_object(SUBSCRIPTION, Value::is_null).await?;
    f.api().delete(&path(&values)?).await?;
    f.ensure_nothing_is_left().await
}

/// Kills the hub and then the agent. The agent is killed later, because its work starts after the hub's writes.
async fn kill_both(f: &mut Fixture, delay: Duration) -> Result<()> {
    tokio::time::sleep(delay / 2).await;
    f.parent.hub.kill()?;
    tokio::time::sleep(delay).await;
    f.child.restart().await?;
    f.parent.restart().await
}
