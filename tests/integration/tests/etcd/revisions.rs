//! The standby's etcd is raised into a band of revisions far above the primary's, by the commands that `etcd-sync revisions` prints.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::band::BAND;
use etcd_sync_harness::daemon::{Daemon, Output};
use etcd_sync_harness::docs;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use serde_json::Value;

/// A synchronized pair with a running daemon. The standby has etcd's default cluster token, as after kubeadm or a
/// restore.
async fn start_synchronized_link() -> Result<(Link, Daemon)> {
    let extra_args = vec!["--strict-reconfig-check=false".to_owned()];
    let standby = ClusterOptions { extra_args, token: Some("etcd-cluster".to_owned()), ..Default::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    fill(&link, 0..30).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

async fn fill(link: &Link, range: std::ops::Range<usize>) -> Result<()> {
    for key in &config_keys(range.end)[range] {
        link.primary.put(key, "value").await?;
    }
    Ok(())
}

/// Returns the JSON report and the exit code. Checks that the text has the same commands.
async fn revisions(link: &Link, more: &[&str]) -> Result<(Value, Option<i32>)> {
    let json = [more, &["-o", "json"]].concat();
    let Output { code, stdout, stderr, .. } = link.run("revisions", &json).await?;
    let reported: Value = serde_json::from_str(&stdout).with_context(|| stderr.clone())?;
    // The standby's revision grows between the two calls.
    let without_numbers = |text: &str| text.replace(|character: char| character.is_ascii_digit(), "");
    let text = without_numbers(&link.run("revisions", &[]).await?.stdout);
    for command in
        reported["steps"].as_array().into_iter().flatten().flat_map(|step| step["commands"].as_array()).flatten()
    {
        let command = command.as_str().context("a command is text")?;
        ensure!(text.contains(&without_numbers(command)), "{command} is not in\n{text}");
    }
    Ok((reported, code))
}

/// Waits until the clusters are equal. Restarts the daemon if it exits because the cluster ID changed.
async fn await_resumed(link: &Link, mut daemon: Daemon) -> Result<Daemon> {
    fill(link, 30..40).await?;
    link.primary.delete(&config_keys(1)[0]).await?;
    loop {
        tokio::select! {
            equal = link.await_equal(WAIT_TIMEOUT) => return equal.with_context(|| daemon.tail()).map(|()| daemon),
            ended = daemon.wait(WAIT_TIMEOUT) => drop(ended?),
        }
        daemon = link.daemon(&[])?;
    }
}

/// Raises the standby's revision, and expects replication to resume without an approval.
async fn bump_standby_revision(link: &Link, daemon: Daemon) -> Result<Daemon> {
    let (reported, code) = revisions(link, &[]).await?;
    ensure!(code == Some(1) && reported["clientsSurvive"] == false, "{reported:#}");
    let output = link.run("revisions", &[]).await?;
    ensure!(output.contains_text("Start them again, unless Kubernetes or systemd does"), "{output:?}");
    let (reported, code) = revisions(link, &["--prepare"]).await?;
    ensure!(code == Some(0) && reported["marked"] == true, "{reported:#}");
    link.standby.run_host_steps(&reported["steps"]).await?;
    let daemon = await_resumed(link, daemon).await?;
    ensure!(link.standby.revision().await? > BAND);
    let (reported, code) = revisions(link, &[]).await?;
    ensure!(
        code == Some(0) && reported["clientsSurvive"] == true && reported["steps"] == serde_json::json!([]),
        "{reported:#}"
    );
    ensure!(link.standby.get(&link.keys.revision_bump_marker).await?.is_none(), "the mark is used up once");
    ensure!(link.standby.get(&link.keys.approval_request).await?.is_none(), "something is asked");
    Ok(daemon)
}

#[tokio::test]
async fn documented_rollback_starts_the_standby_with_its_old_data() -> Result<()> {
    let (link, daemon) = start_synchronized_link().await?;
    let (reported, _) = revisions(&link, &["--prepare"]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let mut steps = reported["steps"].as_array().context("the report has no steps")?.clone();
    let replaces_data = |step: &Value| step["commands"].to_string().contains("member-before");
    let restore = steps.iter().position(replaces_data).context("no step replaces the data")?;
    steps.truncate(restore + 1);
    let rollback: [String; 2] = docs::commands(&docs::page("preflight.md"), "roll-back-revisions")?;
    steps.push(serde_json::json!({"on": steps[restore]["on"], "commands": rollback}));

    link.standby.run_host_steps(&Value::Array(steps)).await?;
    ensure!(link.standby.revision().await? < BAND, "the standby still has the raised revisions");
    ensure!(link.standby.get(&config_keys(1)[0]).await?.is_some(), "the standby lost its data");
    Ok(())
}

#[tokio::test]
async fn link_resumes_after_revision_bump_of_single_member() -> Result<()> {
    let (link, daemon) = start_synchronized_link().await?;
    bump_standby_revision(&link, daemon).await.map(drop)
}

#[tokio::test]
async fn link_resumes_after_revision_bump_of_standby_expanded_to_three_members() -> Result<()> {
    let (mut link, daemon) = start_synchronized_link().await?;
    link.standby.add_member().await?;
    link.standby.add_member().await?;
    bump_standby_revision(&link, daemon).await.map(drop)
}

/// Restores an unprepared snapshot of the standby with a bumped revision.
async fn ensure_restore_needs_approval(link: &Link, daemon: Daemon, snapshot: &Path) -> Result<()> {
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let bump = format!("--bump-revision={BAND}");
    link.standby.restore_in_place_with(snapshot, &[&bump, "--mark-compacted"]).await?;
    let daemon = link.daemon(&[])?;
    let needs_approval = await_ready(&daemon, 503, "the standby's etcd was restored from a backup", WAIT_TIMEOUT).await;
    needs_approval.with_context(|| daemon.tail())
}

/// A snapshot from before `revisions --prepare` counts as an old backup, even with a revision bump.
#[tokio::test]
async fn standby_snapshot_taken_before_revision_bump_was_prepared_needs_approval() -> Result<()> {
    let (link, daemon) = start_synchronized_link().await?;
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("older.db");
    link.standby.snapshot_save(&snapshot).await?;
    let (reported, _) = revisions(&link, &["--prepare"]).await?;
    ensure!(reported["marked"] == true, "{reported:#}");
    ensure_restore_needs_approval(&link, daemon, &snapshot).await
}

/// `revisions --prepare` approves only one restore.
#[tokio::test]
async fn prepared_revision_bump_permits_only_one_standby_restore_without_approval() -> Result<()> {
    let (link, daemon) = start_synchronized_link().await?;
    let daemon = bump_standby_revision(&link, daemon).await?;
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("later.db");
    link.standby.snapshot_save(&snapshot).await?;
    fill(&link, 40..50).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure_restore_needs_approval(&link, daemon, &snapshot).await
}

/// After a switch, the flags still name the new primary as the standby. Its API server must not be stopped.
#[tokio::test]
async fn revision_bump_is_refused_on_promoted_cluster() -> Result<()> {
    let (link, daemon) = start_synchronized_link().await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.standby.put(&link.keys.role, "primary").await?;
    let refused = link.run("revisions", &["--prepare"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("this cluster is not a standby"), "{refused:?}");
    ensure!(
        refused.stdout.is_empty() && link.standby.get(&link.keys.revision_bump_marker).await?.is_none(),
        "{refused:?}"
    );
    Ok(())
}

async fn prepare_script(link: &Link) -> Result<String> {
    let output = link.run("revisions", &["--prepare", "--script=-"]).await?;
    ensure!(output.code == Some(0) && output.stderr.contains("raise-revisions.sh restore"), "{output:?}");
    Ok(output.stdout)
}

async fn run_on_each_host(cluster: &Cluster, script: &str, phase: &str) -> Result<()> {
    for index in 0..cluster.members() {
        cluster.run_script_phase(index, script, phase).await.with_context(|| format!("{phase} on host {index}"))?;
    }
    Ok(())
}

async fn ensure_phase_refused(cluster: &Cluster, script: &str, phase: &str, reason: &str) -> Result<()> {
    let error = cluster.run_script_phase(0, script, phase).await.err().with_context(|| format!("{phase} ran"))?;
    ensure!(error.to_string().contains(reason), "{phase}: {error}");
    Ok(())
}

#[tokio::test]
async fn script_raises_the_revisions_of_three_members() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::three()).await?;
    fill(&link, 0..30).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let folder = tempfile::tempdir()?;
    let (reported, _) = revisions(&link, &["--prepare", &format!("--script={}/a.sh", folder.path().display())]).await?;
    let script = std::fs::read_to_string(reported["script"].as_str().context("no script")?)?;

    run_on_each_host(&link.standby, &script, "stop").await?;
    ensure_phase_refused(&link.standby, &script, "restore", "Run copy").await?;
    link.standby.run_script_phase(2, &script, "copy").await?;
    run_on_each_host(&link.standby, &script, "restore").await?;
    link.standby.await_hosts().await?;
    run_on_each_host(&link.standby, &script, "finish").await?;
    let _daemon = await_resumed(&link, daemon).await?;
    ensure!(revisions(&link, &[]).await?.1 == Some(0));
    Ok(())
}

#[tokio::test]
async fn script_refuses_another_or_a_promoted_cluster_and_its_rollback_keeps_the_data() -> Result<()> {
    let (link, daemon) = start_synchronized_link().await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let script = prepare_script(&link).await?;
    for phase in ["stop", "copy", "restore", "finish", "rollback"] {
        ensure_phase_refused(&link.primary, &script, phase, "the prepared cluster").await?;
    }
    link.standby.put(&link.keys.role, "primary").await?;
    ensure_phase_refused(&link.standby, &script, "stop", "was promoted").await?;
    link.standby.put(&link.keys.role, "standby").await?;
    ensure_phase_refused(&link.standby, &script, "stop", "the role has changed").await?;

    let script = prepare_script(&link).await?;
    for phase in ["stop", "restore", "restore"] {
        run_on_each_host(&link.standby, &script, phase).await?;
    }
    link.standby.await_hosts().await?;
    ensure!(link.standby.put(&link.keys.role, "primary").await? > BAND);
    for phase in ["finish", "rollback", "rollback --not-promoted"] {
        ensure_phase_refused(&link.standby, &script, phase, "was promoted").await?;
    }

    link.standby.put(&link.keys.role, "standby").await?;
    run_on_each_host(&link.standby, &script, "rollback").await?;
    link.standby.await_hosts().await?;
    ensure!(link.standby.revision().await? < BAND && link.difference().await?.is_empty());
    let directories = std::fs::read_dir(link.standby.data_dir(0))?.collect::<Result<Vec<_>, _>>()?;
    assert_eq!(directories.iter().filter(|entry| entry.path().join("snap/db").exists()).count(), 2);
    Ok(())
}
