//! `etcd-sync rejoin`: makes the old primary the standby of the cluster that replaced it.

pub mod flags;
pub mod plan;
mod steps;

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Direction;
use etcd_sync_pair::cluster::listing::leased_keys;
use etcd_sync_pair::compare::verdict::remove_arrived;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::pair::Pair;

use self::flags::RejoinArgs;
use self::plan::{RejoinFacts, WritesOfBoth};
use self::steps::RejoinSteps;
use super::change::{self, Operation};
use crate::output::{Answers, CommandOutcome, Decision, Ending, refuse};
use crate::switch::PreparedRun;
use crate::switch::rejoin::plan::{StartingPoint, Terms};
use crate::switch::rejoin::{Rejoin, Report, read_clusters};
use crate::switch::running_writers::Locks;
use crate::switch::steps::leases;

/// The time limit for the old primary's leases. Each one is renewed, abandoned or too long after about half of it.
const LEASES_TIMEOUT: Duration = Duration::from_secs(60);

/// Saves the old primary's differing values, makes it a standby, copies the new primary's data, and compares both.
/// `config` must have the direction of the rejoin. Exits with code 1 after a refusal, or if the result is incomplete.
pub async fn run(config: Config, mut args: RejoinArgs) -> Result<Ending> {
    // A rebuilt etcd can have the old cluster ID, and then differs only by its history.
    args.shared.accept_other_history |= args.accept_other_cluster;
    let command = RejoinCommand { args: &args, rejoin: Rejoin::new(Terms::REJOIN, &config, &args.shared)? };
    let ending = Box::pin(change::perform(&command, args.shared.confirm)).await;
    Ok(ending.or_report(plan::with_own_fields(Report::default())))
}

/// Checks `--loser`, and returns whether it names the cluster whose promotion a reclaim has overridden.
pub async fn is_promoted_loser(config: &Config, name: &str) -> Result<bool> {
    let [old, new] = read_clusters(config, &Pair::new(config)?).await?;
    plan::is_promoted_loser(name, &old, &new.with_unrecorded_promotion()).or_else(refuse)
}

struct RejoinCommand<'a> {
    args: &'a RejoinArgs,
    rejoin: Rejoin<'a>,
}

impl Operation for RejoinCommand<'_> {
    type Facts = (RejoinFacts, PreparedRun);
    type Plan = Report;

    async fn read(&self) -> Result<Self::Facts> {
        let RejoinCommand { args, rejoin } = self;
        let Rejoin { config, pair, encryption, .. } = rejoin;
        let [old, new] = read_clusters(config, pair).await?;
        let new = plan::after_manual_switch(&old, new);
        let (state, prepared) = Box::pin(rejoin.read_state([old, new])).await?;
        let is_unknown = state.clusters.old.record.role_entry.is_none() && !state.clusters.history.has_recorded_keys;
        let guards = Guards::new(&pair.primary, &pair.keys, encryption, &config.scope).read().await;
        let mut last_check = state.clusters.new.record.current_verdict().map(|result| result.comparison());
        if let Some(last) = &mut last_check {
            remove_arrived(&pair.primary, &pair.keys, last).await.context("the new primary cannot be read")?;
        }
        let mut facts = RejoinFacts {
            last_check,
            is_as_configured: config.direction == Direction::Configured && !config.follow_roles,
            old_is_empty: is_unknown
                && !rejoin.has_data(&pair.standby).await.context("the old primary cannot be read")?,
            guards: guards.context("the guards cannot be read")?,
            writes: WritesOfBoth::default(),
            locks: Locks::default(),
            state,
        };
        // The keys are read only for a rejoin that has work to do, and may do it.
        let Ok(StartingPoint::Diverged(divergence)) = facts.start(args) else { return Ok((facts, prepared)) };
        let RejoinFacts { state, writes, locks, .. } = &mut facts;
        state.preflight = rejoin.read_preflight().await?;
        if state.preflight.is_none() {
            let compare = rejoin.compare(&state.clusters, divergence, |key| {
                writes.add(key, &divergence);
                Ok(())
            });
            let changes = Box::pin(rejoin.read_changes(state, compare)).await?;
            state.changes = Some(changes);
            let found = leased_keys(&pair.standby, &config.scope, config.scope.plain_ranges()).await;
            let keys = leases::unreviewed(found.context("the old primary cannot be read")?, &config.reviewed);
            *locks = Box::pin(leases::await_abandoned(&pair.standby, &keys, LEASES_TIMEOUT, true)).await?;
        }
        Ok((facts, prepared))
    }

    fn decide(&self, (facts, _): &Self::Facts, answers: &Answers) -> Result<Decision<Report>> {
        facts.decide(self.args, answers)
    }

    async fn execute(&self, (facts, prepared): Self::Facts, report: &mut Report) -> Result<CommandOutcome> {
        self.rejoin.execute(&facts.state, prepared, RejoinSteps { args: self.args }, report).await
    }

    fn outcome_of_plan(&self, report: &Report) -> Result<CommandOutcome> {
        Ok(report.outcome_of_plan())
    }

    fn refusal_effect(report: &Report) -> Option<&'static str> {
        report.result.as_ref().is_none_or(|done| !done.role_changed).then_some("the old primary was not changed")
    }
}
