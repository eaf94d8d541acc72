//! A verdict without reading all keys: after one comparison both sides are watched. What neither has changed is as it was; what both have changed
//! into the same bytes is equal; every other key is read and judged as in a comparison. See docs/design.md.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::{Error, Watch, WatchError, WatchMessage};
use common_kms::Encryption;
use etcd_sync_compare::check::{Changes, ComparedAt, Report};
use etcd_sync_core::etcd::kv::{Event, KeyValue, Revision};
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{NAMESPACES, crd_name, namespace_key};
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::compare::{Base, FOLLOWED_MAX};
use super::judge::{AT_ONCE, Judge};
use super::moment::Moment;
use super::pair::Pair;
use super::record::Record;
use super::waiting::waiting;

/// Changes that wait for the checkpoint, at most: about 150 bytes each.
const PENDING_MAX: usize = 100_000;

/// Keys that are read for one verdict, at most: more are read at the pace of a comparison.
const DOUBTFUL_MAX: usize = 5_000;

/// A watch tells its progress every second: a primary that is silent for longer may be gone.
const SILENCE: Duration = Duration::from_millis(1_500);

/// A checkpoint that stays behind for so long may have been compacted on the primary, which no watch tells.
const STUCK: Duration = Duration::from_secs(10);

/// Why changes are not followed any more. A comparison of all keys finds out what is the matter.
#[derive(Debug, thiserror::Error)]
pub enum Lost {
    /// A read failed.
    #[error(transparent)]
    Read(#[from] Error),
    /// A watch ended.
    #[error(transparent)]
    Watch(#[from] WatchError),
    /// Changes alone do not tell.
    #[error("{0}")]
    Unclear(&'static str),
}

/// Keeps the result of a comparison up to date.
pub struct Follower {
    pair: Pair,
    scope: Arc<Scope>,
    base: Base,
    since_ms: u64,
    watches: Sides<Watch>,
    /// Up to where each watch is complete.
    received: Sides<Revision>,
    received_at: Instant,
    /// When the checkpoint last moved, or was at the primary's head.
    moved_at: Instant,
    changes: Changes,
    /// What else the standby's changes mean, by their revisions.
    notes: VecDeque<(Revision, Bytes, Note)>,
    /// Keys to read at the next moment.
    doubtful: BTreeSet<Bytes>,
    /// CRDs that the primary has made since the last moment.
    definitions: Vec<KeyValue>,
}

/// Of one key.
#[derive(Clone, Copy)]
enum Note {
    /// It is live since, or no longer.
    Counted(i64),
    /// It is on record as made on the standby since, or no longer.
    Local(bool),
    Waiting,
    Edited,
    /// It is a namespace that is there since, or no longer.
    Namespace(bool),
    /// It has come or gone, and is the standby's own by its kind: an orphan, if its namespace is gone by then.
    Own,
}

impl Follower {
    /// Opens both watches behind a comparison that ended at `since_ms` (Unix).
    ///
    /// # Errors
    /// A watch cannot be opened.
    pub async fn begin(pair: Pair, scope: Arc<Scope>, base: Base, since_ms: u64) -> Result<Follower, Lost> {
        let received = Sides { primary: base.moment.primary, standby: base.moment.standby };
        let ranges = scope.standby_ranges();
        let (primary, standby) = tokio::try_join!(
            pair.primary.watch(scope.covering_range(), received.primary + 1),
            pair.standby.watch_ranges_with_previous(&ranges, received.standby + 1)
        )?;
        let (watches, received_at) = (Sides { primary, standby }, Instant::now());
        let (changes, notes, doubtful, definitions) = Default::default();
        Ok(Follower {
            pair,
            scope,
            base,
            since_ms,
            watches,
            received,
            received_at,
            moved_at: received_at,
            changes,
            notes,
            doubtful,
            definitions,
        })
    }

    /// Takes the next message of either watch. Nothing is lost when it is cancelled.
    ///
    /// # Errors
    /// It is of no more use.
    pub async fn receive(&mut self) -> Result<(), Lost> {
        let (side, message) = tokio::select! {
            message = self.watches.primary.next() => (Side::Primary, message?),
            message = self.watches.standby.next() => (Side::Standby, message?),
        };
        let reached = match message {
            WatchMessage::Progress { revision } => revision,
            WatchMessage::Events { events, previous, complete } => {
                for (index, event) in events.iter().enumerate() {
                    self.on_event(side, event, previous.get(index).and_then(Option::as_ref))?;
                }
                events.last().map_or(0, |last| last.revision() - Revision::from(!complete))
            }
        };
        *self.received.get_mut(side) = reached.max(*self.received.get(side));
        if side == Side::Primary {
            self.received_at = Instant::now();
        }
        lost_if(self.changes.waiting() + self.notes.len() > PENDING_MAX, "the standby is too far behind")
    }

    /// Goes on to the standby's present revision, and the primary's that it is consistent with. Waits for both watches, as long as they take.
    ///
    /// # Errors
    /// It is of no more use; nor after it was cancelled.
    pub async fn advance(&mut self, encryption: &Encryption) -> Result<(), Lost> {
        let moment = self.moment().await?;
        while self.received.standby < moment.standby
            || self.received.primary < moment.primary
            || self.received_at.elapsed() > SILENCE
        {
            self.receive().await?;
        }
        lost_if(moment.paused_kinds != self.base.moment.paused_kinds, "other kinds are paused")?;
        if moment.primary > self.base.moment.primary || moment.primary == self.received.primary {
            self.moved_at = Instant::now();
        } else if self.moved_at.elapsed() > STUCK {
            lost_if(
                !self.pair.readable(Side::Primary, &self.scope, moment.primary).await?,
                "the checkpoint was compacted",
            )?;
        }
        self.base.moment = Moment { head: self.received.primary, ..moment };
        self.take_notes().await?;
        let Base { standing, moment, known } = &mut self.base;
        for (key, is_same) in self.changes.until(Sides { primary: moment.primary, standby: moment.standby }) {
            match is_same && !known.waiting.holds(&key) {
                true => standing.set(key, None),
                false => drop(self.doubtful.insert(key)),
            }
        }
        lost_if(self.doubtful.len() > DOUBTFUL_MAX || standing.others().len() > FOLLOWED_MAX, "too many keys differ")?;
        self.judge_doubtful(encryption).await
    }

    /// The verdict as of the last [`Follower::advance`], which was asked for at `began`.
    pub fn report(&self, began: Instant) -> Report {
        let Base { standing, moment, known } = &self.base;
        standing
            .comparison(&self.scope)
            .report(ComparedAt { followed_since_ms: Some(self.since_ms), ..moment.compared_at(known.changed, began) })
    }

    async fn moment(&mut self) -> Result<Moment, Lost> {
        loop {
            let record = Record::read(&self.pair.standby, &self.pair.keys).await?;
            let streams = Role::of_key(record.role.as_ref()) == Role::Standby
                && !record.candidates.is_empty()
                && record.condition.is_none();
            let checkpoint =
                record.checkpoint().ok().flatten().filter(|checkpoint| streams && checkpoint.phase == Phase::Streaming);
            let checkpoint = checkpoint.ok_or(Lost::Unclear("no synchronizer streams"))?;
            lost_if(
                checkpoint.revision < self.base.moment.primary || record.revision < self.base.moment.standby,
                "a revision went back",
            )?;
            if checkpoint.offset == 0 {
                return Ok(Moment::of(&record, &checkpoint, record.revision, 0));
            }
            // Inside of a large revision.
            while self.received.standby <= record.revision {
                self.receive().await?;
            }
        }
    }

    fn on_event(&mut self, side: Side, event: &Event, previous: Option<&KeyValue>) -> Result<(), Lost> {
        let key = event.key();
        let now = match event {
            Event::Put(kv) => Some(kv),
            Event::Delete { .. } => None,
        };
        let counts = |kv: &&KeyValue| kv.lease == 0;
        let in_scope = self.scope.in_scope(key);
        if in_scope {
            self.changes.add(side, event.revision(), key, now.filter(counts).map(|kv| &kv.value[..]));
        }
        let is_new = now.is_some_and(|kv| kv.create_revision == kv.mod_revision);
        if side == Side::Primary {
            self.definitions.extend(now.filter(|_| is_new && crd_name(&self.scope, key).is_some()).cloned());
            return Ok(());
        }
        lost_if(!is_new && previous.is_none(), "the standby's history was compacted")?;
        let keys = &self.pair.keys;
        let mut note = |key: &[u8], note| self.notes.push_back((event.revision(), Bytes::copy_from_slice(key), note));
        if in_scope {
            let change = i64::from(now.filter(counts).is_some()) - i64::from(previous.filter(counts).is_some());
            if change != 0 {
                note(key, Note::Counted(change));
            }
            if change != 0
                && self.scope.split(key).is_some_and(|(_, relative)| relative.starts_with(NAMESPACES.as_bytes()))
            {
                note(key, Note::Namespace(change > 0));
            }
        } else if *key == keys.checkpoint {
            // Another primary and another scope begin with a copy.
            let checkpoint = now.and_then(|kv| Checkpoint::decode(&kv.value).ok());
            lost_if(checkpoint.is_none_or(|checkpoint| checkpoint.phase != Phase::Streaming), "a copy has begun")?;
        } else if let Some(key) = keys.local_key(key) {
            note(&key, Note::Local(now.is_some_and(|entry| entry.value != UNKNOWN_ORIGIN)));
        } else if let Some(key) = keys.waiting_key(key) {
            note(&key, Note::Waiting);
        } else if let Some(key) = key.strip_prefix(&keys.edited_prefix[..]) {
            // An empty entry stands for a status.
            if now.into_iter().chain(previous).any(|entry| !entry.value.is_empty()) {
                note(key, Note::Edited);
            }
        } else if now
            .filter(counts)
            .xor(previous.filter(counts))
            .is_some_and(|kv| self.base.known.namespaces.note_own(&self.scope, kv))
        {
            note(key, Note::Own);
        }
        Ok(())
    }

    /// Brings what is known of the standby up to the moment.
    async fn take_notes(&mut self) -> Result<(), Error> {
        let Base { standing, moment, known } = &mut self.base;
        let (mut waiting_changed, mut edited_changed) = (false, false);
        while let Some((_, key, note)) = self.notes.pop_front_if(|(revision, ..)| *revision <= moment.standby) {
            match note {
                Note::Counted(change) => standing.count(&self.scope, &key, change),
                Note::Namespace(is_there) => {
                    let inside =
                        standing.others().filter(|other| namespace_key(&self.scope, other).as_ref() == Some(&key));
                    self.doubtful.extend(inside.cloned());
                    match is_there {
                        true => known.namespaces.add(key.clone()),
                        false => self.doubtful.extend(
                            known.namespaces.remove(&self.pair.standby, &self.scope, &key, moment.standby).await?,
                        ),
                    }
                }
                Note::Local(true) => drop(known.local.insert(key.clone())),
                Note::Local(false) => drop(known.local.remove(&key)),
                Note::Waiting => waiting_changed = true,
                Note::Edited => edited_changed = true,
                Note::Own => self.doubtful.extend(known.namespaces.absent(&self.scope, &key).map(|_| key.clone())),
            }
            if matches!(note, Note::Local(_) | Note::Waiting | Note::Edited) && self.scope.in_scope(&key) {
                self.doubtful.insert(key);
            }
        }
        if waiting_changed {
            known.waiting = waiting(&self.pair.standby, &self.pair.keys, moment.standby).await?;
        }
        if edited_changed {
            known.read_edited(&self.pair).await?;
        }
        Ok(())
    }

    async fn judge_doubtful(&mut self, encryption: &Encryption) -> Result<(), Lost> {
        let keys = std::mem::take(&mut self.doubtful);
        let Base { standing, moment, known } = &mut self.base;
        encryption.unwrap_keys(&self.definitions).await;
        let plain = self.definitions.drain(..).filter_map(|kv| encryption.keyring.decrypt(&kv.key, &kv.value).ok());
        plain.for_each(|plain| known.kinds.learn(&plain));
        let judge = &Judge { pair: &self.pair, scope: &self.scope, encryption, deep: true, pace: None, moment, known };
        let read = stream::iter(keys).map(|key| async move { judge.key(&key).await.map(|judged| (key, judged)) });
        let judged: Vec<_> = read.buffer_unordered(AT_ONCE).try_collect().await?;
        judged.into_iter().for_each(|(key, judged)| standing.set(key, Some(judged)));
        Ok(())
    }
}

fn lost_if(is_so: bool, why: &'static str) -> Result<(), Lost> {
    if is_so { Err(Lost::Unclear(why)) } else { Ok(()) }
}
