//! The last check result remains available after its monitor exits.

use anyhow::{Context as _, Result, ensure};
use etcd_sync_core::link::state::ROLE_STANDBY;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::link::await_ready;
use etcd_sync_model::verdict::CheckRecord;
use serde_json::json;

use super::*;

/// Runs a monitor until it has stored a result with `missed` missing keys.
async fn store_check_result(link: &Link, missed: u64) -> Result<()> {
    let monitor = link.monitor(&["--check-interval=1s"])?;
    await_until("a verdict is on record", WAIT_TIMEOUT, || async {
        let Some(kv) = link.standby.get(&link.keys.verdict).await? else { return Ok(Some("none".to_owned())) };
        let verdict: CheckRecord = serde_json::from_slice(&kv.value)?;
        Ok((verdict.missed.count != missed).then(|| format!("{verdict:?}")))
    })
    .await?;
    monitor.kill()
}

#[tokio::test]
async fn stored_check_result_survives_monitor_exit() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    store_check_result(&link, 0).await?;
    link.primary.kill_all()?;

    let monitor = link.monitor(&["--check-interval=1d", "--check-timeout=5s"])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    await_until("the monitor has observed the outage", WAIT_TIMEOUT, || async {
        let (_, state) = monitor.http("/api/state").await?;
        Ok((!state.contains("primary-down")).then_some(state))
    })
    .await?;
    let (status, text) = monitor.http_with("/check", &[], WAIT_TIMEOUT).await?;
    ensure!(status == 503 && text.contains("CANNOT TELL: "), "{status}: {text}");
    let failover = format!(" etcd-sync failover --primary-endpoints={}", link.primary.endpoint(0));
    for part in ["the last contact with the primary): nothing was missed, 40 keys", &failover, "/check?last=1"] {
        ensure!(text.contains(part), "no {part:?} in {text}");
    }
    let (status, body) = monitor.http_with("/check?format=json", &[], WAIT_TIMEOUT).await?;
    let document: Value = serde_json::from_str(&body)?;
    ensure!(status == 503 && document["error"].is_string(), "{document:#}");
    ensure!(document["last"]["missed"] == 0 && document["last"]["consistent"] == true, "{document:#}");
    let (status, last) = monitor.http("/check?last=1").await?;
    ensure!(
        status == 200 && last.contains("CONSISTENT: primary revision") && !last.contains("NOT CONSISTENT"),
        "{last}"
    );
    ensure!(monitor.metric("etcd_sync_monitor_missed_keys").await == Some(0.0));

    let folder = tempfile::tempdir()?;
    let at = format!("--monitor=http://127.0.0.1:{}", monitor.port());
    let output = run(&link, "failover", folder.path(), &["--yes", &at]).await?;
    ensure!(output.is_complete(), "{output:?}");
    await_until("what was compared before the promotion counts no more", WAIT_TIMEOUT, || async {
        let (status, body) = monitor.http("/check?last=1").await?;
        Ok((status != 503).then_some(body))
    })
    .await
}

#[tokio::test]
async fn failover_without_monitor_uses_stored_result() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.await_contact(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.put("/registry/secrets/team-a/late", "x").await?;
    store_check_result(&link, 1).await?;
    link.primary.kill_all()?;
    let status = link.run("status", &["-o", "json"]).await?;
    ensure!(json(&status)?["lastVerdict"]["missed"]["count"] == json!(1), "{status:?}");
    let refused = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("keys missed: 1"), "{refused:?}");

    // Simulate a switch there and back.
    link.standby.put(&link.keys.role, ROLE_STANDBY).await?;
    let refused = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("--accept-unchecked"), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn keys_replicated_after_stored_check_are_not_reported_missing() -> Result<()> {
    // A stored result lists at most 100 missing keys, so any others cannot be rechecked.
    tokio::try_join!(fail_over_with_outdated_result(3, true), fail_over_with_outdated_result(120, false)).map(drop)
}

async fn fail_over_with_outdated_result(missed: u64, is_complete: bool) -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.await_contact(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    for number in 0..missed {
        link.primary.put(format!("/registry/secrets/team-a/late-{number}"), "x").await?;
    }
    store_check_result(&link, missed).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--silent-for=1s"]).await?;
    ensure!(output.is_complete() == is_complete && !output.contains_text("late-"), "{output:?}");
    ensure!(
        is_complete
            || output.contains_text("20 differences not examined") && output.contains_text("--accept-unchecked"),
        "{output:?}"
    );
    Ok(())
}

#[tokio::test]
async fn stored_check_result_allows_failover_unless_unseen_standby_changes_are_compacted() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.await_contact(WAIT_TIMEOUT).await?;
    store_check_result(&link, 0).await?;
    link.primary.kill_all()?;
    let is_followed = || async { Ok(link.standby.get(&link.keys.repaired).await?.is_some()) };
    await_true("the standby's history is followed without the primary", WAIT_TIMEOUT, is_followed).await?;
    // Compact old history, as the API server does every five minutes.
    let followed = link.standby.get(&link.keys.repaired).await?.context("it is on record")?;
    link.standby.compact(std::str::from_utf8(&followed.value)?.parse()?).await?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--dry-run"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    assert_fits(&output.stdout)?;

    // Stop watching the standby's history.
    daemon.kill()?;
    link.expire_leader().await?;
    let deleted = link.standby.delete(&config_keys(1).remove(0)).await?;
    link.standby.compact(deleted).await?;
    let refused = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("whether other clients deleted keys"), "{refused:?}");
    let repair = link.run("repair", &["--yes"]).await?;
    ensure!(repair.code == Some(1) && repair.stdout.contains("NOT KNOWN"), "{repair:?}");
    Ok(())
}
