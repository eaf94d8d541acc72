//! The changes of the link's record at the start and the end of a rewind.

use bytes::Bytes;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::format::Completeness;
use etcd_sync_core::link::history::HistoryRecord;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_undo_log::Moment;

/// The operations that stop replication. A running synchronizer's next commit fails on the changed checkpoint, and no
/// release starts a session from it.
pub fn stop_ops(keys: &StateKeys, checkpoint: &Checkpoint, history: Option<HistoryRecord>, target: Moment) -> Vec<Op> {
    let stopped = Checkpoint {
        completeness: Completeness::Rewinding,
        phase: Phase::Resync,
        writes: checkpoint.writes + 1,
        ..checkpoint.clone()
    };
    // A later resync must treat the primary's changes after the target as new, and not as a rollback of the primary.
    let history =
        history.map(|history| HistoryRecord { consistent: history.consistent.min(target.revision), ..history });
    let history = history.map(|history| put(&keys.history, history.encode()));
    [put(&keys.checkpoint, stopped.encode()), Op::Delete { key: keys.verdict.clone() }]
        .into_iter()
        .chain(history)
        .collect()
}

/// The checkpoint of a finished rewind. The target becomes the point of divergence.
pub fn finished(stopped: &Checkpoint, paused: &Paused, target: Moment) -> Checkpoint {
    let Moment { revision, at_ms } = target;
    Checkpoint { phase: Phase::Streaming, revision, at_ms, ..abandoned(stopped, paused) }
}

/// The checkpoint of an abandoned rewind, from which replication continues with a resync.
pub fn abandoned(stopped: &Checkpoint, paused: &Paused) -> Checkpoint {
    Checkpoint {
        phase: Phase::Resync,
        revision: stopped.applied(),
        offset: 0,
        witness: None,
        ..resumed(stopped, paused)
    }
}

/// The checkpoint from before the stop, for a rewind that is abandoned before it has changed a key.
pub fn resumed(stopped: &Checkpoint, paused: &Paused) -> Checkpoint {
    let completeness = paused.completeness();
    Checkpoint { completeness, phase: Phase::Streaming, writes: stopped.writes + 1, ..stopped.clone() }
}

fn put(key: &Bytes, value: Bytes) -> Op {
    Op::Put { key: key.clone(), value, lease: 0 }
}
