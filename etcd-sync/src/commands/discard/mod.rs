//! `etcd-sync discard`: a promoted cluster drops its own writes and becomes the standby again.
//!
//! `pair.standby` is the discarded cluster and holds the journal. `pair.primary` is the kept cluster.

pub mod flags;
pub mod plan;
mod runs;
mod steps;
mod waiting;
mod writers;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_pair::cluster::space::growth_by;
use etcd_sync_pair::pair::Pair;

use self::flags::DiscardArgs;
use self::plan::{DiscardFacts, Tally, select};
use self::steps::DiscardSteps;
use super::change::{self, Operation};
use crate::output::task::ManualTask;
use crate::output::{Answers, CommandOutcome, Decision, Ending, OnRefusal, refuse};
use crate::switch::PreparedRun;
use crate::switch::rejoin::plan::{Differences, StartingPoint, Terms, check_kept, start_of_discard};
use crate::switch::rejoin::{Rejoin, Report, read_clusters};

const NOT_CHANGED: &str = "this call changed no data";

/// Confirms the plan, saves the differences, changes the role, copies and compares. Exits with code 1 after a refusal,
/// or if the result is incomplete.
pub async fn run(config: Config, args: DiscardArgs) -> Result<Ending> {
    let discarded = async {
        let [standby, primary] = read_clusters(&config, &Pair::new(&config)?).await?;
        let named = select(args.cluster.as_deref(), Sides { primary: &primary, standby: &standby }).or_else(refuse)?;
        // After a switch and a rejoin, the promoted cluster can be the configured primary.
        let config = if named == Side::Primary { config.reversed() } else { config };
        let command = Discard { args: &args, rejoin: Rejoin::new(Terms::DISCARD, &config, &args.shared)? };
        anyhow::Ok(Box::pin(change::perform(&command, args.shared.confirm)).await)
    };
    // Large futures are boxed, because an unoptimized build copies them on the stack of every caller.
    Ok(Box::pin(discarded).await.on_refusal(NOT_CHANGED).unwrap_or_else(Ending::from).or_report(Report::default()))
}

struct Discard<'a> {
    args: &'a DiscardArgs,
    rejoin: Rejoin<'a>,
}

impl Operation for Discard<'_> {
    type Facts = (DiscardFacts, PreparedRun);
    type Plan = Report;

    async fn read(&self) -> Result<Self::Facts> {
        let Discard { args, rejoin } = self;
        let (state, prepared) = rejoin.read_promoted().await?;
        let tally = Tally::new(state.clusters.rules.apply(&rejoin.config.scope));
        let mut facts = DiscardFacts { state, tally, abandoned_runs: Vec::new(), other_links: Vec::new() };
        let DiscardFacts { state, tally, abandoned_runs, other_links } = &mut facts;
        // The keys are read only for a discard that has work to do, and may do it.
        if let Ok(StartingPoint::Diverged(divergence)) = start_of_discard(&state.clusters, &state.runs) {
            let compare = async {
                let mut growth = 0;
                let found = rejoin.compare(&state.clusters, divergence, |key| {
                    tally.add(key, &divergence);
                    growth += growth_by(key.old.iter().filter(|_| tally.must_wait(key)));
                    Ok(())
                });
                let found = found.await?;
                Ok(Differences { copy_growth: found.copy_growth + growth, ..found })
            };
            let changes = Box::pin(rejoin.read_changes(state, compare)).await?;
            if check_kept(&state.clusters, &changes.differences, args.shared.accept_other_history).is_ok() {
                state.preflight = rejoin.read_preflight().await?;
            }
            state.changes = Some(changes);
            *abandoned_runs = runs::unfinished(&rejoin.pair).await?;
            *other_links = runs::other_links(&rejoin.pair, divergence.revision).await?.unsaved;
        }
        Ok((facts, prepared))
    }

    fn decide(&self, (facts, _): &Self::Facts, _: &Answers) -> Result<Decision<Report>> {
        Ok(facts.decide(self.args))
    }

    async fn execute(&self, (facts, prepared): Self::Facts, report: &mut Report) -> Result<CommandOutcome> {
        let Discard { args, rejoin } = self;
        if let Some(changes) = &facts.state.changes {
            // Refuse before the operator stops the writers.
            changes.backup.check_later_values()?;
            writers::ask_to_stop(rejoin, args).await?.or_else(refuse)?;
            runs::abandon(rejoin, &facts.abandoned_runs).await?;
        }
        let outcome = rejoin.execute(&facts.state, prepared, DiscardSteps::new(args, &facts), report).await;
        if report.result.is_some() {
            report.manual_tasks.extend(facts.dns_reminder().map(ManualTask::later));
        }
        outcome
    }

    fn outcome_of_plan(&self, report: &Report) -> Result<CommandOutcome> {
        Ok(report.outcome_of_plan())
    }

    fn refusal_effect(report: &Report) -> Option<&'static str> {
        report.result.is_none().then_some(NOT_CHANGED)
    }
}
