//! `etcd-sync failover`: promotes the standby when the primary is down.

pub mod flags;
mod report;
mod rewind;

use std::collections::HashSet;

use anyhow::Result;
use common_runtime::clock::now_ms;
use common_text::style::Tone;
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_inspect::damage::{DamageScan, History, Scanner};
use etcd_sync_planner::damage::{Damaged, text};
use etcd_sync_planner::preflight::Check;
use etcd_sync_planner::procedure::account::{Account, Cause};
use etcd_sync_planner::procedure::liveness::{Alive, SERVES_NOTHING};
use etcd_sync_planner::procedure::{
    AcceptedRisks, Command, HistoryCheck, Loss, MissingKeys, MissingKeysRefusal, Refusal, Run, UncheckedReason,
    WorkloadReachability, decide, readiness_text,
};
use etcd_sync_preflight::{Purpose, Readiness};
use etcd_sync_undo_log::Moment;

use self::flags::{FailoverConfig, FailoverFlags};
use crate::executor::procedure::account::{add_preflight, add_repairs, link_state};
use crate::executor::procedure::facts::{self, FinalPosition};
use crate::executor::procedure::liveness::PrimaryProbe;
use crate::executor::procedure::partition::probe_workloads;
use crate::executor::procedure::preflight::run_preflight;
use crate::executor::procedure::steps::{self, SwitchKind, SwitchSteps};
use crate::executor::procedure::{Context, Executor, confirm_and_execute, prepare_switch};
use crate::output::{Confirmation, Ending, confirm, is_refusal, palette, refuse, show};

/// The maximum number of damaged keys that are listed.
const DAMAGED_SHOWN: usize = 20;

/// Runs the checks, shows the loss and the plan, and executes the steps. Exits with 1 if refused or if a step fails.
pub async fn run(config: Config, FailoverConfig { procedure, flags, rewind }: FailoverConfig) -> Result<Ending> {
    let context = Context::for_failover(&config, &procedure).await?;
    let executor = context.executor(Command::Failover);
    let open = match executor.open().await {
        // A run of another command is refused below.
        Err(error) if is_refusal(&error) => None,
        open => open?,
    };
    let resumed = open.as_ref().and_then(|journal| journal.run().rewind_target()).cloned();
    if rewind.to.is_some() || resumed.is_some() {
        return rewind::run(Guards { context: &context, flags: &flags, executor: &executor }, &rewind, resumed).await;
    }
    show(&format!("FAILOVER of link {}: the standby replaces a primary that is down.\n", config.link));
    let planned = steps::plan(&context, Command::Failover, None);
    let mut prepared = prepare_switch(&context, &executor, planned).await?;
    let is_promoted = steps::is_promoted(&context, &prepared.run).await?;
    let Context { pair, scope, encryption, .. } = &context;
    let mut scanner = Scanner::new(History { standby: &pair.standby, keys: &pair.keys, scope, encryption });
    let findings = match is_promoted {
        true => None,
        false => {
            let guards = Guards { context: &context, flags: &flags, executor: &executor };
            match guards.run(&mut prepared.run, &mut scanner, None).await {
                Ok(preflight) => Some(preflight.findings),
                Err(error) => return Ok(report::stopped(prepared, error)),
            }
        }
    };
    let kind = SwitchKind::Failover { scanner: Box::new(scanner) };
    confirm_and_execute(&context, &executor, prepared, &mut SwitchSteps { context: &context, findings, kind }).await
}

/// The checks and confirmations that precede a failover.
struct Guards<'a> {
    context: &'a Context<'a>,
    flags: &'a FailoverFlags,
    executor: &'a Executor<'a>,
}

/// The ways in which a rewind changes the checks.
struct Rewound<'a> {
    target: Moment,
    /// The run will stop the primary, so it need not be down.
    stops_primary: bool,
    /// The keys that the rewind gives their values, so that their present state does not matter.
    settled_keys: &'a HashSet<String>,
}

