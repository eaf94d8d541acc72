//! `etcd-sync undo --reclaim`: makes the demoted cluster the primary again, after the promoted one is lost.
//!
//! As in a failover, `config.primary` is the cluster that is down, and `config.standby` the one that takes over.

use anyhow::{Context, Result, anyhow, bail};
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::link::reclaim::Reclaim;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::direction::{FIRST_TIMEOUT, ObservedRoles, observe};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role_change::Committed;
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::flags::{ReclaimArgs, UndoConfig};
use super::plan::reclaim::{ReclaimPlan, ReclaimRefusal};
use super::report::ReclaimReport;
use crate::checks::liveness::PrimaryProbe;
use crate::checks::liveness::evidence::{Alive, Liveness, SERVES_NOTHING};
use crate::commands::change::{self, Change};
use crate::flags::confirm::ConfirmArgs;
use crate::kubernetes::volumes;
use crate::kubernetes::volumes::plan::Cordons;
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{self, CommandOutcome, Confirmation, Ending, Question, palette, refuse, show, show_paragraph};
use crate::switch::partition::probe_workloads;
use crate::switch::plan::{Confirmation as Needed, decide};
use crate::switch::role::{BecomePrimary, DemotedPrimary};

/// Checks that the promoted cluster is down, states the loss, and changes the role after a confirmation. Exits with 3,
/// because manual tasks remain.
pub async fn run(config: Config, options: &ReclaimArgs, undo: &UndoConfig) -> Result<Ending> {
    let UndoConfig { confirm, ref by, .. } = *undo;
    let observed = observe(&config, FIRST_TIMEOUT).await?;
    let side = side_to_reclaim(&observed)?;
    let config = if side == Side::Primary { config.reversed() } else { config };
    let pair = Pair::new(&config)?;
    let other_role = observed.role(side.other());
    Ok(change::run(&ReclaimCommand { config: &config, pair: &pair, options, confirm, by, other_role }, confirm).await)
}

struct ReclaimCommand<'a> {
    config: &'a Config,
    pair: &'a Pair,
    options: &'a ReclaimArgs,
    confirm: ConfirmArgs,
    by: &'a str,
    /// The role of the cluster at the promoted one's endpoints, if any answers.
    other_role: Option<Role>,
}

struct Facts<'a> {
    demoted: ClusterSnapshot,
    cordons: Cordons,
    /// An error counts only if the cluster is still to be reclaimed.
    down_check: Result<DownCheck<'a>>,
    /// The evidence that the promoted cluster may be up, if the operator has accepted any.
    accepted: Option<Alive>,
}

impl<'a> Change for ReclaimCommand<'a> {
    type Facts = Facts<'a>;
    type Plan = ReclaimReport;

    async fn read(&self) -> Result<Facts<'a>> {
        let ReclaimCommand { config, pair, options, confirm, .. } = *self;
        let demoted = read_snapshot(&pair.standby, &pair.keys).await.context("the demoted cluster cannot be read")?;
        let cordons = volumes::cordons(config, &pair.standby).await;
        let is_replaced = self.other_role == Some(Role::None);
        let down_check =
            PrimaryProbe::new(config, pair).await.map(|probe| DownCheck { probe, options, confirm, is_replaced });
        Ok(Facts { demoted, cordons, down_check, accepted: None })
    }

    fn decide(&self, Facts { demoted, cordons, .. }: &Facts<'a>) -> Result<ReclaimReport> {
        let plan = |run: String| ReclaimPlan {
            cordons: cordons.clone(),
            reclaimed: self.config.standby.endpoints().join(", "),
            lost: self.config.primary.endpoints().join(", "),
            names: [self.config.names().standby, self.config.names().primary],
            run,
            reclaimed_at_ms: None,
        };
        let Role::Demoted { token } = demoted.role() else {
            // An earlier attempt may have changed the role, and then lost the response.
            let Some(reclaim) = demoted.reclaim.get()?.filter(|_| demoted.role() == Role::Primary) else {
                return refuse(ReclaimRefusal::NotDemoted);
            };
            let plan = ReclaimPlan { reclaimed_at_ms: Some(reclaim.at_ms), ..plan(reclaim.run) };
            return Ok(ReclaimReport { plan, is_done: true });
        };
        let plan = plan(token);
        match self.other_role {
            None | Some(Role::None) => Ok(ReclaimReport { plan, is_done: false }),
            Some(_) => refuse(ReclaimRefusal::OtherAnswers { endpoints: plan.lost }),
        }
    }

    fn plan_text(&self, report: &ReclaimReport) -> String {
        if report.is_done { String::new() } else { report.plan.text() }
    }

    async fn question(&self, facts: &mut Facts<'a>, report: &mut ReclaimReport) -> Result<Option<Question>> {
        if report.is_done {
            return Ok(None);
        }
        let down_check = facts.down_check.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        facts.accepted = down_check.confirm_down().await?;
        let [reclaimed, lost] = report.plan.labels();
        let loss = format!("Everything that was written to {lost} since the switchover is lost.");
        // Only the lost cluster may have stored the names, so nothing has confirmed them.
        let endpoints = &report.plan.reclaimed;
        let reclaimed = if reclaimed == endpoints { endpoints.clone() } else { format!("{reclaimed} at {endpoints}") };
        Ok(Some(Question::for_word("reclaim").changing(&reclaimed, &loss)))
    }

    async fn execute(&self, facts: Facts<'a>, report: &mut ReclaimReport) -> Result<CommandOutcome> {
        let Facts { demoted, down_check, accepted, .. } = facts;
        let down_check = down_check?;
        // The cluster may have returned during the prompt.
        if let Some(alive) =
            down_check.probe_once().await.evidence(false).filter(|alive| Some(alive) != accepted.as_ref())
        {
            down_check.check(Some(&alive), true)?;
        }
        let encryption = self.config.encryption_or_none();
        let reclaim = Reclaim::new(&report.plan.run, self.by, now_ms());
        let guarded = DemotedPrimary { config: self.config, pair: &self.pair.reversed(), encryption: &encryption };
        let was_blocked = Box::pin(guarded.lift_guards(&demoted)).await?;
        match BecomePrimary::new(self.config, self.pair, &encryption).reclaim(&demoted, &reclaim).await? {
            Committed::Applied(_) => report.is_done = true,
            Committed::Outdated => return refuse(ReclaimRefusal::Changed),
        }
        if was_blocked {
            guarded.wake_workloads().await;
        }
        Ok(CommandOutcome::ActionRequired)
    }

    fn outcome_of_plan(&self, _: &ReclaimReport) -> Result<CommandOutcome> {
        Ok(if self.confirm.dry_run { CommandOutcome::Success } else { CommandOutcome::ActionRequired })
    }
}

