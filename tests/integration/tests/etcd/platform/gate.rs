//! Every standby has the gate, and no primary has it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::gate::REMOVE_COMMAND;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use serde_json::json;

use super::{FORCED, key, put, run, start_pair, stream};

const GATE: &str = "/registry/configmaps/kube-public/etcd-sync";
const SECOND_GATE: &str = "/registry/configmaps/cpaas-system/etcd-sync";
const JOB: &str = "/registry/jobs/shop/backup";
/// The synchronizer checks the gate every second.
const SOME_CHECKS: Duration = Duration::from_secs(3);

/// Whether a cluster has the gate, and the second gate.
async fn gates(cluster: &Cluster) -> Result<[bool; 2]> {
    Ok([cluster.get(GATE).await?.is_some(), cluster.get(SECOND_GATE).await?.is_some()])
}

async fn await_gates(cluster: &Cluster, expected: [bool; 2]) -> Result<()> {
    let what = format!("the gates are {expected:?}");
    await_true(&what, WAIT_TIMEOUT, || async { Ok(gates(cluster).await? == expected) }).await
}

/// The revision of the standby's last change of a key.
async fn last_change(link: &Link, key: &str) -> Result<i64> {
    let history = link.standby_history(1).await?;
    Ok(history.iter().rfind(|event| event.key() == key).with_context(|| format!("{key} never changed"))?.revision())
}

#[tokio::test]
async fn gate_precedes_the_first_object_and_returns_while_the_primary_is_down() -> Result<()> {
    let link = start_pair().await?;
    let daemon = stream(&link, &[]).await?;
    let first_object = last_change(&link, "/registry/namespaces/shop").await?;
    ensure!(last_change(&link, GATE).await? < first_object && last_change(&link, SECOND_GATE).await? < first_object);
    assert_eq!(gates(&link.primary).await?, [false; 2]);
    let check = link.run("check", &[]).await?;
    ensure!(check.code == Some(0) && check.contains_text("surplus keys: 0"), "{check:?}");

    link.primary.kill_all()?;
    link.standby.delete(GATE).await?;
    await_gates(&link.standby, [true; 2]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    assert_eq!(gates(&link.standby).await?, [true; 2]);

    // A link of an earlier release has no gate.
    link.standby.delete(GATE).await?;
    link.standby.delete(SECOND_GATE).await?;
    let _daemon = link.daemon(&[])?;
    await_gates(&link.standby, [true; 2]).await
}

#[tokio::test]
async fn vendors_gate_is_adopted_and_the_second_gate_needs_the_platform() -> Result<()> {
    let link = start_pair().await?;
    link.standby.delete(key("deployments", "sentry")).await?;
    put(&link.standby, GATE, json!({"kind": "ConfigMap", "data": {"by": "the vendor"}})).await?;
    let vendors = link.standby.get(GATE).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(GATE).await? == vendors);
    assert_eq!(gates(&link.standby).await?, [true, false]);

    ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
    assert_eq!(gates(&link.standby).await?, [false; 2]);
    Ok(())
}

#[tokio::test]
async fn gate_follows_the_role_with_a_synchronizer_on_each_cluster() -> Result<()> {
    let mut link = start_pair().await?;
    put(&link.primary, JOB, json!({"kind": "Job"})).await?;
    let forward = stream(&link, &[]).await?;
    std::mem::swap(&mut link.primary, &mut link.standby);
    let backward = link.daemon(&[])?;
    std::mem::swap(&mut link.primary, &mut link.standby);
    await_ready(&backward, 200, "this cluster serves users", WAIT_TIMEOUT).await?;
    assert_eq!(gates(&link.primary).await?, [false; 2]);
    forward.terminate(WAIT_TIMEOUT).await?;
    backward.terminate(WAIT_TIMEOUT).await?;

    let fail_over = async || {
        let failover = run(&link, "failover", None, &FORCED).await?;
        ensure!(failover.is_complete() && gates(&link.standby).await? == [false; 2], "{failover:?}");
        Ok(())
    };
    fail_over().await?;
    ensure!(last_change(&link, JOB).await? < last_change(&link, GATE).await?, "removed too early");
    let undo = link.run("undo", &["--yes"]).await?;
    ensure!(gates(&link.standby).await? == [true; 2], "{undo:?}");
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;

    fail_over().await?;
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let flags = ["--yes", "--stop-discarded-command=true", &cluster];
    let discard = run(&link, "discard", Some("--save-to"), &flags).await?;
    ensure!(discard.code == Some(0) && gates(&link.standby).await? == [true; 2], "{discard:?}");

    fail_over().await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.code == Some(0) && gates(&link.primary).await? == [true; 2], "{rejoin:?}");
    assert_eq!(gates(&link.standby).await?, [false; 2]);
    Ok(())
}

#[tokio::test]
async fn gate_that_a_promotion_has_left_is_reported_and_removed() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let gate = link.standby.get(GATE).await?.context("the standby has no gate")?.value;
    ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());

    link.standby.put(GATE, &gate).await?;
    let status = link.run("status", &[]).await?;
    ensure!(status.contains_text("GATE LEFT") && status.contains_text(REMOVE_COMMAND), "{status:?}");
    let activate = link.run("activate", &[]).await?;
    ensure!(activate.code == Some(0) && gates(&link.standby).await? == [false; 2], "{activate:?}");

    // A synchronizer removes only a gate that is older than the promotion.
    link.standby.put(GATE, &gate).await?;
    let _daemon = link.daemon(&[])?;
    tokio::time::sleep(SOME_CHECKS).await;
    assert_eq!(gates(&link.standby).await?, [true, false]);
    link.standby.put(&link.keys.role, "primary").await?;
    await_gates(&link.standby, [false; 2]).await
}

#[tokio::test]
async fn hook_removes_the_gate_only_with_a_promotion() -> Result<()> {
    let link = start_pair().await?;
    put(&link.primary, JOB, json!({"kind": "Job"})).await?;
    let daemon = stream(&link, &[]).await?;
    let refused = link.run("before-uninstall", &[]).await?;
    ensure!(refused.code == Some(1) && gates(&link.standby).await? == [true; 2], "{refused:?}");

    link.primary.delete(JOB).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let hook = link.run("before-uninstall", &[]).await?;
    ensure!(hook.code == Some(0) && hook.contains_text("The guards stay"), "{hook:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    assert_eq!(gates(&link.standby).await?, [true; 2]);

    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    let hook = link.run("before-uninstall", &["--silent-for=1s"]).await?;
    ensure!(hook.code == Some(0) && hook.contains_text("gate kube-public/etcd-sync is removed"), "{hook:?}");
    assert_eq!(gates(&link.standby).await?, [false; 2]);
    Ok(())
}
