//! The journal's record of one run.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::{migrate, named_enum};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::account::{Account, Cause};
use super::{
    Action, Command, Details, PlannedStep, Replanned, RewindTarget, StartSummary, Step, StepOutcome, StepStatus,
    VolumePods,
};

/// The maximum size of the lost keys' names in a journal entry, which must fit into one etcd request.
const STORED_NAMES_BYTES: usize = 32 * 1024;

/// A run, from its plan to its end. Times are Unix milliseconds on the host that ran the command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    pub format: u32,
    /// The run ID. It starts with the time, so that IDs sort chronologically.
    pub id: String,
    pub command: Command,
    pub link: String,
    /// The name of the cluster that the link copies from. A switch makes it the old primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_name: Option<String>,
    /// The name of the cluster that holds the journal. A switch promotes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_name: Option<String>,
    pub plan: Vec<PlannedStep>,
    /// The steps whose plan a later attempt changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replanned: Vec<Replanned>,
    /// The stored account of the loss. [`Run::account()`] adds the results of the steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<Account>,
    #[serde(default, skip_serializing_if = "AcceptedRisks::is_empty")]
    pub accepted: AcceptedRisks,
    /// Alauda Container Platform was not found, so none of its advice applies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_platform: bool,
    /// The standby has no Kubernetes data, so advice about API servers is omitted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_kubernetes: bool,
    /// The standby's distribution, which selects the commands for its nodes.
    #[serde(default, skip_serializing_if = "Distribution::is_default")]
    pub distribution: Distribution,
    /// The primary's distribution, if the step `stop-writers` has found another one than the standby's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_distribution: Option<Distribution>,
    /// The primary's pods that used waiting volumes at the preflight. They are unknown if the primary was down.
    #[serde(default, skip_serializing_if = "VolumePods::is_empty")]
    pub volume_pods: VolumePods,
    /// Such pods that remained after `stop-writers`, unless the operator has confirmed or reviewed them.
    #[serde(default, skip_serializing_if = "VolumePods::is_empty")]
    pub unstopped_pods: VolumePods,
    /// The old primary's plain keys whose leases an application may still hold.
    #[serde(default, skip_serializing_if = "LeasedKeys::is_empty")]
    pub leased_keys: LeasedKeys,
    /// One entry for each call of the command.
    pub attempts: Vec<Attempt>,
    /// The steps in the order in which they started. A repeated step has several entries.
    pub steps: Vec<StepRecord>,
    pub state: State,
}

/// The risks that the operator accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AcceptedRisks {
    /// The number of missing keys.
    pub missed: u64,
    /// The first missing keys.
    pub missed_keys: Vec<String>,
    /// Missing keys could not be ruled out.
    pub unchecked: bool,
    /// The primary still served.
    pub live_primary: bool,
    /// The primary responded, and the operator confirmed that it serves no users.
    pub serves_nothing: bool,
    /// Clients with open watches miss changes after the switch.
    pub stale_clients: bool,
    /// Preflight checks that failed.
    pub checks: Vec<String>,
}

impl AcceptedRisks {
    fn is_empty(&self) -> bool {
        *self == AcceptedRisks::default()
    }
}

/// One call of the command for a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Attempt {
    /// User and host.
    pub by: String,
    pub at_ms: UnixMs,
}

/// One execution of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StepRecord {
    pub step: Step,
    /// The index in [`Run::attempts`].
    pub attempt: usize,
    pub begun_ms: UnixMs,
    /// `None` if the step is running or was interrupted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<UnixMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<StepOutcome>,
    /// State for the next attempt. The step stores it before any action that is not idempotent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<Value>,
}

named_enum! {
    /// The names appear in JSON.
    #[derive(Deserialize)]
    State::name {
        /// Some steps are not finished.
        Open = "open",
        Completed = "completed",
        Abandoned = "abandoned",
        /// `etcd-sync undo` or `etcd-sync discard` reversed the run's promotion.
        Undone = "undone",
    }
}

impl StepRecord {
    /// `None` if the step is running or was interrupted.
    pub fn status(&self) -> Option<StepStatus> {
        self.outcome.as_ref().map(|outcome| outcome.status)
    }

    fn found_no_api_server(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome.details == Details::NoApiServer)
    }
}

impl Run {
    /// The format that is written.
    pub const FORMAT: u32 = 4;

