//! Executes the steps of a journaled run in order.

use std::path::{Path, PathBuf};

use anyhow::{Error, Result};
use common_runtime::interrupt;
use common_runtime::traces::SPANS;
use common_text::{UnixMs, causes};
use etcd_sync_config::Config;
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_model::journal::{Command, Details, PlannedStep, Run, Step, StepOutcome};
use etcd_sync_pair::pair::Pair;
use tracing::{Instrument, info_span, warn};

use super::journal::{Journal, new_id};
use super::lock::RunLock;
use super::plan::{SwitchRefusal, run_report};
use crate::output::text::labelled;
use crate::output::{is_refusal, palette, refuse, show};

/// The steps of one command.
pub trait Steps {
    /// Checks that the run may still start or continue. Called with the run lock taken.
    async fn check_preconditions(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns the outcome of a step that an earlier attempt executed but could not record.
    async fn recover_outcome(&mut self, step: Step, journal: &mut Journal) -> Result<Option<StepOutcome>>;

    /// Executes a step, idempotently. An error stops the run, like [`StepOutcome::failed`].
    async fn execute(&mut self, step: Step, journal: &mut Journal) -> Result<StepOutcome>;

    /// Stops the background work of the steps. Called once after every attempt, with the run lock taken.
    async fn close(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Executes the runs of one command.
pub struct Executor<'a> {
    pub command: Command,
    pub config: &'a Config,
    /// Both clusters. The journal is in the standby.
    pub pair: &'a Pair,
    /// The user and host that run the command.
    pub by: &'a str,
    /// The start of the command.
    pub started_ms: UnixMs,
    /// The directory for a copy of the journal.
    pub journal_folder: Option<&'a Path>,
}

/// A run that is about to start or resume.
pub struct PreparedRun {
    /// `None` for a new run.
    journal: Option<Journal>,
    /// The run, with the current attempt's plan.
    pub run: Run,
}

impl PreparedRun {
    /// The earlier attempts, or nothing for a new run.
    pub fn history_text(&self) -> String {
        let history = self.journal.as_ref().map(|_| run_report::history_text(&self.run, palette()));
        history.map(|history| history + "\n").unwrap_or_default()
    }
}

/// A run after an attempt.
pub struct AttemptResult {
    pub run: Run,
    /// The error that stopped the run, if any.
    pub error: Option<Error>,
}

/// The effect of a refusal before an attempt, which depends on whether an earlier one may have changed something.
pub fn refusal_effect(run: &Run) -> &'static str {
    if run.attempts.is_empty() { "nothing was changed" } else { "nothing more was changed" }
}

impl Executor<'_> {
    /// Reads the unfinished run, if there is one. Refuses the run of another command.
    pub async fn open(&self) -> Result<Option<Journal>> {
        let Pair { standby, keys, .. } = self.pair;
        let Some(journal) = Journal::open(standby, keys, self.journal_folder).await? else { return Ok(None) };
        let Run { id, command, .. } = journal.run();
        if *command == self.command {
            return Ok(Some(journal));
        }
        let holder = RunLock::holder(standby, keys).await?;
        refuse(SwitchRefusal::OtherCommand { run: id.clone(), command: *command, holder })
    }

    /// Prepares to resume the open run, or to start a new one. Writes nothing.
    ///
    /// # Errors
    /// A refusal, if the plan changes a step that precedes the role change.
    pub fn prepare(&self, open: Option<Journal>, plan: Vec<PlannedStep>) -> Result<PreparedRun> {
        let Some(journal) = open else {
            let SiteNames { primary: primary_name, standby: standby_name } = self.config.names();
            let run = Run { primary_name, standby_name, ..Run::new(new_id(), self.command, &self.config.link, plan) };
            return Ok(PreparedRun { journal: None, run });
        };
        let mut run = journal.run().clone();
        if let Err(step) = run.replan(&plan) {
            return refuse(SwitchRefusal::FlagsChanged { run: run.id, step });
        }
        Ok(PreparedRun { journal: Some(journal), run })
    }

