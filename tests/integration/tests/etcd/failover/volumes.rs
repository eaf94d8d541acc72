//! One writer for each volume: the pods and cordons of a switch. `kubernetes::live` has the same with real objects.

use anyhow::ensure;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::terminal::Terminal;
use serde_json::json;

use super::*;
use crate::waiting::{claim, put, volume};

const POD: &str = "/registry/pods/apps/db-0";
const STOP: &str = "--stop-writers-command=true";
const DELETE: &str = "kubectl -n apps delete pod db-0";
const UNCORDON: &str = "kubectl uncordon n1";

async fn start_pod(cluster: &Cluster) -> Result<()> {
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "uid-db"});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "apps", "name": "db-0", "ownerReferences": [owner]},
        "spec": {"nodeName": "n1", "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]},
        "status": {"phase": "Running"},
    });
    cluster.put(POD, pod.to_string()).await.map(drop)
}

/// A pair whose primary is cordoned, and still has a pod with a volume.
async fn start_pair() -> Result<(Link, Daemon)> {
    let (link, daemon) = start_caught_up_link().await?;
    put(&link.primary, claim("data", Some("pv"))).await?;
    put(&link.primary, volume("pv", "disk", Some(("apps", "data", "uid-data")))).await?;
    start_pod(&link.primary).await?;
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}, "spec": {"unschedulable": true}});
    link.primary.put("/registry/minions/n1", node.to_string()).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

/// Starts a switchover on a terminal, and waits for its instructions for the pod.
async fn begin_switchover(link: &Link, folder: &Path) -> Result<Terminal> {
    let mut terminal = Terminal::start(&command(link, "switchover", folder, &[STOP]))?;
    terminal.wait_for("Type switchover", WAIT_TIMEOUT).await?;
    ensure!(terminal.shown().contains("apps/db-0"), "{}", terminal.shown());
    terminal.type_line("switchover")?;
    terminal.wait_for("Type stopped", WAIT_TIMEOUT).await?;
    ensure!(terminal.shown().contains(DELETE), "{}", terminal.shown());
    Ok(terminal)
}

