//! Compares the write pause of a switchover, and the duration of a failover, between the largest and the smallest size.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::data;
use etcd_sync_benches::measure::median;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::black_hole::BlackHole;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::link::Link;
use serde::Deserialize;

use crate::check::start_monitor;
use crate::fixtures::{Fixtures, Pair};
use crate::report::Target::AtMost;
use crate::report::{Figure, Section};
use crate::run::collect_garbage;
use crate::{Args, WAIT, peers};

/// Keys that change between the preflight and the stop of the writers.
const CHANGES: usize = 100;

/// The time from the failure of the primary to the operator's command.
const OUTAGE: Duration = Duration::from_secs(45);

/// Switches each pair in every round. `undo` restores the roles in between.
pub async fn measure(args: &Args, fixtures: &mut Fixtures) -> Result<Section> {
    let [small, large] = args.size_limits();
    let mut section = Section::new(format!("Switchover and failover with {} keys", thousands(large as f64)));
    let pairs = [fixtures.take_pair(large).await?, fixtures.take_pair(small).await?];
    let mut switchovers = [Vec::new(), Vec::new()];
    let mut failovers = [Vec::new(), Vec::new()];
    for round in 0..args.rounds {
        for (pair, times) in pairs.iter().zip(&mut switchovers) {
            times.push(switchover(args, pair, round).await?);
            undo(&pair.link).await?;
        }
    }
    let mut default_pauses = [Vec::new(), Vec::new()];
    for (pair, times) in pairs.iter().zip(&mut default_pauses) {
        times.push(default_switchover(args, pair).await?.seconds("stop-writers", "promote")?);
        undo(&pair.link).await?;
    }
    for round in 0..args.rounds {
        for (pair, times) in pairs.iter().zip(&mut failovers) {
            if round > 0 {
                pair.link.primary.restart_all().await?;
                undo(&pair.link).await?;
            }
            times.push(failover(args, pair).await?);
        }
    }

    let pause = |journal: &Journal| journal.seconds("stop-writers", "promote");
    let [of_large, of_small] = switchovers.map(|rounds| rounds.iter().map(pause).collect::<Result<Vec<_>>>());
    add(&mut section, "Switchover: the write pause with default flags", small, default_pauses)
        .value_target(AtMost(20.0));
    add(&mut section, "Switchover: the write pause with `--stop-writers-command`", small, [of_large?, of_small?])
        .value_target(AtMost(5.0));
    add(&mut section, "Failover after an outage of 45 s, up to the promotion", small, failovers)
        .value_target(AtMost(5.0));
    Ok(section)
}

/// The times in a command's journal file.
#[derive(Deserialize)]
pub struct Journal {
    steps: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Step {
    step: String,
    begun_ms: f64,
    ended_ms: f64,
}

impl Journal {
    /// Reads the only journal in this folder.
    pub fn read(folder: &Path) -> Result<Journal> {
        let file = fs::read_dir(folder)?.next().context("the command wrote no journal")??;
        serde_json::from_slice(&fs::read(file.path())?).context("parse the journal")
    }

    /// Time from the start of one step to the end of another.
    pub fn seconds(&self, first: &str, last: &str) -> Result<f64> {
        Ok((self.step(last)?.ended_ms - self.step(first)?.begun_ms) / 1e3)
    }

    fn step(&self, name: &str) -> Result<&Step> {
        self.steps.iter().find(|step| step.step == name).with_context(|| format!("the journal has no step {name}"))
    }
}

/// Adds the median of the large pair's rounds beside that of the small pair's.
fn add<'a>(section: &'a mut Section, what: &str, small_keys: usize, rounds: [Vec<f64>; 2]) -> &'a mut Figure {
    let note = format!("rounds: {:.2?}; baseline: {:.2?}", rounds[0], rounds[1]);
    let [large, small] = rounds.map(|times| median(times.into_iter()).unwrap_or_default());
    section.add(what, large, "s", note).with_baseline(format!("{} keys", thousands(small_keys as f64)), small)
}

