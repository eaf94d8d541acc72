//! The plan, the result, the journal and the JSON of a switch state the same loss, whatever its cause.

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::request::Txn;
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::reverted::save_ops;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::profiles::Profiles;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::link::await_ready;
use serde_json::json;

use super::*;

const DESPITE_LIVE_PRIMARY: &str = "--despite-live-primary=lose its writes";

/// The entry of a cause in the JSON of a run.
fn loss_entry<'a>(report: &'a Value, cause: &str) -> Result<&'a Value> {
    let mut entries = report["account"]["entries"].as_array().into_iter().flatten();
    entries.find(|entry| entry["cause"] == cause).with_context(|| format!("no entry {cause} in {report:#}"))
}

/// The text and the JSON of the only run in the journal.
async fn journal_entry(link: &Link, folder: &Path) -> Result<(Output, Value)> {
    let report = json(&run(link, "journal", folder, &["-o", "json"]).await?)?["runs"][0].take();
    let id = report["run"]["id"].as_str().context("the run has an ID")?;
    Ok((run(link, "journal", folder, &[id]).await?, report))
}

#[tokio::test]
async fn failover_reports_revisions_blocked_by_deletion_brake() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.await_contact(WAIT_TIMEOUT).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/configmaps/"]).await?;
    await_ready(&daemon, 503, "the brake is on", WAIT_TIMEOUT).await?;
    for number in 0..30 {
        link.primary.put("/registry/configmaps/kube-system/busy", number.to_string()).await?;
    }
    let stated = "The primary was 31 revisions ahead";
    let plan = run(&link, "failover", folder.path(), &["--dry-run", DESPITE_LIVE_PRIMARY]).await?;
    ensure!(plan.contains_text(stated) && !plan.contains_text("None are known"), "{plan:?}");

    // Without the primary and without a monitor, the paused leader's record is the only evidence.
    let head = link.primary.revision().await?;
    await_true("the paused leader has recorded the primary's revision", WAIT_TIMEOUT, || async {
        let contact = link.standby.get(&link.keys.primary_contact).await?.context("the contact is recorded")?;
        Ok(serde_json::from_slice::<Value>(&contact.value)?["revision"] == head)
    })
    .await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked", "--silent-for=1s"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    assert_fits(&output.stdout)?;
    let (shown, report) = journal_entry(&link, folder.path()).await?;
    for output in [&output, &shown] {
        ensure!(output.contains_text(stated) && output.contains_text("deletion or rollback of 40 keys"), "{output:?}");
        ensure!(!output.contains_text("None are known"), "{output:?}");
    }
    ensure!(
        report["account"]["revisionsBehind"] == 31 && loss_entry(&report, "unapproved")?["count"] == 40,
        "{report:#}"
    );
    Ok(())
}

#[tokio::test]
async fn failover_blocked_by_differing_values_succeeds_with_the_suggested_flag() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    kill_leader(&link, &daemon).await?;
    let key = "/registry/configmaps/team-a/settings-0007";
    link.primary.put(key, "newer").await?;
    let failover = async |more: &[&str]| {
        run(&link, "failover", folder.path(), &[&["--yes", DESPITE_LIVE_PRIMARY], more].concat()).await
    };
    for flags in [&[][..], &["--accept-mismatched=2"]] {
        let refused = failover(flags).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("--accept-mismatched 1"), "{refused:?}");
        ensure!(!refused.contains_text("--accept values"), "{refused:?}");
    }
    let output = failover(&["--accept-mismatched=1", "-o", "json"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let report = json(&output)?;
    ensure!(loss_entry(&report, "mismatched")?["names"] == json!([key]), "{report:#}");
    ensure!(report["account"]["revisionsBehind"] == 1 && report["account"]["complete"] == false, "{report:#}");
    Ok(())
}

#[tokio::test]
async fn failover_and_switchover_list_every_key_of_unknown_origin() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    // The state that a copy of an earlier release leaves if both histories are compacted.
    let keys: Vec<String> = (0..25).map(|number| format!("/registry/secrets/team-a/unknown-{number:02}")).collect();
    for key in &keys {
        link.standby.put(key, "x").await?;
        link.standby.put(link.keys.local_entry(key.as_bytes()), UNKNOWN_ORIGIN).await?;
    }
    let flags = ["--dry-run", DESPITE_LIVE_PRIMARY];
    let failover = run(&link, "failover", folder.path(), &flags).await?;

    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let switchover = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(switchover.is_complete() && !switchover.contains_text("was lost"), "{switchover:?}");
    let (plan, result) = switchover.stdout.split_once("Recovery point").context("the run has a result")?;
    let (shown, report) = journal_entry(&link, folder.path()).await?;
    for text in [&failover.stdout, plan, result, &shown.stdout] {
        ensure!(keys.iter().all(|key| text.contains(key)), "{text}");
    }
    ensure!(
        report["nothingLost"] == false && loss_entry(&report, "unknown-origin")?["names"] == json!(keys),
        "{report:#}"
    );
    Ok(())
}

