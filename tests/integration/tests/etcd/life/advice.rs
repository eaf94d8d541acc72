//! Follows the advice of `status`, and checks each command that it names.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::Value;

use super::Life;
use super::loss::{check_plan, list};
use super::operator::{Program, Reply};
use super::plan::Fate;
use super::sites::Name;
use crate::advice::shell_words;

/// Advice that needs more commands than this to reach a healthy pair goes in a circle.
const COMMANDS_MAX: usize = 4;

impl Life {
    /// Follows the choices that are true for the model, until the pair is healthy.
    pub async fn reach_health(&mut self) -> Result<()> {
        let started = Instant::now();
        // After a switch, the operator begins with the plain configuration.
        let mut flags = if self.model.is_replicating { self.direction_flags() } else { Vec::new() };
        let mut commands = 0;
        loop {
            let status = self.status(&flags).await?;
            let situation = &status.document["situation"];
            let mut obstacle = format!("{situation} {}", status.output.stderr);
            if is_healthy(&status.document) {
                let found = self.sites[self.model.other()].data().await?;
                match self.model.standby_difference(&found) {
                    Some(difference) => obstacle = difference,
                    None if self.model.is_replicating => return self.record_health(found).await,
                    None => {
                        // The record may still be that of the command's own synchronizer, so wait for one more write.
                        self.record_health(found).await?;
                        self.put(self.model.serving, "/app/live/0").await?;
                        self.await_copy().await?;
                        continue;
                    }
                }
            }
            // A service that follows the roles never starts a first sync from a promoted cluster, so the advised
            // commands replace it.
            if situation["name"] == "not-started" {
                self.operator.stop_services_with_follow_roles_flag().await?;
            }
            // Only a write shows whether an idle primary was restored.
            if status.document["paused"]["reason"] == "history_in_doubt" {
                self.sites[self.model.serving].etcd.put("/heartbeat", "").await?;
            }
            let mut must_wait = true;
            for step in self.true_choice(situation) {
                match step["action"].as_str().context("a step has no action")? {
                    "manual" => self.do_task(step).await?,
                    "synchronizer" => self.start_service(Program::Synchronizer, step).await?,
                    "monitor" => self.start_service(Program::Monitor, step).await?,
                    action => {
                        must_wait = false;
                        commands += 1;
                        ensure!(commands <= COMMANDS_MAX, "the advice goes in a circle: {obstacle}");
                        match action {
                            "status" => flags = self.turn_around(step)?,
                            _ => self.run_advised(step).await.with_context(|| self.operator.shorten(&obstacle))?,
                        }
                    }
                }
            }
            let obstacle = self.operator.shorten(&obstacle);
            ensure!(started.elapsed() < WAIT_TIMEOUT, "the advice does not end in a healthy pair: {obstacle}");
            if must_wait {
                self.await_progress(started).await?;
            }
        }
    }

