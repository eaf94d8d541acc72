//! Repairs the standby while no session runs, most of all because the primary is silent: what others change there is put back from its own
//! history. A mark for deletion must be gone before the standby's controllers act on it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::{Etcd, WatchError, WatchMessage, WriteError};
use common_kms::Encryption;
use common_runtime::retry;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::foreign::Touch;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_facts::damage::{Followed, History};
use etcd_sync_planner::damage::{Damaged, Trail, putting_back};
use etcd_sync_planner::restore::{GENERATION, Item, order};
use etcd_sync_store::link::record::{Record, damaged_keys};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

/// What the collector has queued it deletes for sure: so long nothing is put back that it may have deleted. Doubled each time.
const QUIET: Duration = Duration::from_millis(400);
const QUIET_MOST: Duration = Duration::from_secs(60);

/// The first edits are undone at once; then the pause doubles.
const AT_ONCE: u32 = 2;
const PAUSE_FIRST: Duration = Duration::from_secs(1);

/// An edit that was undone so often and came back is left, and looked at again after the pause.
const CONTESTED: u32 = 5;
const CONTESTED_PAUSE: Duration = Duration::from_secs(300);

/// A key that is still wrong after it was put back is tried again.
const AGAIN: Duration = Duration::from_secs(1);

/// Up to where the standby was repaired is written down so often: kube-apiserver compacts the history every five minutes.
const RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// The repair of one standby.
pub(super) struct Repair {
    pub(super) standby: Etcd,
    pub(super) keys: StateKeys,
    pub(super) scope: Arc<Scope>,
    pub(super) encryption: Encryption,
}

/// A key that is not as it was, and when it is put back.
struct Wrong {
    before: KeyValue,
    touch: Touch,
    due: Instant,
}

/// What is known while the standby's history is followed. It outlives the watch: what is compacted is told only once.
struct Work<'a> {
    history: History<'a>,
    trail: Trail<'a>,
    /// The next revision to follow.
    next: Revision,
    wrong: BTreeMap<Bytes, Wrong>,
    /// How often each key was put back.
    times: HashMap<Bytes, u32>,
    /// No part of the history is missing.
    is_complete: bool,
    /// When that was written down last.
    recorded: Option<Instant>,
}

impl Repair {
    /// Ends only where nothing is to be repaired: a cluster that is no standby, or that no copy has completed.
    pub(super) async fn run(self) {
        while let Err(error) = self.follow().await {
            warn!(error = format!("{error:#}"), "cannot repair changes made on the standby; retrying");
            sleep(retry::jitter(AGAIN)).await;
        }
    }

    async fn follow(&self) -> Result<()> {
        if !self.is_synchronized().await? {
            return Ok(());
        }
        let Self { standby, keys, scope, encryption } = self;
        let history = History { standby, keys, scope, encryption };
        let known = damaged_keys(standby, keys).await?;
        let Followed { trail, head, is_complete, .. } = history.follow().await?;
        info!("replication is not running; repairing changes made on the standby from its own history");
        let mut work = Work {
            history,
            trail,
            next: head + 1,
            wrong: BTreeMap::new(),
            times: known.into_iter().map(|(key, damage)| (key, damage.times)).collect(),
            is_complete,
            recorded: None,
        };
        loop {
            let error = match self.watch(&mut work).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            if let Some(WatchError::Compacted { compact_revision, .. }) = error.downcast_ref() {
                (work.next, work.is_complete) = (compact_revision + 1, false);
            }
            debug!(error = format!("{error:#}"), "reopening the watch on the standby");
            sleep(retry::jitter(AGAIN)).await;
        }
    }

    /// Works until the watch breaks, or until this is no standby any more.
    async fn watch(&self, work: &mut Work<'_>) -> Result<()> {
        let mut watch = work.history.watch(work.next).await?;
        loop {
            work.judge().await?;
            work.record().await;
            let due = work.wrong.values().map(|one| one.due).min();
            let message = tokio::select! {
                message = watch.next() => message?,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    if !self.is_synchronized().await? {
                        return Ok(());
                    }
                    work.put_back_due().await?;
                    continue;
                }
            };
            match message {
                WatchMessage::Events { events, complete, .. } => {
                    events.iter().for_each(|event| work.trail.follow(event));
                    if let Some(last) = events.last().filter(|_| complete) {
                        work.trail.close();
                        work.next = last.revision() + 1;
                    }
                }
                WatchMessage::Progress { revision } => work.next = work.next.max(revision + 1),
            }
        }
    }

    /// Whether this is a standby that was consistent with a revision of its primary.
    async fn is_synchronized(&self) -> Result<bool> {
        let record = Record::read(&self.standby, &self.keys).await?;
        let is_streaming = record.checkpoint()?.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming);
        Ok(is_streaming && Role::of_key(record.role.as_ref()) == Role::Standby)
    }
}

