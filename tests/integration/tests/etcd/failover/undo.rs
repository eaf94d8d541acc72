//! Undoing a promotion after the old primary has recovered.

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_model::journal::State;
use etcd_sync_pair::Side;
use etcd_sync_pair::saved::all_saved;

use super::*;

const MADE: &str = "/registry/acme.io/widgets/team-a/made";
const EDITED: &str = "/registry/acme.io/widgets/team-a/edited";
const GONE: &str = "/registry/acme.io/widgets/team-a/gone";

fn widget(uid: &str, size: u32, manager: &str) -> String {
    format!(
        r#"{{"apiVersion":"acme.io/v1","kind":"Widget","metadata":{{"name":"x","namespace":"team-a","uid":"{uid}","managedFields":[{{"manager":"{manager}","time":"2026-01-02T03:04:05Z"}}]}},"spec":{{"size":{size}}}}}"#
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_resumes_the_old_link_without_loss() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.primary.put(EDITED, widget("edited", 1, "kubectl")).await?;
    link.primary.put(GONE, widget("gone", 1, "kubectl")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let refused = link.run("undo", &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("was not promoted"), "{refused:?}");

    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.standby.put(MADE, widget("made", 1, "kubectl")).await?;
    link.standby.put(EDITED, widget("edited", 7, "argocd")).await?;
    link.standby.delete(GONE).await?;
    let refused = link.run("undo", &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("is not available"), "{refused:?}");

    link.primary.restart_all().await?;
    link.primary.put(&config_keys(1)[0], "the old primary goes on").await?;
    let dry_run_output = link.run("undo", &["--dry-run"]).await?;
    for part in ["except by Kubernetes controllers: 2", "by argocd", "stays as a local", "to be copied again: 1 key"] {
        ensure!(dry_run_output.contains_text(part), "no {part:?} in {}", dry_run_output.stdout);
    }
    assert_fits(&dry_run_output.stdout)?;
    ensure!(role(&link.standby, &link).await? == "primary", "only shown");
    let undone = link.run("undo", &["--yes"]).await?;
    ensure!(undone.code == Some(3) && undone.stdout.contains("LEFT TO YOU"), "{undone:?}");
    let states: Vec<State> = journal(&link).await?.iter().map(|run| run.state).collect();
    ensure!(states == [State::Undone, State::Completed], "the journal says {states:?}");

    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_until("only what was made there differs", WAIT_TIMEOUT, || async {
        let report = json(&link.run("check", &["--deep", "-o=json"]).await?)?;
        let is_good = report["missed"] == 0 && report["mismatched"] == 0 && report["surplus"] == 1;
        Ok((!is_good).then(|| report.to_string()))
    })
    .await?;
    let saved = all_saved(&link.standby.store(Side::Standby)?, &link.keys).await?;
    let is_edit = |kv: &KeyValue| kv.key == EDITED && kv.value == widget("edited", 7, "argocd");
    ensure!(saved.iter().any(|saved| is_edit(&saved.kv)), "the edit is not saved");
    ensure!(daemon.exited()?.is_none(), "the synchronizer ended");
    Ok(())
}

#[tokio::test]
async fn undo_is_refused_after_compaction() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.primary.restart_all().await?;
    link.standby.put(MADE, "later").await?;
    link.standby.compact(link.standby.revision().await?).await?;
    let refused = link.run("undo", &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("etcd-sync discard --cluster"), "{refused:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn undo_is_refused_if_the_old_primary_has_lost_its_data() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let refuses = async |reason: &str| {
        let refused = link.run("undo", &["--yes"]).await?;
        ensure!(refused.code == Some(1) && refused.contains_text(reason), "{refused:?}");
        ensure!(refused.contains_text("etcd-sync rejoin") && role(&link.standby, &link).await? == "primary");
        Ok(())
    };
    link.primary.restart_all().await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    refuses("has no keys to synchronize").await?;
    // A rebuilt etcd has the same cluster ID, and objects of its own.
    link.primary.wipe().await?;
    link.primary.put(MADE, "by the installer").await?;
    refuses("was rebuilt").await
}
