//! `etcd-sync undo --reclaim`: makes the demoted cluster the primary again, after the promoted one is lost.
//!
//! As in a failover, `config.primary` is the cluster that is down, and `config.standby` the one that takes over.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::link::reclaim::Reclaim;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::promotion::{Alive, Consent, Despite, Risks};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::direction::{FIRST_TIMEOUT, ObservedRoles, observe};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role_change::Committed;
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::flags::{ReclaimArgs, UndoConfig};
use super::plan::reclaim::{ReclaimPlan, ReclaimRefusal};
use crate::checks::liveness::PrimaryProbe;
use crate::checks::liveness::position::{self, Contacts};
use crate::commands::change::{self, Operation};
use crate::flags::confirm::ConfirmArgs;
use crate::kubernetes::volumes;
use crate::kubernetes::volumes::plan::Cordons;
use crate::output::text::paragraph;
use crate::output::{Answers, CommandOutcome, Decision, Ending, Next, Question, Stop, palette, refuse};
use crate::switch::partition::probe_workloads;
use crate::switch::plan::WorkloadReachability;
use crate::switch::plan::promotion::obtain_consent;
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
    Ok(change::perform(&ReclaimCommand { config: &config, pair: &pair, options, confirm, by, other_role }, confirm)
        .await)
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

struct ReclaimFacts {
    demoted: ClusterSnapshot,
    cordons: Cordons,
    /// `None` if the roles rule a reclaim out.
    successor: Option<Successor>,
}

/// The result of watching the promoted cluster.
struct Successor {
    alive: Option<Alive>,
    contacts: Contacts,
    workloads: WorkloadReachability,
}

impl ReclaimCommand<'_> {
    /// Whether a cluster without a role answers at the promoted cluster's endpoints.
    fn is_replaced(&self) -> bool {
        self.other_role == Some(Role::None)
    }

    async fn probe(&self) -> Result<PrimaryProbe<'_>> {
        Ok(PrimaryProbe::new(self.config, self.pair).await?.replaced(self.is_replaced()))
    }

    async fn watch_successor(&self) -> Result<Successor> {
        let time = if self.is_replaced() { Duration::ZERO } else { self.options.silent_for };
        let probe = self.probe().await?;
        let (watched, workloads) =
            tokio::join!(probe.watch_site("new primary", time), probe_workloads(&self.options.workload_kubeconfig));
        let (alive, contacts) = watched?;
        Ok(Successor { alive, contacts, workloads })
    }
}

impl Operation for ReclaimCommand<'_> {
    type Facts = ReclaimFacts;
    type Plan = ReclaimPlan;

    async fn read(&self) -> Result<ReclaimFacts> {
        let ReclaimCommand { config, pair, .. } = *self;
        let demoted = read_snapshot(&pair.standby, &pair.keys).await.context("the demoted cluster cannot be read")?;
        let cordons = volumes::cordons(config, &pair.standby).await;
        let may_be_lost = matches!((demoted.role(), &self.other_role), (Role::Demoted { .. }, None | Some(Role::None)));
        let successor = if may_be_lost { Some(self.watch_successor().await?) } else { None };
        Ok(ReclaimFacts { demoted, cordons, successor })
    }

    fn decide(&self, facts: &ReclaimFacts, answers: &Answers) -> Result<Decision<ReclaimPlan>> {
        let ReclaimFacts { demoted, cordons, successor } = facts;
        let plan = |run: String| ReclaimPlan {
            cordons: cordons.clone(),
            reclaimed: self.config.standby.endpoints().join(", "),
            lost: self.config.primary.endpoints().join(", "),
            names: [self.config.names().standby, self.config.names().primary],
            run,
            reclaimed_at_ms: None,
            is_done: false,
        };
        let Role::Demoted { token } = demoted.role() else {
            // An earlier attempt may have changed the role, and then lost the response.
            let Some(reclaim) = demoted.reclaim.get()?.filter(|_| demoted.role() == Role::Primary) else {
                return refuse(ReclaimRefusal::NotDemoted);
            };
            let plan = ReclaimPlan { reclaimed_at_ms: Some(reclaim.at_ms), is_done: true, ..plan(reclaim.run) };
            return Ok(Decision::new(plan, String::new(), |_, _| Ok(Next::Nothing)));
        };
        let plan = plan(token);
        let Some(Successor { alive, workloads, .. }) = successor else {
            return refuse(ReclaimRefusal::OtherAnswers { endpoints: plan.lost });
        };
        let text = plan.plan_text();
        Ok(Decision::new(plan, text, |report, text| {
            if !self.is_replaced() && !alive.as_ref().is_some_and(Alive::serves) {
                text.push(paragraph(&workloads.text(palette())));
            }
            let despite = Despite::of_phrase(self.options.despite_live_primary.as_deref());
            let flags = Consent { despite, ..Consent::default() };
            let consent = obtain_consent(&Risks::of_primary(alive.clone()), flags, answers, text, |_| String::new())?;
            consent.or_else(|risk| Stop::refuse(ReclaimRefusal::MayBeUp(risk.objection)))?;
            let [reclaimed, lost] = report.labels();
            let loss = format!("Everything that was written to {lost} since the switchover is lost.");
            // Only the lost cluster may have stored the names, so nothing has confirmed them.
            let at = &report.reclaimed;
            let reclaimed = if reclaimed == at { at.clone() } else { format!("{reclaimed} at {at}") };
            Ok(Next::Confirm(Question::for_word("reclaim").changing(&reclaimed, &loss)))
        }))
    }

    /// The promoted cluster may have returned during the prompt.
    async fn read_again(&self, facts: &mut ReclaimFacts) -> Result<()> {
        let Some(Successor { alive, contacts, .. }) = &mut facts.successor else { return Ok(()) };
        let record = position::record(self.pair).await?;
        *alive = self.probe().await?.recheck(contacts, &record, false).await.or(alive.take());
        Ok(())
    }

    async fn execute(&self, facts: ReclaimFacts, report: &mut ReclaimPlan) -> Result<CommandOutcome> {
        let encryption = self.config.encryption_or_none();
        let reclaim = Reclaim::new(&report.run, self.by, now_ms());
        let guarded = DemotedPrimary { config: self.config, pair: &self.pair.reversed(), encryption: &encryption };
        let was_blocked = Box::pin(guarded.lift_guards(&facts.demoted)).await?;
        match BecomePrimary::new(self.config, self.pair, &encryption).reclaim(&facts.demoted, &reclaim).await? {
            Committed::Applied(_) => report.is_done = true,
            Committed::Outdated => return refuse(ReclaimRefusal::Changed),
        }
        if was_blocked {
            guarded.wake_workloads().await;
        }
        Ok(CommandOutcome::ActionRequired)
    }

    fn outcome_of_plan(&self, _: &ReclaimPlan) -> Result<CommandOutcome> {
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
