//! A rewind that is killed, fails or is abandoned.

use std::process::Stdio;

use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::mark;
use etcd_sync_harness::daemon::clean_command;
use etcd_sync_harness::docs::{page, run_block};
use etcd_sync_harness::load::load;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_harness::tools;
use etcd_sync_model::journal::{REWIND_STEPS, State};
use etcd_sync_pair::Side;

use super::super::kill_point::{KillPoint, KillableSwitch};
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewind_killed_between_two_transactions_completes_and_keeps_every_saved_value() -> Result<()> {
    const WITHHELD: &str = "the transaction with this value never arrives";
    let (link, daemon) = start_caught_up_link().await?;
    let keys = config_keys(500);
    let write = async |value: &str| {
        let items = keys.iter().map(|key| (key.to_vec(), value.into())).collect();
        load(&link.primary.client(), items, 1).await
    };
    write("earlier").await?;
    link.primary.put(&keys[499], WITHHELD).await?;
    await_recording(&link).await?;
    let revision = link.primary.revision().await?;
    let expected = snapshot(&link, revision).await?;
    write("newer").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    // Otherwise the command would store the rest of the log, which also contains the withheld value.
    await_stored(&link).await?;
    link.primary.kill_all()?;
    kill_leader(&link, &daemon).await?;

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("newer.jsonl");
    let (to, backup) = (format!("--to=revision:{revision}"), format!("--backup={}", file.display()));
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--silent-for=1s"];
    let options = RelayOptions { withheld: Some(WITHHELD.as_bytes()), ..RelayOptions::default() };
    let relay = Relay::in_front_of(&link.standby, options).await?;
    let mut args = vec!["failover".to_owned(), relay.flag(Side::Standby)];
    args.extend(link.primary.flags(Side::Primary).into_iter().chain(flags.map(str::to_owned)));
    args.push(format!("--journal-folder={}", folder.path().display()));
    let mut program = clean_command(&tools::etcd_sync()?, &[]);
    program.args(&args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut process = Process::spawn("etcd-sync failover", program)?;
    let has = async |key, value| anyhow::Ok(link.standby.get(key).await?.is_some_and(|kv| kv.value == value));
    await_true("the first key is rewound", WAIT_TIMEOUT, || has(&keys[0], "earlier")).await?;
    process.kill()?;
    link.expire_run_lock().await?;
    ensure!(has(&keys[499], "newer").await? && role(&link.standby, &link).await? == "standby");
    link.standby.compact(link.standby.revision().await?).await?;

    relay.stop_withholding();
    let output = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure_standby_equals(&link, &expected, &Keys::new()).await?;
    let saved = read_saved_entries(&file);
    ensure!(saved.len() == keys.len() && saved.iter().all(|(_, value)| value == "newer"), "{} saved", saved.len());
    Ok(())
}

#[tokio::test]
async fn rewind_killed_at_every_step_completes_even_after_a_compaction() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let (to, expected) = make_mistake(&link).await?;
    link.primary.kill_all()?;
    kill_leader(&link, &daemon).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("newer.jsonl");
    let flags = [&to, &format!("--backup={}", file.display()), "--yes", "--accept-unchecked", "--silent-for=1s"];
    let args = command(&link, "failover", folder.path(), &flags);
    let mut switch = KillableSwitch::new(&link, args).await?;
    for step in REWIND_STEPS[2..].iter().chain(&[Step::Promote]) {
        for point in KillPoint::ALL {
            switch.kill_at(*step, point).await?;
            if link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.is_rewinding()) {
                link.standby.put("/other", "a new revision").await?;
                link.standby.compact(link.standby.revision().await?).await?;
            }
        }
    }
    let output = switch.finish().await?;
    ensure!(output.is_complete() || output.stderr.contains("already the primary"), "{output:?}");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{runs:?}");
    ensure_standby_equals(&link, &expected, &Keys::new()).await?;
    ensure!(read_saved_entries(&file).len() == 10, "the newer values are not saved");
    Ok(())
}

