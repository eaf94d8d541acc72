//! Recognizes an older copy of a HelmChart or a Subscription.
//!
//! In a namespace that is not synchronized, each cluster of a pair has its own copy, and edits reach only one. The
//! objects in the dedicated namespaces are synchronized, so they record the edit that they were produced from.

use jiff::Timestamp;
use serde_json::Value;

use super::input::{Metadata, SpecEdit};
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

    /// Whether another object of this name was deployed with a different spec, and nobody has edited or confirmed this one since.
    pub fn is_older_copy_of(&self, deployed: &SpecEdit) -> bool {
        let latest = deployed.time.max(deployed.confirmed);
        self.uid != deployed.uid && self.spec != deployed.spec && self.time < latest && self.confirmed <= latest
    }
}
