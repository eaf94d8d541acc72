//! `etcd-sync failover`: promotes the standby when the primary is down.

pub mod flags;
mod plan;
mod read;
mod rewind;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::journal::Command;

use self::flags::{FailoverFlags, RewindFlags};
use self::plan::{FailoverFacts, FailoverRules};
use self::read::Failover;
use super::change::{self, Operation};
use crate::output::text::paragraph;
use crate::output::{Answers, CommandOutcome, Decision, Ending, OnRefusal};
use crate::switch::flags::ProcedureConfig;
use crate::switch::steps::{self, SwitchKind, SwitchSteps};
use crate::switch::{CheckedSwitch, Context, SwitchReport, prepare_switch, refusal_effect};

/// Runs the checks, shows the loss and the plan, and executes the steps. Exits with 1 if refused or if a step fails.
pub async fn run(
    config: Config,
    procedure: ProcedureConfig,
    flags: FailoverFlags,
    rewind: RewindFlags,
) -> Result<Ending> {
    let context = Context::for_failover(&config, &procedure).await?;
    let open = context.executor(Command::Failover).own_open_run().await?;
    let resumed = open.and_then(|journal| journal.run().rewind_target().cloned());
    let failover = Failover { context: &context, flags: &flags, rewind: &rewind, resumed };
    let ending = change::perform(&failover, procedure.confirm).await;
    context.record_refusal(&ending).await?;
    Ok(ending)
}

impl<'a> Operation for Failover<'a> {
    type Facts = (CheckedSwitch<'a>, FailoverFacts);
    type Plan = SwitchReport;

    fn title(&self) -> String {
        let config = self.context.config;
        let link = &config.link;
        if self.is_rewind() {
            return paragraph(&format!("FAILOVER of pair {link} to an earlier moment of {}.", config.standby.label()));
        }
        // Two addresses would not fit the line. The plan and the confirmation show the standby's.
        let Sides { primary, standby } = config.names();
        let primary = primary.as_deref().unwrap_or("the primary");
        let standby = standby.as_deref().unwrap_or("the standby");
        paragraph(&format!("FAILOVER of pair {link}: {standby} replaces {primary}."))
    }

    async fn read(&self) -> Result<Self::Facts> {
        let context = self.context;
        if self.is_rewind() {
            return Box::pin(rewind::read(self)).await;
        }
        let planned = steps::plan(context, Command::Failover, None);
        let mut prepared = prepare_switch(context, Command::Failover, planned).await?;
        let mut scanner = context.scanner();
        let mut facts = FailoverFacts::default();
        if !steps::is_promoted(context, &prepared.run).await? {
            let effect = refusal_effect(&prepared.run);
            facts = Box::pin(self.read_facts(&mut prepared.run, &mut scanner, None)).await.on_refusal(effect)?;
        }
        let kind = SwitchKind::Failover { scanner: Box::new(scanner) };
        Ok((CheckedSwitch { prepared, steps: SwitchSteps::new(context, facts.findings(), kind) }, facts))
    }

    fn decide(&self, (switch, facts): &Self::Facts, answers: &Answers) -> Result<Decision<SwitchReport>> {
        let Context { config, procedure, .. } = self.context;
        let rules = FailoverRules { config, flags: self.flags, checks: &procedure.accept };
        let report = SwitchReport::stopped(switch.prepared.run.clone());
        Ok(Decision::new(report, switch.prepared.history_text(), |report, text| {
            rules.decide(facts, answers, report, text)?;
            Ok(self.context.present(report, facts.space.as_ref(), text))
        }))
    }

    /// The steps read the role, the primary and the history again, with the run lock taken.
    async fn execute(&self, (mut switch, facts): Self::Facts, report: &mut SwitchReport) -> Result<CommandOutcome> {
        switch.prepared.run = report.run.clone();
        switch.steps.repair = facts.standby.map(|standby| standby.repair).unwrap_or_default();
        switch.execute(report).await
    }

    fn refusal_effect(report: &SwitchReport) -> Option<&'static str> {
        Some(refusal_effect(&report.run))
    }
}
