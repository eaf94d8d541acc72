//! `etcd-sync failover --to`: promotes the standby as it was at an earlier moment.

use anyhow::Result;
use etcd_sync_model::journal::{Command, RewindTarget, Run, Step};
use etcd_sync_model::promotion::Risks;
use etcd_sync_model::rewind::RewindPlan;
use etcd_sync_pair::undo_log::LoadedLog;
use tokio::time::timeout;

use super::plan::{FailoverFacts, RewindFacts};
use super::read::{Failover, Rewound};
use crate::checks::liveness::{PRIMARY_TIMEOUT, position};
use crate::output::{OnRefusal, is_refusal, refuse};
use crate::switch::plan::{SwitchRefusal, rewind_text};
use crate::switch::steps::{self, Planned, RewindSteps, SwitchKind, SwitchSteps};
use crate::switch::{CheckedSwitch, Context, PreparedRun, facts, prepare_switch, refusal_effect};
use crate::write_back::undo_log;

/// Reads the facts of a new rewind, or of the unfinished one.
pub(super) async fn read<'a>(failover: &Failover<'a>) -> Result<(CheckedSwitch<'a>, FailoverFacts)> {
    let (mut prepared, steps, log) = prepare(failover).await?;
    let effect = refusal_effect(&prepared.run);
    let facts = read_facts(failover, &steps, log, &mut prepared.run).await.on_refusal(effect)?;
    let steps = SwitchSteps::new(failover.context, facts.findings(), SwitchKind::Rewind(Box::new(steps)));
    Ok((CheckedSwitch { prepared, steps }, facts))
}

/// Finds the target, and plans the run. Also returns the undo log if it had to be read.
async fn prepare<'a>(failover: &Failover<'a>) -> Result<(PreparedRun, RewindSteps<'a>, Option<LoadedLog>)> {
    let Failover { context, rewind: flags, .. } = *failover;
    let destroyed_max = flags.accept_destroyed;
    let (target, log) = match (&flags.to, failover.resumed.clone()) {
        (to, Some(target)) if to.as_ref().is_none_or(|to| to.to_string() == target.given) => {
            (RewindTarget { destroyed_max: destroyed_max.unwrap_or(target.destroyed_max), ..target }, None)
        }
        (to, _) => {
            let to = to.as_ref().expect("a run without a stored target has --to");
            facts::check_role(context).await?;
            let log = undo_log::load(context.config, &context.pair).await?;
            let moment = undo_log::resolve(to, &log.log)?;
            (RewindTarget { given: to.to_string(), moment, destroyed_max: destroyed_max.unwrap_or(0) }, Some(log))
        }
    };
    let stops_primary = failover.flags.despite_live_primary.is_none() && is_primary_up(context).await?;
    let writers = stops_primary.then_some(&flags.writers);
    let steps = RewindSteps::new(target, writers, flags.backup.clone(), context.procedure.in_pod);
    let mut plan = steps::plan(context, Command::Failover, None);
    steps.add_to(context, &mut plan);
    Ok((prepare_switch(context, Command::Failover, plan).await?, steps, log))
}

/// Whether the recorded primary's etcd answers, so that the run can demote it and see its writers stop.
async fn is_primary_up(context: &Context<'_>) -> Result<bool> {
    let (_, checkpoint) = position::record_with_checkpoint(&context.pair).await?;
    let identity = timeout(PRIMARY_TIMEOUT, context.pair.primary.identity()).await;
    Ok(matches!(identity, Ok(Ok(identity)) if identity.cluster_id == checkpoint.primary))
}

/// Reads only the primary if an earlier attempt has already stopped replication.
async fn read_facts(
    failover: &Failover<'_>,
    steps: &RewindSteps<'_>,
    log: Option<LoadedLog>,
    run: &mut Run,
) -> Result<FailoverFacts> {
    let context = failover.context;
    if steps::is_promoted(context, run).await? {
        return Ok(FailoverFacts::default());
    }
    let stops_primary = steps.stops_primary();
    if stops_primary {
        facts::check_api_server(context).await?;
    }
    if position::record_with_checkpoint(&context.pair).await?.1.is_rewinding() {
        let alive = if stops_primary { None } else { failover.watch_primary().await?.alive };
        return Ok(FailoverFacts { risks: Some(Risks::of_primary(alive)), ..FailoverFacts::default() });
    }
    if run.is_finished(Step::StopReplication) {
        return refuse(SwitchRefusal::RewindReleased);
    }
    let log = match log {
        Some(log) => log,
        None => undo_log::load(context.config, &context.pair).await?,
    };
    let Planned { plan, earlier, .. } = steps.plan(context, log).await?;
    let target = steps.target.moment;
    let accepted = steps.target.destroyed_max;
    if accepted > 0 && accepted != plan.real.len() as u64 {
        return refuse(SwitchRefusal::OtherDestroyed { accepted, real: plan.real.len() as u64 });
    }
    let settled_keys = &RewindPlan::settled_keys(&earlier, &plan);
    let rewound = Rewound { target, stops_primary, settled_keys };
    let facts = Box::pin(failover.read_facts(run, &mut context.scanner(), Some(rewound))).await?;
    if facts.standby.is_none() {
        return Ok(facts);
    }
    let removed = Vec::from_iter(plan.removed(context.scope, &context.encryption.keyring));
    let (space, backup_refusal) = match steps.room(context, &plan, &removed).await {
        Err(refusal) if is_refusal(&refusal) => (None, Some(refusal.to_string())),
        space => (space?, None),
    };
    let mut account = run.account();
    let loss_before = account.clone();
    rewind_text::add_to_account(&plan, &mut account, &removed);
    run.set_account(account);
    let text = format!("\n{}", rewind_text::text(&plan, target));
    let lasting_writers = match steps.writers {
        Some(flags) => Box::pin(steps::lasting_writers(context, flags, &mut Default::default())).await?,
        None => None,
    };
    Ok(FailoverFacts {
        rewind: Some(RewindFacts { loss_before, text, backup_refusal, lasting_writers }),
        space,
        ..facts
    })
}