async fn switchover(args: &Args, pair: &Pair, round: u8) -> Result<Journal> {
    let link = &pair.link;
    let daemon = pair.synchronize(args).await?;
    let folder = tempfile::tempdir()?;
    let stopped = folder.path().join("stopped");
    let journal = folder.path().join("journal");
    let changes = data::updates(&pair.items, CHANGES, round);
    tokio::try_join!(collect_garbage(&link.primary), collect_garbage(&link.standby))?;
    let write_last_changes = async {
        // The demotion mark shows that the switchover has finished its preflight.
        await_true("the primary is marked as demoted", WAIT, || async {
            Ok(link.primary.get(&link.keys.role).await?.is_some_and(|role| role.value.starts_with(b"demoted")))
        })
        .await?;
        peers::fill(&link.primary, &changes).await?;
        Ok(fs::write(&stopped, "")?)
    };
    // The loop also tests for the folder, so that it ends if the benchmark fails and removes the folder.
    let stop = format!(
        "--stop-writers-command=while [ -d '{}' ] && [ ! -e '{}' ]; do sleep 0.01; done",
        folder.path().display(),
        stopped.display()
    );
    let flags = [&stop[..], &format!("--journal-folder={}", journal.display())];
    tokio::try_join!(run_to_completion(link, "switchover", &flags), write_last_changes)?;
    daemon.terminate(WAIT).await?;
    for (key, value) in &changes {
        ensure!(link.standby.get(key).await?.is_some_and(|kv| kv.value == value), "the switchover lost a change");
    }
    Journal::read(&journal)
}

/// A switchover without a command that stops the writers. The pair has no API servers whose end would prove the stop.
async fn default_switchover(args: &Args, pair: &Pair) -> Result<Journal> {
    let daemon = pair.synchronize(args).await?;
    let folder = tempfile::tempdir()?;
    run_to_completion(&pair.link, "switchover", &[&format!("--journal-folder={}", folder.path().display())]).await?;
    daemon.terminate(WAIT).await?;
    Journal::read(folder.path())
}

/// Takes the primary off the network for [`OUTAGE`], and returns the seconds from the command to the promotion.
async fn failover(args: &Args, pair: &Pair) -> Result<f64> {
    let link = &pair.link;
    let daemon = pair.synchronize(args).await?;
    let before = link.standby.revision().await?;
    let _monitor = start_monitor(&link.flags(&[])).await?;
    await_true("the monitor has stored its result", WAIT, || async {
        Ok(link.standby.get(&link.keys.verdict).await?.is_some_and(|verdict| verdict.mod_revision > before))
    })
    .await?;
    collect_garbage(&link.standby).await?;
    link.primary.kill_all()?;
    let _dropped = BlackHole::at(&link.primary.endpoint(0)).await?;
    tokio::time::sleep(OUTAGE).await;
    let folder = tempfile::tempdir()?;
    let started_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1e3;
    // The flag restores the default, which the harness shortens.
    let flags = ["--silent-for=30s", &format!("--journal-folder={}", folder.path().display())];
    run_to_completion(link, "failover", &flags).await?;
    daemon.terminate(WAIT).await?;
    Ok((Journal::read(folder.path())?.step("promote")?.ended_ms - started_ms) / 1e3)
}

async fn undo(link: &Link) -> Result<()> {
    run_to_completion(link, "undo", &[]).await
}

/// Runs a command without a confirmation, and fails unless it completes.
pub async fn run_to_completion(link: &Link, command: &str, flags: &[&str]) -> Result<()> {
    let output = link.run(command, &[&["--yes"], flags].concat()).await?;
    ensure!(output.is_complete(), "etcd-sync {command} failed:\n{}{}", output.stdout, output.stderr);
    Ok(())
}