/// The demoted cluster or, if the command is repeated, the only one that answers.
fn side_to_reclaim(observed: &ObservedRoles) -> Result<Side> {
    let demoted = Side::BOTH.into_iter().find(|side| matches!(observed.role(*side), Some(Role::Demoted { .. })));
    match (demoted, observed.role(Side::Primary), observed.role(Side::Standby)) {
        (Some(side), ..) => Ok(side),
        (None, Some(_), None) => Ok(Side::Primary),
        (None, None, Some(_)) => Ok(Side::Standby),
        (None, Some(_), Some(_)) => refuse(ReclaimRefusal::NotDemoted),
        (None, None, None) => bail!("neither cluster can be read. {}", observed.errors().unwrap_or_default()),
    }
}

/// The checks that the promoted cluster is down.
struct DownCheck<'a> {
    probe: PrimaryProbe<'a>,
    options: &'a ReclaimArgs,
    confirm: ConfirmArgs,
    /// A cluster without a role answers at the promoted cluster's endpoints.
    is_replaced: bool,
}

impl DownCheck<'_> {
    /// Refuses or prompts if the promoted cluster may be up. Returns the evidence that the operator has accepted.
    async fn confirm_down(&self) -> Result<Option<Alive>> {
        let DownCheck { probe, options, confirm, .. } = self;
        let mut liveness = self.probe_once().await;
        if !self.is_replaced && !matches!(liveness, Liveness::Serving(_)) {
            let repeated = probe.repeat_for(liveness, "new primary", options.silent_for);
            let (later, workloads) = tokio::join!(repeated, probe_workloads(&options.workload_kubeconfig));
            liveness = later;
            show_paragraph(&workloads.text(palette()));
        }
        let alive = liveness.evidence(false);
        if let (Needed::Needed, Some(alive)) = (self.check(alive.as_ref(), confirm.yes)?, &alive) {
            let warning = paragraph(&format!("WARNING: {alive}."));
            let prompt = format!("{warning}If it serves no users, type \"{SERVES_NOTHING}\". Press Enter to stop: ");
            if confirm.dry_run {
                show(&warning);
            } else if let Confirmation::No(_) = output::confirm(&prompt, SERVES_NOTHING, false)? {
                return refuse(ReclaimRefusal::MayBeUp(alive.clone()));
            }
        }
        Ok(alive)
    }

    async fn probe_once(&self) -> Liveness {
        if self.is_replaced {
            Liveness::Unknown("another cluster answers at its endpoints".to_owned()).max(self.probe.elsewhere().await)
        } else {
            self.probe.once().await
        }
    }

    /// Applies the failover's rule. `is_unattended` rules out a prompt.
    fn check(&self, alive: Option<&Alive>, is_unattended: bool) -> Result<Needed> {
        let phrase = self.options.despite_live_primary.as_deref();
        match (decide::check_primary_down(Site::default(), alive, phrase, is_unattended), alive) {
            (Ok(needed), _) => Ok(needed),
            (Err(_), Some(alive)) => refuse(ReclaimRefusal::MayBeUp(alive.clone())),
            (Err(refusal), None) => refuse(refusal),
        }
    }
}
