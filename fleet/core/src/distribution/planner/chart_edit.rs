//! Recognizes an older copy of a HelmChart.
//!
//! In a namespace that is not synchronized, each cluster of a pair has its own HelmChart, and edits reach only one. The
//! Descriptions are synchronized, so they record the edit that they were rendered from.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::input::Metadata;
use crate::distribution::deploy::ledger::MAX_SKEW_MS;
use crate::distribution::names::{CONFIRM_OLDER_ANNOTATION, hash};

/// The last change of a HelmChart's spec. Times are Unix seconds.
#[derive(Clone, Deserialize, Serialize)]
pub struct ChartEdit {
    uid: String,
    /// The hash of the spec.
    spec: String,
    time: i64,
    /// The time at which a user has confirmed the Subscription's older state, or 0.
    confirmed: i64,
}

impl ChartEdit {
    /// Reads the edit from a HelmChart's metadata. Returns `None` if that has no time.
    pub fn of(chart: &Value, subscription: &Metadata, now_ms: i64) -> Option<ChartEdit> {
        let metadata = &chart["metadata"];
        let managers = metadata["managedFields"].as_array().into_iter().flatten();
        let edits = managers.filter(|entry| entry["fieldsV1"]["f:spec"].is_object()).map(|entry| &entry["time"]);
        let times = edits.chain([&metadata["creationTimestamp"]]);
        let time = times.filter_map(|time| time.as_str()?.parse::<Timestamp>().ok()).max()?;
        let confirmed = subscription.annotations.get(CONFIRM_OLDER_ANNOTATION).and_then(|value| value.parse().ok());
        Some(ChartEdit {
            uid: metadata["uid"].as_str()?.to_owned(),
            spec: hash(chart["spec"].to_string()),
            time: time.as_second(),
            confirmed: confirmed.filter(|&second| second <= (now_ms + MAX_SKEW_MS) / 1000).unwrap_or_default(),
        })
    }

    /// Whether another HelmChart of this name was deployed with a different spec, and nobody has edited or confirmed this one since.
    pub fn is_older_copy_of(&self, deployed: &ChartEdit) -> bool {
        let latest = deployed.time.max(deployed.confirmed);
        self.uid != deployed.uid && self.spec != deployed.spec && self.time < latest && self.confirmed <= latest
    }
}
