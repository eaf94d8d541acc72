//! A simulated synchronizer: a session with its pending requests and watches.

use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, Page, ReadRange, Txn, TxnReply};
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Group};
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::commit_log::CommitLog;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::guards::GuardChange;
use etcd_sync_core::link::history::{HistoryRecord, KeyState, Observer, RaftMark};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_session::batch::BatchLimits;
use etcd_sync_session::{
    BUFFERED_BYTES_MAX, BrakeLimits, CarryOver, DeletionLimits, Diverged, Effect, Ended, HistoryFacts, Input, Note,
    Now, OverwriteCounter, Overwrites, PART_KEYS_MAX, RESYNC_BACKLOG_MIN, RaftFacts, ReadFailure, RequestId, Session,
    SessionConfig, SessionRefusal, Start, init_role,
};

use crate::model::Model;
use crate::streams::Streams;

/// Backlog sizes from which a resync is considered. The simulation never reaches the last one, which is the default.
pub const BACKLOGS: [u64; 4] = [4, 15, 60, RESYNC_BACKLOG_MIN];

/// A read, before and after the cluster has answered it.
#[derive(Debug)]
pub enum Read {
    Pending(Side, ReadRange),
    Answered(Result<Page, ReadFailure>),
}

/// A transaction and the leadership it was sent under.
#[derive(Clone, Debug)]
pub struct Sent {
    pub txn: Txn,
    pub leader: (Bytes, Revision),
    /// The generation of the primary that the sending session reads.
    pub generation: usize,
    /// The revision that the standby was consistent with when its session began.
    pub consistent_revision: Revision,
}

/// A commit, before and after the cluster has applied it.
#[derive(Debug)]
pub enum Commit {
    Pending(Sent),
    Answered(TxnReply),
}

/// The driver's facts about a Raft log. Any contradiction counts as proven, as if the log advanced during the
/// observation.
fn raft(model: &Model, mark: Option<RaftMark>) -> RaftFacts {
    let mut observer = Observer::new(mark);
    let reading = model.raft();
    observer.observe(&reading);
    let contradiction = observer.suspicion();
    let mark = if contradiction.is_some() { Some(RaftMark::of(&reading)) } else { observer.mark() };
    RaftFacts { reading: Some(reading), mark, contradiction, proved: contradiction.is_some() }
}

#[derive(Debug)]
pub struct Watch {
    pub range: KeyRange,
    pub next: Revision,
    pub opened: bool,
    /// The rest of a revision that is delivered in parts.
    pub rest: Vec<Event>,
}

impl Watch {
    /// The next input: a whole revision, or a progress notification.
    pub fn next_input(&mut self, side: Side, model: &Model) -> Input {
        match model.next_change(self.next, &self.range) {
            Some((revision, events)) => {
                self.next = revision + 1;
                Input::Events { side, previous: model.previous(&events), events, complete: true }
            }
            None => {
                self.next = model.revision + 1;
                Input::Progress { side, revision: model.revision }
            }
        }
    }
}

pub struct Daemon {
    pub name: usize,
    pub keys: StateKeys,
    pub scope: Arc<Scope>,
    pub session: Option<Session>,
    pub leader: Option<(Bytes, Revision)>,
    pub force_copy: bool,
    pub reads: Vec<(RequestId, Read)>,
    /// Whether the primary supports range streams.
    pub range_stream: bool,
    pub streams: Streams,
    pub commits: Vec<(RequestId, Commit)>,
    pub watches: Sides<Option<Watch>>,
    /// The primary does not respond to this session.
    pub is_primary_silent: bool,
    pub refused: Option<SessionRefusal>,
    pub unknown_origin: u64,
    /// The generation of the primary that the session reads.
    pub generation: usize,
    /// The revision that the standby was consistent with when the session began.
    pub consistent_revision: Revision,
    terms: usize,
    pub carried: CarryOver,
    pub brake: BrakeLimits,
    pub backlog_min: u64,
    pub deletion_limits: DeletionLimits,
    /// Size of the family buffer in the sessions that use a small one.
    pub small_buffer_bytes: usize,
    /// Number of completed audits.
    pub audits: u64,
    pub undo_log: bool,
}

impl Daemon {
    pub fn new(name: usize, scope: Arc<Scope>) -> Self {
        Daemon {
            name,
            keys: StateKeys::new("sim"),
            scope,
            session: None,
            leader: None,
            force_copy: false,
            reads: Vec::new(),
            range_stream: false,
            streams: Streams::default(),
            commits: Vec::new(),
            watches: Sides::default(),
            is_primary_silent: false,
            refused: None,
            unknown_origin: 0,
            generation: 0,
            consistent_revision: 0,
            terms: 0,
            carried: CarryOver::first(),
            brake: BrakeLimits::OFF,
            small_buffer_bytes: 2_000,
            backlog_min: RESYNC_BACKLOG_MIN,
            deletion_limits: DeletionLimits { count: 1_000, percent: 10 },
            audits: 0,
            undo_log: false,
        }
    }