    pub fn new(id: String, command: Command, link: &str, plan: Vec<PlannedStep>) -> Run {
        Run {
            format: Run::FORMAT,
            id,
            command,
            link: link.to_owned(),
            primary_name: None,
            standby_name: None,
            plan,
            replanned: Vec::new(),
            account: None,
            accepted: AcceptedRisks::default(),
            without_platform: false,
            without_kubernetes: false,
            distribution: Distribution::default(),
            primary_distribution: None,
            volume_pods: VolumePods::default(),
            unstopped_pods: VolumePods::default(),
            leased_keys: LeasedKeys::default(),
            attempts: Vec::new(),
            steps: Vec::new(),
            state: State::Open,
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut stored = self.clone();
        stored.account.iter_mut().for_each(|account| account.truncate(STORED_NAMES_BYTES));
        serde_json::to_vec(&stored).expect("a run has only plain fields").into()
    }

    /// Returns the loss account. For a switchover, it is incomplete until the comparison and the promotion are done.
    pub fn account(&self) -> Account {
        let mut account = self.account.clone().unwrap_or_default();
        if account.position.is_none() {
            let is_compared = match self.status(Step::Compare) {
                Some(StepStatus::Done) => true,
                Some(StepStatus::Warned) => account.entry(&Cause::Mismatched).is_some(),
                _ => false,
            };
            match self.status(Step::Promote) {
                Some(StepStatus::Done) if is_compared => {}
                Some(StepStatus::Warned) => account.add(Cause::LateWrites),
                _ => account.add(Cause::NotCompared),
            }
        }
        account
    }

    pub fn set_account(&mut self, mut account: Account) {
        if let Some(position) = &mut account.position {
            position.is_rewound = self.rewind_target().is_some();
        }
        self.account = Some(account);
    }

    pub fn decode(value: &[u8]) -> Result<Run, BadRecord> {
        let mut stored = BadRecord::decode("journal", Run::FORMAT, value)?;
        migrate::run(&mut stored);
        let unreadable =
            |error: serde_json::Error| BadRecord::Unreadable { what: "journal", problem: error.to_string() };
        Ok(Run { format: Run::FORMAT, ..serde_json::from_value(stored).map_err(unreadable)? })
    }

    /// The target of a `failover --to`.
    pub fn rewind_target(&self) -> Option<&RewindTarget> {
        self.plan.iter().find_map(|planned| match &planned.action {
            Action::Rewind(target) => Some(target),
            _ => None,
        })
    }

    /// Records a new call of the command.
    pub fn attempt(&mut self, by: &str, at_ms: UnixMs) {
        self.attempts.push(Attempt { by: by.to_owned(), at_ms });
    }

    /// Adopts the plan of a later attempt. A finished step after the role change runs again if its action changed.
    ///
    /// # Errors
    /// Returns the first step whose action differs, if that step is the role change or precedes it, and the role has
    /// not changed yet.
    pub fn replan(&mut self, plan: &[PlannedStep]) -> Result<(), Step> {
        if !self.command.is_switch() {
            // The plan of these commands only reports the current differences, so it may change freely.
            self.plan = plan.to_vec();
            return Ok(());
        }
        let change = self.command.role_change_step();
        let at = |wanted| self.plan.iter().position(|planned| planned.step == wanted);
        let is_before_role_change = |step| at(step) <= at(change);
        let is_rewind = self.rewind_target().is_some();
        if is_rewind != plan.iter().any(|planned| planned.step == Step::Rewind) {
            return Err(Step::Rewind);
        }
        let may_change = |step| {
            // The primary may fail or return between the attempts of a rewind, which must be able to finish either way.
            let depends_on_primary = is_rewind && matches!(step, Step::MarkPrimaryDemoted | Step::StopWriters);
            // A restart does not decide which cluster is promoted, or with which data.
            (depends_on_primary || step == Step::RestartFirst) && !self.is_finished(change)
        };
        let mut changes = Vec::new();
        for stored in &self.plan {
            let Some(new) = plan.iter().find(|new| new.step == stored.step && new.action != stored.action) else {
                continue;
            };
            let has_finished = self.is_finished(stored.step);
            if is_before_role_change(stored.step) && !may_change(stored.step) {
                if !self.is_finished(change) {
                    return Err(stored.step);
                }
            } else if !has_finished || !new.is_skipped() {
                changes.push(new.clone());
            }
        }
        let attempt = self.attempts.len();
        for new in changes {
            let Some(planned) = self.plan.iter_mut().find(|planned| planned.step == new.step) else { continue };
            let previous = std::mem::replace(&mut planned.action, new.action);
            self.replanned.push(Replanned { step: new.step, attempt, previous });
        }
        Ok(())
    }

    /// Plans the repair of this many keys after the preflight. The step of an earlier attempt stays if there are none.
    pub fn plan_repair(&mut self, keys: u64) {
        if keys > 0 {
            self.plan.retain(|planned| planned.step != Step::Repair);
            let after_preflight = self.plan.iter().take_while(|planned| planned.step == Step::Preflight).count();
            self.plan.insert(after_preflight, PlannedStep { step: Step::Repair, action: Action::Repair { keys } });
        }
    }

    /// Marks a finished step as reversed, so that the next attempt repeats it and the steps that prepare it.
    pub fn repeat(&mut self, step: Step) {
        let planned = self.plan.iter().find(|planned| planned.step == step);
        if let (true, Some(planned)) = (self.is_finished(step), planned) {
            self.replanned.push(Replanned { step, attempt: self.attempts.len(), previous: planned.action.clone() });
        }
    }

    /// The first step that is not finished.
    pub fn next(&self) -> Option<Step> {
        self.plan.iter().map(|planned| planned.step).find(|step| !self.is_finished(*step))
    }

    /// Whether the run has stopped after its promotion, because nothing serves.
    pub fn lacks_api_server(&self) -> bool {
        self.state == State::Open && self.steps.last().is_some_and(StepRecord::found_no_api_server)
    }

    /// Whether any attempt has stopped for that reason.
    pub fn has_waited_for_api_server(&self) -> bool {
        self.steps.iter().any(StepRecord::found_no_api_server)
    }

    /// Whether it is proved that nothing was lost.
    pub fn has_lost_nothing(&self) -> bool {
        let account = self.account();
        account.position.is_none() && account.is_clean()
    }

    /// Whether a step is finished and need not be repeated.
    pub fn is_finished(&self, step: Step) -> bool {
        let Some(last) = self.last(step) else { return false };
        let has_finished = last.outcome.as_ref().is_some_and(StepOutcome::is_finished);
        let is_current_attempt = last.attempt + 1 == self.attempts.len();
        let is_replanned = self.replanned.iter().any(|change| change.step == step && change.attempt > last.attempt);
        let prepared = step.prepares(self.command);
        has_finished && !is_replanned && (is_current_attempt || prepared.is_none_or(|step| self.is_finished(step)))
    }

    /// Records the start of a step, and keeps its note from an earlier attempt.
    pub fn begin(&mut self, step: Step, at_ms: UnixMs) {
        let attempt = self.attempts.len().saturating_sub(1);
        let note = self.note(step).cloned();
        self.steps.push(StepRecord { step, attempt, begun_ms: at_ms, ended_ms: None, outcome: None, note });
    }

    /// Sets [`StepRecord::note`] of the running step.
    pub fn set_note(&mut self, note: Value) {
        if let Some(last) = self.steps.last_mut() {
            last.note = Some(note);
        }
    }

    /// Records the end of the running step.
    pub fn end(&mut self, outcome: StepOutcome, at_ms: UnixMs) {
        if let Some(last) = self.steps.last_mut() {
            last.ended_ms = Some(at_ms);
            last.outcome = Some(outcome);
        }
        if self.next().is_none() {
            self.state = State::Completed;
        }
    }

    /// The note of a step's latest execution.
    pub fn note(&self, step: Step) -> Option<&Value> {
        self.last(step)?.note.as_ref()
    }

    /// The addresses that the domain had before this run switched it.
    pub fn previous_addresses(&self) -> Option<BTreeSet<IpAddr>> {
        BTreeSet::deserialize(&self.note(Step::DnsSwitch)?["was"]).ok().filter(|addresses| !addresses.is_empty())
    }

    /// The outcome of a step's latest execution.
    pub fn outcome(&self, step: Step) -> Option<&StepOutcome> {
        self.last(step)?.outcome.as_ref()
    }

    /// The status of a step's latest execution.
    pub fn status(&self, step: Step) -> Option<StepStatus> {
        self.last(step)?.status()
    }

    pub fn last(&self, step: Step) -> Option<&StepRecord> {
        self.steps.iter().rev().find(|record| record.step == step)
    }

    /// The result of the step `start`, if it has found an API server.
    pub fn start_summary(&self) -> Option<&StartSummary> {
        match &self.outcome(Step::Start)?.details {
            Details::Started(summary) => Some(summary),
            _ => None,
        }
    }

    /// The period in which users were not served, from the start of the step `stop-writers` or else of the command. `None`
    /// until the domain is verified, and the workloads are ready.
    pub fn outage_period(&self) -> Option<Range<UnixMs>> {
        // An attempt that failed to stop the writers caused no outage, so it is skipped.
        let stopped = self.steps.iter().find(|record| {
            record.step == Step::StopWriters && record.outcome.as_ref().is_some_and(StepOutcome::is_finished)
        });
        let first_attempt_ms = self.attempts.first().map(|attempt| attempt.at_ms);
        let from_ms = stopped.map(|record| record.begun_ms).or(first_attempt_ms)?;
        let verified = |step| {
            let last: &StepRecord = self.last(step)?;
            matches!(last.status(), Some(StepStatus::Done | StepStatus::Warned)).then_some(last.ended_ms?)
        };
        let mut served_ms = verified(Step::DnsInside).or(verified(Step::DnsVerify));
        if served_ms.is_some() && self.has_waited_for_api_server() {
            served_ms = Some(self.last(Step::DnsInside).filter(|_| self.is_finished(Step::DnsInside))?.ended_ms?);
        }
        let until_ms = match self.start_summary().filter(|start| start.wanted > 0 || start.pods_blocked) {
            Some(start) => start.ready_ms?.max(served_ms.unwrap_or(from_ms)),
            None => served_ms?,
        };
        Some(from_ms..until_ms.max(from_ms))
    }
}
