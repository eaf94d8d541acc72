//! The command is killed at each step, on a cluster with volumes and deferred objects.

use std::process::Stdio;

use etcd_sync_core::etcd::kv::Event;
use etcd_sync_harness::daemon::clean_command;
use etcd_sync_harness::link::registry;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools;
use etcd_sync_model::journal::Command;

use super::*;
use crate::waiting::{claim, names, put, volume};

const DEFER: &str = "--defer=cronjobs.batch";
const CRON_JOB: &str = "/registry/cronjobs/apps/nightly";

async fn put_bound_claim(cluster: &Cluster, name: &str, volume_name: &str) -> Result<()> {
    put(cluster, volume(volume_name, volume_name, Some(("apps", name, &format!("uid-{name}"))))).await?;
    put(cluster, claim(name, Some(volume_name))).await
}

/// Starts the command, and kills it when this attempt has begun `step` or the command has ended.
async fn kill_at(link: &Link, folder: &Path, flags: &[&str], step: Step) -> Result<()> {
    let attempt = open_run(link).await?.map_or(0, |run| run.attempts.len());
    let mut program = clean_command(&tools::etcd_sync()?, &[]);
    program.args(command(link, "discard", folder, flags)).stdin(Stdio::null()).stdout(Stdio::null());
    let mut process = Process::spawn("etcd-sync discard", program)?;
    let reached = async {
        while process.exited()?.is_none() {
            let run = open_run(link).await?.filter(|run| run.attempts.len() > attempt);
            if run.is_some_and(|run| run.last(step).is_some()) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(WAIT_TIMEOUT, reached).await.with_context(|| format!("{} never began", step.name()))??;
    process.kill()?;
    link.expire_leader().await?;
    link.expire_run_lock().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discard_killed_at_any_step_removes_live_pvs_before_changing_their_pvcs() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let (folder, files) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (folder, files) = (folder.path(), files.path());
    for name in ["stays", "deleted", "rebound"] {
        put_bound_claim(&link.primary, name, &format!("pv-{name}")).await?;
    }
    link.primary.put(CRON_JOB, "first").await?;
    let daemon = link.daemon(&[DEFER])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    let failover = run(&link, "failover", folder, &[&TEST_FAILOVER[..], &[DEFER]].concat()).await?;
    ensure!(failover.is_complete() && failover.contains_text("4 objects activated"), "{failover:?}");

    put_bound_claim(&link.standby, "test", "pv-test").await?;
    link.standby.put(CRON_JOB, "test").await?;
    link.primary.delete(claim("deleted", None).0).await?;
    link.primary.delete(volume("pv-deleted", "", None).0).await?;
    put_bound_claim(&link.primary, "rebound", "pv-other").await?;
    let before = dump(&link.standby.client(), &registry(), 0).await?;
    let (start, production) = (link.standby.revision().await?, link.primary.revision().await?);

    let (cluster, file) = (format!("--cluster={}", link.standby.endpoint(0)), save_to(files, "saved"));
    let flags = ["--yes", STOPPED, DEFER, &cluster, &file];
    for step in Command::Discard.steps() {
        kill_at(&link, folder, &flags, *step).await?;
        let now = contents(&link.standby).await?;
        let mut in_files = Vec::new();
        for entry in std::fs::read_dir(files)? {
            in_files.extend(read_saved_entries(&entry?.path()));
        }
        for KeyValue { key, value, .. } in before.values() {
            let places = [key.clone(), link.keys.waiting_entry(key)];
            let is_stored = places.iter().any(|place| now.get(place).is_some_and(|kv| kv.value == value));
            ensure!(is_stored || in_files.contains(&(key.clone(), value.clone())), "{key:?} is lost at {step:?}");
        }
    }
    let output = run(&link, "discard", folder, &flags).await?;
    ensure!(output.code == Some(0), "{output:?}");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 2 && runs[1].state == State::Completed && runs[1].attempts.len() > 2, "{runs:?}");
    assert_eq!(link.primary.revision().await?, production, "the primary was written");
    assert_eq!(names(&link.standby, b"/registry/").await?, ["rebound", "stays"]);
    assert_eq!(
        names(&link.standby, &link.keys.waiting_prefix).await?,
        ["nightly", "pv-other", "pv-rebound", "pv-stays"]
    );

    let history = link.standby_history(start + 1).await?;
    let revisions = |is_claim: bool| {
        let matches = move |event: &&Event| {
            event.key().starts_with(b"/registry/")
                && event.key().starts_with(b"/registry/persistentvolumeclaims/") == is_claim
        };
        history.iter().filter(matches).map(Event::revision).collect::<Vec<_>>()
    };
    let (claims, others) = (revisions(true), revisions(false));
    assert_eq!((claims.len(), others.len()), (3, 5), "{history:?}");
    ensure!(others.iter().max() < claims.iter().min(), "a claim changed beside a live volume: {history:?}");
    Ok(())
}