#[tokio::test]
async fn rewind_killed_while_it_stops_a_live_primary_completes() -> Result<()> {
    let ((link, _daemon), folder) = (start_caught_up_link().await?, tempfile::tempdir()?);
    let (to, expected) = make_mistake(&link).await?;
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let args = command(&link, "failover", folder.path(), &flags);
    let mut switch = KillableSwitch::new(&link, args).await?;
    for step in &REWIND_STEPS[..2] {
        for point in [KillPoint::Started, KillPoint::Unrecorded] {
            switch.kill_at(*step, point).await?;
        }
    }
    let output = switch.finish().await?;
    ensure!(output.is_complete() || output.stderr.contains("already the primary"), "{output:?}");
    ensure!(role(&link.primary, &link).await?.starts_with("demoted") && journal(&link).await?.len() == 1);
    ensure_standby_equals(&link, &expected, &Keys::new()).await
}

/// Runs a rewind that fails after it has stopped replication, because the directory of its file disappears.
async fn fail_to_save(link: &Link, to: &str, folder: &Path) -> Result<()> {
    let directory = folder.join("saved");
    std::fs::create_dir(&directory)?;
    let backup = format!("--backup={}/newer.jsonl", directory.display());
    let stop = format!("--stop-writers-command=rmdir {}", directory.display());
    let failed = run(link, "failover", folder, &[to, &backup, &stop, "--yes", "--accept-unchecked"]).await?;
    ensure!(!failed.is_complete() && link.checkpoint().await?.is_some_and(|found| found.is_rewinding()), "{failed:?}");
    Ok(())
}

#[tokio::test]
async fn unfinished_rewind_blocks_other_promotions_and_abandoning_it_forces_a_resync() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data", "uid": "data"}});
    link.primary.put("/registry/persistentvolumes/data", volume.to_string()).await?;
    let (to, _) = make_mistake(&link).await?;
    let folder = tempfile::tempdir()?;
    fail_to_save(&link, &to, folder.path()).await?;
    // Simulate the rewind's first transaction.
    let success = vec![Op::Put { key: config_keys(36)[35].clone(), value: "first".into(), lease: 0 }, mark(&link.keys)];
    link.standby.client().txn(Txn { success, ..Txn::default() }).await?;

    let stopped = link.synchronized_state().await?;
    link.primary.put(&config_keys(1)[0], "written after the demotion").await?;
    await_ready(&daemon, 503, "rewind", WAIT_TIMEOUT).await?;
    let switchover = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    let hook = link.run("before-uninstall", &[]).await?;
    ensure!(switchover.code == Some(1) && hook.code == Some(1), "{switchover:?}\n{hook:?}");
    ensure!(hook.contains_text("a failover is rewinding"), "{hook:?}");
    run_block(&page("manual-steps.md"), "promotion-by-hand", &link.standby, &[]).await.ok();
    ensure!(role(&link.standby, &link).await? == "standby" && link.synchronized_state().await? == stopped);

    let mark = daemon.mark();
    let abandoned = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(abandoned.contains_text("partly rewound"), "{abandoned:?}");
    daemon.wait_line_from(mark, "resync by difference begins", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn rewind_that_is_abandoned_before_its_first_write_keeps_the_undo_log() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let (to, expected) = make_mistake(&link).await?;
    let folder = tempfile::tempdir()?;
    fail_to_save(&link, &to, folder.path()).await?;
    let abandoned = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(abandoned.contains_text("No key was rewound"), "{abandoned:?}");
    link.primary.put(&config_keys(1)[0], "written after the abandoned run").await?;
    link.await_equal(WAIT_TIMEOUT).await?;

    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let output = run(&link, "failover", folder.path(), &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure_standby_equals(&link, &expected, &Keys::new()).await
}
