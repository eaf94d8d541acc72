//! Decides whether a failover may start, from its facts and the operator's answers.

use etcd_sync_config::Config;
use etcd_sync_model::damage::{self, Damaged};
use etcd_sync_model::findings::{Check, Finding};
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::journal::{Command, loss_report};
use etcd_sync_model::promotion::{Alive, Consent, Objection, Risks};

use super::flags::FailoverFlags;
use crate::checks::text::readiness_text;
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{Answers, Stop, palette};
use crate::switch::plan::promotion::{Unaccepted, obtain_consent};
use crate::switch::plan::{SwitchRefusal, WorkloadReachability, decide};
use crate::switch::promotion::StandbyFacts;
use crate::switch::running_writers::WritersRefusal;
use crate::switch::{SwitchReport, space};

/// The maximum number of damaged keys that are listed.
const DAMAGED_SHOWN: usize = 20;

/// The state on which a failover decides. The default is that of a run that has already promoted the standby.
#[derive(Default)]
pub struct FailoverFacts {
    pub risks: Option<Risks>,
    /// `None` if the primary or the phase rules the failover out, or if a rewind has already stopped replication.
    pub standby: Option<StandbyFacts>,
    /// `None` unless the primary is expected to be down.
    pub workloads: Option<WorkloadReachability>,
    pub rewind: Option<RewindFacts>,
    /// The space that the writes need, unless it is negligible.
    pub space: Option<space::SpaceEstimate>,
}

pub struct RewindFacts {
    /// The loss without the changes of the rewind, which `text` shows.
    pub loss_before: Account,
    /// The description of the changes.
    pub text: String,
    /// The reason why the newer values cannot be saved.
    pub backup_refusal: Option<String>,
    /// The writers at which the stop of the primary is bound to fail.
    pub lasting_writers: Option<WritersRefusal>,
}

impl FailoverFacts {
    pub fn findings(&self) -> Option<Vec<Finding>> {
        self.standby.as_ref().map(|standby| standby.findings.clone())
    }
}

/// The flags and names that the decision needs.
pub struct FailoverRules<'a> {
    pub config: &'a Config,
    pub flags: &'a FailoverFlags,
    /// The value of `--accept`.
    pub checks: &'a [String],
}

impl FailoverRules<'_> {
    /// Refuses, asks, or records the accepted risks and the repair in the report's run.
    pub fn decide(
        &self,
        facts: &FailoverFacts,
        answers: &Answers,
        report: &mut SwitchReport,
        text: &mut Vec<String>,
    ) -> Result<(), Stop> {
        let Some(risks) = &facts.risks else { return Ok(()) };
        let account = report.run.account();
        // The loss is known only if the primary is down, so that question comes first.
        let first = match facts.standby {
            Some(_) => Risks { unchecked: None, missed: 0, mismatched: 0, ..risks.clone() },
            None => risks.clone(),
        };
        let explain = |objection: &Objection| match objection {
            Objection::FirstSync | Objection::Resync => format!("{}\n", loss_report::text(&account)),
            _ => String::new(),
        };
        let consent = obtain_consent(&first, self.flags.consent(), answers, text, explain)?;
        let consent = consent.or_else(|risk| self.refuse(risk))?;
        let serves = risks.alive.as_ref().map(Alive::serves);
        report.run.accepted.live_primary = serves == Some(true);
        report.run.accepted.serves_nothing = serves == Some(false);

        let Some(standby) = &facts.standby else { return Ok(()) };
        let mut checks = self.checks.to_vec();
        if self.flags.accept_mismatched == Some(risks.mismatched) {
            checks.push(Check::Values.name().to_owned());
        }
        text.extend(
            standby
                .history_error
                .iter()
                .map(|error| paragraph(&format!("NOT KNOWN: other clients may have changed this standby ({error})."))),
        );
        text.push(loss_report::brief(facts.rewind.as_ref().map_or(&account, |rewind| &rewind.loss_before)));
        text.extend(facts.workloads.map(|workloads| paragraph(&workloads.text(palette()))));
        text.push(standby.text(&checks));
        self.accept_loss(risks, standby, consent, answers, report, text)?;
        decide::check_findings(&standby.findings, self.checks).or_else(Stop::refuse)?;
        report.run.accepted.checks = self.checks.to_vec();
        report.run.plan_repair(risks.repairable);

        let Some(RewindFacts { text: changes, backup_refusal, lasting_writers, .. }) = &facts.rewind else {
            return Ok(());
        };
        text.push(changes.clone());
        backup_refusal.clone().map_or(Ok(()), Stop::refuse)?;
        lasting_writers.as_ref().map_or(Ok(()), |writers| writers.stop(text))?;
        text.push(space::text(facts.space.as_ref()));
        Ok(space::check_unless_accepted(facts.space.as_ref(), &Site::standby(self.config), self.checks)?)
    }

    /// Decides on the keys that are missed, or may be.
    fn accept_loss(
        &self,
        risks: &Risks,
        standby: &StandbyFacts,
        consent: Consent,
        answers: &Answers,
        report: &mut SwitchReport,
        text: &mut Vec<String>,
    ) -> Result<(), Stop> {
        let is_about_missed =
            |objection: &Objection| matches!(objection, Objection::Missed(_) | Objection::OtherNumber { .. });
        let missing = format!("\n{}\n", standby.missing.text(palette()));
        if let Err(Objection::Missed(missed)) = risks.decide(consent)
            && Check::Comparison.is_in(self.checks)
        {
            text.push(missing);
            report.stop_for(standby.missing.clone());
            return Stop::refuse(SwitchRefusal::MissedNotCovered(missed));
        }
        let explain = |objection: &Objection| if is_about_missed(objection) { missing.clone() } else { String::new() };
        let consent = obtain_consent(risks, consent, answers, text, explain)?.or_else(|risk| {
            if is_about_missed(&risk.objection) {
                report.stop_for(standby.missing.clone());
            }
            self.refuse(risk)
        })?;
        let accepted = &mut report.run.accepted;
        accepted.unchecked = consent.unchecked;
        accepted.missed = risks.missed;
        accepted.missed_keys = standby.missing.missed_keys.clone();
        if risks.may_lose_repairable(consent) {
            accepted.missed += risks.repairable;
            accepted.missed_keys.extend(standby.repair.lost.iter().map(Damaged::name));
        }
        Ok(())
    }

    fn refuse<T>(&self, risk: Unaccepted) -> Result<T, Stop> {
        Stop::refuse(SwitchRefusal::Risk { risk, primary: Site::primary(self.config) })
    }
}

impl StandbyFacts {
    fn text(&self, accepted: &[String]) -> String {
        let mut text = readiness_text(Command::Failover, &self.findings, accepted, palette());
        for (damaged, remedy) in [
            (&self.repair.lost, "The failover repairs them from the standby's own history."),
            (&self.edited, "Run `etcd-sync repair` to recover them from the standby's own history."),
        ] {
            if !damaged.is_empty() {
                text += &format!("\n{}{remedy}\n", damage::text(damaged, DAMAGED_SHOWN));
            }
        }
        text
    }
}
