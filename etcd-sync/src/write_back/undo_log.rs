//! Gives commands the undo log, and the moments in it.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::undo_log::{self, LoadedLog, LogError, LogPart};
use etcd_sync_undo_log::{Moment, Target, UndoLog, Unreadable};
use jiff::tz::TimeZone;

use super::moment::When;
use crate::output::refuse;

/// The refusal of an undo log that was recorded with other settings.
#[derive(Debug, thiserror::Error)]
#[error(
    "this command and the synchronizer have different scopes: use the same --prefix, --plain-prefix, --rule, \
     --exclude-namespace, --include-namespace, --live-volumes and --defer (one --config file serves both). If those \
     settings are lost or no longer exist, pass --accept-other-scope"
)]
pub struct OtherScope;

/// Reads the current span of the undo log. Refuses if the link has none, or if it was recorded with another scope.
pub async fn load(config: &Config, pair: &Pair) -> Result<LoadedLog> {
    load_part(config, pair, LogPart::Whole).await
}

pub async fn load_part(config: &Config, pair: &Pair, part: LogPart) -> Result<LoadedLog> {
    match undo_log::load(&pair.standby, &pair.keys, &config.scope, part).await {
        Ok(log) if config.accepts_scope(&log.recorder.checkpoint().scope) => Ok(log),
        Ok(_) => refuse(OtherScope),
        Err(error @ (LogError::Unavailable(_) | LogError::Unreadable(Unreadable::Damaged))) => refuse(error),
        Err(error) => Err(error).context("the undo log cannot be read"),
    }
}

/// Converts the operator's words to a time or a revision.
pub fn target(when: &When, earliest: Moment) -> Result<Target> {
    // Without any setting, as in the chart's pods, local time is UTC.
    let is_unset = std::env::var_os("TZ").is_none();
    let zone = TimeZone::try_system().ok().filter(|zone| !zone.is_unknown()).or(is_unset.then_some(TimeZone::UTC));
    when.resolve(now_ms(), zone.as_ref(), earliest.at_ms).or_else(refuse)
}

/// Finds the exact revision of a moment. Refuses one that the log cannot reach.
pub fn resolve(when: &When, log: &UndoLog) -> Result<Moment> {
    if when.history_ms().is_some_and(|at_ms| at_ms < log.earliest.at_ms) {
        return refuse(format!("{when} is before the last gap in the undo log. Only `rewind restore` can use it"));
    }
    log.resolve(target(when, log.earliest)?).or_else(refuse)
}

/// Lets the undo log expire if this cluster is promoted. It rewrites the log, so call it when users no longer wait.
pub async fn expire_if_promoted(config: &Config, etcd: &Etcd) {
    let keys = StateKeys::new(&config.link);
    if let Err(error) = Box::pin(undo_log::expire_after_window(etcd, &keys, &config.scope)).await {
        tracing::warn!(%error, "the undo log may not expire on the promoted cluster; `etcd-sync activate` corrects that");
    }
}
