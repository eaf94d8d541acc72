//! `etcd-sync failover --to`: promotes the standby as it was at an earlier moment.

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_model::findings::Finding;
use etcd_sync_model::journal::{Command, RewindTarget, Run, Step};
use etcd_sync_model::rewind::RewindPlan;
use etcd_sync_pair::damage::{History, Scanner};
use etcd_sync_pair::undo_log::LoadedLog;
use tokio::time::timeout;

use super::checks::{Checks, Rewound};
use super::flags::RewindFlags;
use super::report;
use crate::checks::liveness::{PRIMARY_TIMEOUT, position};
use crate::output::{refuse, show, show_paragraph};
use crate::switch::plan::{SwitchRefusal, rewind_text};
use crate::switch::steps::{self, Planned, RewindSteps, SwitchKind, SwitchSteps};
use crate::switch::{CheckedSwitch, Context, PreparedRun, facts, prepare_switch};
use crate::write_back::undo_log;

/// Checks a new rewind, or the one with the target `resumed`.
pub(super) async fn read<'a>(
    checks: &Checks<'a>,
    flags: &'a RewindFlags,
    resumed: Option<RewindTarget>,
) -> Result<CheckedSwitch<'a>> {
    let context = checks.context;
    let Config { link, standby, .. } = context.config;
    show_paragraph(&format!("FAILOVER of pair {link} to an earlier moment of {}.", standby.label()));
    let (mut prepared, steps, log) = prepare(checks, flags, resumed).await?;
    let checked = check(checks, &steps, log, &mut prepared.run).await;
    let findings = checked.map_err(|error| report::stopped(&prepared.run, error))?;
    let kind = SwitchKind::Rewind(Box::new(steps));
    Ok(CheckedSwitch { prepared, steps: SwitchSteps::new(context, findings, kind) })
}

/// Finds the target, and plans the run. Also returns the undo log if it had to be read.
async fn prepare<'a>(
    checks: &Checks<'_>,
    flags: &'a RewindFlags,
    resumed: Option<RewindTarget>,
) -> Result<(PreparedRun, RewindSteps<'a>, Option<LoadedLog>)> {
    let context = checks.context;
    let destroyed_max = flags.accept_destroyed;
    let (target, log) = match (&flags.to, resumed) {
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
    let stops_primary = checks.flags.despite_live_primary.is_none() && is_primary_up(context).await?;
    let steps = RewindSteps::new(target, stops_primary.then_some(&flags.writers), flags.backup.clone(), flags.in_pod);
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

/// Runs the checks and shows the rewind. Returns the preflight's findings, or `None` if an earlier attempt has already
/// stopped replication.
async fn check(
    checks: &Checks<'_>,
    steps: &RewindSteps<'_>,
    log: Option<LoadedLog>,
    run: &mut Run,
) -> Result<Option<Vec<Finding>>> {
    let Checks { context, .. } = *checks;
    if steps::is_promoted(context, run).await? {
        return Ok(None);
    }
    let stops_primary = steps.stops_primary();
    if stops_primary {
        facts::check_api_server(context).await?;
    }
    if position::record_with_checkpoint(&context.pair).await?.1.is_rewinding() {
        if !stops_primary {
            checks.confirm_primary_down(run).await?;
        }
        return Ok(None);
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
    let Context { pair, scope, encryption, .. } = context;
    let mut scanner = Scanner::new(History { standby: &pair.standby, keys: &pair.keys, scope, encryption });
    let rewound = Rewound { target, stops_primary, settled_keys: &RewindPlan::settled_keys(&earlier, &plan) };
    let findings = checks.run(run, &mut scanner, Some(rewound)).await?.findings;
    show(&format!("\n{}", rewind_text::text(&plan, target)));
    let removed = Vec::from_iter(plan.removed(scope, &encryption.keyring));
    steps.check_room(context, &plan, &removed).await?;
    let mut account = run.account();
    rewind_text::add_to_account(&plan, &mut account, &removed);
    run.set_account(account);
    Ok(Some(findings))
}
