//! Runs stay consistent and resumable if the standby is full or has no quorum, or the local journal is unwritable.

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_model::journal::State;
use etcd_sync_pair::Side;

use super::flags::DnsFixture;
use super::*;

/// Time allowed for a command to give up on an unresponsive standby.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(240);

/// Starts a synchronized link with these options for the standby.
async fn caught_up_with_standby(standby: ClusterOptions) -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), standby).await?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

fn small_quota() -> ClusterOptions {
    ClusterOptions { quota_bytes: Some(16 << 20), ..ClusterOptions::default() }
}

/// Writes until etcd raises its NOSPACE alarm.
async fn fill_until_nospace(cluster: &Cluster) -> Result<()> {
    let client = cluster.client();
    for i in 0..1_000 {
        let put = Op::Put { key: format!("/junk/{i:04}").into(), value: vec![b'x'; 256 << 10].into(), lease: 0 };
        if client.txn(Txn { success: vec![put], ..Txn::default() }).await.is_err() {
            break;
        }
    }
    let alarms = cluster.etcdctl(&["alarm", "list"]).await?;
    ensure!(alarms.contains("NOSPACE"), "{alarms}");
    Ok(())
}

async fn make_space(cluster: &Cluster) -> Result<()> {
    cluster.etcdctl(&["del", "--prefix", "/junk/"]).await?;
    cluster.compact(cluster.revision().await?).await?;
    cluster.etcdctl(&["defrag"]).await?;
    cluster.etcdctl(&["alarm", "disarm"]).await?;
    Ok(())
}

/// Waits until a new write is replicated. The checkpoint alone may have been current before the fault.
async fn await_recovered(link: &Link) -> Result<()> {
    let head = link.standby.revision().await?;
    // Until the standby's watch has caught up too, it may still find a compaction and cause a resync.
    await_until("the standby's watch has caught up", WAIT_TIMEOUT, || async {
        link.primary.put(&config_keys(1)[0], "after the fault").await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        let seen = link.checkpoint().await?.map_or(0, |checkpoint| checkpoint.seen.get());
        Ok((seen < head).then(|| format!("it is at revision {seen} of {head}")))
    })
    .await
}

/// Checks that the message names the problem and the fix.
fn ensure_reports_full_standby(output: &Output) -> Result<()> {
    let printed = format!("{}{}", output.stdout, output.stderr);
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["out of space (alarm NOSPACE)", "etcdctl defrag", "etcdctl alarm disarm"] {
        ensure!(printed.contains(part), "no {part:?} in {output:?}");
    }
    Ok(())
}

/// Starts a switchover that blocks in `stop-writers` until a file exists.
fn blocking_switchover(link: &Link, folder: &Path) -> (Vec<String>, std::path::PathBuf) {
    let continue_file = folder.join("go-on");
    let stop = format!("--stop-writers-command=until [ -e {} ]; do sleep 0.1; done", continue_file.display());
    (command(link, "switchover", folder, &["--yes", &stop]), continue_file)
}

#[tokio::test]
async fn switchover_to_full_standby_stops_and_resumes() -> Result<()> {
    let (link, daemon) = caught_up_with_standby(small_quota()).await?;
    let folder = tempfile::tempdir()?;
    let (args, go) = blocking_switchover(&link, folder.path());
    let called = args.clone();
    let switchover = tokio::spawn(async move { run_command_with(&called, &[], GIVE_UP_TIMEOUT).await });
    await_step(&link, Step::StopWriters, false).await?;
    fill_until_nospace(&link.standby).await?;
    std::fs::write(&go, "")?;
    let output = switchover.await??;
    ensure!(output.code == Some(2) && output.stderr.contains("run the same command again to continue"), "{output:?}");
    ensure_reports_full_standby(&output)?;
    ensure!(role(&link.standby, &link).await? == "standby", "{output:?}");
    // While the alarm is active, a second attempt refuses before it changes anything.
    let before = link.synchronized_state().await?;
    let output = run_command_with(&args, &[], GIVE_UP_TIMEOUT).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("nothing more was changed"), "{output:?}");
    ensure_reports_full_standby(&output)?;
    ensure!(role(&link.standby, &link).await? == "standby" && link.synchronized_state().await? == before);

    make_space(&link.standby).await?;
    await_recovered(&link).await?;
    let output = run_command_with(&args, &[], GIVE_UP_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed && runs[0].has_lost_nothing(), "{runs:?}");
    let shown = run(&link, "journal", folder.path(), &[&runs[0].id]).await?;
    ensure!(shown.stdout.contains("interrupted") && shown.stdout.contains("resumed"), "{shown:?}");
    drop(daemon);
    Ok(())
}

