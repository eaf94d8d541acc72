//! The command is killed at every step, and called again.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use anyhow::{Result, bail, ensure};
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_core::link::role::{Promotion, PromotionKind, promote};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools;
use etcd_sync_planner::procedure::Command as Procedure;
use etcd_sync_planner::procedure::Command::{Failover, Switchover};
use etcd_sync_planner::procedure::{State, StepStatus};
use tempfile::TempDir;

use super::*;

/// Attempts per scenario. On a busy machine, a kill may come too late.
const TRIES: usize = 3;

#[tokio::test]
async fn a_switchover_killed_at_every_step_completes_and_does_nothing_twice() -> Result<()> {
    for _ in 0..TRIES {
        let (link, _daemon) = start_caught_up_link().await?;
        let hit = killed_at_every_step(Switchover, &link).await?;
        ensure!(link.difference().await?.is_empty(), "{}", link.difference().await?);
        if hit {
            return Ok(());
        }
    }
    bail!("the kills came too late {TRIES} times")
}

#[tokio::test]
async fn a_failover_killed_at_every_step_completes_and_does_nothing_twice() -> Result<()> {
    for _ in 0..TRIES {
        let (link, daemon) = start_caught_up_link().await?;
        link.primary.kill_all()?;
        // Kill the synchronizer, so that attempts do not wait to see whether it still reaches the primary.
        kill_leader(&link, &daemon).await?;
        if killed_at_every_step(Failover, &link).await? {
            return Ok(());
        }
    }
    bail!("the kills came too late {TRIES} times")
}

/// The command is killed between the promotion and its journal entry. The old primary still accepts writes.
#[tokio::test]
async fn promotion_missing_from_journal_is_recognized() -> Result<()> {
    let (link, _daemon, folder) = kill_switchover_during_promotion().await?;
    if role(&link.standby, &link).await? == "standby" {
        // The kill preceded the transaction, so simulate its commit.
        let run = open_run(&link).await?.context("a run is open")?;
        let checkpoint = link.standby.get(&link.keys.checkpoint).await?.context("a checkpoint")?;
        let found = Checkpoint::decode(&checkpoint.value)?;
        let promotion = Promotion {
            format: Promotion::FORMAT,
            promoted_revision: None,
            run: run.id,
            how: PromotionKind::Switchover,
            primary: found.primary,
            revision: found.revision,
            offset: 0,
            at_ms: 0,
        };
        let txn = promote(&link.keys, &checkpoint, &[], &promotion);
        ensure!(link.standby.client().txn(txn).await?.succeeded);
    }
    link.primary.put("/registry/configmaps/team-a/settings-0000", "written to the old primary").await?;
    let output = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    // The old primary acknowledged a write, so the report must not claim zero loss.
    let words = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        words.contains("accepted writes after the comparison") && !words.contains("nothing was lost"),
        "{output:?}"
    );
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{runs:?}");
    Ok(())
}

/// Kills a switchover while its journal shows the promotion as started but not finished.
async fn kill_switchover_during_promotion() -> Result<(Link, Daemon, TempDir)> {
    for _ in 0..TRIES {
        let (link, daemon) = start_caught_up_link().await?;
        let folder = tempfile::tempdir()?;
        let args = command(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]);
        kill_at(Switchover, &link, &args, Step::Promote, false).await?;
        if open_run(&link).await?.is_some_and(|run| run.outcome(Step::Promote).is_none()) {
            return Ok((link, daemon, folder));
        }
    }
    bail!("the kill came too late {TRIES} times")
}