impl Guards<'_> {
    /// Records the loss and the accepted risks in the run. Returns the preflight's result, or a refusal.
    async fn run(&self, run: &mut Run, scanner: &mut Scanner<'_>, rewound: Option<Rewound<'_>>) -> Result<Readiness> {
        let Guards { context, flags, executor } = self;
        facts::check_role(context).await?;
        run.accepted = AcceptedRisks {
            checks: context.procedure.accept.clone(),
            unchecked: flags.accept_unchecked,
            ..AcceptedRisks::default()
        };
        let (checkpoint, mut loss, workloads) = if rewound.as_ref().is_some_and(|rewound| rewound.stops_primary) {
            let (record, checkpoint) = facts::record_with_checkpoint(&context.pair).await?;
            let loss = Loss::new(&checkpoint, record.primary_contact, now_ms());
            (checkpoint, loss, None)
        } else {
            let (FinalPosition { checkpoint, loss, .. }, workloads) = self.confirm_primary_down(run).await?;
            (checkpoint, loss, Some(workloads).filter(|_| !run.accepted.live_primary))
        };
        if let Some(Rewound { target, .. }) = rewound {
            loss.applied_revision = target.revision;
            loss.offset = 0;
            loss.applied_ms = target.at_ms;
            loss.is_rewound = true;
        }
        let no_keys = HashSet::new();
        let is_rewound = rewound.is_some();
        let settled = rewound.map_or(&no_keys, |rewound| rewound.settled_keys);
        let mut account = Account::at(loss);
        if run.accepted.live_primary {
            account.add(Cause::LivePrimary);
        }
        if let Err(refusal) = decide::check_phase(checkpoint.phase, flags.accept_unchecked) {
            show(&format!("{}\n", account.text()));
            run.set_account(account);
            return refuse(refusal);
        }
        let mut preflight = run_preflight(context, Purpose::Failover).await?;
        preflight.record_in(run);
        let mut accepted = context.procedure.accept.clone();
        if decide::accepts_mismatched(&preflight.facts.compared, flags.accept_mismatched) {
            accepted.push(Check::Values.name().to_owned());
        }
        // Scan the history last, because etcd blocks the standby's writes while it loads the history.
        let mut state = link_state(&context.pair, executor.link, &mut account).await;
        let mut found = self.scan_history(scanner).await;
        found.damaged.retain(|one| !settled.contains(&printable(&one.before.key)));
        preflight.findings = preflight.failover_findings(&HistoryCheck::of(&found.damaged, found.is_complete));
        add_repairs(&mut state.ledgers, scanner);
        account.add_history(&found.damaged, found.is_complete);
        // A rewind drops the primary's later changes on purpose, so the keys that they would delete are no loss.
        if let Some(request) = state.approval_request.as_mut().filter(|_| is_rewound) {
            request.losses = None;
        }
        add_preflight(&mut account, &state, &preflight);
        account.remove_differences(settled);
        show(&account.brief());
        run.set_account(account);
        if let Some(workloads) = workloads {
            show(&wrap(&workloads.text(palette()), "", ""));
        }
        show(&readiness_text(Command::Failover, &preflight.findings, &accepted, palette()));
        if !found.damaged.is_empty() {
            show(&format!(
                "\n{}Run `etcd-sync repair` to recover them from the standby's own history.\n",
                text(&found.damaged, DAMAGED_SHOWN)
            ));
        }
        self.confirm_unchecked(&preflight, found.is_complete, run)?;
        self.confirm_missing(&preflight, &found.damaged, settled, run).await?;
        decide::check_failover_findings(&preflight.findings, &accepted).or_else(refuse)?;
        Ok(preflight)
    }

    /// Refuses or prompts if the primary may be up. Returns the standby's final position and the reachability of the
    /// workload clusters.
    async fn confirm_primary_down(&self, run: &mut Run) -> Result<(FinalPosition, WorkloadReachability)> {
        let Guards { context, flags, .. } = self;
        let Context { config, pair, .. } = context;
        let words = flags.despite_live_primary.as_deref();
        let procedure = context.procedure;
        let probe = PrimaryProbe::new(config, pair).await?;
        let probed = probe.once().await;
        let serving_evidence = probed.clone().evidence(false).filter(Alive::serves);
        decide::check_primary_down(serving_evidence.as_ref(), words, procedure.confirm.yes).or_else(refuse)?;
        let workloads = async { Ok(probe_workloads(&procedure.restart.workload_kubeconfigs).await) };
        let ((alive, position), workloads) = tokio::try_join!(probe.watch(probed, flags.outage.silent_for), workloads)?;
        let confirmation = decide::check_primary_down(alive.as_ref(), words, procedure.confirm.yes).or_else(refuse)?;
        let Some(alive) = alive else { return Ok((position, workloads)) };
        run.accepted.live_primary = alive.serves();
        run.accepted.serves_nothing = !alive.serves();
        if confirmation == decide::Confirmation::Needed {
            if procedure.confirm.dry_run {
                show(&wrap(
                    &format!("POSSIBLY UP: {alive}. A real run asks you to confirm that it serves no users."),
                    "",
                    "",
                ));
            }
            let prompt = format!(
                "{}If it serves no users, type \"{SERVES_NOTHING}\". Press Enter to stop: ",
                wrap(&format!("WARNING: {alive}."), "", "")
            );
            if let Confirmation::No(why) = confirm(&prompt, SERVES_NOTHING, procedure.confirm.dry_run)? {
                return refuse(Refusal::PerhapsAliveDeclined { alive, why: why.to_string() });
            }
        }
        Ok((position, workloads))
    }

    /// Refuses or prompts if missing keys cannot be ruled out.
    fn confirm_unchecked(&self, preflight: &Readiness, is_complete: bool, run: &mut Run) -> Result<()> {
        let procedure = self.context.procedure;
        let unknown = decide::unchecked_reason(&preflight.facts.compared, preflight.facts.contact_ms());
        let unknown = unknown.or((!is_complete).then_some(UncheckedReason::HistoryCompacted));
        let confirmation =
            decide::confirm_unchecked(unknown.as_ref(), self.flags.accept_unchecked, procedure.confirm.yes);
        let (decide::Confirmation::Needed, Some(unknown)) = (confirmation.or_else(refuse)?, unknown) else {
            return Ok(());
        };
        if procedure.confirm.dry_run {
            let warning = palette().paint(Tone::Warning, "WARNING");
            let notice = format!("{warning}: {unknown}. A real run needs your approval or --accept-unchecked.");
            show(&wrap(&notice, "", ""));
        }
        let prompt = wrap(&format!("WARNING: {unknown}."), "", "")
            + "Type unchecked to continue anyway, or press Enter to cancel: ";
        match confirm(&prompt, "unchecked", procedure.confirm.dry_run)? {
            Confirmation::Yes => run.accepted.unchecked = true,
            Confirmation::No(why) => return refuse(Refusal::UncheckedDeclined { unknown, why: why.to_string() }),
        }
        Ok(())
    }

    /// Refuses or prompts if keys are missing.
    async fn confirm_missing(
        &self,
        preflight: &Readiness,
        damaged: &[Damaged],
        settled: &HashSet<String>,
        run: &mut Run,
    ) -> Result<()> {
        let flags = self.flags;
        let procedure = self.context.procedure;
        let comparison = decide::last_comparison(&preflight.facts.compared);
        let (mut missed, mut missed_keys) =
            comparison.map_or((0, vec![]), |comparison| (comparison.missed, comparison.missed_keys.clone()));
        missed -= missed_keys.extract_if(.., |key| settled.contains(key)).count() as u64;
        // Add the keys that other clients deleted on the standby.
        let is_new = |one: &&Damaged| one.is_lost() && !missed_keys.contains(&printable(&one.before.key));
        let lost: Vec<String> = damaged.iter().filter(is_new).map(|one| printable(&one.before.key)).collect();
        // The comparison lists only some of its missed keys. The lost keys may be among the others, so avoid counting
        // them twice.
        let unnamed = missed.saturating_sub(missed_keys.len() as u64);
        missed += (lost.len() as u64).saturating_sub(unnamed);
        missed_keys.extend(lost);
        if missed == 0 {
            return Ok(());
        }
        run.accepted.missed = missed;
        run.accepted.missed_keys = missed_keys.clone();
        if flags.accept_missing == Some(missed) {
            return Ok(());
        }
        let deleted = damaged.iter().filter(|one| one.is_lost()).map(|one| one.before.key.clone()).collect();
        let (doomed, unreadable) = facts::find_orphans(self.context, &deleted).await?;
        let seen_ms = comparison.and_then(|comparison| comparison.ended_ms);
        let missing = MissingKeys { missed, missed_keys, seen_ms, doomed, unreadable };
        let confirmation =
            decide::confirm_missing(&missing, flags.accept_missing, &procedure.accept, procedure.confirm.yes);
        if confirmation.or_else(refuse)? == decide::Confirmation::NotNeeded {
            return Ok(());
        }
        show(&format!("\n{}\n", missing.text(palette())));
        let prompt = format!("Type the number of missing keys ({missed}) to continue WITHOUT them, or Enter to stop: ");
        match confirm(&prompt, &missed.to_string(), false)? {
            Confirmation::Yes => Ok(()),
            Confirmation::No(why) => refuse(Refusal::Missed {
                missing: Box::new(missing),
                why: MissingKeysRefusal::Declined(why.to_string()),
            }),
        }
    }

    /// Finds other clients' changes in the standby's history.
    async fn scan_history(&self, scanner: &mut Scanner<'_>) -> DamageScan {
        // A failed scan must not block a failover.
        scanner.scan().await.unwrap_or_else(|error| {
            let notice = format!("NOT KNOWN: other clients may have changed this standby ({error:#}).");
            show(&wrap(&notice, "", ""));
            DamageScan { damaged: vec![], is_complete: false }
        })
    }
}
