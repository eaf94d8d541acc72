//! Takes the leadership of a link from its synchronizers, so that the checkpoint stops moving.
//!
//! A promotion and a rewind need a checkpoint that is unchanged since they read it. With a busy primary, the
//! synchronizer can commit during every attempt.

use std::time::Duration;

use anyhow::{Context as _, Result};
use common_etcd::election::{Leadership, campaign};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_core::link::format::ELECTION_SUFFIX;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::pair::Pair;
use tokio::sync::Notify;
use tracing::{debug, warn};

/// The synchronizer also repairs the standby, so it keeps running until this many attempts conflict with it.
const CONFLICTS_MAX: usize = 2;

/// How long a killed command keeps the synchronizers from writing.
const LEASE_TTL: Duration = Duration::from_secs(10);

/// The name under which `status` shows the command as the leader.
const HOLDER: &[u8] = b"switch-command";

/// Counts a command's conflicts with the synchronizer, and holds the leadership once it is taken.
pub(super) struct Takeover<'a> {
    pair: &'a Pair,
    /// The checkpoint's `mod_revision` at the previous attempt.
    checkpoint_revision: Option<Revision>,
    conflicts: usize,
    leadership: Option<Leadership>,
}

impl<'a> Takeover<'a> {
    pub(super) fn new(pair: &'a Pair) -> Self {
        Takeover { pair, checkpoint_revision: None, conflicts: 0, leadership: None }
    }

    /// Takes the leadership if the checkpoint keeps moving between attempts.
    pub(super) async fn on_attempt(&mut self, record: &ClusterSnapshot) {
        let revision = record.checkpoint.mod_revision();
        if self.checkpoint_revision.replace(revision).is_some_and(|previous| previous != revision) {
            self.conflicts += 1;
        }
        if self.conflicts >= CONFLICTS_MAX {
            // Restart the count, because further conflicts mean that the leadership was not taken, or is lost.
            self.conflicts = 0;
            match take_leadership(self.pair).await {
                Ok(leadership) => self.leadership = Some(leadership),
                Err(error) => warn!(error = format!("{error:#}"), "cannot stop the synchronizer"),
            }
        }
    }

    /// Whether the synchronizer was stopped, and therefore repairs nothing.
    pub(super) fn has_stopped_synchronizer(&self) -> bool {
        self.leadership.is_some()
    }

    /// Lets the synchronizers lead again.
    pub(super) async fn release(self) {
        if let Some(leadership) = self.leadership
            && let Err(error) = leadership.resign().await
        {
            debug!(%error, "cannot hand back the leadership; its lease expires instead");
        }
    }
}

/// Joins the election, and removes the candidates ahead. They join again behind this command.
async fn take_leadership(pair: &Pair) -> Result<Leadership> {
    let queued = Notify::new();
    let mut removal = Ok(());
    let give_up = async {
        queued.notified().await;
        removal = remove_candidates_ahead(pair).await;
        if removal.is_ok() {
            tokio::time::sleep(LEASE_TTL).await;
        }
    };
    let prefix = &pair.keys.leader_prefix;
    let elected =
        campaign(&pair.standby, prefix, ELECTION_SUFFIX, HOLDER, LEASE_TTL, || queued.notify_one(), give_up).await?;
    removal?;
    elected.context("the election timed out")
}

async fn remove_candidates_ahead(pair: &Pair) -> Result<()> {
    let range = KeyRange::prefix(&pair.keys.leader_prefix);
    let candidates = pair.standby.read(ReadRange { range, limit: 0, keys_only: false, revision: 0 }).await?.kvs;
    // A killed command may have left an older key with the same holder.
    let own_epoch = candidates.iter().filter(|kv| kv.value == HOLDER).map(|kv| kv.create_revision).max();
    let own_epoch = own_epoch.context("this command's election key is gone")?;
    let ahead = candidates.into_iter().filter(|kv| kv.create_revision < own_epoch);
    let deletions: Vec<Op> = ahead.map(|kv| Op::Delete { key: kv.key }).collect();
    let mut rest = &deletions[..];
    while !rest.is_empty() {
        let (_, reply) =
            pair.standby.txn_batch(&mut rest, |some| Txn { success: some.to_vec(), ..Txn::default() }).await;
        reply?;
    }
    Ok(())
}
