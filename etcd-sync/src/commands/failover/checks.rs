//! The checks and confirmations that precede a failover.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use common_runtime::clock::now_ms;
use common_text::style::Tone;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::damage::{Damaged, text};
use etcd_sync_model::findings::{Check, Purpose};
use etcd_sync_model::journal::account::{Account, Cause, LinkState};
use etcd_sync_model::journal::{AcceptedRisks, Command, Loss, Run, loss_report};
use etcd_sync_pair::damage::{DamageScan, Scanner};
use etcd_sync_pair::record::links::links;
use etcd_sync_undo_log::Moment;
use futures_util::TryStreamExt;

use super::flags::FailoverFlags;
use crate::checks::Readiness;
use crate::checks::liveness::PrimaryProbe;
use crate::checks::liveness::evidence::{Alive, SERVES_NOTHING};
use crate::checks::liveness::position::{self, FinalPosition};
use crate::checks::text::readiness_text;
use crate::checks::unchecked::{UncheckedReason, last_comparison, unchecked_reason};
use crate::checks::verdict::HistoryCheck;
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{Confirmation, confirm, palette, refuse, show, show_paragraph};
use crate::switch::account::{add_preflight, add_repairs, link_state};
use crate::switch::partition::probe_workloads;
use crate::switch::plan::{MissingKeys, MissingKeysRefusal, SwitchRefusal, WorkloadReachability, decide};
use crate::switch::preflight::{run_preflight, run_preflight_without_primary};
use crate::switch::{Context, facts};

/// The maximum number of damaged keys that are listed.
const DAMAGED_SHOWN: usize = 20;

/// A preflight that began longer ago is repeated.
const EARLY_PREFLIGHT_AGE_MAX: Duration = Duration::from_secs(15);

pub(super) struct Checks<'a> {
    pub context: &'a Context<'a>,
    pub flags: &'a FailoverFlags,
}

/// The ways in which a rewind changes the checks.
pub(super) struct Rewound<'a> {
    pub target: Moment,
    /// The run will stop the primary, so it need not be down.
    pub stops_primary: bool,
    /// The keys that the rewind gives their values, so that their present state does not matter.
    pub settled_keys: &'a HashSet<String>,
}

/// The state of the standby, as far as it can be read.
struct Evidence {
    preflight: Readiness,
    state: LinkState,
    history: DamageScan,
}

