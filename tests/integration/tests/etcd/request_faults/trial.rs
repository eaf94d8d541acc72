//! Runs one command with one fault after another, and compares each result with the run without a fault.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::exact::WAIT_TIMEOUT;

use super::pair::{A, B, Image, Pair};
use super::proxy::{Fault, Traffic};
use super::scenarios::{Scenario, Settings, Synchronizer};
use super::state::State;

/// The behaviour of a command with a fault.
#[derive(Debug)]
pub enum Behaviour {
    /// The command did not make the connection or request that was to fail.
    NotReached,
    SameResult,
    /// The command stopped safely, and finished when it was repeated.
    Stopped,
    /// The command broke a rule.
    Wrong(String),
}

/// A command in its situation.
pub struct Trial<'a> {
    runner: Runner<'a>,
    before: State,
    expected: State,
    expected_code: Option<i32>,
    /// The traffic to each cluster in the run without a fault.
    pub traffic: [Traffic; 2],
}

impl<'a> Trial<'a> {
    /// Creates the situation from the `initial` data, and runs the command without a fault.
    pub async fn prepare(pair: &'a mut Pair, initial: &Image, scenario: Scenario, settings: Settings) -> Result<Self> {
        pair.restore(initial).await?;
        let mut command = scenario.prepare(pair, initial).await?;
        if settings.follows_roles {
            // The roles replace this flag.
            command.retain(|word| word != "--switch-back");
            command.push("--follow-roles".to_owned());
        }
        let image = pair.save().await?;
        let mut runner = Runner { pair, scenario, settings, command, image, synchronizer: None, revisions: None };
        runner.reset().await?;
        let folder = tempfile::tempdir()?;
        let before = State::read(runner.pair, folder.path()).await?;
        let output = runner.run(folder.path(), "first", None).await?;
        let traffic = [A, B].map(|index| runner.pair.proxies[index].traffic());
        let expected = State::read(runner.pair, folder.path()).await?;
        if scenario.is_refused() {
            ensure!(output.code == Some(1) && expected == before, "it is not refused: {output:?}");
        } else {
            ensure!(output.is_complete() && expected != before, "it fails without a fault: {output:?}");
        }
        Ok(Trial { runner, before, expected, expected_code: output.code, traffic })
    }

    /// Runs the command with a fault in the proxy of one cluster. An error is a failure of the test's own setup.
    pub async fn run(&mut self, cluster: usize, fault: Fault) -> Result<Behaviour> {
        self.runner.reset().await?;
        let folder = tempfile::tempdir()?;
        let output = self.runner.run(folder.path(), "first", Some((cluster, fault))).await?;
        let failed = self.runner.pair.proxies[cluster].traffic().failed;
        Ok(match self.check(&output, folder.path()).await {
            Ok(_) if failed.is_none() => Behaviour::NotReached,
            Ok(behaviour) => behaviour,
            Err(error) => Behaviour::Wrong(format!(
                "{:?}, {:?}: {fault:?} to {} ({}): {error:#}\nThe attempt with the fault: {}",
                self.runner.scenario,
                self.runner.settings,
                ["A", "B"][cluster],
                failed.as_deref().unwrap_or("not reached"),
                transcript(&output)
            )),
        })
    }

    async fn check(&mut self, output: &Output, folder: &Path) -> Result<Behaviour> {
        let found = State::read(self.runner.pair, folder).await?;
        if is_finished(output) || self.runner.scenario.is_refused() {
            found.ensure_same_result(&self.expected)?;
            ensure!(output.code == self.expected_code || !output.is_complete(), "the exit code differs");
            let text = self.runner.scenario.expected_text();
            ensure!(text.is_none_or(|text| output.contains_text(text)), "it does not print {text:?}");
            return Ok(Behaviour::SameResult);
        }
        ensure!(matches!(output.code, Some(0..=2)), "it did not exit by itself");
        found.ensure_between(&self.before, &self.expected)?;
        // If the command left no trace, repeating it is the run without a fault.
        if self.runner.is_unchanged().await? && !has_files(folder)? {
            return Ok(Behaviour::Stopped);
        }
        let repeated = self.runner.run(folder, "second", None).await?;
        let found = State::read(self.runner.pair, folder).await?;
        found.ensure_same_result(&self.expected).with_context(|| format!("repeated: {}", transcript(&repeated)))?;
        ensure!(is_finished(&repeated), "it does not finish when repeated: {}", transcript(&repeated));
        Ok(Behaviour::Stopped)
    }
}

