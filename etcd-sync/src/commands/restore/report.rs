//! The report of a restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::saved::{FileHeader, Location};
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_undo_log::Moment;
use serde::Serialize;
use serde_json::Value;

use super::flags::SectionAction;
use crate::output::text::section_heading;
use crate::output::{CommandReport, SetOnFailure, to_json};
use crate::saved::origins::SavedByRun;
use crate::write_back::plan::{State, WriteBackPlan};
use crate::write_back::source::{Offer, SnapshotFacts};

/// The command that the operator has run, with the flags that only it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `restore` is about a whole set of saved values.
    Restore { without_primary: bool },
    /// `rewind restore` is about lost writes and selected objects.
    Rewind { unproved_versions: Option<SectionAction> },
}

/// The cluster that is written to.
pub(super) struct TargetName {
    /// `primary` or `standby`.
    pub role: &'static str,
    pub label: String,
    pub endpoints: String,
}

pub(super) struct RestoreReport {
    pub command: Command,
    pub target: Arc<TargetName>,
    pub offer: Arc<Offer>,
    pub scope: Arc<Scope>,
    /// The number of keys per outcome in the text.
    pub limit: Option<usize>,
    /// The notes that follow those of the offer.
    pub notes: Vec<String>,
    /// The plan before the operator declined any section.
    pub plan: Option<WriteBackPlan>,
    /// The plan after all answers. The execution records the result of each object in it.
    pub chosen: WriteBackPlan,
    pub is_begun: bool,
    pub space: Option<SpaceEstimate>,
    pub saved_in: Option<Location>,
    /// The number of restored values that are no longer saved in etcd.
    pub cleared: u64,
}

impl Command {
    pub(super) fn is_restore(self) -> bool {
        matches!(self, Command::Restore { .. })
    }
}

impl RestoreReport {
    /// Whether the source has no gap, and no wanted object is omitted.
    pub(super) fn is_complete(&self) -> bool {
        let leaves_edits =
            self.command.is_restore() && self.chosen.items.iter().any(|item| item.state == State::Edited);
        self.chosen.is_complete() && !self.offer.is_incomplete && !leaves_edits
    }

    /// `rewind restore` lists the objects, and `restore` groups their keys by outcome.
    fn plan_json(&self, plan: &WriteBackPlan) -> Value {
        if !self.command.is_restore() {
            return to_json(plan.json());
        }
        let mut groups: BTreeMap<GroupState, Vec<String>> = BTreeMap::new();
        for item in &plan.items {
            groups.entry(GroupState::of(item.state)).or_default().push(printable(&item.earlier.key));
        }
        to_json(Vec::from_iter(groups.into_iter().map(|(state, keys)| GroupJson { state, count: keys.len(), keys })))
    }
}

impl CommandReport for RestoreReport {
    fn text(&self) -> String {
        if !self.is_begun {
            return String::new();
        }
        let mut text = format!("\nResult:\n{}", self.chosen.text(&self.scope, self.limit));
        if self.cleared > 0 {
            text += &section_heading("removed from the saved values", self.cleared as usize);
        }
        text
    }

    fn json(&self) -> Value {
        let RestoreReport { target, offer, plan, chosen, .. } = self;
        let written = chosen.items.iter().filter(|item| item.state <= State::Reverted);
        to_json(RestoreJson {
            target: &target.endpoints,
            target_role: target.role,
            moment: offer.moment,
            snapshot: offer.snapshot.as_ref(),
            file: offer.file.as_ref(),
            saved_by: SavedByRun::all(&offer.stores),
            notes: offer.notes.iter().chain(&self.notes).collect(),
            paused_kinds: &chosen.paused_kinds,
            protect_disks: chosen.protecting_commands(),
            closed: written.filter(|item| item.is_undecryptable).count(),
            plan: plan.as_ref().map(|plan| self.plan_json(plan)),
            space: self.space,
            refused: SetOnFailure,
            error: SetOnFailure,
            saved_in: self.saved_in.as_ref(),
            result: self.is_begun.then(|| self.plan_json(chosen)),
            cleared: self.cleared,
        })
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreJson<'a> {
    target: &'a str,
    target_role: &'a str,
    moment: Option<Moment>,
    snapshot: Option<&'a SnapshotFacts>,
    file: Option<&'a FileHeader>,
    saved_by: Vec<SavedByRun<'a>>,
    notes: Vec<&'a String>,
    paused_kinds: &'a [String],
    /// The commands that keep the disks of terminating claims.
    protect_disks: Vec<String>,
    /// The number of objects whose owners are unknown, because they cannot be decrypted.
    closed: usize,
    plan: Option<Value>,
    space: Option<SpaceEstimate>,
    refused: SetOnFailure,
    error: SetOnFailure,
    saved_in: Option<&'a Location>,
    result: Option<Value>,
    cleared: u64,
}

#[derive(Serialize)]
struct GroupJson {
    state: GroupState,
    count: usize,
    keys: Vec<String>,
}

/// An outcome in the JSON document of `restore`.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
enum GroupState {
    Absent,
    Reverted,
    PutBack,
    #[serde(untagged)]
    Other(State),
}

impl GroupState {
    fn of(state: State) -> GroupState {
        match state {
            State::ToRestore => GroupState::Absent,
            State::ToRevert => GroupState::Reverted,
            State::Restored | State::Reverted => GroupState::PutBack,
            State::Edited | State::Recreated => GroupState::Other(State::Differs),
            state => GroupState::Other(state),
        }
    }
}
