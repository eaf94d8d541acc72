//! The runbook's commands with `--primary-proxy`.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::config_map;
use etcd_sync_pair::Side;

use super::faults::write;
use super::pair::Pair;

/// The hub must be stopped when this step runs.
pub async fn a_failover_needs_confirmation_but_no_hub(pair: &Pair) -> Result<()> {
    let mut failover = vec!["failover", "--yes", "--accept-unchecked"];
    let refused = pair.command(&failover, pair.flags()).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("its tunnel may have failed"), "{refused:?}");
    ensure_role(pair, Side::Standby, "standby").await?;

    let ca = fs::read(pair.listener.ca_file())?;
    fs::remove_file(pair.listener.ca_file())?;
    failover.push("--despite-live-primary=it serves nothing");
    completes(pair, &failover).await?;
    fs::write(pair.listener.ca_file(), ca)?;
    ensure_role(pair, Side::Standby, "primary").await
}

pub async fn the_failover_is_undone(pair: &mut Pair) -> Result<()> {
    pair.hub.restart().await?;
    pair.standby.route(&pair.hub).await?;
    pair.await_tunnel().await?;
    completes(pair, &["undo", "--yes"]).await?;
    write(pair, "after-undo").await?;
    pair.kube.caught_up().await
}

/// The agent must keep the tunnel open without its API server: the switchover waits longer than the agent's Lease lasts.
pub async fn a_switchover_loses_nothing(pair: &Pair) -> Result<()> {
    let stop_request_file = pair.folder.path().join("stop");
    let stop =
        format!("--stop-writers-command=touch {0}; while [ -e {0} ]; do sleep 0.1; done", stop_request_file.display());
    let operator = async {
        await_true("the writers are asked to stop", WAIT_TIMEOUT, || async { Ok(stop_request_file.exists()) }).await?;
        write(pair, "last").await?;
        pair.kube.primary.kill_apiserver()?;
        Ok(fs::remove_file(&stop_request_file)?)
    };
    let switchover = ["switchover", "--yes", "--accept=revisions", &stop];
    tokio::try_join!(completes(pair, &switchover), operator)?;
    pair.standby.api().need("/api/v1/namespaces/shop/configmaps/last").await?;
    ensure_role(pair, Side::Standby, "primary").await
}

/// Rejoins the old primary as a standby, so that replication writes through the tunnel.
pub async fn the_old_primary_rejoins(pair: &Pair) -> Result<()> {
    pair.standby.api().create(&config_map("shop", "after-switchover", &[])).await?;
    completes(pair, &["rejoin", "--yes", &format!("--backup={}/saved.jsonl", pair.folder.path().display())]).await?;
    pair.kube.link.primary.get("/registry/configmaps/shop/after-switchover").await?.context("nothing was copied")?;
    ensure_role(pair, Side::Primary, "standby").await
}

async fn completes(pair: &Pair, args: &[&str]) -> Result<()> {
    let output = pair.command(args, pair.flags()).await?;
    ensure!(output.is_complete(), "{}{}", output.stdout, output.stderr);
    Ok(())
}

/// Checks the role of the cluster that started the test as `side`.
async fn ensure_role(pair: &Pair, side: Side, expected: &str) -> Result<()> {
    let link = &pair.kube.link;
    let etcd = if side == Side::Primary { &link.primary } else { &link.standby };
    let role = etcd.get(&link.keys.role).await?.context("no role")?.value;
    ensure!(role == expected, "the role is {role:?}");
    Ok(())
}