struct Runner<'a> {
    pair: &'a mut Pair,
    scenario: Scenario,
    settings: Settings,
    command: Vec<String>,
    /// The data before the command.
    image: Image,
    synchronizer: Option<Daemon>,
    /// The revisions of the running clusters after the last reset.
    revisions: Option<Vec<i64>>,
}

impl Runner<'_> {
    /// Returns to the situation before the command, unless nothing was written since.
    async fn reset(&mut self) -> Result<()> {
        if self.revisions.is_some() && self.is_unchanged().await? {
            return Ok(());
        }
        self.synchronizer = None;
        self.pair.restore(&self.image).await?;
        let flags: &[&str] = if self.settings.follows_roles { &["--follow-roles"] } else { &[] };
        self.synchronizer = match self.scenario.synchronizer(self.settings) {
            Synchronizer::None => None,
            Synchronizer::Replicating => {
                let synchronizer = self.pair.replicate_from(A, flags).await?;
                self.pair.link.await_contact(WAIT_TIMEOUT).await?;
                Some(synchronizer)
            }
            Synchronizer::Waiting => Some(self.pair.synchronizer(A, flags)?),
        };
        self.revisions = Some(self.read_revisions().await?);
        Ok(())
    }

    async fn is_unchanged(&self) -> Result<bool> {
        Ok(self.revisions == Some(self.read_revisions().await?))
    }

    async fn read_revisions(&self) -> Result<Vec<i64>> {
        let mut revisions = Vec::new();
        for index in [A, B].into_iter().filter(|index| self.pair.is_running[*index]) {
            revisions.push(self.pair.cluster(index).revision().await?);
        }
        Ok(revisions)
    }

    /// Runs the command through the proxies. It keeps its files in `folder`.
    async fn run(&self, folder: &Path, attempt: &str, fault: Option<(usize, Fault)>) -> Result<Output> {
        for index in [A, B] {
            self.pair.proxies[index].arm(fault.filter(|(cluster, _)| *cluster == index).map(|(_, fault)| fault));
        }
        let folder = folder.display().to_string();
        let fill_in = |word: &String| {
            word.replace("{file}", &format!("{folder}/saved"))
                .replace("{new-file}", &format!("{folder}/{attempt}"))
                .replace("{b}", &self.pair.endpoint(B))
        };
        let mut args: Vec<String> = self.command.iter().map(fill_in).collect();
        args.push(format!("--primary-endpoints={}", self.pair.endpoint(self.settings.primary)));
        args.push(format!("--standby-endpoints={}", self.pair.endpoint(1 - self.settings.primary)));
        // The proxy cannot read compressed requests.
        let mut environment = vec![("HOME", folder.as_str()), ("ETCD_SYNC_PRIMARY_COMPRESSION", "none")];
        if self.scenario == Scenario::RejoinInPod {
            environment.push(("KUBERNETES_SERVICE_HOST", "127.0.0.1"));
        }
        run_command_with(&args, &environment, WAIT_TIMEOUT).await.with_context(|| format!("with {fault:?}"))
    }
}

/// Whether a command says that it is done. `journal --abandon` must work without the primary, so it exits with 0 also
/// if it asks to be repeated.
fn is_finished(output: &Output) -> bool {
    output.is_complete() && !output.contains_text("run `etcd-sync journal --abandon` again")
}

fn has_files(folder: &Path) -> Result<bool> {
    Ok(std::fs::read_dir(folder)?.next().is_some())
}

fn transcript(output: &Output) -> String {
    format!("exit code {:?}\n{}{}", output.code, output.stdout, output.stderr)
}
