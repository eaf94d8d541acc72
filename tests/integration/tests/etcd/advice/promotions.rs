//! Situations after a promotion.

use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::revision::StandbyRevision;

use super::*;

/// Promotes the standby for a test. Both clusters then accept writes.
async fn start_with_trial_promotion() -> Result<Operator> {
    let operator = Operator::replicating().await?;
    let output =
        operator.run(&["failover", "--yes", "--accept-unchecked", "--despite-live-primary", "lose its writes"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    operator.link.primary.put("/app/00", "production").await?;
    operator.link.primary.put("/app/order", "production").await?;
    operator.link.standby.put("/app/01", "test").await?;
    operator.link.standby.delete("/app/02").await?;
    Ok(operator)
}

#[tokio::test]
async fn trial_promotion_can_be_discarded_even_after_compaction() -> Result<()> {
    let mut operator = start_with_trial_promotion().await?;
    let head = operator.link.standby.put("/app/made", "test").await?;
    operator.link.standby.compact(head).await?;
    let production = data(&operator.link.primary).await?;

    let refused = operator.run(&["undo", "--yes"]).await?;
    let evidence = format!("2 changes on {}", operator.link.primary.endpoint(0));
    ensure!(refused.code == Some(1) && refused.contains_text(&evidence), "{refused:?}");
    ensure!(commands(&refused.stderr, &advice_heading_for(&operator.link.standby))?[0].contains("etcd-sync rejoin"));
    operator.follow_text(&refused.stderr, &advice_heading_for(&operator.link.primary)).await?;
    operator.assert_healthy(&operator.link.primary, &production).await
}

#[tokio::test]
async fn two_primaries_advice_names_the_cluster_each_option_changes() -> Result<()> {
    let mut operator = start_with_trial_promotion().await?;
    let production = data(&operator.link.primary).await?;
    let synchronizer = operator.synchronizer.as_ref().unwrap();
    await_ready(synchronizer, 503, "STATE: two-primaries", WAIT_TIMEOUT).await?;
    let (_, body) = synchronizer.http("/readyz").await?;
    let rejoin = format!("Make {} the standby.", operator.link.primary.endpoint(0));
    ensure!(body.contains(&rejoin) && body.contains("etcd-sync undo"), "{body}");

    let status: serde_json::Value = serde_json::from_str(&operator.run(&["status", "-o=json"]).await?.stdout)?;
    for (choice, cluster) in [&operator.link.primary, &operator.link.standby].into_iter().enumerate() {
        let step = &status["situation"]["choices"][choice]["steps"][1];
        ensure!(step["changes"] == cluster.endpoint(0) && step["discards"] == cluster.endpoint(0), "{status:#}");
    }
    operator.follow_text(&body, &advice_heading_for(&operator.link.primary)).await?;
    operator.assert_healthy(&operator.link.primary, &production).await
}

#[tokio::test]
async fn a_real_failover_ends_with_replication_in_the_other_direction() -> Result<()> {
    let mut operator = Operator::replicating().await?;
    fail_over(&mut operator).await?;
    let status = operator.await_state(&["promoted"]).await?;
    ensure!(commands(&status, "")?.is_empty(), "{status}");
    operator.link.standby.put("/app/00", "after the failover").await?;
    operator.link.primary.restart_all().await?;
    let expected = data(&operator.link.standby).await?;
    operator.follow_status_advice("two-primaries", &advice_heading_for(&operator.link.standby)).await?;

    operator.await_state(&["synchronizer-stopped"]).await?;
    let preflight = operator.run(&["preflight"]).await?;
    ensure!(preflight.code == Some(1) && !preflight.contains_text("etcd-sync rejoin"), "{preflight:?}");
    operator.follow_text(&preflight.stderr, "").await?;
    operator.assert_healthy(&operator.link.standby, &expected).await?;
    operator.follow_status_advice("reversed", "").await
}

#[tokio::test]
async fn a_rebuilt_old_primary_becomes_the_standby() -> Result<()> {
    let mut operator = Operator::replicating().await?;
    fail_over(&mut operator).await?;
    operator.link.primary = Cluster::start(ClusterOptions::default()).await?;
    operator.configure(&operator.link.primary, &operator.link.standby)?;
    keep_promoted(&mut operator, "old-primary-replaced").await
}

#[tokio::test]
async fn an_old_primary_that_was_rebuilt_with_its_cluster_id_becomes_the_standby() -> Result<()> {
    let mut operator = Operator::replicating().await?;
    fail_over(&mut operator).await?;
    operator.link.primary.wipe().await?;
    operator.link.primary.put("/app/installed", "by the rebuild").await?;
    keep_promoted(&mut operator, "old-primary-replaced").await
}

#[tokio::test]
async fn refused_discard_advises_how_to_keep_the_only_copy_of_the_data() -> Result<()> {
    let mut operator = start_with_trial_promotion().await?;
    let (primary, standby) = (&operator.link.primary, &operator.link.standby);
    let unnamed = operator.run(&["discard", "--yes"]).await?;
    ensure!(unnamed.code == Some(1) && unnamed.contains_text("STATE: two-primaries"), "{unnamed:?}");

    // With the old cluster ID and a higher revision, only a comparison of the keys reveals the rebuild.
    let revision = primary.revision().await?;
    primary.wipe().await?;
    while primary.put("/app/installed", "by the rebuild").await? <= revision {}
    let (expected, premise) = (data(standby).await?, advice_heading_for(standby));
    let refused = operator.run(&["discard", "--yes", "--cluster", &standby.endpoint(0)]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("STATE: old-primary-replaced"), "{refused:?}");
    operator.follow_text(&refused.stderr, &premise).await?;
    operator.follow_status_advice("synchronizer-stopped", "").await?;
    operator.assert_healthy(&operator.link.standby, &expected).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn advice_recovers_reversed_link_after_its_primary_loses_data() -> Result<()> {
    let mut operator = start_with_trial_promotion().await?;
    keep_promoted(&mut operator, "two-primaries").await?;
    let expected = data(&operator.link.primary).await?;
    operator.stop_synchronizer().await?;
    operator.link.standby = Cluster::start(ClusterOptions::default()).await?;
    operator.configure(&operator.link.primary, &operator.link.standby)?;
    let status = operator.await_state(&["other-source"]).await?;
    ensure!(status.contains("1. Swap the primary-* and standby-* settings"), "{status}");
    let reversed = operator.run(&["status", "--follow-roles"]).await?;
    ensure!(reversed.contains_text("STATE: other-source"), "{reversed:?}");

    operator.configure(&operator.link.standby, &operator.link.primary)?;
    let status = operator.await_state(&["synchronizer-stopped"]).await?;
    operator.link.standby.kill_all()?;
    operator.follow_text(&status, &format!("If {} has the data to keep", operator.link.primary.endpoint(0))).await?;
    operator.link.standby.restart_all().await?;
    operator.follow_status_advice("old-primary-replaced", &advice_heading_for(&operator.link.primary)).await?;
    operator.follow_status_advice("synchronizer-stopped", "").await?;
    operator.assert_healthy(&operator.link.primary, &expected).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn advice_recovers_from_new_primary_restored_to_standby_snapshot() -> Result<()> {
    let mut operator = Operator::replicating().await?;
    operator.stop_synchronizer().await?;
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("snapshot.db");
    operator.link.standby.snapshot_save(&snapshot).await?;
    fail_over(&mut operator).await?;
    operator.link.standby.put("/app/00", "after the failover").await?;
    operator.link.primary.restart_all().await?;
    keep_promoted(&mut operator, "two-primaries").await?;
    operator.stop_synchronizer().await?;
    operator.link.standby.restore_in_place(&snapshot).await?;

    let (status, expected) = (operator.await_state(&["two-standbys"]).await?, data(&operator.link.primary).await?);
    operator.link.standby.kill_all()?;
    operator.follow_text(&status, &format!("If {} has the data to keep", operator.link.primary.endpoint(0))).await?;
    operator.link.standby.restart_all().await?;
    operator.follow_status_advice("synchronizer-stopped", "").await?;
    operator.assert_healthy(&operator.link.primary, &expected).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn latest_promotion_wins_despite_clock_skew() -> Result<()> {
    let mut operator = start_with_trial_promotion().await?;
    let (standby, key) = (&operator.link.standby, &operator.link.keys.promotion);
    let stored = standby.get(key).await?.expect("it was promoted");
    let first = Promotion::decode(&stored.value)?;
    let (at_ms, promoted_revision) = (first.at_ms + 3_600_000, Some(stored.mod_revision));
    standby
        .put(key, Promotion { at_ms, promoted_revision: promoted_revision.map(StandbyRevision), ..first }.encode())
        .await?;
    keep_promoted(&mut operator, "two-primaries").await?;

    let back = ["failover", "--follow-roles", "--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
    let output = operator.run(&back).await?;
    ensure!(output.is_complete(), "{output:?}");
    // The advice in `/readyz` must include `--follow-roles`. With only the configuration file, `undo` would select the
    // first promotion.
    let synchronizer = operator.synchronizer.as_ref().unwrap();
    await_ready(synchronizer, 503, "STATE: two-primaries", WAIT_TIMEOUT).await?;
    let undo = commands(&synchronizer.http("/readyz").await?.1, &advice_heading_for(&operator.link.standby))?;
    ensure!(undo[0].contains("etcd-sync undo") && undo[0].contains("--follow-roles"), "{undo:?}");
    let refused = operator.run(&["undo", "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("only the last promotion can be undone"), "{refused:?}");

    operator.stop_synchronizer().await?;
    operator.link.primary.put("/app/00", "after the second failover").await?;
    let expected = data(&operator.link.primary).await?;
    operator.follow_status_advice("two-primaries", &advice_heading_for(&operator.link.primary)).await?;
    ensure!(data(&operator.link.primary).await? == expected, "the rejoin rolled production back");
    operator.follow_status_advice("synchronizer-stopped", "").await?;
    operator.assert_healthy(&operator.link.primary, &expected).await
}

#[tokio::test]
async fn writes_to_standby_are_kept_after_manual_traffic_switch() -> Result<()> {
    let mut operator = Operator::replicating().await?;
    operator.stop_synchronizer().await?;
    operator.link.standby.put("/app/00", "by a user").await?;
    operator.follow_status_advice("synchronizer-stopped", &advice_heading_for(&operator.link.standby)).await?;
    keep_promoted(&mut operator, "two-primaries").await
}

#[tokio::test]
async fn advice_after_manual_platform_failover_rejoins_old_primary() -> Result<()> {
    let mut operator = Operator::replicating().await?;
    operator.stop_synchronizer().await?;
    operator.link.standby.put("/app/00", "by a user").await?;
    let expected = data(&operator.link.standby).await?;
    operator.configure(&operator.link.standby, &operator.link.primary)?;
    operator.follow_status_advice("synchronizer-stopped", &advice_heading_for(&operator.link.standby)).await?;
    operator.follow_status_advice("synchronizer-stopped", "").await?;
    operator.assert_healthy(&operator.link.standby, &expected).await
}

#[tokio::test]
async fn advice_for_second_link_rejoins_that_link() -> Result<()> {
    const SECOND: [&str; 2] = ["--link=second", "--plain-prefix=/other/"];
    let mut operator = Operator::replicating().await?;
    operator.link.primary.put("/other/key", "first").await?;
    let second = Daemon::start(&operator.arguments(&SECOND), &[])?;
    second.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    second.terminate(WAIT_TIMEOUT).await?;
    fail_over(&mut operator).await?;
    operator.link.standby.put("/other/new", "after the failover").await?;
    operator.link.primary.restart_all().await?;
    keep_promoted(&mut operator, "two-primaries").await?;

    let status = operator.run(&[&["status"], &SECOND[..]].concat()).await?;
    ensure!(status.contains_text("STATE: link-not-rejoined"), "{status:?}");
    operator.follow_text(&status.stdout, "").await?;
    ensure!(operator.link.primary.get("/other/new").await?.is_some(), "the second link has not rejoined");
    Ok(())
}
