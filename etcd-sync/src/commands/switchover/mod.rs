//! `etcd-sync switchover`: exchanges the roles of two running clusters without data loss.

pub mod direction;
pub mod flags;
mod plan;
mod virtual_ip;

use anyhow::{Context as _, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::findings::filtered::FilteredFact;
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::journal::{Command, Run, loss_report};
use etcd_sync_pair::cluster::history_size;
use etcd_sync_pair::guards::DemotedPair;

use self::plan::SwitchoverFacts;
use super::change::{Operation, perform};
use crate::checks::text::readiness_text;
use crate::output::guards::pods;
use crate::output::text::paragraph;
use crate::output::{Answers, CommandOutcome, Decision, Ending, palette};
use crate::switch::account::{add_preflight, link_state};
use crate::switch::flags::{ProcedureConfig, SwitchoverFlags};
use crate::switch::incremental::IncrementalComparison;
use crate::switch::preflight::run_switchover_preflight;
use crate::switch::steps::{self, SharedVolumes, SwitchKind, SwitchSteps};
use crate::switch::{CheckedSwitch, Context, SwitchReport, facts, prepare_switch, refusal_effect};

/// Runs the checks, shows the plan, and executes the steps. Exits with 1 if refused or if a step fails.
pub async fn run(config: Config, mut procedure: ProcedureConfig, mut flags: SwitchoverFlags) -> Result<Ending> {
    let (config, notice) = direction::choose(config, &mut procedure, &mut flags).await?;
    let context = Context::new(&config, &procedure).await?;
    let ending = perform(&Switchover { context: &context, flags: &flags, notice }, procedure.confirm).await;
    context.record_refusal(&ending).await?;
    Ok(ending)
}

struct Switchover<'a> {
    context: &'a Context<'a>,
    flags: &'a SwitchoverFlags,
    /// The notice about a switch back.
    notice: Option<String>,
}

impl<'a> Operation for Switchover<'a> {
    /// The facts are `None` if an earlier attempt has promoted the standby.
    type Facts = (CheckedSwitch<'a>, Option<SwitchoverFacts>);
    type Plan = SwitchReport;

    fn title(&self) -> String {
        let Sides { primary, standby } = self.context.config.labels();
        let title =
            paragraph(&format!("SWITCHOVER of pair {}: from {primary} to {standby}.", self.context.config.link));
        title + &self.notice.as_ref().map(|notice| paragraph(notice) + "\n").unwrap_or_default()
    }

    async fn read(&self) -> Result<Self::Facts> {
        let Switchover { context, flags, .. } = *self;
        let planned = steps::plan(context, Command::Switchover, Some(flags));
        let mut prepared = prepare_switch(context, Command::Switchover, planned).await?;
        if !prepared.run.steps.is_empty() {
            direction::check_not_reclaimed(&context.pair, &prepared.run.id).await?;
        }
        let mut incremental = Box::default();
        let mut volumes = SharedVolumes::default();
        let mut facts = None;
        if !steps::is_promoted(context, &prepared.run).await? {
            facts = Some(Box::pin(self.read_facts(&mut prepared.run, &mut incremental, &mut volumes)).await?);
        }
        let findings = facts.as_ref().map(|facts| facts.findings.clone());
        let steps = SwitchSteps::new(context, findings, SwitchKind::Switchover { flags, incremental, volumes });
        Ok((CheckedSwitch { prepared, steps }, facts))
    }

    fn decide(&self, (switch, facts): &Self::Facts, _: &Answers) -> Result<Decision<SwitchReport>> {
        let accepted = &self.context.procedure.accept;
        let report = SwitchReport::stopped(switch.prepared.run.clone());
        Ok(Decision::new(report, switch.prepared.history_text(), |report, text| {
            if let Some(facts) = facts {
                report.show_preflight(facts.preflight.clone());
                text.push(readiness_text(Command::Switchover, &facts.findings, accepted, palette()));
                facts.check(accepted, text)?;
                text.push(loss_report::brief(&report.run.account()) + &facts.ending_pods);
                report.run.accepted.checks.clone_from(accepted);
            }
            Ok(self.context.present(report, facts.as_ref().and_then(|facts| facts.space.as_ref()), text))
        }))
    }

    /// The steps read the roles and both clusters' changes again, with the run lock taken.
    async fn execute(&self, (mut switch, _): Self::Facts, report: &mut SwitchReport) -> Result<CommandOutcome> {
        switch.prepared.run = report.run.clone();
        switch.execute(report).await
    }

    fn refusal_effect(report: &SwitchReport) -> Option<&'static str> {
        Some(refusal_effect(&report.run))
    }
}

impl Switchover<'_> {
    /// Runs the preflight. If it passes, adds the loss to `run`, and starts to follow the changes in `incremental`.
    async fn read_facts(
        &self,
        run: &mut Run,
        incremental: &mut IncrementalComparison,
        volumes: &mut SharedVolumes,
    ) -> Result<SwitchoverFacts> {
        let Switchover { context, flags, .. } = *self;
        let Context { config, procedure, pair, scope, encryption, .. } = context;
        facts::check_api_server(context).await?;
        facts::check_role(context).await?;
        let (primary_bytes, preflight) = tokio::join!(
            Box::pin(history_size::bytes_in_use(&pair.primary)),
            Box::pin(run_switchover_preflight(context, flags.writers.mark_primary_demoted))
        );
        let preflight = preflight?;
        let compared = preflight.facts.compared.newest();
        let mut facts = SwitchoverFacts {
            findings: preflight.findings.clone(),
            preflight: preflight.json(),
            accepts_values: compared.is_some_and(|compared| flags.accept_mismatched == Some(compared.mismatched)),
            stopped_links: preflight.facts.filtered.iter().flat_map(FilteredFact::stopped_links).collect(),
            space: preflight.facts.space,
            ..SwitchoverFacts::default()
        };
        if facts.check(&procedure.accept, &mut Vec::new()).is_err() {
            return Ok(facts);
        }
        let mut account = Account::default();
        let state = link_state(pair, &config.link, &mut account).await;
        add_preflight(&mut account, &state, &preflight);
        preflight.record_in(run);
        run.set_account(account);
        if !procedure.confirm.dry_run {
            *incremental = IncrementalComparison::start(context, preflight.base, primary_bytes);
        }
        facts.members_behind_kube_vip = virtual_ip::members_behind_kube_vip(context).await?;
        if flags.writers.mark_primary_demoted {
            volumes.follow(context, true).await?;
            let all = Box::pin(DemotedPair::all(pair, scope, encryption)).await;
            for one in all.context("the pairs of the two clusters cannot be read")? {
                let guards = one.guards(encryption).with_census(context.pod_census.get());
                let read = async {
                    guards.pods(&guards.scope_beside(&pair.standby, &one.scope, &one.rules).await?).unwanted().await
                };
                let pods = Box::pin(read).await.context("the pods that would end cannot be read")?;
                facts.ending_pods += &pods::ending_text(&config.labels().primary, &pods);
            }
        }
        facts.lasting_writers = Box::pin(steps::lasting_writers(context, &flags.writers, volumes)).await?;
        Ok(facts)
    }
}
