//! The journal of a rejoin that is killed.

use std::time::Instant;

use super::*;

/// Sends SIGKILL at each stage in turn, and resumes the run.
#[tokio::test(flavor = "multi_thread")]
async fn rejoin_killed_at_any_stage_loses_no_values() -> Result<()> {
    let link = start_failed_over_link(3_000).await?;
    write_divergent_changes(&link).await?;
    delete_all(&link.primary.client(), &config_keys(3_000)[1_000..2_500]).await?;
    for i in 0..800 {
        link.primary.put(key(&format!("bulk-{i}")), SECRET).await?;
    }
    let before = stored_values(&link).await?;
    let (folder, copies) = (tempfile::tempdir()?, tempfile::tempdir()?);
    // From the second round on the very same command is given again.
    let path = |round: usize| -> PathBuf { folder.path().join(format!("{}", round.min(1))) };
    let record = || async { anyhow::Ok(link.checkpoint().await?.map(|record| (record.phase, record.revision))) };
    for round in 0..8 {
        let mut process = start(&link, copies.path(), &["--yes", &format!("--backup={}", path(round).display())])?;
        let begun = Instant::now();
        let is_reached = async || match round {
            0 => Ok(begun.elapsed() > Duration::from_millis(100)),
            1 => Ok(path(round).exists()),
            2 => has_role(&link).await,
            3 => Ok(!link.candidates().await?.is_empty()),
            4 => Ok(link.standby.get(&link.keys.copied).await?.is_some()),
            5 => Ok(stored_values(&link).await?.len() < before.len()),
            _ => Ok(record().await?.is_some_and(|(phase, _)| phase == Phase::Streaming)),
        };
        // Also stop waiting if the command has already exited.
        while process.exited()?.is_none() && !is_reached().await? {
            ensure!(begun.elapsed() < WAIT_TIMEOUT, "round {round}: its moment never comes");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        process.kill()?;
        let (saved, now) = (all_saved_values(folder.path())?, stored_values(&link).await?);
        for (key, value) in &before {
            let there = now.get(key) == Some(value) || saved.contains(&(key.clone(), value.clone()));
            ensure!(there, "round {round}: {key:?} is gone, and in no file");
        }
        // Expire the killed process's election keys.
        link.expire_leader().await?;
        link.expire_run_lock().await?;
    }
    let output = rejoin(&link, &["--yes", "-o", "json", &format!("--backup={}", path(9).display())]).await?;
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    let difference = link.difference().await?;
    ensure!(difference.is_empty(), "not equal:\n{difference}");
    let again = json_of(&rejoin(&link, &["--yes", "-o", "json"]).await?)?;
    ensure!(again["skipped"].is_string(), "{again}");

    // The journal must show one run, with no completed step repeated.
    let run = only_run(&link).await?;
    ensure!(run.state == State::Completed && run.attempts.len() >= 3, "{run:?}");
    let outcomes = step_outcomes(&run);
    let role = outcomes.iter().position(|one| *one == (Step::TakeRole, "done")).context("the role was taken")?;
    let before =
        outcomes[..role].iter().all(|(step, _)| [Step::FindDivergence, Step::Save, Step::TakeRole].contains(step));
    let behind = outcomes[role + 1..].iter().all(|(step, _)| [Step::Converge, Step::Prove].contains(step));
    ensure!(before && behind, "{outcomes:?}");
    ensure!(!outcomes.iter().any(|(_, ended)| *ended == "FAILED"), "{outcomes:?}");
    assert_eq!(std::fs::read_dir(copies.path())?.count(), 1, "one copy of one run");
    Ok(())
}

/// After a kill between an action and its journal entry, resuming records the action without repeating it.
#[tokio::test(flavor = "multi_thread")]
async fn resumed_rejoin_records_completed_steps_without_repeating_them() -> Result<()> {
    let link = start_failed_over_link(20).await?;
    write_divergent_changes(&link).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let mut args = vec!["rejoin".to_owned()];
    let (backup, copies) = (format!("--backup={}", file.display()), folder.path().join("journal"));
    args.extend(link.flags(&["--yes", &backup, &format!("--journal-folder={}", copies.display())]));
    let output = run_command_with(&args, &[("USER", "ada"), ("HOSTNAME", "bastion")], WAIT_TIMEOUT).await?;
    assert_eq!(output.code, Some(0), "{output:?}");
    println!("{}", output.stdout);
    for part in ["The rejoin is complete", &copies.display().to_string(), "1  find-divergence      done"] {
        ensure!(output.stdout.contains(part), "{part}: {}", output.stdout);
    }
    let wide = |line: &&str| line.chars().count() > 80 && !line.contains(&*folder.path().to_string_lossy());
    assert_eq!(output.stdout.lines().filter(wide).count(), 0, "{}", output.stdout);
    let complete_run = only_run(&link).await?;
    let steps = Procedure::Rejoin.steps();
    assert_eq!(step_outcomes(&complete_run), steps.iter().map(|step| (*step, "done")).collect::<Vec<_>>());
    assert_eq!((complete_run.state, &*complete_run.attempts[0].by), (State::Completed, "ada@bastion"));
    let words = |step| complete_run.outcome(step).map(|outcome| outcome.message().to_owned()).unwrap_or_default();
    ensure!(
        words(Step::FindDivergence).contains("on the old primary only: 6 written, 1 deleted, 1 older"),
        "{complete_run:?}"
    );
    assert_eq!(words(Step::Save), format!("8 values saved in {}", file.display()));
    ensure!(complete_run.plan[1].action.to_string().contains(&*file.display().to_string()), "{:?}", complete_run.plan);
    ensure!(link.standby.get(&link.keys.open_run).await?.is_none(), "it is open still");
    let record = link.standby.get(&link.keys.rejoin).await?.context("no record")?;
    let finished = Rejoining::decode(&record.value)?;
    let unfinished_rejoin = Rejoining { done: false, ..finished.clone() };
    let run_killed_at_step = |keep: usize| {
        let mut run = Run { state: State::Open, ..complete_run.clone() };
        run.steps.truncate(keep);
        let last = run.steps.last_mut().expect("it has steps");
        (last.ended_ms, last.outcome) = (None, None);
        run
    };
    let state = |output: &Output| anyhow::Ok(json_of(output)?["run"]["state"].clone());

    // Simulate a kill after the last action, before its result was recorded.
    leave_open(&link, &run_killed_at_step(5)).await?;
    let dry = rejoin(&link, &["--dry-run", "-o", "json"]).await?;
    ensure!(dry.code == Some(0) && state(&dry)? == "open", "{dry:?}");
    assert_eq!(only_run(&link).await?, run_killed_at_step(5), "a dry run wrote");
    let output = rejoin(&link, &["--yes", "-o", "json"]).await?;
    ensure!(output.code == Some(0) && state(&output)? == "completed", "{output:?}");
    let run = only_run(&link).await?;
    assert_eq!((run.outcome(Step::Prove), run.steps.len()), (complete_run.outcome(Step::Prove), 6));

    // Simulate a kill directly after the role change.
    link.standby.put(&link.keys.rejoin, unfinished_rejoin.encode()).await?;
    leave_open(&link, &run_killed_at_step(3)).await?;
    let output = rejoin(&link, &["--yes", "-o", "json"]).await?;
    ensure!(output.code == Some(0) && state(&output)? == "completed", "{output:?}");
    let run = only_run(&link).await?;
    let mut expected = vec![(Step::FindDivergence, "done"), (Step::Save, "done"), (Step::TakeRole, "-")];
    expected.extend(steps[2..].iter().map(|step| (*step, "done")));
    assert_eq!(step_outcomes(&run), expected);
    ensure!(run.outcome(Step::TakeRole).is_some_and(|role| role.message().contains("interrupted")), "{run:?}");

    // After the run is abandoned, a new run reports the state. In practice this needs the loss of the new primary.
    link.standby.put(&link.keys.rejoin, unfinished_rejoin.encode()).await?;
    leave_open(&link, &run_killed_at_step(4)).await?;
    let mut abandon = vec!["journal".to_owned()];
    abandon.extend(link.flags(&["--abandon"]));
    let given_up = run_command(&abandon).await?;
    ensure!(given_up.code == Some(0) && given_up.contains_text("to finish the copy"), "{given_up:?}");
    let output = rejoin(&link, &["--yes", "-o", "json"]).await?;
    ensure!(output.code == Some(0) && state(&output)? == "completed", "{output:?}");
    let runs = journal(&link).await?;
    assert_eq!((runs.len(), runs[0].state), (2, State::Abandoned));
    assert_eq!(step_outcomes(&runs[1]), step_outcomes(&complete_run));
    assert_eq!(runs[1].outcome(Step::Save), complete_run.outcome(Step::Save));

    // Another command's run is left alone.
    let other = Run::new("zzz".into(), Procedure::Switchover, &complete_run.link, Vec::new());
    link.standby.put(&link.keys.rejoin, unfinished_rejoin.encode()).await?;
    leave_open(&link, &other).await?;
    let output = rejoin(&link, &["--yes"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("run zzz of `etcd-sync switchover`"), "{output:?}");
    assert_eq!(journal(&link).await?.pop(), Some(other));
    Ok(())
}