#[tokio::test]
async fn interactive_switchover_promotes_only_after_the_pods_are_confirmed_stopped() -> Result<()> {
    let (link, _daemon) = start_pair().await?;
    let folder = tempfile::tempdir()?;
    for (answer, expected_role) in [("", "standby"), ("confirmed", "primary")] {
        let mut terminal = begin_switchover(&link, folder.path()).await?;
        terminal.type_line("stopped")?;
        terminal.wait_for("Type confirmed", WAIT_TIMEOUT).await?;
        terminal.type_line(answer)?;
        let (_, shown) = terminal.wait(WAIT_TIMEOUT).await?;
        ensure!(role(&link.standby, &link).await? == expected_role && !shown.contains("NOW: Stop"), "{shown}");
        if expected_role == "standby" {
            let abandoned = run(&link, "journal", folder.path(), &["--abandon"]).await?;
            ensure!(abandoned.contains_text(UNCORDON), "{abandoned:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn deleted_pods_need_no_confirmation_and_undo_stops_the_new_ones_before_the_uncordon() -> Result<()> {
    let (link, _daemon) = start_pair().await?;
    let folder = tempfile::tempdir()?;
    let mut terminal = begin_switchover(&link, folder.path()).await?;
    link.primary.delete(POD).await?;
    terminal.type_line("stopped")?;
    let (_, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(shown.contains("The switchover is complete") && !shown.contains("NOW: Stop"), "{shown}");

    start_pod(&link.standby).await?;
    let undo = link.run("undo", &["--yes"]).await?;
    ensure!(link.standby.get(POD).await?.is_none() && undo.contains_text("volumes: apps/db-0 on n1"), "{undo:?}");
    let (_, after_check) = undo.stdout.split_once("crictl").with_context(|| format!("{undo:?}"))?;
    ensure!(after_check.contains(UNCORDON), "{undo:?}");
    Ok(())
}

#[tokio::test]
async fn pods_and_volumes_that_change_while_the_writers_stop_are_found() -> Result<()> {
    let (link, _daemon) = start_pair().await?;
    let first = String::from_utf8(link.primary.get(POD).await?.context("no Pod")?.value.to_vec())?;
    link.primary.put("/registry/pods/late/db-0", first.replace(r#""apps""#, r#""late""#)).await?;
    put(&link.primary, volume("free", "other-disk", None)).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let folder = tempfile::tempdir()?;
    let mut terminal = begin_switchover(&link, folder.path()).await?;
    ensure!(!terminal.shown().contains("-n late delete"), "{}", terminal.shown());

    link.primary.put("/registry/pods/apps/db-1", first.replace("db-0", "db-1")).await?;
    put(&link.primary, volume("free", "other-disk", Some(("late", "data", "uid-late")))).await?;
    terminal.type_line("stopped")?;
    terminal.wait_for("Type confirmed", WAIT_TIMEOUT).await?;
    let shown = terminal.shown();
    let (_, warning) = shown.split_once("WARNING: these pods").with_context(|| shown.clone())?;
    ensure!(warning.contains("apps/db-1") && warning.contains("late/db-0"), "{shown}");
    Ok(())
}

#[tokio::test]
async fn unattended_switchover_promotes_only_after_the_pods_are_deleted() -> Result<()> {
    let (link, _daemon) = start_pair().await?;
    let folder = tempfile::tempdir()?;
    // Without a command, nothing could stop the pod, so no run starts.
    for (flags, runs) in [(&["--yes"][..], 0), (&["--yes", STOP], 1)] {
        let output = run(&link, "switchover", folder.path(), flags).await?;
        ensure!(output.code == Some(1) && output.contains_text(DELETE), "{output:?}");
        ensure!(role(&link.standby, &link).await? == "standby" && journal(&link).await?.len() == runs, "{output:?}");
    }
    link.primary.delete(POD).await?;

    // This namespace has no claim.
    let inline = "/registry/pods/files/share";
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "files", "name": "share"},
        "spec": {"nodeName": "n1", "volumes": [{"name": "data", "nfs": {"server": "nas", "path": "/"}}]},
    });
    link.primary.put(inline, pod.to_string()).await?;
    let output = run(&link, "switchover", folder.path(), &["--yes", STOP]).await?;
    ensure!(output.code == Some(1) && output.contains_text("kubectl -n files delete pod share"), "{output:?}");
    link.primary.delete(inline).await?;
    let output = run(&link, "switchover", folder.path(), &["--yes", STOP]).await?;
    ensure!(output.is_complete() && !output.contains_text("Stop these pods"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn accepted_pods_are_named_until_they_are_gone() -> Result<()> {
    let (link, _daemon) = start_pair().await?;
    let folder = tempfile::tempdir()?;
    // The Pods of a demoted primary would end.
    let flags = ["--yes", STOP, "--mark-primary-demoted=false", "--accept=volumes"];
    let output = run(&link, "switchover", folder.path(), &flags).await?;
    ensure!(output.code == Some(3) && output.contains_text("NOW: Stop these pods"), "{output:?}");
    ensure!(output.contains_text("their volumes: apps/db-0 on n1"), "{output:?}");
    assert_fits(&output.stdout)?;

    let rejoin = run(&link, "rejoin", folder.path(), &["--yes"]).await?;
    ensure!(rejoin.code == Some(0) && link.primary.get(POD).await?.is_none(), "{rejoin:?}");
    ensure!(rejoin.contains_text("volumes: apps/db-0 on n1") && rejoin.contains_text(UNCORDON), "{rejoin:?}");

    start_pod(&link.primary).await?;
    let preflight = link.run("preflight", &["--follow-roles"]).await?;
    ensure!(preflight.contains_text(DELETE) && preflight.contains_text(UNCORDON), "{preflight:?}");
    let status = link.run("status", &["--follow-roles"]).await?;
    ensure!(status.contains_text(DELETE), "{status:?}");
    link.primary.delete(POD).await?;
    let status = link.run("status", &["--follow-roles"]).await?;
    ensure!(!status.contains_text("waiting volume"), "{status:?}");
    Ok(())
}

#[tokio::test]
async fn reviewed_pods_leave_no_task() -> Result<()> {
    let (link, _daemon) = start_pair().await?;
    let folder = tempfile::tempdir()?;
    let output = run(&link, "switchover", folder.path(), &["--yes", STOP, "--reviewed=volumes:primary-pods"]).await?;
    ensure!(output.is_complete() && !output.contains_text("Stop these pods"), "{output:?}");
    Ok(())
}