    /// Waits a while, or until the standby's keys suggest that the pair has become healthy. This saves calls of `status`.
    async fn await_progress(&self, started: Instant) -> Result<()> {
        if self.looks_healthy().await? {
            pause(started).await;
            return Ok(());
        }
        let until = Instant::now() + (started.elapsed() / 2).clamp(Duration::from_secs(3), Duration::from_secs(15));
        while Instant::now() < until && !self.looks_healthy().await? {
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        Ok(())
    }

    async fn looks_healthy(&self) -> Result<bool> {
        let standby = &self.sites[self.model.other()];
        let (role, verdict) =
            tokio::try_join!(standby.etcd.get("/etcd-sync/role"), standby.etcd.get("/etcd-sync/default/verdict"))?;
        let Some((role, verdict)) = role.zip(verdict) else { return Ok(false) };
        Ok(verdict.mod_revision > role.mod_revision && is_clean(&serde_json::from_slice(&verdict.value)?))
    }

    /// Waits until `status` offers a choice that starts with `premise`, and returns its last step.
    pub async fn await_advice(&mut self, premise: &str) -> Result<Value> {
        let started = Instant::now();
        loop {
            let status = self.status(&self.direction_flags()).await?;
            if let Some(step) = choice(&status.document["situation"], premise).last() {
                return Ok(step.clone());
            }
            ensure!(started.elapsed() < WAIT_TIMEOUT, "status does not offer {premise:?}: {:?}", status.output);
            pause(started).await;
        }
    }

    pub async fn status(&mut self, flags: &[String]) -> Result<Reply> {
        let arguments = [&self.operator.command(&["status"]), flags].concat();
        self.operator.ask(&arguments).await
    }

    /// The flags that an earlier advice gave for the current direction.
    pub fn direction_flags(&self) -> Vec<String> {
        if self.model.serving == self.operator.console { self.operator.reversed_flags.clone() } else { Vec::new() }
    }

    /// The arguments of a step's command, for the console that the step names.
    pub fn arguments(&self, step: &Value) -> Result<Vec<String>> {
        let command = step["command"].as_str().with_context(|| format!("{step} has no command"))?;
        let mut words = shell_words(command)?.split_off(1);
        let (here, there) = (self.operator.console, self.operator.console.other());
        let remote_console = format!("console pod in the cluster of {}", self.sites[there].endpoint());
        if self.operator.setup.is_installed_twice() && step["text"].to_string().contains(&remote_console) {
            for word in &mut words {
                *word = word.replace(&self.operator.config(here), &self.operator.config(there));
            }
        }
        Ok(words)
    }

    /// Runs a command until it completes. Only a pair that is not healthy may need a flag that accepts a risk. Such a
    /// flag is added if a refusal names it.
    pub async fn complete(&mut self, mut arguments: Vec<String>, may_accept: bool) -> Result<Value> {
        let mut first_plan = Value::Null;
        for _ in 0..COMMANDS_MAX {
            let accepts = arguments.iter().any(|word| word.starts_with("--accept"));
            ensure!(may_accept || !accepts, "a healthy pair should not need {arguments:?}");
            let Reply { output, mut document } = self.operator.change(&arguments).await?;
            if output.is_complete() {
                // A command that continues after the role change has no plan.
                if document.is_object() && document["plan"].is_null() {
                    document["plan"] = first_plan;
                }
                return Ok(document);
            }
            let missing = document["missing"]["missed"].as_u64().map(|count| vec![format!("--accept-missing={count}")]);
            let flag = advised_flag(&output.stderr, &arguments).or(missing);
            match flag.filter(|_| may_accept && output.code == Some(1)) {
                Some(flag) => arguments.extend(flag),
                // The users' own deletions are intended, so the operator takes the narrower of two selections.
                None if output.contains_text("may be intended") => {
                    let selection = output.stderr.split('`').find(|text| text.starts_with("--below="));
                    arguments.push(selection.context("the refusal names no selection")?.to_owned());
                    continue;
                }
                // On an overloaded machine, a command can lose its lock. It then advises to run it again.
                None if output.contains_text("could not reach the journal") => {
                    if first_plan.is_null() && document.is_object() {
                        first_plan = document["plan"].take();
                    }
                    continue;
                }
                None => bail!("{} failed with {:?}:\n{}{}", arguments[0], output.code, output.stderr, output.stdout),
            }
            self.check_clusters().await?;
        }
        bail!("{arguments:?} does not complete")
    }

    /// The steps of the choice whose premise is true.
    fn true_choice<'a>(&self, situation: &'a Value) -> &'a [Value] {
        let endpoint = self.sites[self.model.serving].endpoint();
        let mut premises = vec![format!("If users work on {endpoint}")];
        if self.model.is_other_rebuilt {
            premises.push("If the change is intended".to_owned());
            premises.push(format!("If {endpoint} was its primary, and was rebuilt"));
            premises.push(format!("If {endpoint} was rebuilt or restored"));
        }
        match situation["choices"].as_array().map(Vec::as_slice) {
            Some([only]) if only["when"].is_null() => steps(only),
            _ => {
                premises.iter().map(|premise| choice(situation, premise)).find(|steps| !steps.is_empty()).unwrap_or(&[])
            }
        }
    }

    async fn run_advised(&mut self, step: &Value) -> Result<()> {
        let discarded = self.operator.site(&step["discards"]);
        ensure!(discarded != Some(self.model.serving), "the advice discards the users' data: {step}");
        ensure!(!self.model.is_replicating, "the advice for a healthy pair is {step}");
        let arguments = self.arguments(step)?;
        let has_plan = matches!(arguments[0].as_str(), "rejoin" | "discard") && !self.model.is_other_rebuilt;
        let document = self.complete(arguments, self.model.is_other_rebuilt).await?;
        if has_plan {
            check_plan(&self.model, &document)?;
        }
        self.check_serving().await
    }

    /// Does a task that has no command. Most of them are to wait, or to stop writers, and nobody writes here.
    async fn do_task(&mut self, step: &Value) -> Result<()> {
        let (task, standby) = (step["text"].as_str().unwrap_or_default(), self.model.other());
        if task.contains(&format!("so that {} is configured as the standby", self.sites[standby].endpoint())) {
            println!("       swap the settings");
            self.operator.console = standby;
            if !self.operator.setup.is_installed_twice() {
                self.operator.stop(|_, _| true).await?;
            }
        } else if task.contains("restart it with an empty etcd") {
            ensure!(self.operator.site(&step["discards"]) == Some(standby), "the advice empties the users' cluster");
            ensure!(self.model.is_other_rebuilt, "the advice empties an intact cluster");
            println!("       empty {standby:?}");
            self.model.given_up.clear();
            self.bring_back(standby, Fate::Emptied).await?;
        }
        Ok(())
    }

    async fn start_service(&mut self, program: Program, step: &Value) -> Result<()> {
        if !self.operator.setup.in_pods {
            let arguments = self.arguments(step)?.into_iter().skip_while(|word| word == "run").collect();
            return self.operator.start(Name::B, program, arguments).await;
        }
        // In a pod, the advice is to start a Deployment.
        let (installation, standby) = if self.operator.setup.is_installed_twice() {
            let target = self.operator.site(&step["changes"]).unwrap_or(self.operator.console);
            (target, target)
        } else {
            (Name::B, self.operator.console)
        };
        self.operator.start(installation, program, vec!["--config".to_owned(), self.operator.config(standby)]).await
    }

    /// Follows the advice for a reversed pair. Returns the flags that `status` needs from now on.
    fn turn_around(&mut self, step: &Value) -> Result<Vec<String>> {
        let advised = self.arguments(step)?;
        if advised.contains(&self.operator.config(self.operator.console.other())) {
            self.operator.console = self.operator.console.other();
        }
        let usual = self.operator.command(&["status"]);
        self.operator.reversed_flags = advised.into_iter().filter(|word| !usual.contains(word)).collect();
        Ok(self.operator.reversed_flags.clone())
    }
}

