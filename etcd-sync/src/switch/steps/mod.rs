//! The steps of a switchover and a failover. Each is planned by [`plan`] and executed by [`SwitchSteps`].

mod activate;
mod compare;
mod demote;
mod dns;
mod drain;
pub mod leases;
mod port;
mod promote;
mod repair;
mod restart;
mod rewind;
mod serving;
mod since;
mod start;
mod takeover;
mod volume_pods;
mod writers;

use std::mem;

use anyhow::{Result, bail};
use etcd_sync_model::findings::Finding;
use etcd_sync_model::journal::{Action, Command, PlannedStep, SkipReason, Step, StepOutcome};
use etcd_sync_model::standby_steps;
use etcd_sync_pair::damage::Scanner;

use self::start::StartStep;
use super::facts::check_role;
use super::flags::SwitchoverFlags;
use super::incremental::IncrementalComparison;
use super::journal::Journal;
use super::plan::decide;
use super::start::Started;
use super::{Context, Steps};

pub use demote::{clear_demoted, clear_without_waking, demoted_by, guard_demoted};
pub use dns::await_lookup_in_pod;
pub use promote::is_promoted;
pub use repair::RepairStep;
pub use rewind::{Planned, Released, RewindSteps, release_rewind};
pub use volume_pods::SharedVolumes;
pub use writers::lasting_writers;

/// The state of one attempt of a switch.
pub struct SwitchSteps<'a> {
    pub context: &'a Context<'a>,
    /// The preflight's findings. `None` if an earlier attempt has promoted the standby.
    findings: Option<Vec<Finding>>,
    kind: SwitchKind<'a>,
    pub repair: RepairStep,
    start: StartStep<'a>,
}

