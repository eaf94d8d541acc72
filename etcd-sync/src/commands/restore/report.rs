//! The reports of `restore`.

use std::sync::Arc;

use common_text::count;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::saved::FileHeader;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use serde::Serialize;
use serde_json::Value;

use super::plan::origins::{OriginJson, Origins};
use super::plan::{RestoreTally, StateJson};
use crate::output::text::remainder;
use crate::output::{CommandReport, SetOnFailure, to_json};

pub(super) struct RestoreReport {
    /// The header, if the values come from a file.
    pub file: Option<FileHeader>,
    /// The runs that saved the values in etcd.
    pub origins: Origins,
    pub plan: RestoreTally,
    pub space: Option<SpaceEstimate>,
    pub result: Option<RestoreTally>,
    /// The number of restored values that are no longer saved.
    pub cleared: u64,
    /// The number of keys per outcome in the text.
    pub limit: Option<usize>,
    pub scope: Arc<Scope>,
}

impl CommandReport for RestoreReport {
    fn text(&self) -> String {
        let Some(result) = &self.result else { return String::new() };
        let mut text = format!("Done:\n{}", result.text(&self.scope, self.limit));
        if self.cleared > 0 {
            text += &format!("{:>9}  removed from the saved values\n", self.cleared);
        }
        text
    }

    fn json(&self) -> Value {
        to_json(RestoreJson {
            file: self.file.as_ref(),
            plan: self.plan.json(),
            space: self.space,
            closed: self.plan.undecryptable(),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: self.result.as_ref().map(RestoreTally::json),
            cleared: self.cleared,
            saved_by: self.origins.json(),
        })
    }
}

/// The report of `restore --saved --discard`.
pub(super) struct DiscardReport {
    /// The keys of the saved values.
    pub saved: Vec<String>,
    /// The deletion has begun. If it fails, the number of deleted values is unknown.
    pub is_begun: bool,
    pub discarded: Option<u64>,
}

impl DiscardReport {
    /// Lists up to `limit` keys.
    pub fn plan_text(&self, limit: usize) -> String {
        let mut text = format!("{}:\n", count(self.saved.len() as u64, "saved value"));
        text.extend(self.saved.iter().take(limit).map(|key| format!("  {key}\n")));
        text + &remainder(self.saved.len() as u64, limit)
    }
}

impl CommandReport for DiscardReport {
    fn text(&self) -> String {
        self.discarded.map(|discarded| format!("Deleted: {}\n", count(discarded, "saved value"))).unwrap_or_default()
    }

    fn json(&self) -> Value {
        to_json(DiscardJson {
            saved: &self.saved,
            refused: SetOnFailure,
            discarded: self.discarded.or((!self.is_begun).then_some(0)),
        })
    }
}

/// The JSON document of `restore`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreJson<'a> {
    file: Option<&'a FileHeader>,
    plan: Vec<StateJson<'a>>,
    space: Option<SpaceEstimate>,
    closed: u64,
    refused: SetOnFailure,
    error: SetOnFailure,
    result: Option<Vec<StateJson<'a>>>,
    cleared: u64,
    saved_by: Vec<OriginJson<'a>>,
}

/// The JSON document of `restore`, if it discards the saved values.
#[derive(Serialize)]
struct DiscardJson<'a> {
    saved: &'a [String],
    refused: SetOnFailure,
    discarded: Option<u64>,
}
