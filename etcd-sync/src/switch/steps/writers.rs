//! The step `stop-writers` of a switchover, and of a rewind whose primary is up.

use std::time::Duration;

use anyhow::Result;
use common_runtime::countdown::Countdown;
use common_runtime::shell;
use common_text::wrap;
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_model::findings::Check;
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Action, Details, Step, StepOutcome};
use etcd_sync_pair::cluster::distribution;
use etcd_sync_pair::record::links::{Link, others, ranges_of_all_links};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::leases::Leases;
use super::volume_pods::SharedVolumes;
use crate::kubernetes::volumes::plan::{still_listed_text, stop_instructions};
use crate::output::instruct;
use crate::output::site::Site;
use crate::output::task::command_text;
use crate::switch::Context;
use crate::switch::flags::WriterFlags;
use crate::switch::idle::{IDLE_TIME, Stop, await_idle};
use crate::switch::journal::Journal;
use crate::switch::running_writers::{Clearance, RunningWriters, WritersRefusal};

/// The pause between two requests to an etcd that has stopped.
const ETCD_PAUSE: Duration = Duration::from_millis(500);

/// Plans the step. Without `flags`, the plan shows the defaults.
pub fn plan(flags: Option<&WriterFlags>) -> Action {
    Action::StopWriters { command: flags.and_then(|flags| flags.stop_writers_command.as_deref()).map(redacted_command) }
}

/// Runs `--stop-writers-command` or asks the operator to stop the writers, then waits until the primary is idle.
pub async fn stop_writers(
    context: &Context<'_>,
    flags: &WriterFlags,
    volumes: &mut SharedVolumes,
    journal: &mut Journal,
) -> Result<StepOutcome> {
    let WriterFlags { stop_writers_command: command, writers_timeout, .. } = flags;
    let site = Site::primary(context.config);
    let confirm = context.procedure.confirm;
    volumes.follow(context, false).await?;
    if command.is_none() || !confirm.yes {
        let pods = volumes.pods(context).await?;
        if !pods.is_empty() {
            instruct(&stop_instructions(&pods, &site));
            // The command stops the API servers without a prompt.
            let prompt = "Type stopped when you have done that, or if your command does it: ";
            if command.is_some()
                && let Err(reason) = confirm.ask(prompt, "stopped")?
            {
                return Ok(StepOutcome::failed(Details::NotConfirmed, reason.to_string()));
            }
        }
    }
    let written = WrittenRanges::read(context).await?;
    let ranges = &written.all;
    let prefixes = Vec::from_iter(written.prefixes.iter().map(String::as_str));
    let mut leases = Leases::find(context, written.plain()).await?;
    let distribution = distribution::recognize(&context.pair.primary, context.scope).await?;
    if distribution != journal.run().distribution {
        journal.update(|run| run.primary_distribution = Some(distribution)).await?;
    }
    let stop = match command {
        Some(_) => Stop::ByCommand,
        None => Stop::by_hand(&context.pair.primary, ranges, &prefixes).await?,
    };
    match command {
        // Run it in every attempt, because the writers may have been started again.
        Some(command) => {
            let variables = [("ETCD_SYNC_RUN", journal.run().id.clone())];
            if let Err(reason) = shell::run(command, "stop-writers-command", &[], &variables, *writers_timeout).await {
                let command = redacted_command(command);
                let message =
                    format!("{command} {reason}. Fix it, or stop the API servers{} by hand", site.after("of"));
                return Ok(StepOutcome::failed(Details::CommandFailed, message));
            }
        }
        None => {
            let primary = site.or("the primary");
            let text = format!("Stop all writes to {primary}'s etcd now. On each of its control plane nodes, run:");
            let rest = format!(
                "An API server may take 30 seconds to stop. Alternatively, block the client port of {primary}'s etcd \
                 for everything except this command and the synchronizer."
            );
            let text = if journal.run().without_kubernetes {
                indented(&format!("Now stop every application that writes synchronized keys to {primary}."))
            } else {
                indented(&text) + &stop_command_text(distribution) + &indented(&rest)
            };
            instruct(&text);
            let prompt = "Type stopped when you have done that: ";
            if let Err(reason) = confirm.ask(prompt, "stopped")? {
                return Ok(StepOutcome::failed(Details::NotConfirmed, reason.to_string()));
            }
        }
    }
    if let Some(outcome) = Box::pin(await_etcd(context, distribution, *writers_timeout)).await {
        return Ok(outcome);
    }
    let api = context.config.api_servers.primary.as_ref();
    // This wait comes first, so that the next one covers the last writes of an application that stops meanwhile.
    let mut locks = Box::pin(leases.await_abandoned(*writers_timeout)).await?;
    if locks.clearance(&context.procedure.accept, confirm.yes) == Clearance::Refused {
        return Ok(refused(locks, site));
    }
    info!("waiting until the primary has had no writes for up to {} s", IDLE_TIME.as_secs());
    let servers = (&prefixes[..], &context.encryption);
    let quiet = await_idle(&context.pair.primary, ranges, api, servers, stop, *writers_timeout, |last| {
        info!("the primary still receives writes, so the wait starts again: {last}")
    })
    .await?;
    let revision = match quiet {
        Ok(revision) => revision,
        Err(timed_out) => {
            let message = timed_out.text(site.or("the primary"), *writers_timeout);
            let stopped_etcd = Box::pin(await_etcd(context, distribution, Duration::ZERO)).await;
            return Ok(stopped_etcd.unwrap_or_else(|| StepOutcome::failed(Details::NotIdle, message)));
        }
    };
    // A supervisor may have started the application again.
    if leases.may_have_changed(revision) {
        locks = Box::pin(leases.await_abandoned(*writers_timeout)).await?;
    }
    for writers in [locks, RunningWriters::Pods(volumes.pods(context).await?)] {
        if let Some(failure) = clear(context, writers, journal).await? {
            return Ok(failure);
        }
    }
    Ok(StepOutcome::done(Details::WritesStopped { revision }, format!("writes stopped at revision {revision}")))
}

