//! One attempt of a rejoin or a discard: where it starts, its execution, and the parts of the report that both have.

use anyhow::{Error, Result};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::journal::Run;
use etcd_sync_pair::cluster::distribution;

use super::context::Rejoin;
use super::handover::hand_over;
use super::plan::{RejoinRefusal, RejoinResult};
use super::space::Growth;
use super::state::RejoinState;
use crate::kubernetes::volumes;
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::{CommandOutcome, is_refusal, refuse, show};
use crate::saved::backup::Backup;
use crate::switch::plan::{enable_api_servers_task, run_report};
use crate::switch::{AttemptResult, JournalCopy, PreparedRun, Steps};

/// The work that is left. `P` is the command's plan.
pub enum Work<P> {
    /// All steps.
    Planned { prepared: PreparedRun, plan: P, growth: Growth, backup: Backup },
    /// The steps after the role change, which an earlier attempt has made.
    Copy { prepared: PreparedRun, rejoining: Rejoining },
    /// None, for this reason. `unfinished` is a run that was interrupted before it recorded its end.
    Nothing { reason: String, unfinished: Option<PreparedRun>, last_run: Option<Box<Run>> },
}

/// How far the command has come.
#[derive(Default)]
pub struct Progress {
    /// The run that is about to start or continue.
    pub prepared_run: Option<Run>,
    /// The run for the JSON document. It stays `None` until a real run has started.
    pub run: Option<Run>,
    /// The reason why there is nothing to do.
    pub skipped: Option<String>,
    pub attempt: Option<Attempt>,
    pub manual_tasks: Vec<ManualTask>,
}

/// The result of executing the steps.
pub struct Attempt {
    pub done: RejoinResult,
    pub has_failed: bool,
    pub journal_copy: JournalCopy,
}

impl<P> Work<P> {
    pub fn plan(&self) -> Option<&P> {
        if let Work::Planned { plan, .. } = self { Some(plan) } else { None }
    }

    /// Whether an earlier attempt has changed the role, and has left its run unfinished.
    pub fn is_confirmed(&self) -> bool {
        matches!(self, Work::Copy { .. } | Work::Nothing { unfinished: Some(_), .. })
    }

    /// The progress before the execution.
    pub fn progress(&self, is_dry_run: bool) -> Progress {
        match self {
            Work::Planned { prepared, .. } | Work::Copy { prepared, .. } => Progress {
                prepared_run: Some(prepared.run.clone()),
                run: is_dry_run.then(|| prepared.run.clone()),
                ..Progress::default()
            },
            Work::Nothing { reason, last_run, .. } => {
                Progress { run: last_run.as_deref().cloned(), skipped: Some(reason.clone()), ..Progress::default() }
            }
        }
    }
}

impl Progress {
    /// Whether there is nothing to do, and the last run has ended with a warning.
    pub fn has_earlier_warnings(&self) -> bool {
        self.skipped.is_some() && self.run.as_ref().is_some_and(run_report::has_warnings)
    }
}

impl Rejoin<'_> {
    /// The work on a cluster that is already the standby. Another command's unfinished run does not matter then.
    pub async fn nothing_to_do<P>(&self, reason: String, last_run: Option<Run>) -> Result<Work<P>> {
        let executor = self.executor();
        let unfinished = executor.own_open_run().await?.map(|journal| {
            let plan = journal.run().plan.clone();
            executor.prepare(Some(journal), plan)
        });
        Ok(Work::Nothing { reason, unfinished: unfinished.transpose()?, last_run: last_run.map(Box::new) })
    }

    /// Shows the pods that end and the space that the run needs. Refuses a run whose values could not be saved,
    /// or whose waiting objects a running program would miss.
    pub async fn check_consequences(&self, state: &RejoinState, growth: &Growth, backup: &Backup) -> Result<()> {
        self.show_ending_pods(state).await?;
        let readers = self.become_standby(state).readers().await?;
        if !readers.0.is_empty() {
            return refuse(RejoinRefusal::Readers(readers));
        }
        growth.show_and_check(&self.pair, backup, &Site::standby(self.config)).await?;
        if !self.options.confirm.dry_run {
            backup.check_terminal()?;
            backup.check_later_values()?;
        }
        Ok(())
    }

    /// Executes the remaining steps. `cordoned` is the cluster whose nodes a switch has left cordoned.
    pub async fn carry_out(
        &self,
        prepared: PreparedRun,
        mut steps: impl Steps + AsMut<RejoinResult>,
        cordoned: Side,
        progress: &mut Progress,
    ) -> Result<CommandOutcome> {
        let Rejoin { config, pair, .. } = self;
        let executor = self.executor();
        let with_volumes = volumes::pods_with_volumes(config, pair).await;
        let (run, error) = match Box::pin(executor.execute(prepared, &mut steps)).await {
            Ok(AttemptResult { run, error }) => (Some(run), error),
            Err(error) if is_refusal(&error) => return Err(error),
            Err(error) => (None, Some(error)),
        };
        let mut done = std::mem::take(steps.as_mut());
        if error.is_none() {
            hand_over(config, pair, &mut done).await;
            // The report asks to start the API servers even without this command.
            if let Ok(distribution) = distribution::recognize(&pair.standby, &config.scope).await {
                let standby = Site::standby(config);
                progress.manual_tasks.extend(enable_api_servers_task(distribution, standby.or("the standby")));
            }
            progress.manual_tasks.extend(volumes::new_standby_tasks(config, pair, with_volumes).await);
            let cordons = volumes::cordons(config, pair.etcd(cordoned)).await;
            let site = Site::new(config.connection(cordoned).name());
            progress.manual_tasks.extend(cordons.uncordon_task(site.or(&format!("the {cordoned}"))));
        }
        // Report even after an error, because the role may have changed and values may be saved.
        let outcome = CommandOutcome::success_if(done.is_good());
        let journal_copy = run.as_ref().map(|run| executor.journal_copy(run)).unwrap_or_default();
        progress.attempt = Some(Attempt { done, has_failed: error.is_some(), journal_copy });
        progress.run = run;
        error.map_or(Ok(outcome), Err)
    }

    /// Closes a run that was interrupted after its last step.
    pub async fn record_end(
        &self,
        unfinished: Option<PreparedRun>,
        mut steps: impl Steps,
        progress: &mut Progress,
    ) -> Result<CommandOutcome> {
        if let Some(prepared) = unfinished {
            show("An earlier run was interrupted before it recorded its end. Recording it now.\n");
            // A failure must not be reported as nothing to do.
            let skipped = progress.skipped.take();
            let AttemptResult { run, error } = Box::pin(self.executor().execute(prepared, &mut steps)).await?;
            show(&(self.executor().journal_copy(&run).text() + "\n"));
            error.map_or(Ok::<_, Error>(()), Err)?;
            progress.run = Some(run);
            progress.skipped = skipped;
        }
        Ok(CommandOutcome::success_if(!progress.has_earlier_warnings()))
    }
}
