//! A failover relies on the leader's record of the standby's history, so neither a compaction nor the length of that
//! history affects it.

use anyhow::ensure;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;

use super::*;
use crate::backlog::watched_events;
use crate::first_sync::await_checkpoint_covers_copy;

/// A pair with a recorded comparison, on which nothing is pending.
async fn start_quiet_pair() -> Result<(Link, Daemon)> {
    let (link, daemon) = start_caught_up_link().await?;
    await_checkpoint_covers_copy(&link).await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    Ok((link, daemon))
}

/// Compacts up to the newest revision, after writes that no watch of the synchronizer delivers.
async fn compact(cluster: &Cluster) -> Result<()> {
    cluster.put("compact_rev_key", "1").await?;
    cluster.compact(cluster.put("compact_rev_key", "2").await?).await
}

async fn await_repair_without_primary(link: &Link) -> Result<()> {
    let is_recorded = || async { Ok(link.standby.get(&link.keys.repaired).await?.is_some()) };
    await_true("the leader examines the standby without the primary", WAIT_TIMEOUT, is_recorded).await
}

async fn fail_over(link: &Link) -> Result<Output> {
    run(link, "failover", tempfile::tempdir()?.path(), &["--yes", "--silent-for=1s"]).await
}

async fn ensure_promotes(link: &Link) -> Result<()> {
    let output = fail_over(link).await?;
    ensure!(output.is_complete() && output.contains_text("READY."), "{output:?}");
    ensure!(!output.contains_text("NOT READY") && !output.contains_text("unchecked"), "{output:?}");
    ensure!(role(&link.standby, link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn failover_needs_no_flag_if_the_primary_dies_right_after_a_compaction() -> Result<()> {
    let (link, _daemon) = start_quiet_pair().await?;
    compact(&link.primary).await?;
    compact(&link.standby).await?;
    link.primary.kill_all()?;
    ensure_promotes(&link).await
}

#[tokio::test]
async fn failover_needs_no_flag_after_a_compaction_during_the_outage() -> Result<()> {
    let (link, _daemon) = start_quiet_pair().await?;
    link.primary.kill_all()?;
    await_repair_without_primary(&link).await?;
    compact(&link.standby).await?;
    ensure_promotes(&link).await
}

#[tokio::test]
async fn preflight_does_not_warn_of_a_compaction_that_the_leader_has_watched() -> Result<()> {
    let (link, _daemon) = start_quiet_pair().await?;
    compact(&link.standby).await?;
    let output = link.run("preflight", &["--verbose"]).await?;
    ensure!(output.contains_text("pass failover") && !output.contains_text("compacted history"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn failover_refuses_if_a_deletion_is_compacted_before_the_leader_examines_it() -> Result<()> {
    let (link, daemon) = start_quiet_pair().await?;
    link.primary.kill_all()?;
    await_repair_without_primary(&link).await?;
    daemon.pause()?;
    link.standby.delete(&config_keys(1)[0]).await?;
    compact(&link.standby).await?;
    daemon.resume()?;
    let output = fail_over(&link).await?;
    ensure!(output.code == Some(1) && output.contains_text("READY, BUT UNCHECKED."), "{output:?}");
    ensure!(output.stderr.contains("--accept-unchecked") && role(&link.standby, &link).await? == "standby");
    Ok(())
}

/// A restarted synchronizer is a candidate before it has noticed the compaction, and has begun its resync.
#[tokio::test]
async fn pair_is_not_protected_while_the_history_has_a_gap() -> Result<()> {
    let (link, daemon) = start_quiet_pair().await?;
    let status = link.run("status", &["--fail"]).await?;
    ensure!(status.code == Some(0), "{status:?}");
    let leader = link.candidates().await?.pop().context("there is no leader")?;
    kill_leader(&link, &daemon).await?;
    compact(&link.standby).await?;
    link.standby.put(leader.key, leader.value).await?;

    let status = link.run("status", &["--fail"]).await?;
    let reason = "NOT PROTECTED: a failover would need --accept-unchecked";
    ensure!(status.code == Some(1) && status.contains_text(reason), "{status:?}");
    link.primary.kill_all()?;
    let output = fail_over(&link).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("--accept-unchecked"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn failover_refuses_if_a_recorded_deletion_is_compacted() -> Result<()> {
    let (link, daemon) = start_quiet_pair().await?;
    let key = &config_keys(1)[0];
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    // The state that a leader leaves if the primary fails between a deletion and its repair.
    link.standby.delete(key).await?;
    let entry = r#"{"touch":"deleted","sinceMs":1,"times":0,"contested":false}"#;
    let recorded = link.standby.put(link.keys.edited_entry(key), entry).await?;
    link.standby.put(&link.keys.repaired, recorded.to_string()).await?;
    let output = run(&link, "failover", tempfile::tempdir()?.path(), &["--yes", "--dry-run"]).await?;
    ensure!(output.code == Some(0) && output.contains_text("repair 1 key from the standby's history"), "{output:?}");

    link.standby.compact(recorded).await?;
    let output = fail_over(&link).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("--accept-unchecked"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn failover_repairs_the_deletion_of_the_last_replicated_key() -> Result<()> {
    const LAST: &str = "/registry/configmaps/team-a/last";
    let (link, daemon) = start_quiet_pair().await?;
    link.primary.put(LAST, "1").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    await_repair_without_primary(&link).await?;
    kill_leader(&link, &daemon).await?;
    link.standby.delete(LAST).await?;
    let output = fail_over(&link).await?;
    ensure!(output.is_complete() && output.contains_text(&format!("{LAST}: deleted")), "{output:?}");
    ensure!(!output.contains_text("NOT READY") && link.standby.get(LAST).await?.is_some(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn failover_does_not_read_the_history_that_the_leader_has_examined() -> Result<()> {
    const WRITES: u32 = 500;
    const LATE_WRITES: u32 = 300;
    const BUSY: &str = "/registry/events/team-a/busy";
    let (link, _daemon) = start_quiet_pair().await?;
    // The previous value of a contested key is older than the history below.
    let contested = &config_keys(1)[0];
    await_true("the key is contested", WAIT_TIMEOUT, || async {
        // Edit again only after the repair, because the leader counts repairs.
        if link.standby.get(contested).await?.is_some_and(|kv| kv.value == "first") {
            link.standby.put(contested, "edited").await?;
        }
        let entry = link.standby.get(link.keys.edited_entry(contested)).await?;
        Ok(entry.and_then(|entry| Damage::decode(&entry.value)).is_some_and(|damage| damage.contested))
    })
    .await?;
    let before = watched_events(&link.standby).await?;
    let mut last_write = 0;
    for _ in 0..WRITES {
        last_write = link.standby.put(BUSY, "1").await?;
    }
    await_true("the checkpoint covers the writes", WAIT_TIMEOUT, || async {
        link.primary.put(&config_keys(2)[1], "changed").await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        Ok(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.seen >= StandbyRevision(last_write)))
    })
    .await?;
    for _ in 0..LATE_WRITES {
        link.standby.put(BUSY, "2").await?;
    }
    link.primary.kill_all()?;
    let output = fail_over(&link).await?;
    ensure!(output.is_complete() && output.contains_text("settings-0000: edited"), "{output:?}");
    // The leader's watch delivers each write once. After the promotion, the undo log is completed from the last
    // checkpoint, so the late writes can be delivered a second time.
    let delivered = watched_events(&link.standby).await? - before;
    ensure!(delivered < f64::from(WRITES + 3 * LATE_WRITES), "{delivered} events for {WRITES} + {LATE_WRITES} writes");
    Ok(())
}
