//! The results of the parts of a drill.

use std::time::Instant;

use etcd_sync_model::findings::Level;

use super::report::{Part, PartName, Trial};

pub(super) fn part(name: PartName, began: Instant, trials: Vec<Trial>) -> Part {
    Part { name, took_ms: began.elapsed().as_millis() as u64, trials, skipped: None, applies: true }
}

pub(super) fn trial(name: impl Into<String>, level: Level, details: impl Into<String>) -> Trial {
    Trial { name: name.into(), level, details: details.into() }
}
