//! The step `start`. Its work begins after the activation, and runs beside the steps between the two.

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use etcd_sync_model::journal::{Details, Run, SkipReason, StepOutcome};
use futures_util::future::{FutureExt, LocalBoxFuture};
use tokio::time::sleep;
use tracing::warn;

use crate::output::{palette, show};
use crate::switch::Context;
use crate::switch::plan::urgent_tasks_text;
use crate::switch::start::flags::StartArgs;
use crate::switch::start::{Progress, StartRequest, Started};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

type StartResult = Result<Option<Started>>;

/// The start of one attempt.
#[derive(Default)]
pub struct StartStep<'a> {
    progress: Rc<Progress>,
    running: Option<LocalBoxFuture<'a, StartResult>>,
    ended: Option<StartResult>,
    /// The result that the step has recorded.
    pub started: Option<Started>,
}

impl<'a> StartStep<'a> {
    /// Begins the work, unless it has begun.
    pub fn begin(&mut self, context: &'a Context<'a>) {
        if self.running.is_none() && self.ended.is_none() {
            let progress = Rc::clone(&self.progress);
            let work = async move { start(context, context.procedure.start, &progress, None).await };
            self.running = Some(work.boxed_local());
        }
    }

    /// Lets the work proceed until `other` has ended.
    pub async fn beside<T>(&mut self, other: impl Future<Output = T>) -> T {
        let work = async {
            self.await_end().await;
            pending().await
        };
        tokio::select! {
            result = other => result,
            never = work => never,
        }
    }

    /// Waits for the end of the work. If a backend does not start, it offers to go on without it.
    pub async fn finish(&mut self, context: &Context<'_>, run: &Run) -> Result<StepOutcome> {
        if !context.scope.has_kubernetes() {
            return Ok(SkipReason::NoKubernetes.into());
        }
        let progress = Rc::clone(&self.progress);
        let tasks = urgent_tasks_text(run, palette());
        let has_ended_earlier = self.running.is_none();
        progress.follow(self.await_end(), &tasks).await;
        let mut args = context.procedure.start;
        let mut started = self.ended.take().transpose()?.flatten();
        // The API server, a backend or a workload may have started during the earlier steps.
        if has_ended_earlier && started.as_ref().is_none_or(|started| started.ready_ms.is_none()) {
            started = progress.follow(start(context, args, &progress, started), &tasks).await?;
        }
        if let Some(blocked) = started.as_ref().filter(|started| started.pods_blocked)
            && accepts_missing_webhooks(context, blocked)?
        {
            args.start_without_webhooks = true;
            started = progress.follow(start(context, args, &progress, started), "").await?;
        }
        let outcome = started.as_ref().map(Started::outcome);
        self.started = started;
        Ok(outcome.unwrap_or_else(|| StepOutcome::skipped(Details::NoPod, "no API server runs")))
    }

    /// Lets the work go on until the pods exist, after a run has stopped at another step. The operator may do that step
    /// by hand.
    pub async fn linger(&mut self) {
        let progress = Rc::clone(&self.progress);
        let has_pods = async {
            while !progress.is_watching() {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = has_pods => {}
            () = progress.follow(self.await_end(), "") => {}
        }
        match self.ended.take() {
            Some(Ok(started)) => self.started = started.filter(|started| started.pods_blocked),
            Some(Err(error)) => warn!("{error:#}"),
            None => {}
        }
    }

    async fn await_end(&mut self) {
        if let Some(running) = &mut self.running {
            self.ended = Some(running.await);
            self.running = None;
        }
    }
}

/// Starts the workloads, and keeps the restarts of an `earlier` start.
async fn start(context: &Context<'_>, args: StartArgs, progress: &Progress, earlier: Option<Started>) -> StartResult {
    let request = StartRequest { args, api_server: context.standby.as_ref().ok(), awaits_readiness: true };
    let mut started = Box::pin(context.become_primary().start(request, progress)).await?;
    if let Some((started, earlier)) = started.as_mut().zip(earlier) {
        started.restarts.add_earlier(earlier.restarts);
    }
    Ok(started)
}

/// `--yes` does not answer this question, because the plan did not show it.
fn accepts_missing_webhooks(context: &Context<'_>, blocked: &Started) -> Result<bool> {
    let confirm = context.procedure.confirm;
    if confirm.yes {
        return Ok(false);
    }
    show(&blocked.causes_text());
    let prompt = "Type without to start the pods without these webhooks, or press Enter to stop: ";
    Ok(confirm.ask(prompt, "without")?.is_ok())
}