/// Kills and resumes the command at each step. Returns whether it interrupted the promotion and missed at most one
/// other step.
async fn killed_at_every_step(procedure: Procedure, link: &Link) -> Result<bool> {
    let folder = tempfile::tempdir()?;
    let key = Key::new("failover-key")?;
    key.write(&folder.path().join("key"))?;
    let zone = Zone::Primary {
        name: "example.test".into(),
        records: "global 1 IN A 10.0.0.1\n".into(),
        update: Some(key.name.clone()),
    };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let stopped = folder.path().join("stopped");
    let procedure_flag = match procedure {
        Switchover => format!("--stop-writers-command=echo stopped >> {}", stopped.display()),
        _ => "--accept-unchecked".to_owned(),
    };
    let flags = [
        "--yes".to_owned(),
        procedure_flag,
        "--domain=global.example.test".to_owned(),
        "--dns-address=10.0.0.2".to_owned(),
        "--dns-from=10.0.0.1".to_owned(),
        "--dns-ttl=1".to_owned(),
        "--dns-zone=example.test".to_owned(),
        format!("--dns-server={}", bind.address()),
        format!("--dns-resolver={}", bind.address()),
        format!("--dns-tsig-key-file={}", folder.path().join("key").display()),
    ];
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let args = command(link, procedure.name(), folder.path(), &flags);
    let mut hit = BTreeSet::new();
    for &step in procedure.steps() {
        for ended in [false, true] {
            hit.extend(kill_at(procedure, link, &args, step, ended).await?);
        }
    }
    // The last kill may have come too late: then the run is complete, and another one is refused.
    let output = run(link, procedure.name(), folder.path(), &flags).await?;
    ensure!(output.is_complete() || output.stderr.contains("already the primary"), "{output:?}");
    let runs = journal(link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{output:?}\n{runs:?}");
    let attempts = runs[0].attempts.len();
    // Ignore skipped steps, because they end too quickly to be interrupted.
    let taken = runs[0].plan.iter().map(|planned| planned.step);
    let taken = taken.filter(|step| runs[0].status(*step) != Some(StepStatus::Skipped));
    let uninterrupted: Vec<Step> = taken.filter(|step| !hit.contains(step)).collect();
    println!("never interrupted: {uninterrupted:?}");
    ensure!(role(&link.standby, link).await? == "primary");

    let promotions = link.standby_history(1).await?;
    let promotions = promotions
        .iter()
        .filter(|event| matches!(event, Event::Put(kv) if kv.key == link.keys.role && kv.value == "primary"));
    ensure!(promotions.count() == 1, "it was promoted more than once");
    ensure!(
        bind.count_lines("adding an RR at 'global.example.test'") == 1,
        "the name was not changed once:\n{}",
        bind.tail()
    );
    ensure!(bind.lookup("global.example.test").await == [Ipv4Addr::new(10, 0, 0, 2)]);
    // Every attempt before the promotion stops the writers, because they may have been restarted.
    if procedure == Switchover {
        let stopped = std::fs::read_to_string(&stopped)?.lines().count();
        ensure!((1..=attempts).contains(&stopped), "the writers were stopped {stopped} times in {attempts} attempts");
    }
    let outcomes = step_outcomes(&runs[0]);
    ensure!(outcomes.contains(&"promote: done".to_owned()), "{outcomes:?}");
    let shown = run(link, "journal", folder.path(), &[&runs[0].id]).await?.stdout;
    ensure!(shown.matches("resumed").count() == attempts - 1, "the journal does not list every call:\n{shown}");
    ensure!(shown.contains("interrupted"), "{shown}");
    assert_fits(&shown)?;
    Ok(hit.contains(&Step::Promote) && uninterrupted.len() <= 1)
}

/// Starts the command and kills it when the journal records a step's start (or end). Returns the step if the run was
/// still at it.
pub(super) async fn kill_at(
    procedure: Procedure,
    link: &Link,
    args: &[String],
    step: Step,
    ended: bool,
) -> Result<Option<Step>> {
    let before = open_run(link).await?;
    // A completed step will not be reached again.
    let already_finished =
        before.as_ref().is_some_and(|run| run.is_finished(step) && step.prepares(run.command).is_none());
    let completed = before.is_none() && role(&link.standby, link).await? == "primary";
    if already_finished || completed {
        return Ok(None);
    }
    let attempt = before.map_or(0, |run| run.attempts.len());
    let client = link.standby.client();
    let mut watch =
        client.watch(KeyRange::prefix(&link.keys.journal_prefix), link.standby.revision().await? + 1).await?;
    let mut program = Command::new(tools::etcd_sync()?);
    // Every attempt of a failover observes the primary again, for 30 seconds by default.
    program.env("ETCD_SYNC_SILENT_FOR", "1s");
    program.args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut process = Process::spawn(format!("etcd-sync {}", procedure.name()), program)?;
    let reached = async {
        loop {
            for event in watch.next().await? {
                let Event::Put(kv) = event else { continue };
                let run = Run::decode(&kv.value)?;
                let step_reached = run
                    .last(step)
                    .is_some_and(|record| record.attempt == attempt && (!ended || record.outcome.is_some()));
                if run.attempts.len() > attempt && step_reached {
                    return anyhow::Ok(());
                }
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, reached)
        .await
        .with_context(|| format!("attempt {attempt} never came to {}", step.name()))??;
    process.kill()?;
    link.expire_run_lock().await?;
    let current = open_run(link).await?.and_then(|run| run.steps.last().map(|record| record.step));
    Ok(current.filter(|current| *current == step))
}