/// Whether the pair replicates, has an undo log, and was compared.
fn is_healthy(status: &Value) -> bool {
    status["situation"]["name"] == "replicating"
        && status["rewind"]["earliest"].is_object()
        && is_clean(&status["lastVerdict"])
}

/// Whether the monitor has seen a running synchronizer, and no difference.
fn is_clean(verdict: &Value) -> bool {
    verdict["synchronizer"] == true && verdict["missed"]["count"] == 0 && verdict["mismatched"]["count"] == 0
}

/// The steps of the choice that starts with `premise`. Empty if there is none.
pub fn choice<'a>(situation: &'a Value, premise: &str) -> &'a [Value] {
    let mut choices = list(&situation["choices"]).into_iter().flatten();
    choices.find(|choice| choice["when"].as_str().is_some_and(|when| when.starts_with(premise))).map_or(&[], steps)
}

fn steps(choice: &Value) -> &[Value] {
    choice["steps"].as_array().map_or(&[], Vec::as_slice)
}

/// The first `--accept…` flag in a refusal that the command does not have yet, with its count.
fn advised_flag(refusal: &str, arguments: &[String]) -> Option<Vec<String>> {
    let words = refusal.split_whitespace().map(|word| word.trim_matches(['`', '.', ',', ':', '(', ')']).to_owned());
    let mut words = words.skip_while(|word| !word.starts_with("--accept-") || arguments.contains(word));
    let flag = words.next()?;
    let count = words.next().filter(|word| word.parse::<u64>().is_ok());
    Some([flag].into_iter().chain(count).collect())
}

/// Waits between two calls of `status`, which are expensive.
pub async fn pause(started: Instant) {
    tokio::time::sleep((started.elapsed() / 3).clamp(Duration::from_millis(500), Duration::from_secs(10))).await;
}
