//! The report of `rewind restore`.

use std::sync::Arc;

use etcd_sync_core::scope::Scope;
use etcd_sync_model::saved::Location;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_undo_log::Moment;
use serde::Serialize;
use serde_json::Value;

use super::source::SnapshotFacts;
use crate::output::{CommandReport, SetOnFailure, to_json};
use crate::write_back::plan::{ItemJson, WriteBackPlan};

#[derive(Default)]
pub(super) struct RestoreReport {
    /// The endpoints of the cluster that is written to.
    pub target: Option<String>,
    pub moment: Option<Moment>,
    pub snapshot: Option<SnapshotFacts>,
    pub notes: Vec<String>,
    /// The plan before the operator declined any section.
    pub plan: Option<WriteBackPlan>,
    /// The source has no gap, and the plan omits no selected object.
    pub is_complete: bool,
    pub space: Option<SpaceEstimate>,
    pub saved_in: Option<Location>,
    /// The plan, with the result for each object.
    pub result: Option<WriteBackPlan>,
    /// The scope of the source.
    pub scope: Option<Arc<Scope>>,
    /// The number of keys per outcome in the text.
    pub limit: Option<usize>,
}

impl CommandReport for RestoreReport {
    fn text(&self) -> String {
        let (Some(plan), Some(scope)) = (&self.result, &self.scope) else { return String::new() };
        format!("\nResult:\n{}", plan.text(scope, self.limit))
    }

    fn json(&self) -> Value {
        let RestoreReport { target, moment, notes, plan, saved_in, result, .. } = self;
        to_json(RestoreJson {
            target: target.as_deref(),
            moment: moment.as_ref(),
            snapshot: self.snapshot.as_ref(),
            notes,
            paused_kinds: plan.as_ref().map_or(&[], |plan| &plan.paused_kinds),
            protect_disks: plan.as_ref().map(WriteBackPlan::protecting_commands).unwrap_or_default(),
            plan: plan.as_ref().map(WriteBackPlan::json),
            space: self.space,
            refused: SetOnFailure,
            error: SetOnFailure,
            saved_in: saved_in.as_ref(),
            result: result.as_ref().map(WriteBackPlan::json),
        })
    }
}

/// The JSON document of `rewind restore`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreJson<'a> {
    target: Option<&'a str>,
    moment: Option<&'a Moment>,
    snapshot: Option<&'a SnapshotFacts>,
    notes: &'a [String],
    paused_kinds: &'a [String],
    /// The commands that keep the disks of terminating claims.
    protect_disks: Vec<String>,
    plan: Option<Vec<ItemJson>>,
    space: Option<SpaceEstimate>,
    refused: SetOnFailure,
    error: SetOnFailure,
    saved_in: Option<&'a Location>,
    result: Option<Vec<ItemJson>>,
}
