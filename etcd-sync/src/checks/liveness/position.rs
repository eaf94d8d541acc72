//! Waits for the position at which the standby has stopped.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::state::{Checkpoint, PrimaryContact};
use etcd_sync_model::journal::Loss;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;

/// How long the checkpoint must stay unchanged. A synchronizer may still be writing changes that it received before the
/// primary failed.
const STABLE_FOR: Duration = Duration::from_secs(2);
const STABLE_WAIT_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for the leader to record contact with the primary, which it does every five seconds when idle.
const CONTACT_WAIT: Duration = Duration::from_secs(8);

/// The standby's final position before a failover.
pub struct FinalPosition {
    pub checkpoint: Checkpoint,
    pub loss: Loss,
    /// The synchronizer still receives from the primary, so the checkpoint may still move.
    pub receiving: bool,
    /// Another observer has recorded a contact during the wait.
    pub is_observed: bool,
    pub contacts: Contacts,
}

/// The last recorded contacts with the primary, at the moment when it was found to be down.
#[derive(Clone, Debug, Default)]
pub struct Contacts {
    pub leader: Option<PrimaryContact>,
    /// See [`ClusterSnapshot::last_observation`].
    pub observed: Revision,
}

impl Contacts {
    pub fn of(record: &ClusterSnapshot) -> Contacts {
        Contacts { leader: record.primary_contact.clone(), observed: record.last_observation() }
    }
}

impl FinalPosition {
    /// The present position, for a primary that is not expected to be down.
    pub async fn now(pair: &Pair) -> Result<FinalPosition> {
        let (record, checkpoint) = record_with_checkpoint(pair).await?;
        Ok(FinalPosition::at(record, checkpoint))
    }

    fn at(record: ClusterSnapshot, checkpoint: Checkpoint) -> FinalPosition {
        let contacts = Contacts::of(&record);
        let loss = Loss::new(&checkpoint, record.primary_contact, now_ms());
        FinalPosition { checkpoint, loss, receiving: false, is_observed: false, contacts }
    }
}

/// Waits until the checkpoint stops moving, or until the synchronizer is found to have contact with the primary.
/// `silence` is the time for which the leader is known to have had none.
pub async fn await_final_position(pair: &Pair, silence: impl Fn() -> Duration) -> Result<FinalPosition> {
    let began = Instant::now();
    let (first, mut checkpoint) = record_with_checkpoint(pair).await?;
    let mut record = first.clone();
    let contact = first.primary_contact.clone();
    let mut unchanged_since = Instant::now();
    let mut receiving = false;
    // Detect contact with the primary by a change of the contact record. Its timestamp comes from another host's clock,
    // so its age is unreliable. Without a leader, there is nothing to wait for.
    while !receiving
        && !record.candidates.is_empty()
        && (unchanged_since.elapsed() < STABLE_FOR || began.elapsed().max(silence()) < CONTACT_WAIT)
    {
        pair.wait_for_checkpoint_write(record.revision + 1, Instant::now() + POLL_INTERVAL).await?;
        let at = (checkpoint.revision, checkpoint.offset);
        (record, checkpoint) = record_with_checkpoint(pair).await?;
        if (checkpoint.revision, checkpoint.offset) != at {
            unchanged_since = Instant::now();
        }
        receiving = record.primary_contact != contact || began.elapsed() > STABLE_WAIT_MAX;
    }
    let is_observed = record.last_observation() > first.last_observation();
    Ok(FinalPosition { receiving, is_observed, ..FinalPosition::at(record, checkpoint) })
}

pub async fn record_with_checkpoint(pair: &Pair) -> Result<(ClusterSnapshot, Checkpoint)> {
    let record = record(pair).await?;
    let checkpoint = record
        .checkpoint
        .get()?
        .context("this standby was never synchronized. Check --standby-endpoints and --link")?;
    Ok((record, checkpoint))
}

pub async fn record(pair: &Pair) -> Result<ClusterSnapshot> {
    read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")
}
