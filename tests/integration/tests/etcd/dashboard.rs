//! Tests the dashboard in a browser. tests/e2e-web/dashboard.mjs drives the page, and this test creates and repairs
//! differences.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_harness::browser::{Browser, screenshots};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, run_program};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys, config_text};
use etcd_sync_harness::load::load;
use etcd_sync_harness::{data, tools};
use etcd_sync_model::verdict::CheckRecord;
use serde_json::json;

const SURPLUS: &str = "/registry/secrets/team-b/left-behind";
const TOKEN: &str = "a token of this test";
const OTHER_TOKEN: &str = "the token of another monitor";

#[tokio::test]
async fn dashboard_shows_new_differences_and_clears_resolved_ones() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), data::kubernetes(1, 300), 4).await?;
    let keys = config_keys(2);
    for key in &keys {
        link.primary.put(key, config_map(&printable(key))).await?;
    }
    let daemon = link.daemon(&["--primary-name=site-a", "--standby-name=site-b"])?;
    link.await_equal(WAIT_TIMEOUT).await?;

    // Compare slowly, so that the page shows progress. Values are compared only on request.
    let flags = ["--check-interval=1s", "--deep-check-interval=0", "--check-keys-per-second=500"];
    let monitor = link.monitor(&flags)?;
    let scratch = tempfile::tempdir()?;
    let with_token = |token: &str| {
        let file = scratch.path().join(token);
        std::fs::write(&file, token)?;
        link.monitor(&[&flags[..], &[&format!("--token-file={}", file.display())]].concat())
    };
    let guarded = with_token(TOKEN)?;
    let other = with_token(OTHER_TOKEN)?;
    for monitor in [&monitor, &guarded, &other] {
        monitor.wait_line("check: consistent", WAIT_TIMEOUT).await?;
    }

    let mut browser = Browser::start(
        "dashboard.mjs",
        &[
            format!("--url={}", url(&monitor)),
            format!("--login-url={}", url(&guarded)),
            format!("--token={TOKEN}"),
            format!("--other-url={}", url(&other)),
            format!("--other-token={OTHER_TOKEN}"),
            format!("--screenshots={}", screenshots(scratch.path()).display()),
        ],
    )?;
    browser.await_step("opened").await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "the daemon did not end well");
    browser.resume("stopped").await?;

    browser.await_step("stopped-seen").await?;
    link.standby.delete(&keys[0]).await?;
    link.standby.put(&keys[1], config_map("changed on the standby")).await?;
    link.standby.put(SURPLUS, r#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"left-behind"}}"#).await?;
    let planted = json!({
        "missed": printable(&keys[0]), "mismatched": printable(&keys[1]),
        "surplus": SURPLUS, "surplusNamespace": "team-b", "surplusResource": "secrets",
    });
    browser.resume(&format!("planted {planted}")).await?;

    browser.await_step("checked").await?;
    // No daemon runs yet, so the changed value stays.
    link.standby.put(&keys[0], config_map(&printable(&keys[0]))).await?;
    link.standby.delete(SURPLUS).await?;
    browser.resume("keys-healed").await?;

    browser.await_step("keys-healed-seen").await?;
    link.standby.delete(&keys[0]).await?;
    let _daemon = link.daemon(&[])?;
    // The primary's next write replaces the standby's edit.
    link.primary.put(&keys[1], config_map("changed on the primary")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_until("the daemon puts the missed key back", WAIT_TIMEOUT, || async {
        let difference = link.difference().await?;
        Ok((!difference.is_empty()).then(|| difference.to_string()))
    })
    .await?;
    browser.resume("healed").await?;

    browser.await_step("healed-seen").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.kill_member(0)?;
    browser.resume("primary-away").await?;
    browser.await_step("primary-away-seen").await?;
    link.primary.restart_member(0).await?;
    browser.resume("primary-back").await?;

    browser.await_step("primary-back-seen").await?;
    link.primary.put(&link.keys.role, "demoted:another-run").await?;
    browser.resume("demoted").await?;
    browser.await_step("demoted-seen").await?;
    link.primary.delete(&link.keys.role).await?;
    browser.resume("mark-cleared").await?;

    browser.await_step("mark-cleared-seen").await?;
    // The connections stay open, so the page must time out.
    monitor.pause()?;
    browser.resume("monitor-away").await?;
    browser.await_step("monitor-away-seen").await?;
    monitor.resume()?;
    browser.resume("monitor-back").await?;

    Box::pin(disaster(&link, &mut browser)).await?;
    browser.await_step("done").await?;
    browser.await_success().await
}

#[tokio::test]
async fn dashboard_of_plain_etcd_has_commands_that_work_and_admits_an_incomplete_list() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let fill = async |prefix: &str, keys: usize| {
        let items = (0..keys).map(|index| (format!("{prefix}{index:04}").into(), b"value".to_vec()));
        load(&link.primary.client(), items.collect(), 1).await
    };
    fill("/app/", 300).await?;
    let daemon = link.daemon(&["--all-keys"])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for key in ["-dash", "/odd/日本語"] {
        link.standby.put(key, "only here").await?;
    }
    let scratch = tempfile::tempdir()?;
    let config = scratch.path().join("a pair.yaml").display().to_string();
    std::fs::write(&config, config_text(&link.flags(&["--all-keys=true", "--check-interval=1s"])))?;
    let start_monitor = async || {
        let monitor = Daemon::start_monitor("127.0.0.1", &[], &[("ETCD_SYNC_CONFIG", &config)])?;
        monitor.wait_line("serving /", WAIT_TIMEOUT).await.map(|_| monitor)
    };
    let monitor = start_monitor().await?;
    let mut browser = Browser::start("dashboard-plain.mjs", &[format!("--url={}", url(&monitor))])?;

    let commands = browser.await_step("commands").await?;
    for command in commands["commands"].as_array().context("no commands")? {
        let command = command.as_str().context("not a command")?;
        let script =
            format!("etcd-sync() {{ '{}' \"$@\"; }}; {command} --yes --backup=-", tools::etcd_sync()?.display());
        let pruned = run_program(Path::new("/bin/bash"), &["-c".into(), script], &[], WAIT_TIMEOUT).await?;
        ensure!(pruned.is_complete(), "{command}: {pruned:?}");
    }

    browser.await_step("pruned").await?;
    link.primary.etcdctl(&["del", "--prefix", "/app/"]).await?;
    await_ready(&daemon, 503, "the brake is on", WAIT_TIMEOUT).await?;
    let status = link.run("status", &["--all-keys"]).await?;
    ensure!(status.contains_text("would delete 300 keys (first keys: /app/0000,"), "{status:?}");
    fill("/new/", 1_500).await?;
    browser.resume("braked").await?;

    browser.await_step("braked-seen").await?;
    await_until("the result is stored", WAIT_TIMEOUT, || async {
        let stored = link.standby.get(&link.keys.verdict).await?.context("no result is stored")?;
        let missed = CheckRecord::decode(&stored.value)?.missed.count;
        Ok((missed != 1_500).then(|| format!("{missed} keys are missed")))
    })
    .await?;
    link.primary.kill_all()?;
    monitor.kill()?;
    let monitor = start_monitor().await?;
    browser.resume(&format!("restarted {}", url(&monitor))).await?;
    browser.await_step("done").await?;
    browser.await_success().await
}

/// A mass deletion, a failover, and the return of the old primary.
async fn disaster(link: &Link, browser: &mut Browser) -> Result<()> {
    browser.await_step("monitor-back-seen").await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    browser.resume("braked").await?;
    browser.await_step("braked-seen").await?;
    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let failover = link.run("failover", &["--yes", "--accept-unchecked", "--accept=synchronizer", &journal]).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    browser.resume("promoted").await?;
    browser.await_step("promoted-seen").await?;
    link.primary.restart_all().await?;
    browser.resume("two-primaries").await
}

fn config_map(name: &str) -> String {
    let metadata = json!({"name": name, "namespace": "team-a", "uid": "5c1d"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string()
}

fn url(monitor: &Daemon) -> String {
    format!("http://127.0.0.1:{}/", monitor.port())
}