    /// Takes the run lock and executes the remaining steps, until one fails.
    ///
    /// # Errors
    /// The run is refused, the journal cannot be written, or another command took over the run.
    pub async fn execute(&self, prepared: PreparedRun, steps: &mut impl Steps) -> Result<AttemptResult> {
        let run_lock = RunLock::acquire(&self.pair.standby, &self.pair.keys, self.by).await?;
        let work = async {
            steps.check_preconditions().await?;
            self.attempt(prepared, steps).instrument(info_span!(target: SPANS, "procedure")).await
        };
        let attempted = run_lock.while_locked(work).await;
        let closed = steps.close().await;
        run_lock.release().await;
        match (attempted, closed) {
            (Ok(AttemptResult { run, error: None }), Err(error)) => Ok(AttemptResult { run, error: Some(error) }),
            (attempted, Err(error)) => {
                warn!(error = format!("{error:#}"), "cleanup after the run failed");
                attempted
            }
            (attempted, Ok(())) => attempted,
        }
    }

    async fn attempt(
        &self,
        PreparedRun { journal, mut run }: PreparedRun,
        steps: &mut impl Steps,
    ) -> Result<AttemptResult> {
        run.attempt(self.by, self.started_ms);
        let mut journal = match journal {
            Some(mut journal) => {
                journal.update(|written| *written = run).await?;
                journal
            }
            None => Journal::begin(&self.pair.standby, &self.pair.keys, self.journal_folder, run).await?,
        };
        show("\n");
        let earlier_steps = journal.run().steps.len();
        for step in self.command.steps() {
            if !journal.run().outcome(*step).is_some_and(StepOutcome::is_finished)
                && let Some(outcome) = steps.recover_outcome(*step, &mut journal).await?
            {
                journal.start_step(*step).await?;
                self.finish_step(&mut journal, outcome).await?;
            }
        }
        let mut error = None;
        while let Some(step) = journal.run().next() {
            interrupt::set_note(run_report::interruption_text(journal.run(), step));
            journal.start_step(step).await?;
            let span = info_span!(target: SPANS, "step", otel.name = step.name());
            let outcome = steps.execute(step, &mut journal).instrument(span).await.unwrap_or_else(|failure| {
                let details = if is_refusal(&failure) { Details::Refused } else { Details::MessageOnly };
                let outcome = StepOutcome::failed(details, causes(failure.as_ref()));
                error = Some(failure);
                outcome
            });
            let failed = !outcome.is_finished();
            match self.finish_step(&mut journal, outcome).await {
                Ok(()) => {}
                // The step's own error matters more than the journal's.
                Err(journal_error) if failed => {
                    warn!(
                        error = format!("{journal_error:#}"),
                        "the end of step {} could not be written to the journal",
                        step.name()
                    );
                    error.get_or_insert(journal_error);
                }
                Err(journal_error) => return Err(journal_error),
            }
            if failed {
                break;
            }
        }
        show(&run_report::skipped_text(journal.run(), earlier_steps));
        Ok(AttemptResult { run: journal.run().clone(), error })
    }

    async fn finish_step(&self, journal: &mut Journal, outcome: StepOutcome) -> Result<()> {
        let record = journal.finish_step(outcome).await?;
        show(&run_report::progress_text(journal.run(), &record, palette()));
        Ok(())
    }

    /// Like [`Executor::open`], but ignores the run of another command.
    pub async fn own_open_run(&self) -> Result<Option<Journal>> {
        let open = Journal::open(&self.pair.standby, &self.pair.keys, self.journal_folder).await?;
        Ok(open.filter(|journal| journal.run().command == self.command))
    }

    /// The line of a report that names the copy of a run's journal, if there is one.
    pub fn journal_copy(&self, run: &Run) -> String {
        let path = self.journal_folder.map(|folder| super::journal::copy_path(folder, run));
        let line = |path: PathBuf| labelled("Journal         ", &path.display().to_string());
        path.filter(|path| path.exists()).map(line).unwrap_or_default()
    }
}
