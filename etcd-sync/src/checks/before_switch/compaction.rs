//! Advises auto-compaction for a plain etcd. An API server compacts its etcd itself.

use std::time::Duration;

use common_text::UnixMs;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::findings::{Check, Finding, Purpose, WarningId};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::undo_log::{is_compacted, reach};

use super::context::SwitchContext;
use super::facts::Facts;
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

/// Returns `None` if there is nothing to advise. Other checks report a standby that cannot be read.
pub async fn gather(context: &SwitchContext<'_>) -> Option<Uncompacted> {
    let Pair { standby, keys, .. } = &context.pair;
    if matches!(context.purpose, Purpose::Failover) || context.compatibility().await.kubernetes.standby {
        return None;
    }
    let read = async {
        if is_compacted(standby, keys, StandbyRevision(1)).await? {
            return anyhow::Ok(None);
        }
        let record = read_snapshot(standby, keys).await?;
        let log = reach(standby, keys, &record).await?;
        let created = record.checkpoint.entry().map_or(0, |kv| kv.create_revision);
        let first = standby.read(ReadRange::single(keys.checkpoint.clone(), false, created)).await?.kvs.pop();
        let since_ms = Checkpoint::read(first.as_ref()).known().map(|checkpoint| checkpoint.at_ms);
        Ok(Some(Uncompacted { is_log_full: log.full_ms.is_some(), since_ms }))
    };
    tokio::time::timeout(CHECK_TIMEOUT, read).await.ok()?.ok()?
}

pub fn decide(facts: &Facts, uncompacted: Option<Uncompacted>) -> Vec<Finding> {
    let evidence = "the standby has never compacted its history";
    let finding = |found: Uncompacted| {
        if found.is_log_full {
            let evidence = format!("{evidence}, so its database only grows, and the undo log gets no more room");
            Finding::warn(Check::Quota, WarningId::NoCompaction.about(&[]), evidence, ADVICE)
        } else if found.since_ms.is_some_and(|since_ms| facts.now_ms.since(since_ms) > AGE_MAX) {
            let evidence = format!("{evidence}, so its database only grows");
            Finding::warn(Check::Quota, WarningId::NoCompaction.about(&[]), evidence, ADVICE)
        } else {
            Finding::pass(Check::Quota, format!("{evidence}; unless it is new, {ADVICE}"))
        }
    };
    uncompacted.map(finding).into_iter().collect()
}
