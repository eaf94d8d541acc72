//! The results of the parts of a drill.

use std::time::Instant;

use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::Level;

use super::report::{Part, PartName, Trial};
use crate::switch::Context;

pub(super) fn part(name: PartName, began: Instant, trials: Vec<Trial>) -> Part {
    Part { name, took_ms: began.elapsed().as_millis() as u64, trials, skipped: None, applies: true }
}

pub(super) fn trial(name: impl Into<String>, level: Level, details: impl Into<String>) -> Trial {
    Trial { name: name.into(), level, details: details.into() }
}

/// A part that is skipped because it needs the standby's API server.
pub(super) fn without_api_server(context: &Context<'_>, name: PartName) -> Part {
    let flag = context.config.direction.flag(Side::Standby, "api-server");
    Part::skipped(name, format!("no API server is configured for the standby ({flag})"))
}
