//! Advises auto-compaction for a plain etcd. An API server compacts its etcd itself.

use std::time::Duration;

use common_etcd::Error;
use common_text::UnixMs;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::cluster::read::get_at;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::undo_log::{is_compacted, reach};

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::options::CHECK_TIMEOUT;

const ADVICE: &str = "enable auto-compaction on both clusters, for example with --auto-compaction-retention=1h";

/// The time for which a link may run on a standby that never compacts. With the advised setting, it does after an hour.
const AGE_MAX: Duration = Duration::from_secs(2 * 3_600);

/// A standby that has never compacted.
pub struct Uncompacted {
    is_log_full: bool,
    /// The time of the link's first checkpoint.
    since_ms: Option<UnixMs>,
}

/// Returns `None` if there is nothing to advise.
pub async fn read(context: &SwitchContext<'_>) -> Result<Option<Uncompacted>, ReadError> {
    let Pair { standby, keys, .. } = context.pair;
    context.skip_in_failover()?;
    if context.copy().await.kubernetes().await.standby {
        return Ok(None);
    }
    let read = async {
        if is_compacted(standby, keys, StandbyRevision(1)).await? {
            return anyhow::Ok(None);
        }
        let record = read_snapshot(standby, keys).await?;
        let log = reach(standby, keys, &record).await?;
        let created = record.checkpoint.entry().map_or(0, |kv| kv.create_revision);
        let first = match get_at(standby, keys.checkpoint.clone(), created).await {
            Err(Error::Compacted { .. }) => return Ok(None),
            first => first?,
        };
        let since_ms = Checkpoint::read(first.as_ref()).known().map(|checkpoint| checkpoint.at_ms);
        Ok(Some(Uncompacted { is_log_full: log.full_ms.is_some(), since_ms }))
    };
    context.read(&[Side::Standby], CHECK_TIMEOUT, read).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let Some(found) = report.require(&seen.uncompacted)? else { return Ok(()) };
    let evidence = "the standby has never compacted its history";
    if found.is_log_full || found.since_ms.is_some_and(|since_ms| seen.now_ms.since(since_ms) > AGE_MAX) {
        let more = if found.is_log_full { ", and the undo log gets no more room" } else { "" };
        report.warn(
            WarningId::NoCompaction.about(&[]),
            format!("{evidence}, so its database only grows{more}"),
            ADVICE,
        );
    }
    report.otherwise_pass(format!("{evidence}; unless it is new, {ADVICE}"));
    Ok(())
}