pub enum SwitchKind<'a> {
    Switchover { flags: &'a SwitchoverFlags, incremental: Box<IncrementalComparison>, volumes: SharedVolumes },
    Failover { scanner: Box<Scanner<'a>> },
    Rewind(Box<RewindSteps<'a>>),
}

/// Plans a switch. `flags` is `None` for a failover, and for a drill, which shows the defaults.
pub fn plan(context: &Context<'_>, command: Command, flags: Option<&SwitchoverFlags>) -> Vec<PlannedStep> {
    let planned = command.steps().iter().filter_map(|&step| {
        let action = match step {
            Step::Preflight => Ok(Action::Preflight),
            Step::RestartFirst | Step::RestartServices => restart::plan(context, step),
            Step::MarkPrimaryDemoted => demote::plan(context, flags.map(|flags| &flags.writers)),
            Step::StopWriters => Ok(writers::plan(flags.map(|flags| &flags.writers))),
            Step::Drain => Ok(Action::Drain),
            Step::Compare => Ok(Action::Compare),
            Step::Promote => Ok(Action::Promote { endpoints: context.config.standby.endpoints().to_vec() }),
            Step::Activate => Ok(Action::Activate),
            Step::ClientPort => Ok(Action::CheckClientPort),
            Step::DnsSwitch | Step::DnsVerify | Step::DnsInside => dns::plan(context, step),
            Step::Start if context.scope.has_kubernetes() => Ok(Action::Start),
            Step::Start => Err(SkipReason::NoKubernetes),
            Step::Repair | Step::StopReplication | Step::SaveNewer | Step::Rewind | standby_steps!() => return None,
        };
        Some(PlannedStep { step, action: action.unwrap_or_else(Action::from) })
    });
    planned.collect()
}

impl Steps for SwitchSteps<'_> {
    // Another command may have changed the roles during the prompt.
    async fn check_preconditions(&mut self) -> Result<()> {
        if self.findings.is_none() { Ok(()) } else { check_role(self.context).await }
    }

    async fn recover_outcome(&mut self, step: Step, journal: &mut Journal) -> Result<Option<StepOutcome>> {
        if step == Step::Promote { promote::promoted_already(self.context, journal).await } else { Ok(None) }
    }

    async fn execute(&mut self, step: Step, journal: &mut Journal) -> Result<StepOutcome> {
        if journal.run().is_finished(Step::Activate) && !journal.run().is_finished(Step::Start) {
            self.start.begin(self.context);
        }
        if step == Step::Start {
            return Box::pin(self.start.finish(self.context, journal.run())).await;
        }
        if step == Step::Repair {
            let accepted = &journal.run().accepted;
            return Ok(match &mut self.kind {
                SwitchKind::Failover { scanner } => self.repair.execute(scanner, accepted).await,
                _ => self.repair.execute(&mut self.context.scanner(), accepted).await,
            });
        }
        let findings = self.findings.as_deref();
        self.start.beside(Box::pin(self.kind.execute(self.context, findings, step, journal))).await
    }

    async fn close(&mut self) -> Result<()> {
        self.start.linger().await;
        Ok(())
    }
}

impl<'a> SwitchSteps<'a> {
    pub fn new(context: &'a Context<'a>, findings: Option<Vec<Finding>>, kind: SwitchKind<'a>) -> Self {
        SwitchSteps { context, findings, kind, repair: RepairStep::default(), start: StartStep::default() }
    }

    /// The result of the step `start`, if this attempt has one.
    pub fn into_started(self) -> Option<Started> {
        self.start.started
    }
}

impl SwitchKind<'_> {
    async fn execute(
        &mut self,
        context: &Context<'_>,
        findings: Option<&[Finding]>,
        step: Step,
        journal: &mut Journal,
    ) -> Result<StepOutcome> {
        use SwitchKind::{Failover, Rewind, Switchover};
        let outcome = match (step, &mut *self) {
            (Step::Preflight, _) => decide::preflight_outcome(findings),
            (Step::RestartFirst | Step::RestartServices, _) => {
                restart::restart_services(context, step, journal).await?
            }
            (Step::MarkPrimaryDemoted, Switchover { flags, .. }) => {
                demote::demote(context, &flags.writers, journal).await?
            }
            (Step::StopWriters, Switchover { flags, volumes, .. }) => {
                writers::stop_writers(context, &flags.writers, &mut mem::take(volumes), journal).await?
            }
            (Step::MarkPrimaryDemoted | Step::StopWriters, Rewind(rewind)) => {
                rewind.stop_primary(context, step, journal).await?
            }
            (Step::StopReplication, Rewind(rewind)) => rewind.stop_replication(context, journal).await?,
            (Step::SaveNewer, Rewind(rewind)) => rewind.save_newer(context, journal).await?,
            (Step::Rewind, Rewind(rewind)) => rewind.rewind(context, journal).await?,
            (Step::Promote, Rewind(rewind)) => rewind.promote(context, journal).await?,
            (Step::Drain, Switchover { flags, .. }) => drain::drain(context, flags.drain_timeout).await?,
            (Step::Compare, Switchover { flags, incremental, .. }) => {
                compare::compare(context, flags.accept_mismatched, *mem::take(incremental), journal).await?
            }
            (Step::Promote, Switchover { .. }) => promote::promote_for_switchover(context, journal).await?,
            (Step::Promote, Failover { scanner }) => promote::promote_for_failover(context, scanner, journal).await?,
            (Step::Activate, _) => activate::activate(context).await?,
            (Step::ClientPort, _) => port::client_port(context).await,
            (Step::DnsSwitch | Step::DnsVerify, _) => match &context.dns {
                Ok(dns) if step == Step::DnsSwitch => dns::dns_switch(context, dns, journal).await?,
                Ok(dns) => dns::dns_verify(dns).await,
                Err(reason) => reason.clone().into(),
            },
            // This is the first step that needs an API server. The check runs even if the lookup is skipped.
            (Step::DnsInside, _) => match Box::pin(serving::missing_api_server(context)).await? {
                Some(outcome) => outcome,
                None => dns::dns_inside(context).await?,
            },
            (Step::MarkPrimaryDemoted | Step::StopWriters | Step::Drain | Step::Compare, Failover { .. })
            | (Step::Drain | Step::Compare, Rewind(_))
            | (Step::StopReplication | Step::SaveNewer | Step::Rewind, Switchover { .. } | Failover { .. })
            | (Step::Repair | Step::Start | standby_steps!(), _) => {
                bail!("{} is not a step of this command", step.name())
            }
        };
        // The confirmation and the restart can take minutes, during which the incremental comparison may fail.
        if let (Step::Preflight | Step::RestartFirst, Switchover { flags, incremental, .. }) = (step, self) {
            return Ok(compare::refresh_comparison(context, flags.accept_mismatched, incremental, outcome).await);
        }
        Ok(outcome)
    }
}