#[tokio::test]
async fn a_failover_names_a_key_that_repair_restored_after_the_primary_deleted_it() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    kill_leader(&link, &daemon).await?;
    let [stale, correct] = ["0001", "0002"].map(|number| format!("/registry/configmaps/team-a/settings-{number}"));
    link.standby.delete(&stale).await?;
    // Simulate a leader that applied the primary's deletion before it saw the standby's.
    link.primary.delete(&stale).await?;
    let recorded = link.standby.get(&link.keys.checkpoint).await?.context("it exists")?;
    let checkpoint = Checkpoint {
        revision: PrimaryRevision(link.primary.revision().await?),
        ..Checkpoint::decode(&recorded.value)?
    };
    link.standby.put(&link.keys.checkpoint, checkpoint.encode()).await?;
    link.primary.kill_all()?;
    link.standby.delete(&correct).await?;
    let repair = link.run("repair", &["--yes"]).await?;
    ensure!(repair.code == Some(0), "{repair:?}");
    let flags = ["--yes", "--accept-unchecked", "--silent-for=1s", "-o", "json"];
    let report = json(&run(&link, "failover", folder.path(), &flags).await?)?;
    ensure!(loss_entry(&report, "unverified")?["names"] == json!([stale]), "{report:#}");
    Ok(())
}

#[tokio::test]
async fn failover_lists_both_reverted_and_unreverted_edits_made_on_standby() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let [reverted, left] = ["0001", "0002"].map(|number| format!("/registry/configmaps/team-a/settings-{number}"));
    let saving = save_ops(&link.keys, &Profiles::new(&[], false), reverted.as_bytes(), "edit".into(), b"first");
    link.standby.client().txn(Txn { success: saving.into(), ..Txn::default() }).await?;
    link.standby.put(&left, "edit").await?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked", "--silent-for=1s"]).await?;
    let (plan, result) = output.stdout.split_once("Recovery point").with_context(|| format!("{output:?}"))?;
    ensure!([plan, result].iter().all(|text| text.contains(&reverted) && text.contains(&left)), "{output:?}");
    let (_, report) = journal_entry(&link, folder.path()).await?;
    ensure!(loss_entry(&report, "reverted")?["names"] == json!([reverted]), "{report:#}");
    ensure!(loss_entry(&report, "edited-by-others")?["names"] == json!([left]), "{report:#}");
    Ok(())
}

#[tokio::test]
async fn failover_names_no_difference_that_replication_resolved_after_the_last_check() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.await_contact(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    let keys = config_keys(2);
    link.primary.put(&keys[0], "second").await?;
    link.primary.delete(&keys[1]).await?;
    let monitor = link.monitor(&["--check-interval=1s"])?;
    await_until("both differences are on record", WAIT_TIMEOUT, || async {
        let stored = link.standby.get(&link.keys.verdict).await?.context("no result is stored")?;
        let verdict: Value = serde_json::from_slice(&stored.value)?;
        let has_both = verdict["mismatched"]["count"] == 1 && verdict["surplus"]["count"] == 1;
        Ok((!has_both).then(|| format!("{verdict}\n{}", monitor.tail())))
    })
    .await?;
    monitor.kill()?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let report = json(&run(&link, "failover", folder.path(), &["--yes", "-o", "json"]).await?)?;
    ensure!(report["account"]["entries"] == json!([]), "{report:#}");
    Ok(())
}

#[tokio::test]
async fn values_that_differed_at_the_last_check_need_a_flag_unless_they_were_rewritten() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.await_contact(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    let keys = config_keys(2);
    for key in &keys {
        link.primary.put(key, "second").await?;
    }
    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    link.standby.put(&keys[0], "second").await?;
    let refused = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("--accept-mismatched 1"), "{refused:?}");
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-mismatched=1"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}