/// Finds writers at which the step is bound to fail, because the run is unattended and nothing stops them.
pub async fn lasting_writers(
    context: &Context<'_>,
    flags: &WriterFlags,
    volumes: &mut SharedVolumes,
) -> Result<Option<WritersRefusal>> {
    let procedure = context.procedure;
    if !procedure.confirm.yes {
        return Ok(None);
    }
    let has_command = flags.stop_writers_command.is_some();
    let is_refused = |writers: &RunningWriters| writers.clearance(&procedure.accept, true) == Clearance::Refused;
    let mut writers = RunningWriters::lasting_pods(volumes.pods(context).await?, has_command);
    if !is_refused(&writers) && !has_command && !Check::Locks.is_in(&procedure.accept) {
        let plain = WrittenRanges::read(context).await?.plain();
        writers = Leases::find(context, plain).await?.await_abandoned(flags.writers_timeout).await?;
    }
    Ok(is_refused(&writers).then(|| WritersRefusal { writers, primary: Site::primary(context.config) }))
}

/// The keys of all links, because a promotion ends all.
struct WrittenRanges {
    all: Vec<KeyRange>,
    /// The API servers' prefixes.
    prefixes: Vec<String>,
}

impl WrittenRanges {
    async fn read(Context { pair, scope, .. }: &Context<'_>) -> Result<WrittenRanges> {
        let all = ranges_of_all_links(&pair.standby, &pair.keys, scope).await?;
        let others = others(&pair.standby, &pair.keys).await?;
        let of_others = others.iter().filter_map(Link::prefix_list).flatten();
        Ok(WrittenRanges { all, prefixes: scope.kubernetes_prefixes().map(str::to_owned).chain(of_others).collect() })
    }

