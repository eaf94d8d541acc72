//! Plans a rejoin, in which the old primary becomes the standby of the promoted cluster.

mod contest;
mod refusal;
mod start;
mod switched;
mod text;

use anyhow::Result;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::findings::comparison::Comparison;
use etcd_sync_model::journal::{Action, Command, PlannedStep, SkipReason, Step};
use etcd_sync_model::status::GuardStatus;
use serde_json::Value;

use self::text::PlanView;
use super::flags::RejoinArgs;
use crate::output::{Answers, Decision, Next, OnRefusal, Question, Stop, palette, refuse, to_json};
use crate::switch::plan::run_report;
use crate::switch::rejoin::plan::{Clusters, Differences, Divergence, StartingPoint, planned_steps};
use crate::switch::rejoin::{PairState, Report};
use crate::switch::running_writers::Locks;

pub use self::contest::{WritesOfBoth, is_promoted_loser};
pub use self::refusal::RejoinRefusal;
pub use self::start::{check_guards, check_order};
pub use self::switched::{after_manual_switch, check_still_switched};
pub use self::text::divergence_outcome;

/// The number of keys per list without `--limit`, if the operator must choose between the writes of two clusters.
const CONTESTED_KEYS_SHOWN: usize = 100;

const WRITES_FIELD: &str = "writes";

/// The state on which a rejoin decides. After a switch by hand, its new primary is as the plan's promotion will leave it.
#[derive(Clone)]
pub struct RejoinFacts {
    pub state: PairState,
    /// The operator's own configuration names the new primary as the primary.
    pub is_as_configured: bool,
    /// The old primary has no role and no keys in scope. Only relevant if its ID or history is not recognized.
    pub old_is_empty: bool,
    /// The guards of the new primary.
    pub guards: GuardStatus,
    /// The monitor's last comparison, if the new primary is still a standby.
    pub last_check: Option<Comparison>,
    pub writes: WritesOfBoth,
    /// The old primary's plain keys whose applications may still run.
    pub locks: Locks,
}

/// Adds the fields that only the document of a rejoin has.
pub fn with_own_fields(mut report: Report) -> Report {
    report.own_fields.insert(WRITES_FIELD.to_owned(), Value::Null);
    report
}

impl RejoinFacts {
    pub fn decide(&self, args: &RejoinArgs, answers: &Answers) -> Result<Decision<Report>> {
        let state = &self.state;
        let mut report = with_own_fields(state.report());
        report.skipped = self.never_switched().filter(|_| !args.already_switched && !args.switched_back);
        if report.skipped.is_some() {
            return Ok(Decision::new(report, String::new(), |_, _| Ok(Next::Nothing)));
        }
        let start = self.start(args).or_else(|refusal| match refusal {
            RejoinRefusal::StillSynchronized { .. } => refuse(refusal).on_refusal(switched::NOTHING_CHANGED),
            _ => refuse(refusal),
        })?;
        Ok(Decision::new(report, String::new(), |report, text| match start {
            StartingPoint::Diverged(divergence) => self.begin(divergence, args, answers, report, text),
            StartingPoint::RoleChanged(rejoining) => {
                let primary = rejoining.primary;
                text.push(format!(
                    "An earlier run made this cluster the standby of cluster {primary}.\nContinuing with the remaining \
                     steps.\n"
                ));
                state.resume(rejoining.clone(), remaining_steps(&rejoining), report)?;
                text.push(state.history_text());
                Ok(Next::Resume)
            }
            StartingPoint::Standby(phase) => {
                let old = &state.clusters.old;
                let is_idle = phase == Phase::Streaming && old.record.candidates.is_empty();
                report.advice = is_idle.then(|| text::idle_advice(&old.site));
                Ok(state.nothing_to_do("the old primary", phase, report))
            }
        }))
    }

    fn begin(
        &self,
        divergence: Divergence,
        args: &RejoinArgs,
        answers: &Answers,
        report: &mut Report,
        text: &mut Vec<String>,
    ) -> Result<Next, Stop> {
        let state = &self.state;
        let clusters @ Clusters { old, new, .. } = &state.clusters;
        let changes = state.checked_changes()?;
        if args.loser.is_none() && contest::is_reclaimed(old, new) {
            let endpoints = [old.address(), new.address()];
            text.push(self.writes.text(endpoints, args.limit.unwrap_or(CONTESTED_KEYS_SHOWN)));
            report.own_fields.insert(WRITES_FIELD.to_owned(), self.writes.json(endpoints));
            return Stop::refuse(RejoinRefusal::LoserNotNamed { endpoints: endpoints.map(str::to_owned) });
        }
        state.check_no_other_run()?;
        let mut plan = steps(clusters, &changes.differences, changes.backup.location().name());
        let mut repeated = vec![Step::TakeRole];
        if self.needs_promotion() {
            self.decide_promotion(args, answers, text)?;
            repeated.extend([Step::Promote, Step::Activate]);
        }
        if self.has_promotion_steps() {
            let promote =
                PlannedStep { step: Step::Promote, action: Action::Promote { endpoints: new.endpoints.clone() } };
            plan.splice(..0, [promote, PlannedStep { step: Step::Activate, action: Action::Activate }]);
        }
        let run = state.plan(StartingPoint::Diverged(divergence), plan, &repeated, report);
        let view = PlanView::new(self, &changes.differences, args.loser.is_some());
        report.plan = Some(to_json(view.json()));
        text.push(state.history_text() + &view.text(args.limit, palette()) + &run_report::plan_text(&run));
        if self.locks.is_renewed {
            return Stop::refuse(RejoinRefusal::RenewedLeases {
                site: old.site.clone(),
                keys: self.locks.keys.clone(),
            });
        }
        text.push(text::leases_note(&self.locks.keys));
        state.check_consequences(changes, text)?;
        let question = Question::for_keys(changes.differences.to_save(), "rejoin");
        Ok(Next::Confirm(question.changing(old.label(), &changes.differences.loss_text(new.label()))))
    }

    /// Whether the plan promotes the new primary, or continues a run that has done so.
    fn has_promotion_steps(&self) -> bool {
        let promotion = self.state.clusters.new.promotion.as_ref();
        let is_by_hand = promotion.is_some_and(|(promotion, _)| promotion.run == Promotion::BY_HAND);
        self.needs_promotion() || (is_by_hand && self.state.run.last(Step::Promote).is_some())
    }
}

/// The steps from the comparison on. `file` is where values are saved.
fn steps(Clusters { old, new, .. }: &Clusters, differences: &Differences, file: &str) -> Vec<PlannedStep> {
    let find = Action::FindDivergence { revision: Some(differences.divergence.revision) };
    let save = match differences.to_save() {
        0 => SkipReason::NothingToSave.into(),
        values => Action::Save { values, file: file.to_owned() },
    };
    let role = Action::BecomeStandby { cluster: Some(old.id), primary: new.id };
    planned_steps(Command::Rejoin, [find, save, role, differences.copy_action()])
}

/// The steps of a new run that finds the role changed already.
fn remaining_steps(rejoining: &Rejoining) -> Vec<PlannedStep> {
    let role = Action::BecomeStandby { cluster: None, primary: rejoining.primary };
    let save = match rejoining.saved {
        0 => Action::SaveReplaced,
        values => Action::Save { values, file: rejoining.file.clone() },
    };
    planned_steps(Command::Rejoin, [Action::FindDivergence { revision: None }, save, role, Action::ResumeCopy])
}

#[cfg(test)]
mod tests;