#[tokio::test]
async fn switchover_succeeds_with_full_primary() -> Result<()> {
    let link = Link::start(small_quota(), ClusterOptions::default()).await?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    fill_until_nospace(&link.primary).await?;
    let folder = tempfile::tempdir()?;
    let output = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    let printed = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(output.is_complete() && printed.contains("not marked: its etcd is out of space"), "{output:?}");
    ensure!(printed.contains("the primary's etcd has raised alarms"), "the preflight omits the alarm: {output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn full_standby_blocks_failover_and_run_resumes_if_full_after_promotion() -> Result<()> {
    let (link, daemon) = caught_up_with_standby(small_quota()).await?;
    let dns = DnsFixture::new().await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    fill_until_nospace(&link.standby).await?;
    let before = link.synchronized_state().await?;
    let flags = dns.flags("10.0.0.2", false, true);
    let output = dns.failover(&link, &flags).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("the preflight failed (alarms)"), "{output:?}");
    ensure_reports_full_standby(&output)?;
    // With the override, the run fails at the journal write.
    let mut with_override = flags.clone();
    with_override.push("--accept=alarms".to_owned());
    let output = dns.failover(&link, &with_override).await?;
    ensure!(output.code == Some(2), "{output:?}");
    ensure_reports_full_standby(&output)?;
    ensure!(link.synchronized_state().await? == before && journal(&link).await?.is_empty());
    ensure!(role(&link.standby, &link).await? == "standby");

    make_space(&link.standby).await?;
    let output = dns.failover(&link, &flags).await?;
    ensure!(output.code == Some(1) && output.stdout.contains("stopped at dns-switch"), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    fill_until_nospace(&link.standby).await?;
    let flags = dns.flags("10.0.0.2", true, true);
    let output = dns.failover(&link, &flags).await?;
    ensure!(output.code == Some(2), "{output:?}");
    ensure_reports_full_standby(&output)?;
    ensure!(dns.bind.count_lines("adding an RR at 'global.example.test'") == 0, "what is not journaled was done");
    make_space(&link.standby).await?;
    let output = dns.failover(&link, &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{runs:?}");
    ensure!(runs[0].steps.iter().filter(|record| record.step == Step::Promote).count() == 1, "{runs:?}");
    Ok(())
}

#[tokio::test]
async fn run_stops_without_standby_quorum_and_resumes() -> Result<()> {
    let (link, daemon) = caught_up_with_standby(ClusterOptions::three()).await?;
    let folder = tempfile::tempdir()?;
    let (args, go) = blocking_switchover(&link, folder.path());
    let called = args.clone();
    let switchover = tokio::spawn(async move { run_command_with(&called, &[], GIVE_UP_TIMEOUT).await });
    await_step(&link, Step::StopWriters, false).await?;
    link.standby.kill_member(0)?;
    link.standby.kill_member(1)?;
    std::fs::write(&go, "")?;
    let output = switchover.await??;
    let alone = |output: &Output| {
        let printed = format!("{}{}", output.stdout, output.stderr);
        output.code == Some(2)
            && printed.contains("no quorum")
            && printed.contains("bring back a majority of its members")
    };
    ensure!(alone(&output) && output.stderr.contains("run the same command again to continue"), "{output:?}");
    for name in ["switchover", "failover"] {
        let again = command(&link, name, folder.path(), &["--yes"]);
        let output = run_command_with(&again, &[], GIVE_UP_TIMEOUT).await?;
        ensure!(alone(&output), "{output:?}");
    }
    link.standby.restart_members(&[0, 1]).await?;
    await_recovered(&link).await?;
    ensure!(role(&link.standby, &link).await? == "standby");
    let output = run_command_with(&args, &[], GIVE_UP_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed && runs[0].has_lost_nothing(), "{runs:?}");
    drop(daemon);
    Ok(())
}

/// The local journal is only a fallback for a lost standby.
#[tokio::test]
async fn unwritable_journal_directory_causes_only_a_warning() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let (file, copies) = (folder.path().join("a-file"), folder.path().join("copies"));
    std::fs::write(&file, "")?;
    // In the middle of the run the folder becomes a file.
    let stop = format!("--stop-writers-command=rm -r '{0}' && touch '{0}'", copies.display());
    let warned = |output: &Output| output.stderr.matches("cannot write a copy of the journal").count();
    let output = run(&link, "switchover", &copies, &["--yes", &stop]).await?;
    ensure!(output.is_complete() && warned(&output) == 1 && copies.is_file(), "{output:?}");
    ensure!(output.stderr.contains("--journal-folder") && !output.stdout.contains("Journal "), "{output:?}");
    ensure!(journal(&link).await?[0].state == State::Completed);

    let mut args = vec!["rejoin".to_owned(), "--yes".to_owned()];
    args.extend(link.standby.flags(Side::Primary));
    args.extend(link.primary.flags(Side::Standby));
    args.push(format!("--backup={}", folder.path().join("rejoin.jsonl").display()));
    args.push(format!("--journal-folder={}", file.display()));
    let output = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(output.is_complete() && warned(&output) == 1, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn a_failover_needs_no_journal_folder() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    link.primary.kill_all()?;
    // Not even root can create a folder there.
    let output = run(&link, "failover", Path::new("/proc/etcd-sync"), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(output.stderr.matches("cannot write a copy of the journal").count() == 1, "{output:?}");
    ensure!(journal(&link).await?[0].state == State::Completed && role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn run_can_be_abandoned_on_a_full_standby() -> Result<()> {
    let (link, _daemon) = caught_up_with_standby(small_quota()).await?;
    let folder = tempfile::tempdir()?;
    let stopped = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=false"]).await?;
    ensure!(role(&link.primary, &link).await?.starts_with("demoted"), "{stopped:?}");
    fill_until_nospace(&link.standby).await?;

    let output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(output.code == Some(0) && output.contains_text("no longer marked as demoted"), "{output:?}");
    ensure!(!role(&link.primary, &link).await?.starts_with("demoted"));
    ensure!(journal(&link).await?.iter().map(|run| run.state).eq([State::Abandoned]));

    make_space(&link.standby).await?;
    await_recovered(&link).await?;
    let output = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}