    /// Becomes the leader if there is none.
    pub fn campaign(&mut self, standby: &mut Model) -> bool {
        let range = KeyRange::prefix(&self.keys.leader_prefix);
        if standby.range(&range, Revision::MAX).next().is_some() {
            return false;
        }
        self.terms += 1;
        let key: Bytes =
            [&self.keys.leader_prefix[..], format!("{}-{}", self.name, self.terms).as_bytes()].concat().into();
        standby.write(vec![Op::Put { key: key.clone(), value: Bytes::new(), lease: 7 }]);
        self.leader = Some((key, standby.revision));
        // Like the real driver, discard inherited state, because another replica may have been the leader.
        self.carried = CarryOver::first();
        true
    }

    /// Reads the stored state and starts a session, like the real driver.
    pub fn begin(
        &mut self,
        primary: &Model,
        standby: &mut Model,
        now: Now,
        in_flight_max: usize,
    ) -> Option<&'static str> {
        let (leader_key, epoch) = self.leader.clone()?;
        let record = |key: &Bytes| standby.get(key).cloned();
        let marks = [record(&self.keys.checkpoint), record(&self.keys.copied)];
        let entries = |prefix: &Bytes| -> Vec<Bytes> {
            let all = standby.state(&KeyRange::prefix(prefix), Revision::MAX);
            all.keys().map(|entry| entry.slice(prefix.len()..)).collect()
        };
        let checkpoint = standby.checkpoint(&self.keys);
        let streamed = checkpoint.filter(|checkpoint| checkpoint.phase == Phase::Streaming);
        let behind = streamed.as_ref().map_or(0, |checkpoint| PrimaryRevision(primary.revision) - checkpoint.revision);
        let is_long = self.carried.catch_up.changes(behind) >= self.backlog_min;
        let count = || self.scope.ranges().iter().map(|range| standby.range(range, Revision::MAX).count() as u64).sum();
        let standby_keys = is_long.then(count);
        let mut commit_log = CommitLog::default();
        let stored = standby.state(&KeyRange::prefix(&self.keys.commit_log_prefix), Revision::MAX);
        stored.values().for_each(|entry| commit_log.load(&self.keys, entry));
        let saved_keys = entries(&self.keys.saved_prefix);
        let mut start = Start {
            commit_log,
            overwrites: Overwrites::default(),
            is_upgrade: false,
            is_narrowed: false,
            platform: Default::default(),
            guards: GuardChange::default(),
            skew: Default::default(),
            fence: Fence { keys: self.keys.clone(), leader_key, epoch: StandbyRevision(epoch) },
            role: record(&self.keys.role).map(|kv| kv.value),
            checkpoint: Checkpoint::read(marks[0].as_ref()),
            last_write: StandbyRevision(marks.iter().flatten().map(|kv| kv.mod_revision).max().unwrap_or(0)),
            copied_revision: marks[1].as_ref().map_or(StandbyRevision::ZERO, |kv| StandbyRevision(kv.mod_revision)),
            local_keys: entries(&self.keys.local_prefix),
            filtered_owners: entries(&self.keys.filtered_prefix).into_iter().collect(),
            own_claims: Default::default(),
            waiting: self.waiting(standby),
            standby_revision: StandbyRevision(standby.revision),
            standby_cluster: standby.cluster,
            primary_cluster: primary.cluster,
            same_identity: None,
            primary_revision: PrimaryRevision(primary.revision),
            edited_keys: entries(&self.keys.edited_prefix),
            damaged: self.entries(standby, Damage::decode),
            finished: self.entries(standby, Finished::decode),
            standby_keys,
            primary_is_empty: self
                .scope
                .ranges()
                .iter()
                .all(|range| primary.range(range, Revision::MAX).next().is_none()),
            swapped: false,
            history: self.history(primary, standby),
            witness_recognized: self.check_witness(primary, standby),
            primary_standby_links: vec![],
            diverged: Diverged::default(),
            previous_links: marks[0].iter().map(|_| "sim".to_owned()).collect(),
            carried: self.carried.clone(),
            force_copy: self.force_copy,
            now,
        };
        let keyring = Keyring::none();
        if let Some(mut counter) = OverwriteCounter::new(&start, &self.scope, &keyring) {
            counter.set_saved_keys(saved_keys.into_iter().collect());
            for kv in standby.state(&self.scope.covering_range(), Revision::MAX).values() {
                if counter.count_standby_key(kv) {
                    counter.add(kv, primary.get(&kv.key));
                }
            }
            primary
                .state(&self.scope.covering_range(), Revision::MAX)
                .values()
                .for_each(|kv| counter.add_primary_key(kv));
            start.overwrites = counter.finish();
        }
        let would_resume = streamed.is_some() && start.witness_recognized == Some(true) && !start.force_copy;
        let config = SessionConfig {
            limits: BatchLimits { ops: 5, bytes: 200 },
            in_flight_max,
            pipeline_from_ms: 0,
            // Some seeds use rate limits.
            copy_bytes_per_second: if in_flight_max == 3 { 20_000 } else { 0 },
            copy_writes_per_second: if in_flight_max == 3 { 100 } else { 0 },
            // Some seeds split even small ranges into parts.
            part_keys_max: if in_flight_max >= 3 || self.range_stream { 12 } else { PART_KEYS_MAX },
            range_stream: self.range_stream,
            // Some seeds buffer whole families. Others must release them early and read owners ahead.
            buffered_bytes_max: if in_flight_max.is_multiple_of(2) {
                self.small_buffer_bytes
            } else {
                BUFFERED_BYTES_MAX
            },
            // Some seeds resync even for short backlogs.
            backlog_min: self.backlog_min,
            checkpoint_interval_ms: 2_000,
            deletion_limits: self.deletion_limits,
            brake: self.brake,
            keyring: Arc::new(Keyring::none()),
            accept_undecryptable: false,
            undo_log: self.undo_log,
            detail: false,
        };
        match Session::begin(config, Arc::clone(&self.scope), start) {
            Ok(session) => {
                standby.txn(&init_role(&self.keys));
                let resumes = session.checkpoint().phase == Phase::Streaming;
                let is_copied = !resumes && would_resume;
                self.session = Some(session);
                self.force_copy = false;
                self.drain();
                match (is_long, resumes) {
                    (true, true) => Some("backlog followed"),
                    (true, false) if is_copied => Some("backlog copied"),
                    _ => None,
                }
            }
            Err(refusal) => {
                self.refused = Some(refusal);
                None
            }
        }
    }

    /// The entries of the ledger of edited keys that `decode` accepts.
    fn entries<T>(&self, standby: &Model, decode: impl Fn(&[u8]) -> Option<T>) -> Vec<(Bytes, T)> {
        let prefix = &self.keys.edited_prefix;
        let all = standby.state(&KeyRange::prefix(prefix), Revision::MAX);
        all.iter().filter_map(|(key, kv)| Some((key.slice(prefix.len()..), decode(&kv.value)?))).collect()
    }

    fn waiting(&self, standby: &Model) -> Waiting {
        let mut waiting = Waiting::default();
        for (entry, kv) in standby.state(&KeyRange::prefix(&self.keys.waiting_prefix), Revision::MAX) {
            waiting.insert(&self.keys.waiting_key(&entry).expect("it lies there"), &kv);
        }
        waiting
    }

    /// Gathers the facts about both histories, like the real driver.
    fn history(&self, primary: &Model, standby: &Model) -> HistoryFacts {
        let decode = |key: &Bytes| standby.get(key).map(|kv| &kv.value);
        let record = decode(&self.keys.history).map(|value| HistoryRecord::decode(value).expect("it is readable"));
        let cluster = primary.cluster;
        let observed = record.as_ref().filter(|record| record.primary == cluster).map(|record| {
            let now = |key: &str| (key.to_owned(), primary.get(key.as_bytes()).map(KeyState::of));
            record.keys().map(now).collect()
        });
        let saved = standby.state(&KeyRange::prefix(&self.keys.saved_prefix), Revision::MAX);
        let mark = |mark: Option<RaftMark>, at_least: Revision| {
            mark.map(|mark| RaftMark { revision: mark.revision.max(at_least), ..mark })
        };
        let of_primary = record.as_ref().filter(|record| record.primary == cluster);
        let checkpoint = standby.checkpoint(&self.keys);
        let at_least = checkpoint.map_or(0, |checkpoint| checkpoint.revision.get());
        HistoryFacts {
            primary: raft(primary, of_primary.and_then(|record| mark(record.primary_raft, at_least))),
            standby: raft(standby, record.as_ref().and_then(|record| record.standby_raft)),
            observed_keys: observed.unwrap_or_default(),
            approval_request: decode(&self.keys.approval_request)
                .map(|value| ApprovalRequest::decode(value).expect("it is readable")),
            approval: decode(&self.keys.approval).map(|value| Approval::decode(value).expect("it is readable")),
            band: decode(&self.keys.revision_bump_marker).map(|value| BandMark::decode(value).expect("it is readable")),
            saved: (saved.len() as u64, saved.values().map(|kv| kv.value.len() as u64).sum()),
            record,
        }
    }

    fn check_witness(&self, primary: &Model, standby: &Model) -> Option<bool> {
        let witness = standby.checkpoint(&self.keys)?.witness?;
        let key = Bytes::from(witness.key.clone());
        let read = |revision: Revision| {
            let request = ReadRange::single(key.clone(), false, revision);
            primary.read(&request).map(|page| page.kvs.into_iter().next())
        };
        let at = read(witness.revision.get())?;
        let before = if at.is_none() && witness.deleted { read((witness.revision - 1).get())? } else { None };
        Some(witness.recognizes(at.as_ref(), before.as_ref()))
    }

    /// Collects the session's effects.
    fn drain(&mut self) {
        while let Some(effect) = self.session.as_mut().and_then(Session::poll) {
            match effect {
                Effect::Read { id, side, request, stream } => {
                    self.streams.on_request(id, stream);
                    self.reads.push((id, Read::Pending(side, request)));
                }
                Effect::Commit { id, txn } => {
                    let leader = self.leader.clone().expect("only a leader has a session");
                    self.commits.push((
                        id,
                        Commit::Pending(Sent {
                            txn,
                            leader,
                            generation: self.generation,
                            consistent_revision: self.consistent_revision,
                        }),
                    ));
                }
                Effect::Watch { side, range, from } => {
                    *self.watches.get_mut(side) = Some(Watch { range, next: from, opened: false, rest: vec![] });
                }
                Effect::Note(Note::Audited { .. }) => self.audits += 1,
                Effect::Note(_) => {}
            }
        }
    }

    pub fn handle(&mut self, now: Now, input: Input) {
        let Some(session) = &mut self.session else { return };
        let before = session.stats().unknown_origin;
        let result = session.handle(now, input);
        self.unknown_origin += session.stats().unknown_origin - before;
        match result {
            Ok(()) => self.drain(),
            Err(ended) => {
                self.drop_session();
                match ended {
                    Ended::Fenced(_) => self.leader = None,
                    Ended::Refused(refusal) => self.refused = Some(refusal),
                    Ended::Restart { force_copy, .. } => self.force_copy |= force_copy,
                    Ended::ShrinkTransactions => unreachable!("the model takes every size"),
                }
            }
        }
    }

    /// Drops the session. Returns its pending transactions, which may still reach the standby.
    pub fn drop_session(&mut self) -> Vec<Sent> {
        if let Some(session) = self.session.take() {
            self.carried = session.carried();
        }
        self.reads.clear();
        self.streams = Streams::default();
        self.watches = Sides::default();
        self.is_primary_silent = false;
        let pending = |(_, commit)| match commit {
            Commit::Pending(sent) => Some(sent),
            Commit::Answered(_) => None,
        };
        self.commits.drain(..).filter_map(pending).collect()
    }

    /// The watch of `side`, if it is open and the session wants its events. A call that opens it returns `None`.
    pub fn ready_watch(&mut self, now: Now, side: Side, model: &Model) -> Option<&mut Watch> {
        let watch = self.watches.get_mut(side).as_mut()?;
        if !watch.opened {
            watch.opened = true;
            let input = if watch.next <= model.compacted {
                *self.watches.get_mut(side) = None;
                Input::WatchCompacted { side }
            } else {
                Input::Opened { side }
            };
            self.handle(now, input);
            return None;
        }
        let wants_events = self.session.as_ref().is_some_and(|session| session.wants_events(side));
        self.watches.get_mut(side).as_mut().filter(|_| wants_events)
    }

    /// Ends the lease, which deletes the leader's key.
    pub fn expire(&mut self, standby: &mut Model) {
        if let Some((key, _)) = self.leader.take() {
            standby.write(vec![Op::Delete { key }]);
        }
    }
}

/// The operator's approval of `request` for `groups`.
pub fn approval_of(request: ApprovalRequest, groups: Vec<Group>, given_ms: u64) -> Approval {
    Approval {
        format: Approval::FORMAT,
        topic: request.topic,
        evidence: request.evidence,
        primary: request.primary,
        primary_raft: None,
        standby_revision: None,
        groups,
        resync: false,
        earlier: vec![],
        given_ms: UnixMs(given_ms),
        by: "operator".into(),
    }
}
