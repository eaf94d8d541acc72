//! Recognizes an older copy of a HelmChart or a Subscription.
//!
//! In a namespace that is not synchronized, each cluster of a pair has its own copy, and edits reach only one. The
//! objects in the dedicated namespaces are synchronized, so they record the edit that they were produced from.

use std::fmt::Display;

use jiff::Timestamp;
use serde_json::Value;

use super::input::{Metadata, SpecEdit};
use super::problem::Problem;
use crate::distribution::deploy::ledger::MAX_SKEW_MS;
use crate::distribution::names::{CONFIRM_OLDER_ANNOTATION, hash};

impl SpecEdit {
    /// Reads the edit from an object's metadata. Returns `None` if that has no time.
    pub fn of(object: &Metadata, spec: &Value, subscription: &Metadata, now_ms: i64) -> Option<SpecEdit> {
        let times = object.spec_write_times.iter().chain(&object.creation_timestamp);
        let time = times.filter_map(|time| time.parse::<Timestamp>().ok()).max()?;
        let confirmed = subscription.annotations.get(CONFIRM_OLDER_ANNOTATION).and_then(|value| value.parse().ok());
        Some(SpecEdit {
            uid: object.uid.clone(),
            spec: hash(spec.to_string()),
            time: time.as_second(),
            confirmed: confirmed.filter(|&second| second <= (now_ms + MAX_SKEW_MS) / 1000).unwrap_or_default(),
        })
    }

    /// Fails if another object of this name was deployed with a different spec, and nobody has edited or confirmed this one since.
    pub(super) fn require_current(
        edit: Option<&SpecEdit>,
        mut deployed_edits: impl Iterator<Item = SpecEdit>,
        object: impl Display,
    ) -> Result<(), Problem> {
        let Some(edit) = edit else { return Ok(()) };
        let is_older = deployed_edits.any(|deployed| {
            let latest = deployed.time.max(deployed.confirmed);
            edit.uid != deployed.uid && edit.spec != deployed.spec && edit.time < latest && edit.confirmed <= latest
        });
        if is_older { Err(Problem::OlderCopy(object.to_string())) } else { Ok(()) }
    }
}