impl Work<'_> {
    /// Judges what was changed since the last time.
    async fn judge(&mut self) -> Result<()> {
        let damaged = self.history.judge(&mut self.trail).await?;
        let Work { trail, wrong, times, .. } = self;
        wrong.retain(|key, _| trail.is_touched(key));
        for Damaged { before, touch, .. } in damaged {
            let times = times.get(&before.key).copied().unwrap_or(0);
            let pause = match (touch, times) {
                (Touch::Deleted, _) => (QUIET * (1 << times.min(16))).min(QUIET_MOST),
                (_, ..AT_ONCE) => Duration::ZERO,
                (_, AT_ONCE..CONTESTED) => PAUSE_FIRST * (1 << (times - AT_ONCE)),
                _ => CONTESTED_PAUSE,
            };
            let due = Instant::now() + pause;
            let one = wrong.entry(before.key.clone()).or_insert(Wrong { before, touch, due });
            (one.touch, one.due) = (touch, due);
        }
        Ok(())
    }

    async fn put_back_due(&mut self) -> Result<()> {
        let (now, mut damaged) = (Instant::now(), Vec::new());
        for one in self.wrong.values_mut().filter(|one| one.due <= now) {
            one.due = now + AGAIN;
            damaged.extend(self.history.compare(one.before.clone()).await?);
        }
        // What they contain cannot be without them.
        let is_container = |one: &Damaged| one.is_container(self.history.scope);
        if damaged.iter().any(is_container) {
            damaged.retain(is_container);
        }
        let Some(first) = damaged.first() else { return Ok(()) };
        warn!(keys = damaged.len(), first = first.text(), "repairing keys that another client changed on the standby");
        for Damaged { before, touch, .. } in &damaged {
            let times = self.times.entry(before.key.clone()).or_default();
            *times += 1;
            if *touch != Touch::Deleted && *times == CONTESTED {
                let key = printable(&before.key);
                warn!(key, "another client keeps changing this key on the standby; it is not repaired for now");
            }
        }
        put_back(self.history.standby, self.history.keys, self.history.encryption, &damaged).await
    }

    /// Writes down up to where the standby was repaired, now and then: whoever looks later need not look further back.
    async fn record(&mut self) {
        let is_lost = self.wrong.values().any(|one| one.touch != Touch::Edited);
        if !self.is_complete || is_lost || self.recorded.is_some_and(|at| at.elapsed() < RECORD_INTERVAL) {
            return;
        }
        self.recorded = Some(Instant::now());
        let History { standby, keys, .. } = &self.history;
        let value = (self.next - 1).to_string().into();
        let success = vec![Op::Put { key: keys.repaired.clone(), value, lease: 0 }];
        if let Err(failure) = standby.txn(Txn { compares: vec![is_standby(keys)], success, failure: vec![] }).await {
            debug!(error = %failure, "cannot record the revision up to which the standby is repaired");
        }
    }
}

/// Puts keys back, owners first. What has changed since it was seen stays.
///
/// # Errors
/// Why the standby cannot be written.
pub async fn put_back(etcd: &Etcd, keys: &StateKeys, encryption: &Encryption, damaged: &[Damaged]) -> Result<()> {
    let item =
        |one: &Damaged| Item::new(&one.before, content::header(&encryption.keyring, &one.before).as_ref(), false);
    let (items, all): (Vec<Item>, Vec<usize>) = (damaged.iter().map(item).collect(), (0..damaged.len()).collect());
    for (stage, together) in order(&items, &all).into_iter().enumerate() {
        if stage > 0 {
            sleep(GENERATION).await;
        }
        for members in together {
            let some: Vec<&Damaged> = members.iter().map(|&i| &damaged[i]).collect();
            let mut rest = &some[..];
            while !rest.is_empty() {
                if let (_, Err(WriteError::NotApplied(error))) =
                    etcd.txn_batch(&mut rest, |some| putting_back(keys, some)).await
                {
                    return Err(error).context("some keys were not repaired");
                }
            }
        }
    }
    Ok(())
}
