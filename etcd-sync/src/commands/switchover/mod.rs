//! `etcd-sync switchover`: exchanges the roles of two running clusters without data loss.

pub mod direction;
pub mod flags;
mod virtual_ip;

use anyhow::{Context as _, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::findings::Check;
use etcd_sync_model::findings::filtered::FilteredFact;
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::journal::{Command, Run, loss_report};
use etcd_sync_pair::cluster::history_size;
use etcd_sync_pair::guards::DemotedPair;
use serde::Serialize;

use self::flags::SwitchoverConfig;
use crate::checks::text::readiness_text;
use crate::checks::{Readiness, ReadinessJson};
use crate::commands::switching;
use crate::output::guards::pods;
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{
    CommandReport, Ending, OnRefusal, instruct, palette, refuse, show, show_paragraph, to_json, with_report,
};
use crate::switch::account::{add_preflight, link_state};
use crate::switch::flags::SwitchoverFlags;
use crate::switch::incremental::IncrementalComparison;
use crate::switch::plan::decide;
use crate::switch::preflight::run_switchover_preflight;
use crate::switch::role::ending_pods;
use crate::switch::running_writers::{Clearance, RunningWriters, WritersRefusal};
use crate::switch::steps::{self, SwitchKind, SwitchSteps};
use crate::switch::{CheckedSwitch, Context, facts, prepare_switch, refusal_effect};

/// Runs the checks, shows the plan, and executes the steps. Exits with 1 if refused or if a step fails.
pub async fn run(config: Config, mut options: SwitchoverConfig) -> Result<Ending> {
    let (config, notice) = direction::choose(config, &mut options).await?;
    let SwitchoverConfig { procedure, flags, .. } = &options;
    let context = Context::new(&config, procedure).await?;
    let Sides { primary, standby } = config.labels();
    show_paragraph(&format!("SWITCHOVER of pair {}: from {primary} to {standby}.", config.link));
    if let Some(notice) = notice {
        show(&format!("{}\n", paragraph(&notice)));
    }
    Ok(switching::run(&context, async || check(&context, flags).await).await)
}

async fn check<'a>(context: &'a Context<'a>, flags: &'a SwitchoverFlags) -> Result<CheckedSwitch<'a>> {
    let Context { config, procedure, .. } = context;
    let planned = steps::plan(context, Command::Switchover, Some(flags));
    let mut prepared = prepare_switch(context, Command::Switchover, planned).await?;
    show(&prepared.history_text());
    if !prepared.run.steps.is_empty() {
        direction::check_not_reclaimed(&context.pair, &prepared.run.id).await?;
    }
    let is_promoted = steps::is_promoted(context, &prepared.run).await?;
    let mut findings = None;
    let mut incremental = IncrementalComparison::default();
    if !is_promoted {
        facts::check_api_server(context).await?;
        facts::check_role(context).await?;
        let (primary_bytes, preflight) = tokio::join!(
            Box::pin(history_size::bytes_in_use(&context.pair.primary)),
            Box::pin(run_switchover_preflight(context, flags.writers.mark_primary_demoted))
        );
        let preflight = preflight?;
        show(&readiness_text(Command::Switchover, &preflight.findings, &procedure.accept, palette()));
        let effect = refusal_effect(&prepared.run);
        if let Err(refusal) = accept(context, flags, &preflight, &mut prepared.run).on_refusal(effect) {
            return Err(with_report(refusal, NotReady(preflight)));
        }
        virtual_ip::check_members_are_reachable(context).await.on_refusal(effect)?;
        check_writers(context, flags, &prepared.run).await.on_refusal(effect)?;
        let mut account = Account::default();
        let state = link_state(&context.pair, &config.link, &mut account).await;
        add_preflight(&mut account, &state, &preflight);
        show(&loss_report::brief(&account));
        if flags.writers.mark_primary_demoted {
            let encryption = &context.encryption;
            let all = Box::pin(DemotedPair::all(&context.pair, context.scope, encryption)).await;
            for DemotedPair { pair, scope, rules } in all.context("the pairs of the two clusters cannot be read")? {
                let pods = ending_pods(&scope, &pair.reversed(), encryption, &rules).await?;
                show(&pods::ending_text(&config.labels().primary, &pods));
            }
        }
        prepared.run.set_account(account);
        findings = Some(preflight.findings);
        if !procedure.confirm.dry_run {
            incremental = IncrementalComparison::start(context, preflight.base, primary_bytes);
        }
    }
    let kind = SwitchKind::Switchover { flags, incremental: Box::new(incremental) };
    Ok(CheckedSwitch { prepared, steps: SwitchSteps::new(context, findings, kind) })
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the pair {0} is not streaming, so the promotion would lose its last writes. Let its synchronizer catch up, or remove \
     it with `etcd-sync unlink {0}`. To accept the loss, pass --accept filtered"
)]
struct LinkNotStreaming(String);

/// Refuses an unattended run whose step `stop-writers` is bound to fail.
async fn check_writers(context: &Context<'_>, flags: &SwitchoverFlags, run: &Run) -> Result<()> {
    let Context { config, procedure, .. } = context;
    if !procedure.confirm.yes {
        return Ok(());
    }
    let has_command = flags.writers.stop_writers_command.is_some();
    let pods = RunningWriters::unreviewed_pods(run.volume_pods.clone(), &config.reviewed);
    let mut lasting = vec![RunningWriters::lasting_pods(pods, has_command)];
    if !has_command && !Check::Locks.is_in(&procedure.accept) {
        lasting.push(Box::pin(steps::held_locks(context, &flags.writers)).await?);
    }
    let is_refused = |writers: &RunningWriters| writers.clearance(&procedure.accept, true) == Clearance::Refused;
    let Some(writers) = lasting.into_iter().find(is_refused) else { return Ok(()) };
    let refusal = WritersRefusal { writers, primary: Site::primary(config) };
    instruct(&refusal.instructions());
    refuse(refusal)
}

/// The report of a switchover that the preflight has stopped.
struct NotReady(Readiness);

impl CommandReport for NotReady {
    fn text(&self) -> String {
        String::new()
    }

    fn json(&self) -> serde_json::Value {
        to_json(NotReadyJson { preflight: self.0.json() })
    }
}

/// Refuses the run if the preflight failed, and records the accepted risks.
fn accept(context: &Context<'_>, flags: &SwitchoverFlags, preflight: &Readiness, run: &mut Run) -> Result<()> {
    let accepted = &context.procedure.accept;
    let mut findings = preflight.findings.clone();
    if decide::accepts_mismatched(&preflight.facts.compared, flags.accept_mismatched) {
        findings.retain(|finding| finding.check != Check::Values);
    }
    decide::check_switchover_findings(&findings, accepted).or_else(refuse)?;
    let mut stopped = preflight.facts.filtered.iter().flat_map(FilteredFact::stopped_links);
    if let Some(link) = stopped.next().filter(|_| !Check::Filtered.is_in(accepted)) {
        return refuse(LinkNotStreaming(link));
    }
    run.accepted.checks.clone_from(accepted);
    preflight.record_in(run);
    Ok(())
}

/// The JSON document of a switchover whose preflight failed.
#[derive(Serialize)]
struct NotReadyJson<'a> {
    preflight: ReadinessJson<'a>,
}