impl Checks<'_> {
    /// Records the loss and the accepted risks in the run. Returns the preflight's result, or a refusal.
    pub(super) async fn run(
        &self,
        run: &mut Run,
        scanner: &mut Scanner<'_>,
        rewound: Option<Rewound<'_>>,
    ) -> Result<Readiness> {
        let no_keys = HashSet::new();
        let settled = rewound.as_ref().map_or(&no_keys, |rewound| rewound.settled_keys);

        let began = Instant::now();
        let ((mut account, workloads), early) =
            tokio::try_join!(self.find_position(run, rewound.as_ref()), Box::pin(self.early_preflight()))?;
        let is_primary_silent = self.context.primary_silent_at.get().is_some();
        let preflight = match early.filter(|_| is_primary_silent && began.elapsed() < EARLY_PREFLIGHT_AGE_MAX) {
            Some(preflight) if self.has_final_checkpoint(&preflight).await? => preflight,
            _ => run_preflight(self.context, Purpose::Failover).await?,
        };
        let mut evidence = self.gather(preflight, scanner, &mut account, rewound.as_ref()).await;

        evidence.record_in(run, account, settled);
        run.leased_keys = self.last_leased_keys().await?;
        let accepted = self.accepted_checks(&evidence.preflight);
        evidence.show(run, workloads, &accepted);

        let Evidence { preflight, history, .. } = evidence;
        self.confirm_unchecked(&preflight, history.is_complete, run)?;
        self.confirm_missing(&preflight, &history.damaged, settled, run).await?;
        decide::check_failover_findings(&preflight.findings, &accepted).or_else(refuse)?;
        Ok(preflight)
    }

    /// Runs the preflight while the primary is probed, if the leader has already seen it down for long enough. The probe
    /// waits for its time limit if packets to the primary are dropped, and the standby is read meanwhile.
    async fn early_preflight(&self) -> Result<Option<Readiness>> {
        let probe = PrimaryProbe::new(self.context.config, &self.context.pair).await;
        // The search for the final position reports a record that cannot be read.
        let Ok(probe) = probe else { return Ok(None) };
        if !probe.expects_full_credit(self.flags.outage.silent_for).await {
            return Ok(None);
        }
        run_preflight_without_primary(self.context).await.map(Some)
    }

    /// Reads the records of all links, because the promotion applies to all.
    async fn last_leased_keys(&self) -> Result<LeasedKeys> {
        let standby = &self.context.pair.standby;
        let keys = links(standby).await?.into_iter().map(|link| StateKeys::new(&link.name).leased_keys);
        let stored: Vec<_> = standby.get_many(Vec::from_iter(keys), 0).try_collect().await?;
        let mut leased = LeasedKeys::default();
        stored.iter().flatten().filter_map(|kv| LeasedKeys::decode(&kv.value)).for_each(|one| leased.extend(one));
        Ok(leased)
    }

    async fn has_final_checkpoint(&self, preflight: &Readiness) -> Result<bool> {
        let (_, checkpoint) = position::record_with_checkpoint(&self.context.pair).await?;
        Ok(preflight.facts.checkpoint() == Some(&checkpoint))
    }

    /// Begins the account at the standby's final position. This may prompt, because the position is final only if the
    /// primary is down.
    async fn find_position(
        &self,
        run: &mut Run,
        rewound: Option<&Rewound<'_>>,
    ) -> Result<(Account, Option<WorkloadReachability>)> {
        let Checks { context, flags, .. } = self;
        facts::check_role(context).await?;
        run.accepted = AcceptedRisks {
            checks: context.procedure.accept.clone(),
            unchecked: flags.accept_unchecked,
            ..AcceptedRisks::default()
        };
        let (checkpoint, mut loss, workloads) = if rewound.is_some_and(|rewound| rewound.stops_primary) {
            let (record, checkpoint) = position::record_with_checkpoint(&context.pair).await?;
            let loss = Loss::new(&checkpoint, record.primary_contact, now_ms());
            (checkpoint, loss, None)
        } else {
            let (FinalPosition { checkpoint, loss, .. }, workloads) = self.confirm_primary_down(run).await?;
            (checkpoint, loss, (!run.accepted.live_primary).then_some(workloads))
        };
        if let Some(Rewound { target, .. }) = rewound {
            loss.rewind_to(*target);
        }
        let mut account = Account::at(loss);
        if run.accepted.live_primary {
            account.add(Cause::LivePrimary);
        }
        if let Err(refusal) = decide::check_phase(checkpoint.phase, flags.accept_unchecked) {
            run.set_account(account);
            show(&format!("{}\n", loss_report::text(&run.account())));
            return refuse(refusal);
        }
        Ok((account, workloads))
    }

    /// Reads the standby. A failed read of its ledgers is noted in `account`.
    async fn gather(
        &self,
        preflight: Readiness,
        scanner: &mut Scanner<'_>,
        account: &mut Account,
        rewound: Option<&Rewound<'_>>,
    ) -> Evidence {
        let mut state = link_state(&self.context.pair, &self.context.config.link, account).await;
        // Scan the history last, because etcd blocks the standby's writes while it loads the history.
        let mut history = self.scan_history(scanner).await;
        add_repairs(&mut state.ledgers, scanner);
        if let Some(rewound) = rewound {
            history.damaged.retain(|one| !rewound.settled_keys.contains(&printable(&one.before.key)));
            // A rewind drops the primary's later changes on purpose, so the keys that they would delete are no loss.
            if let Some(request) = &mut state.approval_request {
                request.losses = None;
            }
        }
        Evidence { preflight, state, history }
    }

    fn accepted_checks(&self, preflight: &Readiness) -> Vec<String> {
        let mut accepted = self.context.procedure.accept.clone();
        if decide::accepts_mismatched(&preflight.facts.compared, self.flags.accept_mismatched) {
            accepted.push(Check::Values.name().to_owned());
        }
        accepted
    }

    /// Refuses or prompts if the primary may be up. Returns the standby's final position and the reachability of the
    /// workload clusters.
    pub(super) async fn confirm_primary_down(&self, run: &mut Run) -> Result<(FinalPosition, WorkloadReachability)> {
        let Checks { context, flags, .. } = self;
        let Context { config, pair, .. } = context;
        let words = flags.despite_live_primary.as_deref();
        let procedure = context.procedure;
        let probe = PrimaryProbe::new(config, pair).await?;
        let check = |alive: Option<&Alive>| {
            decide::check_primary_down(Site::primary(config), alive, words, procedure.confirm.yes).or_else(refuse)
        };
        let refuse_if_serving = |first: Option<Alive>| check(first.filter(Alive::serves).as_ref()).map(drop);
        let workloads = async { Ok(probe_workloads(&procedure.restart.workload_kubeconfigs).await) };
        let ((alive, position), workloads) =
            tokio::try_join!(probe.watch(flags.outage.silent_for, refuse_if_serving), workloads)?;
        context.known_contacts.replace(position.contacts.clone());
        context.primary_silent_at.set(alive.is_none().then(Instant::now));
        let confirmation = check(alive.as_ref())?;
        let Some(alive) = alive else { return Ok((position, workloads)) };
        run.accepted.live_primary = alive.serves();
        run.accepted.serves_nothing = !alive.serves();
        if confirmation == decide::Confirmation::Needed {
            if procedure.confirm.dry_run {
                show_paragraph(&format!(
                    "POSSIBLY UP: {alive}. A real run asks you to confirm that it serves no users."
                ));
            }
            let prompt = format!(
                "{}If it serves no users, type \"{SERVES_NOTHING}\". Press Enter to stop: ",
                paragraph(&format!("WARNING: {alive}."))
            );
            if let Confirmation::No(why) = confirm(&prompt, SERVES_NOTHING, procedure.confirm.dry_run)? {
                return refuse(SwitchRefusal::PerhapsAliveDeclined { alive, why: why.to_string() });
            }
        }
        Ok((position, workloads))
    }

    /// Refuses or prompts if missing keys cannot be ruled out.
    fn confirm_unchecked(&self, preflight: &Readiness, is_complete: bool, run: &mut Run) -> Result<()> {
        let procedure = self.context.procedure;
        let unknown = unchecked_reason(&preflight.facts.compared, preflight.facts.contact_ms());
        let unknown = unknown.or((!is_complete).then_some(UncheckedReason::HistoryIncomplete));
        let confirmation =
            decide::confirm_unchecked(unknown.as_ref(), self.flags.accept_unchecked, procedure.confirm.yes);
        let (decide::Confirmation::Needed, Some(unknown)) = (confirmation.or_else(refuse)?, unknown) else {
            return Ok(());
        };
        if procedure.confirm.dry_run {
            let warning = palette().paint(Tone::Warning, "WARNING");
            let notice = format!("{warning}: {unknown}. A real run needs your approval or --accept-unchecked.");
            show_paragraph(&notice);
        }
        let prompt = paragraph(&format!("WARNING: {unknown}."))
            + "Type unchecked to continue anyway, or press Enter to cancel: ";
        match confirm(&prompt, "unchecked", procedure.confirm.dry_run)? {
            Confirmation::Yes => run.accepted.unchecked = true,
            Confirmation::No(why) => return refuse(SwitchRefusal::UncheckedDeclined { unknown, why: why.to_string() }),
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
        let comparison = last_comparison(&preflight.facts.compared);
        let mut missing = MissingKeys::of(comparison, damaged, settled);
        let missed = missing.missed;
        if missed == 0 {
            return Ok(());
        }
        run.accepted.missed = missed;
        run.accepted.missed_keys = missing.missed_keys.clone();
        if flags.accept_missing == Some(missed) {
            return Ok(());
        }
        let deleted = damaged.iter().filter(|one| one.is_lost()).map(|one| one.before.key.clone()).collect();
        (missing.doomed, missing.unreadable) = facts::find_orphans(self.context, &deleted).await?;
        let confirmation =
            decide::confirm_missing(&missing, flags.accept_missing, &procedure.accept, procedure.confirm.yes);
        if confirmation.or_else(refuse)? == decide::Confirmation::NotNeeded {
            return Ok(());
        }
        show(&format!("\n{}\n", missing.text(palette())));
        let prompt = format!("Type the number of missed keys ({missed}) to continue WITHOUT them, or Enter to stop: ");
        match confirm(&prompt, &missed.to_string(), false)? {
            Confirmation::Yes => Ok(()),
            Confirmation::No(why) => refuse(SwitchRefusal::Missed {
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
            show_paragraph(&notice);
            DamageScan { damaged: vec![], is_complete: false }
        })
    }
}

impl Evidence {
    /// Completes the findings and the account, and stores them in the run.
    fn record_in(&mut self, run: &mut Run, mut account: Account, settled: &HashSet<String>) {
        let Evidence { preflight, state, history } = self;
        preflight.record_in(run);
        preflight.findings = preflight.failover_findings(&HistoryCheck::of(&history.damaged, history.is_complete));
        account.add_history(&history.damaged, history.is_complete);
        add_preflight(&mut account, state, preflight);
        account.remove_differences(settled);
        run.set_account(account);
    }

    fn show(&self, run: &Run, workloads: Option<WorkloadReachability>, accepted: &[String]) {
        show(&loss_report::brief(&run.account()));
        if let Some(workloads) = workloads {
            show_paragraph(&workloads.text(palette()));
        }
        show(&readiness_text(Command::Failover, &self.preflight.findings, accepted, palette()));
        if !self.history.damaged.is_empty() {
            show(&format!(
                "\n{}Run `etcd-sync repair` to recover them from the standby's own history.\n",
                text(&self.history.damaged, DAMAGED_SHOWN)
            ));
        }
    }
}
