//! More than one operator, and clusters that change between two calls.

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::run_command_with;
use etcd_sync_model::journal::State;
use etcd_sync_pair::Side;

use super::*;

/// A `--stop-writers-command` that logs each call, and blocks until the file `go` exists.
fn blocking_stop_command(folder: &Path) -> String {
    let (calls, go) = (folder.join("calls"), folder.join("go"));
    format!(
        "--stop-writers-command=echo called >> {}; while [ ! -e {} ]; do sleep 0.05; done",
        calls.display(),
        go.display()
    )
}

#[tokio::test]
async fn concurrent_command_is_refused_and_names_the_active_operator() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let slow = blocking_stop_command(folder.path());
    let args = command(&link, "switchover", folder.path(), &["--yes", &slow]);
    let first = tokio::spawn(async move {
        run_command_with(&args, &[("USER", "ada"), ("HOSTNAME", "bastion")], WAIT_TIMEOUT).await
    });
    let calls = folder.path().join("calls");
    await_true("the first one is at it", WAIT_TIMEOUT, || async { Ok(calls.exists()) }).await?;

    let second = command(&link, "switchover", folder.path(), &["--yes", &slow]);
    let abandon = command(&link, "journal", folder.path(), &["--abandon"]);
    let bob = [("USER", "bob"), ("HOSTNAME", "laptop")];
    let (second, abandon) = tokio::try_join!(
        run_command_with(&second, &bob, WAIT_TIMEOUT),
        run_command_with(&abandon, &bob, WAIT_TIMEOUT)
    )?;
    for output in [second, abandon] {
        ensure!(output.code == Some(2) && output.stderr.contains("ada@bastion is executing a run"), "{output:?}");
    }
    // The advice must not suggest abandoning an active run.
    let other = run_command_with(&command(&link, "failover", folder.path(), &["--yes"]), &bob, WAIT_TIMEOUT).await?;
    ensure!(other.code == Some(1) && other.stderr.contains("ada@bastion is executing run"), "{other:?}");
    ensure!(!other.stderr.contains("--abandon"), "{other:?}");
    std::fs::write(folder.path().join("go"), "")?;
    let first = first.await??;
    ensure!(first.is_complete(), "{first:?}");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed && runs[0].attempts.len() == 1, "{runs:?}");
    ensure!(std::fs::read_to_string(&calls)? == "called\n", "it was called by both");
    Ok(())
}

/// Results from before an interruption are stale.
#[tokio::test]
async fn resumed_run_repeats_checks_before_promotion() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let flags = ["--yes", "--stop-writers-command=exit 1"];
    let failed = run(&link, "switchover", folder.path(), &flags).await?;
    ensure!(failed.code == Some(1) && open_run(&link).await?.is_some(), "{failed:?}");
    // The key stays missing, because the primary does not write it again.
    daemon.terminate(WAIT_TIMEOUT).await?;
    let missed = "/registry/configmaps/team-a/settings-0007";
    link.standby.delete(missed).await?;
    let refused = run(&link, "switchover", folder.path(), &flags).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("nothing more was changed"), "{refused:?}");
    ensure!(refused.stdout.contains(missed), "{refused:?}");
    ensure!(role(&link.standby, &link).await? == "standby");
    let still_open_run = open_run(&link).await?.context("the run is open still")?;
    ensure!(still_open_run.attempts.len() == 1, "{still_open_run:?}");
    Ok(())
}

/// Both commands finish their checks before either starts its run.
#[tokio::test]
async fn second_operator_starts_no_run_after_concurrent_promotion() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let slow = blocking_stop_command(folder.path());
    let args = command(&link, "switchover", folder.path(), &["--yes", &slow]);
    let runners =
        || async { anyhow::Ok(link.standby.client().count(&KeyRange::prefix(&link.keys.runner_prefix)).await?) };
    let start = || {
        let args = args.clone();
        tokio::spawn(async move { run_command_with(&args, &[], WAIT_TIMEOUT).await })
    };
    let holder = common_etcd::election::campaign(
        &link.standby.store(Side::Standby)?,
        &link.keys.runner_prefix,
        "",
        b"the test",
        Duration::from_secs(60),
        || {},
        std::future::pending(),
    )
    .await?
    .context("it leads")?;
    let (first, second) = (start(), start());
    await_true("both wait", WAIT_TIMEOUT, || async { Ok(runners().await? == 3) }).await?;
    std::fs::write(folder.path().join("go"), "")?;
    holder.resign().await?;
    let ended = [first.await??, second.await??];
    let done = ended.iter().filter(|output| output.is_complete()).count();
    // On a slow machine, the second command may stop waiting before the first has finished, and then exits with code 2.
    let refused = ended.iter().any(|output| match output.code {
        Some(1) => output.stderr.contains("nothing was changed: this cluster is already the primary"),
        Some(2) => output.stderr.contains("is executing a run of this pair"),
        _ => false,
    });
    ensure!(done == 1 && refused, "{ended:?}");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{runs:?}");
    Ok(())
}
