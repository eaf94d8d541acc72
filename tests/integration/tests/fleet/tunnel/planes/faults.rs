//! Failures of the path, the hub and the agent while the pair replicates.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_fleet_tunnel::handshake;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::NAMESPACE;
use etcd_sync_harness::kube::objects::config_map;
use etcd_sync_harness::kube::path;
use etcd_sync_harness::soak;
use kube::client::Body;
use serde_json::json;

use super::pair::Pair;

const RECOVERY: Duration = Duration::from_secs(10);
const ELECTED: &str = "became the leader";

pub async fn replication_recovers_after_a_network_outage(pair: &Pair) -> Result<()> {
    for round in 0..soak::rounds(2, 5) {
        let mark = pair.agent.process.mark();
        match round % 2 {
            0 => pair.path.close().await?,
            _ => pair.path.silence().await?,
        }
        write(pair, &format!("cut-{round}")).await?;
        pair.agent.process.wait_line_from(mark, "tunnel closed", WAIT_TIMEOUT).await?;
        // In soak runs, this lets the agent's backoff reach its maximum.
        tokio::time::sleep(soak::seconds(1, 20)).await;
        pair.path.open().await?;
        recovers(pair).await.with_context(|| format!("cut {round}"))?;
    }
    Ok(())
}

pub async fn the_programs_are_killed(pair: &mut Pair) -> Result<()> {
    for round in 0..soak::rounds(1, 2) {
        pair.hub.restart().await?;
        write(pair, &format!("hub-{round}")).await?;
        pair.standby.route(&pair.hub).await?;
        pair.hub.process.wait_line(ELECTED, WAIT_TIMEOUT).await?;
        recovers(pair).await.context("the hub was killed")?;

        pair.agent.restart().await?;
        write(pair, &format!("agent-{round}")).await?;
        pair.agent.process.wait_line(ELECTED, WAIT_TIMEOUT).await?;
        recovers(pair).await.context("the agent was killed")?;
    }
    Ok(())
}

pub async fn the_hub_loses_its_lease(pair: &Pair) -> Result<()> {
    let (hub, agent) = (&pair.hub.process, &pair.agent.process);
    let (hub_mark, agent_mark) = (hub.mark(), agent.mark());
    let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/clusternet-hub");
    pair.standby.api().patch(&lease, &json!({"spec": {"holderIdentity": "another-replica"}})).await?;
    hub.wait_line_from(hub_mark, "this replica is no longer the leader", WAIT_TIMEOUT).await?;
    agent.wait_line_from(agent_mark, "tunnel closed", WAIT_TIMEOUT).await?;
    hub.wait_line_from(hub_mark, ELECTED, WAIT_TIMEOUT).await?;
    recovers(pair).await
}

pub async fn a_second_websocket_replaces_only_a_silent_one(pair: &Pair) -> Result<()> {
    let secret = pair.primary.api().need(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/parent-cluster")).await?;
    let token = String::from_utf8(STANDARD.decode(secret["data"]["token"].as_str().context("no token")?)?)?;
    let status = async |token: &str| {
        let client = common_kube::Cluster::from_kubeconfig("parent", &pair.standby.kubeconfig(token)?).await?.client();
        anyhow::Ok(client.send(handshake::request(&pair.cluster_id)?.map(|()| Body::empty())).await?.status().as_u16())
    };
    ensure!(status("administrator").await? == 403);
    ensure!(status(&token).await? == 409);
    pair.agent.process.pause()?;
    // Try twice, because a message sent just before the agent was paused counts as a ping response.
    let replaced = status(&token).await? == 101 || status(&token).await? == 101;
    pair.agent.process.resume()?;
    ensure!(replaced, "the silent tunnel was kept");
    pair.hub.process.wait_line("a new tunnel replaced it", WAIT_TIMEOUT).await?;
    pair.await_tunnel().await
}

pub async fn the_cluster_is_deleted(pair: &Pair) -> Result<()> {
    pair.standby.api().delete(&path(&pair.standby.managed_cluster(&pair.cluster_id).await?)?).await?;
    pair.hub.process.wait_line("the cluster was deleted, or has a new key", WAIT_TIMEOUT).await?;
    pair.await_tunnel().await
}

/// Changes the primary.
pub async fn write(pair: &Pair, name: &str) -> Result<()> {
    pair.primary.api().create(&config_map("shop", name, &[])).await.map(drop)
}

async fn recovers(pair: &Pair) -> Result<()> {
    let began = Instant::now();
    pair.await_tunnel().await?;
    println!("the tunnel recovered in {:?}", began.elapsed());
    ensure!(began.elapsed() <= soak::time_limit(RECOVERY));
    pair.kube.caught_up().await?;
    pair.succeeds(&["check", "--deep"]).await.map(drop)
}