    fn plain(&self) -> Vec<KeyRange> {
        let kubernetes = Vec::from_iter(self.prefixes.iter().map(|prefix| KeyRange::prefix(prefix.as_bytes())));
        self.all.iter().flat_map(|range| range.without(&kubernetes)).collect()
    }
}

/// Returns the step's failure, unless the writers are gone, accepted, or confirmed to be stopped.
async fn clear(context: &Context<'_>, writers: RunningWriters, journal: &mut Journal) -> Result<Option<StepOutcome>> {
    let procedure = context.procedure;
    let site = Site::primary(context.config);
    let is_confirmed = match writers.clearance(&procedure.accept, procedure.confirm.yes) {
        Clearance::Given => false,
        Clearance::Refused => return Ok(Some(refused(writers, site))),
        Clearance::Ask => {
            instruct(&match &writers {
                RunningWriters::Pods(pods) => still_listed_text(pods, &site),
                RunningWriters::Locks(locks) => {
                    let keys = &locks.keys;
                    indented(&format!("WARNING: applications may still hold the leases of these keys: {keys}."))
                }
            });
            let prompt = "Type confirmed if they are stopped, or press Enter to cancel: ";
            if let Err(reason) = procedure.confirm.ask(prompt, "confirmed")? {
                let message = format!("writers may still run: {reason}");
                return Ok(Some(StepOutcome::failed(Details::NotConfirmed, message)));
            }
            true
        }
    };
    // The final report names the accepted writers.
    let mut run = journal.run().clone();
    match writers {
        RunningWriters::Pods(_) if is_confirmed => run.unstopped_pods = Default::default(),
        // An earlier attempt at the promotion may have deleted the Pods, but not stopped their containers.
        RunningWriters::Pods(pods) if pods.is_empty() && run.last(Step::Promote).is_some() => {}
        RunningWriters::Pods(pods) => run.unstopped_pods = pods.truncated(),
        RunningWriters::Locks(locks) => run.leased_keys = if is_confirmed { Default::default() } else { locks.keys },
    }
    if run != *journal.run() {
        journal.update(|stored| *stored = run).await?;
    }
    Ok(None)
}

fn refused(writers: RunningWriters, primary: Site) -> StepOutcome {
    let refusal = WritersRefusal { writers, primary };
    instruct(&refusal.instructions());
    StepOutcome::failed(Details::Refused, refusal.to_string())
}

/// Waits for the primary's etcd, if one service runs it and the API server. Stopping that service is the obvious way to
/// stop the writers, but the later steps read this etcd. Returns the step's failure if it does not answer within `limit`.
async fn await_etcd(context: &Context<'_>, distribution: Distribution, limit: Duration) -> Option<StepOutcome> {
    let service = distribution.data().etcd.service.as_ref()?;
    let is_down = async || context.pair.primary.identity().await.is_err_and(|error| error.is_transient());
    if !is_down().await {
        return None;
    }
    let site = Site::primary(context.config);
    let primary = site.or("the primary");
    let text = format!(
        "The etcd of {primary} does not answer, and the switch needs it. If {service} is stopped, start it without \
         the API server. On all control plane nodes at once, run:"
    );
    instruct(&(indented(&text) + &stop_command_text(distribution)));
    let deadline = Instant::now() + limit;
    let _countdown = Countdown::start("waiting for the primary's etcd, at most", limit);
    while Instant::now() < deadline {
        sleep(ETCD_PAUSE).await;
        if !is_down().await {
            return None;
        }
    }
    let message = format!(
        "the etcd of {primary} does not answer, so nothing was promoted. Start {service} without the API server. If \
         {primary} is lost, run `etcd-sync journal --abandon` and fail over"
    );
    Some(StepOutcome::failed(Details::NotIdle, message))
}

fn indented(text: &str) -> String {
    wrap(text, "     ", "     ")
}

fn stop_command_text(distribution: Distribution) -> String {
    command_text(&distribution.data().api_server.stop, "       ")
}
