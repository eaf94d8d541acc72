//! The failover and the uninstall hook use the same evidence that the primary is down.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::ports;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;
use serde_json::{Value, json};

use crate::waiting::{put, volume};

const HOOK: &[&str] = &["before-uninstall"];
const FAILOVER: &[&str] = &["failover", "--yes", "--accept-unchecked"];

/// A standby with one waiting volume, whose stopped synchronizer has reached the primary through `route`.
struct Fixture {
    link: Link,
    route: Toxiproxy,
    mistyped: String,
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let route = Toxiproxy::in_front_of(&link.primary, NetworkProfile::NEAR).await?;
        put(&link.primary, volume("data", "disk-1", None)).await?;
        let daemon = Daemon::start(&link.flags_over(&[(Side::Primary, &route)], &[]), &[])?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        // The hook promotes only with a result of the monitor.
        let _monitor = Daemon::start_monitor("127.0.0.1", &link.flags_over(&[(Side::Primary, &route)], &[]), &[])?;
        let has_result = || async { Ok(link.standby.get(&link.keys.verdict).await?.is_some()) };
        await_true("a result is stored", WAIT_TIMEOUT, has_result).await?;
        Ok(Fixture { link, route, mistyped: format!("http://127.0.0.1:{}", ports::free(1)?[0]) })
    }

    fn reached(&self) -> String {
        format!("http://127.0.0.1:{}", self.route.port())
    }

    fn args(&self, command: &[&str], primary: &str) -> Vec<String> {
        let mut args: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
        args.extend(self.link.standby.flags(Side::Standby));
        args.push(format!("--primary-endpoints={primary}"));
        args
    }

    async fn run_mistyped(&self, command: &[&str]) -> Result<Output> {
        run_command(&self.args(command, &self.mistyped)).await
    }

    async fn is_promoted(&self) -> Result<bool> {
        Ok(self.link.standby.get(&self.link.keys.role).await?.context("no role")?.value == "primary")
    }

    async fn hook_result(&self) -> Result<Value> {
        let status: Value = serde_json::from_str(&self.run_mistyped(&["status", "-o=json"]).await?.stdout)?;
        Ok(json!([status["uninstallHook"]["result"], status["uninstallHook"]["promoted"]]))
    }
}

#[tokio::test]
async fn silence_at_a_mistyped_address_proves_nothing() -> Result<()> {
    let fixture = Fixture::start().await?;
    for command in [HOOK, FAILOVER, &["bootstrap"]] {
        let output = fixture.run_mistyped(command).await?;
        ensure!(output.code == Some(1) && output.contains_text(&fixture.reached()), "{output:?}");
        ensure!(!fixture.is_promoted().await?, "{output:?}");
    }
    assert_eq!(fixture.hook_result().await?, json!(["primary-not-down", false]));

    fixture.link.primary.kill_all()?;
    let installation = fixture.run_mistyped(&["bootstrap"]).await?;
    let warning = format!("check the address {}", fixture.mistyped);
    ensure!(installation.code == Some(0) && installation.contains_text(&warning), "{installation:?}");
    let output = fixture.run_mistyped(HOOK).await?;
    ensure!(fixture.is_promoted().await?, "{output:?}");
    assert_eq!(fixture.hook_result().await?, json!(["activated", true]));
    let status = fixture.run_mistyped(&["status"]).await?;
    ensure!(status.contains_text("It PROMOTED this cluster"), "{status:?}");
    Ok(())
}

#[tokio::test]
async fn the_hook_promotes_no_standby_that_may_lack_keys() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    for key in ["/registry/configmaps/apps/one", "/registry/configmaps/apps/two", "/registry/configmaps/apps/three"] {
        link.primary.put(key, "not copied").await?;
    }
    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    for reason in ["keys missed: 3", "it is not known whether keys are missed"] {
        let refused = fixture.run_mistyped(HOOK).await?;
        ensure!(refused.code == Some(1) && refused.contains_text(reason), "{refused:?}");
        ensure!(refused.contains_text("Run `etcd-sync failover`") && !fixture.is_promoted().await?, "{refused:?}");
        link.standby.delete(&link.keys.verdict).await?;
    }
    assert_eq!(fixture.hook_result().await?, json!(["refused", false]));

    let failover = fixture.run_mistyped(FAILOVER).await?;
    let allowed = fixture.run_mistyped(HOOK).await?;
    ensure!(allowed.code == Some(0) && fixture.is_promoted().await?, "{failover:?}\n{allowed:?}");
    Ok(())
}

