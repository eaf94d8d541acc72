//! Stops replication for a rewind, and releases it again.

use anyhow::{Context as _, Result, bail};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_model::journal::{Details, StepOutcome};
use etcd_sync_pair::migrate::move_roles;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::undo_log::{LoadedLog, LogPart, NewSegment, commit};
use etcd_sync_undo_log::{Blob, LogKeys, Moment, Target};

use crate::checks::liveness::position;
use crate::output::refuse;
use crate::output::site::Site;
use crate::switch::Context;
use crate::switch::plan::rewind_record::{abandoned, resumed, stop_ops};
use crate::switch::steps::takeover::Takeover;
use crate::write_back::undo_log;

/// The maximum attempts. Each commit of the synchronizer can fail one.
const TRIES: usize = 20;

/// Blocks the link's synchronizers. The same transaction completes the undo log, so that a compaction of the standby cannot
/// keep a later attempt from finishing.
pub(super) async fn stop_replication(context: &Context<'_>, run: &str, target: Moment) -> Result<StepOutcome> {
    let mut takeover = Takeover::new(&context.pair);
    let outcome = commit_stop(context, run, target, &mut takeover).await;
    takeover.release().await;
    outcome
}

async fn commit_stop(
    context: &Context<'_>,
    run: &str,
    target: Moment,
    takeover: &mut Takeover<'_>,
) -> Result<StepOutcome> {
    let Pair { standby, keys, .. } = &context.pair;
    move_roles(standby).await?;
    for _ in 0..TRIES {
        let LoadedLog { log, record, head: stored, recorder, .. } =
            undo_log::load_part(context.config, &context.pair, LogPart::Unstored).await?;
        let checkpoint = recorder.checkpoint();
        let message = format!("stopped at revision {} of the primary", checkpoint.revision);
        let stopped = StepOutcome::done(Details::ReplicationStopped { revision: checkpoint.revision }, message);
        if checkpoint.is_rewinding() {
            return Ok(stopped);
        }
        if target.revision < log.earliest.revision {
            log.resolve(Target::Revision(target.revision)).or_else(refuse)?;
        }
        takeover.on_attempt(&record).await;
        let newest = Blob::concat(&log.segments)?;
        let segment =
            (!log.segments.is_empty()).then(|| NewSegment::new(newest, record.revision, Moment::of(checkpoint)));
        let mut head = stored.head;
        head.extend(record.revision, segment.as_ref().map(|segment| &segment.info));
        let found = record.checkpoint.entry().context("the standby has no checkpoint")?;
        let compares = vec![
            is_standby(keys),
            Compare::Value { key: keys.checkpoint.clone(), value: found.value.clone() },
            Compare::Value { key: keys.open_run.clone(), value: run.to_owned().into_bytes().into() },
        ];
        let success = stop_ops(keys, checkpoint, record.history.get()?, target);
        let txn = Txn { compares, success, failure: vec![] };
        let written = commit(standby, &LogKeys::new(keys), (&head, stored.revision), segment.as_ref(), txn).await;
        if written.context("replication may not have been stopped")?.is_some() {
            return Ok(stopped);
        }
    }
    let message = format!(
        "the synchronizer keeps applying changes{}. Stop it, or wait until it has caught up",
        Site::standby(context.config).after("to")
    );
    Ok(StepOutcome::failed(Details::RetriesExhausted, message))
}

/// The state of the standby when its rewind was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Released {
    /// No key was rewound yet, so streaming continues and the undo log stays.
    Unchanged,
    /// A resync follows.
    PartlyRewound,
}

/// Lets replication continue, if a rewind has stopped it.
pub async fn release_rewind(pair: &Pair) -> Result<Option<Released>> {
    let record = position::record(pair).await?;
    let keys = &pair.keys;
    // An unreadable checkpoint pauses replication anyway, and must not keep a run from being abandoned.
    let checkpoint = record.checkpoint.get().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot tell whether a rewind has stopped replication");
        None
    });
    let stopped = checkpoint.filter(|checkpoint| checkpoint.is_rewinding());
    let Some((found, stopped)) = record.checkpoint.entry().zip(stopped) else { return Ok(None) };
    let mut compares = vec![Compare::Value { key: keys.checkpoint.clone(), value: found.value.clone() }];
    // Every transaction of the rewind writes this marker.
    let marked_at = pair.standby.get(&keys.copied).await?.0.map_or(0, |kv| kv.mod_revision);
    let (released, checkpoint) = if marked_at > found.mod_revision {
        (Released::PartlyRewound, abandoned(&stopped, &record.paused_kinds))
    } else {
        compares.push(Compare::ModRevision { key: keys.copied.clone(), revision: marked_at });
        (Released::Unchanged, resumed(&stopped, &record.paused_kinds))
    };
    let success = vec![Op::Put { key: keys.checkpoint.clone(), value: checkpoint.encode(), lease: 0 }];
    let reply = pair.standby.txn(Txn { compares, success, failure: vec![] }).await;
    if !reply.context("the rewind may not have been given up; run the command again")?.succeeded {
        bail!("another command has just changed the standby; check `etcd-sync status`");
    }
    Ok(Some(released))
}