#[tokio::test]
async fn invalid_pauses_count_as_pauses_and_stop_the_hook_like_a_failover() -> Result<()> {
    let fixture = Fixture::start().await?;
    let Link { primary, standby, keys, .. } = &fixture.link;
    primary.kill_all()?;
    standby.put(&keys.condition, "invalid").await?;
    standby.put(&keys.paused_kinds, "invalid").await?;
    let status: Value = serde_json::from_str(&fixture.run_mistyped(&["status", "-o=json"]).await?.stdout)?;
    ensure!(status["paused"]["reason"] == "unknown", "{status:#}");
    for command in [HOOK, FAILOVER] {
        let refused = fixture.run_mistyped(command).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("this list is not valid"), "{refused:?}");
        ensure!(!fixture.is_promoted().await?, "{refused:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_primary_that_returns_within_the_waiting_time_is_not_replaced() -> Result<()> {
    let fixture = Fixture::start().await?;
    for command in [HOOK, FAILOVER] {
        for address in [fixture.reached(), fixture.mistyped.clone()] {
            fixture.route.close().await?;
            let running = Terminal::start_with(&fixture.args(command, &address), &[("ETCD_SYNC_SILENT_FOR", "")])?;
            running.wait_for("Checking for 30s", WAIT_TIMEOUT).await?;
            tokio::time::sleep(Duration::from_secs(2)).await;
            fixture.route.open().await?;
            let (status, shown) = running.wait(WAIT_TIMEOUT).await?;
            ensure!(status.code() == Some(1) && shown.contains("the primary is up"), "{shown}");
            ensure!(!fixture.is_promoted().await?, "{shown}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn another_cluster_at_the_recorded_address_is_not_the_primary() -> Result<()> {
    let fixture = Fixture::start().await?;
    let Link { standby, keys, .. } = &fixture.link;
    let other = Toxiproxy::in_front_of(standby, NetworkProfile::NEAR).await?;
    let mut record: Value =
        serde_json::from_slice(&standby.get(&keys.primary_addresses).await?.context("no record")?.value)?;
    record["endpoints"] = json!([format!("http://127.0.0.1:{}", other.port())]);
    standby.put(&keys.primary_addresses, record.to_string()).await?;
    let output = fixture.run_mistyped(HOOK).await?;
    ensure!(fixture.is_promoted().await?, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn a_synchronizer_adds_the_addresses_to_an_earlier_record() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    let dry_run = [FAILOVER, &["--dry-run"]].concat();
    link.standby.delete(&link.keys.primary_addresses).await?;
    let before = fixture.run_mistyped(&dry_run).await?;
    ensure!(before.code == Some(0), "{before:?}");
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let after = fixture.run_mistyped(&dry_run).await?;
    ensure!(after.code == Some(1) && after.contains_text(&link.primary.endpoint(0)), "{after:?}");
    Ok(())
}

#[tokio::test]
async fn a_promotion_through_another_link_does_not_activate_a_serving_primarys_volumes() -> Result<()> {
    let fixture = Fixture::start().await?;
    let other = Cluster::start(ClusterOptions::default()).await?;
    other.put("/other/configmaps/apps/one", "x").await?;
    let second_link = ["--link=second", "--prefix=/other/"];
    let daemon = Daemon::start(&fixture.args(&second_link, &other.endpoint(0)), &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    other.kill_all()?;
    let failover = run_command(&fixture.args(&[FAILOVER, &second_link].concat(), &other.endpoint(0))).await?;
    ensure!(fixture.is_promoted().await?, "{failover:?}");
    for command in [HOOK, &["activate"]] {
        let output = fixture.run_mistyped(command).await?;
        ensure!(output.code == Some(1) && output.contains_text("is still running"), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn activation_after_a_promotion_by_hand_needs_the_evidence_of_a_failover() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    link.standby.put(&link.keys.role, "primary").await?;
    link.primary.kill_all()?;
    let without_quorum = Cluster::start(ClusterOptions::three()).await?;
    without_quorum.lose_quorum().await?;
    let primary = without_quorum.endpoint(0);
    let phrase = "--despite-live-primary=it serves nothing";
    for command in [HOOK, &["activate"]] {
        let refused = run_command(&fixture.args(command, &primary)).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("--despite-live-primary"), "{refused:?}");
    }
    let accepted = run_command(&fixture.args(&["activate", phrase], &primary)).await?;
    ensure!(accepted.code == Some(0), "{accepted:?}");
    ensure!(link.standby.get("/registry/persistentvolumes/data").await?.is_some(), "{accepted:?}");
    Ok(())
}
