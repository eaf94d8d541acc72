//! The main simulation: a seeded scheduler that picks the next event, and the invariant checks after each commit.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::{Op, TxnReply};
use etcd_sync_core::link::foreign::{self, Damage, DamageKind};
use etcd_sync_core::link::rejoining::{Rejoining, Resync};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::link::waiting::value_waits;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::damage::{Damaged, repair_txn};
use etcd_sync_model::findings::comparison::Comparison;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_session::{CarryOver, Input, Now, ReadFailure};

use crate::daemon::{BACKLOGS, Commit, Daemon, Read, Sent};
use crate::mass_deletion::{self, MassDeletion};
use crate::model::Model;
use crate::pair::live_jobs;
use crate::random::Random;
use crate::rewind::Recording;
use crate::{digest, loss, objects, regressions};

/// Number of key names that the primary writes.
const NAMES: u64 = 40;
const LOCAL_NAMES: u64 = 6;
/// One seed in this many ends with a long outage of all synchronizers.
const LONG_OUTAGE_ONE_IN: u64 = 8;

const COLD_NAMES: u64 = 12;
const STEPS: u64 = 3_000;

/// Size of the wall clock's backward jumps.
const HOUR_MS: u64 = 3_600_000;

/// How often each fault and outcome occurred, and the resulting digest.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    hits: BTreeMap<&'static str, u64>,
    /// The keys with which a scenario of several steps has begun, by its name.
    begun: BTreeSet<(&'static str, Bytes)>,
    /// The sum of the seeds' digests. It is equal for two versions of the code that behave the same.
    pub digest: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        for (name, count) in other.hits {
            *self.hits.entry(name).or_default() += count;
        }
        self.digest = self.digest.wrapping_add(other.digest);
    }
}

impl std::fmt::Display for Counts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "digest {:016x}, {:?}", self.digest, self.hits)
    }
}

impl Counts {
    pub fn hit(&mut self, name: &'static str) {
        *self.hits.entry(name).or_default() += 1;
    }

    pub fn begin(&mut self, name: &'static str, key: &Bytes) {
        self.begun.insert((name, key.clone()));
    }

    /// Ends a scenario if it has begun with this key, and counts it if `is_complete`.
    pub fn end(&mut self, name: &'static str, key: &Bytes, is_complete: bool) {
        if self.begun.remove(&(name, key.clone())) && is_complete {
            self.hit(name);
        }
    }

    pub fn has_reached(&self, name: &str) -> bool {
        self.hits.contains_key(name)
    }

    /// Asserts that the seeds still reach each of these faults and outcomes.
    pub fn assert_reached(&self, names: &[&str]) {
        for name in names {
            assert!(self.has_reached(name), "no seed tried: {name}");
        }
    }

    pub fn assert_coverage(&self) {
        self.assert_reached(&[
            "crash",
            "unknown commit",
            "answer lost",
            "commit late",
            "commit refused for now",
            "stale commit",
            "stale commit refused",
            "two leaders",
            "compaction",
            "standby compaction",
            "broken watch",
            "backlog copied",
            "backlog followed",
            "reordered replies",
            "local key",
            "local key overwritten",
            "large revision",
            "commit while streaming",
            "commit while copying",
            "swept",
            "several lanes",
            "old chunk",
            "slow page",
            "clock set back",
            "namespace first",
            "family",
            "adopted by a pod",
            "deleted by hand",
            "made again by hand",
            "collected",
            "deletion repaired",
            "edit repaired without the primary",
            "repaired",
            "silent primary",
            "edited by hand",
            "marked by hand",
            "edit repaired",
            "rejoin",
            "resource deleted",
            "namespace marked",
            "CRD marked",
            "objects marked",
            "stopped by the brake",
            "accepted",
            "accepted loss",
            "conflicting Job created",
            "conflicting Job deleted",
            "conflicting Job overwritten",
            "value waits",
            "claim bound",
            "live volume taken",
            "belongs to a claim",
            "waits with its owner",
            "live with its owner",
        ]);
        self.assert_reached(loss::OUTCOMES);
    }
}

pub struct World {
    pub random: Random,
    pub now: Now,
    pub primary: Model,
    pub standby: Model,
    pub daemons: Vec<Daemon>,
    /// Commits of ended sessions, which may arrive at any time or never.
    stale: Vec<Sent>,
    pub scope: Arc<Scope>,
    pub local: BTreeSet<Bytes>,
    /// Keys that both clusters had before the link existed. They count as synchronized, unless the primary deletes them
    /// before the first sync is complete.
    pub preexisting_shared_keys: BTreeSet<Bytes>,
    /// Synchronized keys that another client deleted or recreated on the standby, and that are not repaired yet.
    pub lost: BTreeSet<Bytes>,
    /// Number of deletions of a conflicting local object, by key, until the primary's object is written.
    cleared: BTreeMap<Bytes, u32>,
    /// Synchronized keys that another client edited on the standby, and that are not repaired yet.
    pub edited: BTreeSet<Bytes>,
    /// Every key and value that a synchronizer has written. Values are unique, so a repetition is a duplicate write.
    written: HashSet<(Bytes, Bytes)>,
    /// Writes that may be repeated, because they were in a copy's transaction whose response was lost.
    may_repeat: HashSet<(Bytes, Bytes)>,
    /// Writes from `may_repeat` that have been applied since.
    repeated: HashSet<(Bytes, Bytes)>,
    in_flight_max: usize,
    /// On average, one step in this many is a fault. It varies by seed, so that some seeds stream for a long time, and
    /// in others a fault interrupts every copy.
    fault_one_in: u64,
    pub serial: u64,
    faults_disabled: bool,
    pub counts: Counts,
    pub mass: MassDeletion,
    /// The monitor's result. It is kept here, so that recording it changes no revision.
    pub last_comparison: Option<Comparison>,
    /// The undo log, if the synchronizers keep one.
    pub recording: Option<Recording>,
}

/// The keys and values that a transaction puts.
fn pairs(sent: &Sent) -> impl Iterator<Item = (Bytes, Bytes)> {
    sent.txn.success.iter().filter_map(|op| match op {
        Op::Put { key, value, .. } => Some((key.clone(), value.clone())),
        _ => None,
    })
}

fn data_key(name: u64) -> Bytes {
    // Some names lie outside the scope.
    match name % 8 {
        0 => format!("/registry/configmaps/kube-system/{name:02}"),
        1 => format!("/registry/leases/apps/{name:02}"),
        2 => format!("/registry/persistentvolumes/{name:02}"),
        3 => format!("{CLAIMS}{name:02}"),
        _ => format!("/registry/configmaps/apps/{name:02}"),
    }
    .into()
}

const CLAIMS: &str = "/registry/persistentvolumeclaims/apps/";

/// A key that is written once before the link exists, and may be deleted later.
fn cold_key(name: u64) -> Bytes {
    format!("/registry/secrets/apps/{name:02}").into()
}

fn local_key(name: u64) -> Bytes {
    match name {
        0 => format!("/registry/persistentvolumes/{name}-local"),
        _ => format!("/registry/configmaps/apps/{}-local", name * 7),
    }
    .into()
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let scope = Arc::new(Scope::new(&live_jobs()).expect("the scope is valid"));
        let mut world = World {
            in_flight_max: 1 + random.below(4) as usize,
            fault_one_in: random.pick(&[25, 100, 400, 3_000]),
            random,
            now: Now { ms: 1_000, unix_ms: UnixMs(1_700_000_000_000) },
            primary: Model::new(ClusterId(1)),
            standby: Model::new(ClusterId(2)),
            daemons: (0..2).map(|name| Daemon::new(name, Arc::clone(&scope))).collect(),
            stale: vec![],
            scope,
            local: BTreeSet::new(),
            preexisting_shared_keys: BTreeSet::new(),
            lost: BTreeSet::new(),
            cleared: BTreeMap::new(),
            edited: BTreeSet::new(),
            written: HashSet::new(),
            may_repeat: HashSet::new(),
            repeated: HashSet::new(),
            serial: 0,
            faults_disabled: false,
            counts: Counts::default(),
            mass: MassDeletion::default(),
            last_comparison: None,
            recording: None,
        };
        let backlog_min = world.random.pick(&BACKLOGS);
        for daemon in &mut world.daemons {
            (daemon.brake, daemon.backlog_min) = (mass_deletion::LIMITS, backlog_min);
        }
        for (key, value) in objects::owned_namespace() {
            world.primary.write(vec![Op::Put { key, value, lease: 0 }]);
        }
        for _ in 0..world.random.below(NAMES) {
            world.primary_writes();
        }
        for name in 0..COLD_NAMES {
            let value = format!("cold {name}").into();
            world.primary.write(vec![Op::Put { key: cold_key(name), value, lease: 0 }]);
        }
        let synchronized = world.in_scope(&world.primary, Revision::MAX);
        for (key, value) in synchronized {
            if world.random.below(4) == 0 {
                world.standby.write(vec![Op::Put { key: key.clone(), value, lease: 0 }]);
                world.preexisting_shared_keys.insert(key);
            }
        }
        for _ in 0..world.random.below(4) {
            world.standby_writes();
        }
        for _ in 0..world.random.below(12) {
            world.change_family_member();
        }
        if world.random.below(4) == 0 {
            world.rejoin();
        }
        world.plan_mass_deletion();
        world
    }

    /// Makes the standby a former primary, whose existing keys all count as synchronized.
    fn rejoin(&mut self) {
        self.counts.hit("rejoin");
        let from = self.standby.revision;
        self.local.clear();
        self.preexisting_shared_keys.clear();
        // Clients still use the old primary. Keys created from now on are local.
        for _ in 0..self.random.below(3) {
            self.standby_writes();
        }
        let rejoining = Rejoining {
            format: Rejoining::FORMAT,
            primary: self.primary.cluster,
            from: StandbyRevision(from),
            file: String::new(),
            saved: 0,
            at_ms: self.now.unix_ms,
            done: false,
        };
        let keys = &self.daemons[0].keys;
        let resync = Resync { scope: self.scope.fingerprint(), writes: 0, deletions: 1_000, pods: Default::default() };
        self.standby.write(RoleChange::rejoin(keys, "r", &rejoining, &resync).ops(&[]));
    }

    pub fn run(mut self) -> Counts {
        for step in 0..STEPS {
            self.step();
            if step.is_multiple_of(loss::CHECK_INTERVAL) {
                self.assert_loss_is_stated();
            }
        }
        self.run_until_caught_up();
        self.counts.digest = digest::of(&self.standby, &self.daemons[0].keys);
        self.counts
    }

    fn step(&mut self) {
        let passed = self.random.below(100);
        self.advance_clock(passed);
        if self.random.below(2_000) == 0 {
            self.counts.hit("clock set back");
            self.now.unix_ms = self.now.unix_ms - HOUR_MS;
        }
        if self.random.below(self.fault_one_in) == 0 {
            match self.random.below(5) {
                0 => self.compact(),
                1 => self.crash(),
                2 => self.lose_leadership(),
                3 => self.break_watch(),
                _ => self.stale_commit(),
            }
            return;
        }
        match self.random.below(60) {
            0..4 => self.primary_writes(),
            4 => self.standby_writes(),
            5 => self.stale_commit(),
            6 | 7 => self.change_family_member(),
            12 | 13 => self.run_job_controllers(),
            8 if self.random.below(6) == 0 => self.standby_deletes(),
            14 if self.random.below(4) == 0 => self.standby_edits(),
            15 => self.repair(),
            16 if self.random.below(3) == 0 => self.write_claim_dependent(),
            9 | 10 => self.collect_garbage(),
            11 => self.mass_deletion(),
            _ => self.work(),
        }
        self.maybe_approve();
    }

    pub fn advance_clock(&mut self, ms: u64) {
        self.now.ms += ms;
        self.now.unix_ms += ms;
    }

    /// Lets a random synchronizer take one step.
    fn work(&mut self) {
        self.follow_undo_log();
        let index = self.random.below(self.daemons.len() as u64) as usize;
        if self.daemons[index].leader.is_none() && !self.daemons[index].campaign(&mut self.standby) {
            return;
        }
        if self.daemons[index].session.is_none() {
            let daemon = &mut self.daemons[index];
            daemon.range_stream = daemon.name % 2 == 1;
            let began = daemon.begin(&self.primary, &mut self.standby, self.now, self.in_flight_max);
            began.into_iter().for_each(|how| self.counts.hit(how));
            self.on_refused(index);
            return;
        }
        if self.daemons[index].is_primary_silent && self.random.below(100) == 0 {
            return self.daemons[index].handle(self.now, Input::WatchClosed { side: Side::Primary });
        }
        match self.random.below(6) {
            0 => self.read(index),
            // Answer several reads in one step. Otherwise the many reads of a copy would use most of the steps.
            1 => (0..self.random.below(10)).for_each(|_| self.read(index)),
            2 | 3 => self.commit(index),
            4 => self.watch(index, Side::Primary),
            _ if self.random.below(4) == 0 => self.daemons[index].handle(self.now, Input::Tick),
            _ => self.watch(index, Side::Standby),
        }
    }

    fn read(&mut self, index: usize) {
        let daemon = &mut self.daemons[index];
        if daemon.reads.is_empty() {
            return;
        }
        let is_page = |range: &KeyRange| *range != KeyRange::single(range.start.clone());
        let lanes = daemon
            .reads
            .iter()
            .filter(|(_, read)| matches!(read, Read::Pending(Side::Primary, request) if is_page(&request.range)));
        if lanes.count() > 1 {
            self.counts.hit("several lanes");
        }
        let at = self.random.below(daemon.reads.len() as u64) as usize;
        if let Read::Pending(side, request) = &daemon.reads[at].1 {
            if *side == Side::Primary && daemon.is_primary_silent {
                return;
            }
            let model = if *side == Side::Primary { &self.primary } else { &self.standby };
            // Small pages, so that a copy has many.
            let mut request = request.clone();
            request.limit = if request.limit == 0 { 0 } else { request.limit.min(1 + self.random.below(25) as i64) };
            // Only pages can be too large, because one value always fits into a response.
            let pinned = request.revision != 0;
            let answer = match self.random.below(50) {
                0 if is_page(&request.range) => Err(ReadFailure::TooLarge),
                1 if is_page(&request.range) && !pinned => {
                    self.counts.hit("slow page");
                    Err(ReadFailure::TimedOut)
                }
                3.. if let Some(chunk) = daemon.streams.chunk(daemon.reads[at].0, &request, model) => {
                    if chunk.revision < model.revision {
                        self.counts.hit("old chunk");
                    }
                    Ok(Some(chunk))
                }
                _ => Ok(model.read(&request)),
            };
            daemon.reads[at].1 = Read::Answered(match answer {
                Ok(Some(page)) => Ok(page),
                Err(failure) if !pinned => Err(failure),
                _ => model.read(&request).ok_or(ReadFailure::Compacted),
            });
            return;
        }
        let (id, read) = daemon.reads.remove(at);
        let Read::Answered(result) = read else { unreachable!("checked above") };
        daemon.handle(self.now, Input::Read { id, result });
    }

    fn commit(&mut self, index: usize) {
        if self.daemons[index].commits.is_empty() {
            return;
        }
        let at = self.random.below(self.daemons[index].commits.len() as u64) as usize;
        if at > 0 {
            self.counts.hit("reordered replies");
        }
        if let Commit::Pending(sent) = &self.daemons[index].commits[at].1 {
            let sent = sent.clone();
            if !self.faults_disabled && self.random.below(2 * self.fault_one_in) == 0 {
                return self.drop_response(index, at, &sent, false);
            }
            let reply = self.apply(&sent);
            self.daemons[index].commits[at].1 = Commit::Answered(reply);
            if !self.faults_disabled && self.random.below(2 * self.fault_one_in) == 0 {
                self.drop_response(index, at, &sent, true);
            }
            return;
        }
        let (id, commit) = self.daemons[index].commits.remove(at);
        let Commit::Answered(reply) = commit else { unreachable!("checked above") };
        self.daemons[index].handle(self.now, Input::Committed { id, reply });
    }

    /// Drops the response to a commit, which may still arrive if it was not applied. The driver either restarts the
    /// session or reports the failure to it.
    fn drop_response(&mut self, index: usize, at: usize, sent: &Sent, applied: bool) {
        self.counts.hit("unknown commit");
        let kind = self.random.below(3);
        if kind == 0 {
            let lost = self.daemons[index].drop_session();
            return self.stale.extend(lost);
        }
        let (id, _) = self.daemons[index].commits.remove(at);
        let unknown = applied || kind == 1;
        self.counts.hit(match (unknown, applied) {
            (true, true) => "answer lost",
            (true, false) => "commit late",
            (false, _) => "commit refused for now",
        });
        if unknown {
            // Only a copy's puts, which do not move the checkpoint, may be written twice.
            let checkpoint = self.daemons[0].keys.checkpoint.clone();
            if pairs(sent).all(|(key, _)| key != checkpoint) {
                self.may_repeat.extend(pairs(sent));
            }
        }
        if unknown && !applied {
            self.stale.push(sent.clone());
        }
        self.daemons[index].handle(self.now, Input::CommitFailed { id, unknown });
    }

    fn watch(&mut self, index: usize, side: Side) {
        let model = if side == Side::Primary { &self.primary } else { &self.standby };
        let daemon = &mut self.daemons[index];
        let Some(watch) = daemon.ready_watch(self.now, side, model) else { return };
        if !watch.rest.is_empty() {
            let take = 1 + self.random.below(watch.rest.len() as u64) as usize;
            let events: Vec<Event> = watch.rest.drain(..take).collect();
            let (previous, complete) = (model.previous(&events), watch.rest.is_empty());
            return daemon.handle(self.now, Input::Events { side, events, previous, complete });
        }
        match model.next_change(watch.next, &watch.range) {
            Some((revision, mut events)) => {
                watch.next = revision + 1;
                if events.len() > 1 && self.random.below(2) == 0 {
                    watch.rest = events.split_off(1);
                }
                let (previous, complete) = (model.previous(&events), watch.rest.is_empty());
                daemon.handle(self.now, Input::Events { side, events, previous, complete });
            }
            None => {
                let revision = model.revision;
                watch.next = revision + 1;
                daemon.handle(self.now, Input::Progress { side, revision });
            }
        }
    }

    fn apply(&mut self, sent: &Sent) -> TxnReply {
        let txn = &sent.txn;
        let is_leader = self.standby.get(&sent.leader.0).is_some_and(|kv| kv.create_revision == sent.leader.1);
        let before = self.checkpoint();
        let reply = self.standby.txn(txn);
        self.trace(&txn.success, || {
            let record = self.checkpoint().map(|record| (record.phase, record.revision, record.offset, record.seen));
            format!("standby {}: applied {}, {record:?}", reply.revision, reply.succeeded)
        });
        if !reply.succeeded {
            return reply;
        }
        assert!(is_leader, "a synchronizer that no longer leads has written");
        let after = self.checkpoint().expect("a commit leaves a checkpoint");
        // A checkpoint with an offset has not completed its revision.
        let since = before.as_ref().map_or(0, |before| (before.revision - i64::from(before.offset > 0)).get());
        for op in &txn.success {
            self.assert_approved(op, before.as_ref().map(|before| before.phase), after.phase);
            if let Op::Delete { key } = op
                && !self.local.contains(key)
                && objects::is_job(key)
                && after.revision <= PrimaryRevision(since)
                && self.primary.was_put(key, since + 1, Revision::MAX)
            {
                // An outdated copy is deleted as a name conflict, because no resync could distinguish it from a local
                // key.
                *self.cleared.entry(key.clone()).or_default() += 1;
            }
            match op {
                Op::Delete { key } if *key == self.daemons[0].keys.verdict => self.last_comparison = None,
                Op::Put { key, .. } if self.waiting_key(key).is_some() => self.on_waiting(key),
                Op::Put { key, value, .. } if self.scope.in_scope(key) => {
                    self.assert_may_be_live(key, value);
                    let had_waited =
                        || self.standby.at(&self.daemons[0].keys.waiting_entry(key), reply.revision - 1).is_some();
                    if objects::claim_of(value).is_some() && had_waited() {
                        self.counts.hit("live with its owner");
                    }
                    self.assert_owner_exists(key, value);
                    self.assert_namespace_exists(key);
                    if self.lost.remove(key) {
                        self.counts.hit("deletion repaired");
                    } else if before.as_ref().is_some_and(|before| before.phase == Phase::Streaming) {
                        self.assert_conflict_deleted(key, value, reply.revision - 1);
                    }
                    self.cleared.remove(key);
                    if self.edited.remove(key) {
                        let is_silent = self.daemons.iter().any(|daemon| daemon.is_primary_silent);
                        self.counts.hit(if is_silent { "edit repaired without the primary" } else { "edit repaired" });
                    }
                    let pair = (key.clone(), value.clone());
                    let again = self.may_repeat.contains(&pair);
                    if again {
                        self.repeated.insert(pair.clone());
                    }
                    assert!(self.written.insert(pair) || again, "{key:?} was written twice");
                    if self.local.remove(key) {
                        self.counts.hit("local key overwritten");
                    }
                }
                Op::Delete { key }
                    if self.local.contains(key) && objects::is_job(key) && after.revision <= PrimaryRevision(since) =>
                {
                    let is_put_later = self.primary.was_put(key, since + 1, Revision::MAX);
                    assert!(is_put_later, "the local key {key:?} was deleted, and nothing comes for it");
                    self.counts.hit("conflicting Job deleted");
                    self.local.remove(key);
                    *self.cleared.entry(key.clone()).or_default() += 1;
                }
                Op::Delete { key } if key.starts_with(b"/registry/persistentvolumes/") && !self.local.contains(key) => {
                    self.counts.hit("live volume taken");
                }
                Op::Delete { key } if self.local.contains(key) => {
                    // The primary created and deleted the key within this transaction's revisions.
                    let claimed = self.primary.was_put(key, since + 1, after.revision.get());
                    // A copy read the Job, and buffered it with its family.
                    let was_buffered = objects::is_job(key)
                        && after.phase != Phase::Streaming
                        && self.primary.was_put(key, 1, after.revision.get());
                    // A waiting dependent becomes live with its owner.
                    let entry = self.standby.at(&self.daemons[0].keys.waiting_entry(key), reply.revision - 1);
                    let is_released = entry.is_some_and(|kv| objects::claim_of(&kv.value).is_some());
                    // A copy replaces an object that was created in place of a synchronized one after its page was
                    // read.
                    let is_replaced = after.phase != Phase::Streaming
                        && self
                            .standby
                            .changes(key)
                            .any(|revision| revision < reply.revision && self.is_own_revision(revision))
                        && self.standby.get(&self.daemons[0].keys.waiting_entry(key)).is_some();
                    assert!(
                        (claimed && after.revision > PrimaryRevision(since))
                            || was_buffered
                            || is_released
                            || is_replaced,
                        "the local key {key:?} was deleted"
                    );
                    self.local.remove(key);
                }
                // A deletion ends the damage only if the primary lacks the key. Otherwise it precedes the repair of a
                // recreated object.
                Op::Delete { key } if self.primary.at(key, after.revision.get()).is_none() => {
                    self.lost.remove(key);
                    self.edited.remove(key);
                }
                _ => {}
            }
        }
        if let Some(before) = &before
            && before.phase == Phase::Streaming
            && after.phase == Phase::Streaming
        {
            assert!((before.revision, before.offset.wrapping_sub(1)) <= (after.revision, after.offset.wrapping_sub(1)));
        }
        self.counts.hit(match after.phase {
            Phase::Streaming => "commit while streaming",
            _ => "commit while copying",
        });
        if txn.compares.len() > 3 {
            self.counts.hit("swept");
        }
        if after.phase == Phase::Streaming && before.is_none_or(|before| before.phase == Phase::FirstSync) {
            let preexisting_shared_keys = std::mem::take(&mut self.preexisting_shared_keys);
            self.preexisting_shared_keys =
                preexisting_shared_keys.into_iter().filter(|key| self.is_in_local_ledger(key)).collect();
        }
        self.assert_exact(&after);
        let cleared: Vec<Bytes> = self.cleared.keys().cloned().collect();
        for key in cleared {
            if self.random.below(2) == 0 {
                self.create_conflicting_job(&key);
            }
        }
        reply
    }

    /// Asserts that a Job overwrites one with another UID only after two deletions, because watchers must normally see
    /// a deletion.
    fn assert_conflict_deleted(&mut self, key: &Bytes, value: &Bytes, before: Revision) {
        let uid = |value: &Bytes| objects::uid_and_owners(value).map(|(uid, _)| uid);
        let existing_uid = self.standby.at(key, before).and_then(|kv| uid(&kv.value));
        if objects::is_job(key) && existing_uid.is_some() && existing_uid != uid(value) {
            self.counts.hit("conflicting Job overwritten");
            let times = self.cleared.get(key).copied().unwrap_or(0);
            assert!(times >= 2, "{key:?} was put over another object after {times} rounds");
        }
    }

    /// Simulates controllers on both clusters that create Jobs with the same names. The primary's also updates and
    /// deletes them.
    fn run_job_controllers(&mut self) {
        let name = self.random.below(objects::JOBS);
        let key = objects::job_key(name);
        if self.random.below(2) == 0 {
            return self.create_conflicting_job(&key);
        }
        self.serial += 1;
        let uid = self.primary.get(&key).and_then(|kv| objects::uid_and_owners(&kv.value)).map(|(uid, _)| uid);
        let op = match uid {
            Some(_) if self.random.below(3) == 0 => Op::Delete { key },
            uid => {
                let uid = uid.unwrap_or_else(|| format!("job-{}", self.serial));
                Op::Put { key, value: objects::value("Job", &name.to_string(), &uid, None, self.serial), lease: 0 }
            }
        };
        self.trace(std::slice::from_ref(&op), || format!("primary {}", self.primary.revision + 1));
        self.primary.write(vec![op]);
    }

    /// The standby's controller creates a Job if the key is absent.
    fn create_conflicting_job(&mut self, key: &Bytes) {
        if self.standby.get(key).is_some() || self.lost.contains(key) {
            return;
        }
        self.counts.hit("conflicting Job created");
        self.serial += 1;
        let value = objects::value("Job", "namesake", &format!("namesake-{}", self.serial), None, self.serial);
        let op = Op::Put { key: key.clone(), value, lease: 0 };
        self.trace(std::slice::from_ref(&op), || format!("standby {}: foreign", self.standby.revision + 1));
        self.standby.write(vec![op]);
        self.local.insert(key.clone());
    }

    pub fn is_streaming(&self) -> bool {
        self.checkpoint().is_some_and(|record| record.phase == Phase::Streaming)
    }

    pub fn is_in_local_ledger(&self, key: &Bytes) -> bool {
        self.standby.get(&self.daemons[0].keys.local_entry(key)).is_some()
    }

    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.standby.checkpoint(&self.daemons[0].keys)
    }

    /// Asserts that the standby equals the primary's scope at the checkpoint's revision.
    fn assert_exact(&self, record: &Checkpoint) {
        if record.phase != Phase::Streaming || record.offset != 0 {
            return;
        }
        let expected = self.in_scope(&self.primary, record.revision.get());
        let mut found = self.in_scope(&self.standby, Revision::MAX);
        let is_local = |key: &Bytes| {
            self.preexisting_shared_keys.contains(key) && self.is_in_local_ledger(key) && !expected.contains_key(key)
        };
        found.retain(|key, _| {
            !(self.local.contains(key) || is_local(key) || self.is_filtered(key, record.revision.get()))
        });
        // Damaged keys may differ until they are repaired.
        let is_damaged = |key: &Bytes| self.lost.contains(key) || self.edited.contains(key);
        found.retain(|key, _| !is_damaged(key));
        // A key that predates the link and is in the ledger is local.
        let is_own = |key: &Bytes| self.preexisting_shared_keys.contains(key) && self.is_in_local_ledger(key);
        let live = found.iter().find(|(key, value)| self.waits(key, value) && !is_own(key));
        assert!(live.is_none(), "live at revision {}, and must wait: {live:?}", record.revision);
        let waiting = self.standby.state(&KeyRange::prefix(&self.daemons[0].keys.waiting_prefix), Revision::MAX);
        for (entry, kv) in waiting {
            let key = self.waiting_key(&entry).expect("the entry has the waiting prefix");
            let belongs = objects::claim_of(&kv.value).is_some();
            assert!(
                belongs || self.waits(&key, &kv.value),
                "{key:?} waits at revision {}, and must be live",
                record.revision
            );
            found.insert(key, kv.value);
        }
        let expected: BTreeMap<_, _> = expected.into_iter().filter(|(key, _)| !is_damaged(key)).collect();
        if self.unknown_origin() == 0 {
            let keys: BTreeSet<&Bytes> = found.keys().chain(expected.keys()).collect();
            let different = |key: &&&Bytes| found.get(**key) != expected.get(**key);
            let shown = |key: &Bytes| (key.clone(), found.get(key).cloned(), expected.get(key).cloned());
            let differences: Vec<_> = keys.iter().filter(different).map(|key| shown(key)).collect();
            assert!(differences.is_empty(), "at revision {} (found, expected): {differences:?}", record.revision);
        } else {
            for (key, value) in &expected {
                assert_eq!(found.get(key), Some(value), "{key:?} at revision {}", record.revision);
            }
        }
    }

    fn waiting_key(&self, key: &Bytes) -> Option<Bytes> {
        self.daemons[0].keys.waiting_key(key)
    }

    fn waits(&self, key: &Bytes, value: &Bytes) -> bool {
        let (key, value) = (key.clone(), value.clone());
        let kv = KeyValue { key, value, create_revision: 0, mod_revision: 0, lease: 0 };
        value_waits(&self.scope, &Keyring::none(), &kv)
    }

    /// Asserts that a value that must wait is not written live.
    fn assert_may_be_live(&mut self, key: &Bytes, value: &Bytes) {
        assert!(!self.waits(key, value), "{key:?} is live, and must wait");
        if key.starts_with(CLAIMS.as_bytes()) {
            self.counts.hit("claim bound");
        }
    }

    /// Updates the expected state for a deferred value: a deleted live copy needs no repair, and a recreated one is
    /// local.
    fn on_waiting(&mut self, entry: &Bytes) {
        self.counts.hit("value waits");
        let key = self.waiting_key(entry).expect("the entry has the waiting prefix");
        if self.standby.get(entry).is_some_and(|kv| objects::claim_of(&kv.value).is_some()) {
            self.counts.hit("waits with its owner");
        }
        self.edited.remove(&key);
        if self.lost.remove(&key) && self.standby.get(&key).is_some() {
            self.local.insert(key);
        }
    }

    fn unknown_origin(&self) -> u64 {
        self.daemons.iter().map(|daemon| daemon.unknown_origin).sum()
    }

    pub fn in_scope(&self, model: &Model, revision: Revision) -> BTreeMap<Bytes, Bytes> {
        let range = self.scope.covering_range();
        let wanted =
            |kv: &&KeyValue| self.scope.in_scope(&kv.key) && kv.lease == 0 && !objects::is_filtered(&self.scope, kv);
        model.range(&range, revision).filter(wanted).map(|kv| (kv.key.clone(), kv.value.clone())).collect()
    }

    /// Whether the primary's object is filtered by content, so that the standby's may differ.
    pub fn is_filtered(&self, key: &Bytes, revision: Revision) -> bool {
        self.primary.at(key, revision).is_some_and(|kv| objects::is_filtered(&self.scope, kv))
    }

    /// Asserts that no dependent is written before an owner that the primary has.
    fn assert_owner_exists(&self, key: &Bytes, value: &Bytes) {
        let Some((_, owners)) = objects::uid_and_owners(value).filter(|(_, owners)| !owners.is_empty()) else { return };
        let (here, mut there) = (objects::uids(&self.standby), objects::uids(&self.primary));
        // An owner that was deleted on the standby is repaired separately.
        for taken in self.lost.iter().filter_map(|key| objects::uid_and_owners(&self.primary.get(key)?.value)) {
            there.remove(&taken.0);
        }
        // Claims may wait, so they need not be live before their dependents.
        for owner in owners.iter().filter(|owner| !owner.starts_with(objects::CLAIM)) {
            assert!(here.contains(owner) || !there.contains(owner), "{key:?} was written before its owner {owner}");
        }
    }

    /// Asserts that no object is written before its namespace, even though the namespace has an owner.
    fn assert_namespace_exists(&mut self, key: &Bytes) {
        let namespace = objects::NAMESPACE.as_bytes();
        if !key.windows(6).any(|part| part == b"/apps/")
            || self.lost.contains(namespace)
            || self.lost.contains(objects::TENANT.as_bytes())
        {
            return;
        }
        assert!(self.standby.get(namespace).is_some(), "{key:?} was written before its namespace");
        self.counts.hit("namespace first");
    }

    /// Creates, changes or deletes one member of a family on the primary.
    fn change_family_member(&mut self) {
        self.counts.hit("family");
        self.serial += 1;
        let (family, child, serial) =
            (self.random.below(objects::FAMILIES), self.random.below(objects::CHILDREN), self.serial);
        let owner_key = objects::owner_key(family);
        let uid_of = |key: &Bytes| Some(objects::uid_and_owners(&self.primary.get(key)?.value)?.0);
        let (owner, name) = (uid_of(&owner_key), family.to_string());
        let fresh = |label: &str| format!("{label}-{serial}");
        let child_key = objects::child_key(family, child);
        let kind = objects::child_kind(child);
        let child_name = format!("of-{family}-{child}");
        let op = match (self.random.below(8), owner) {
            (_, None) => {
                let value = objects::value("Widget", &name, &fresh("widget"), None, serial);
                Op::Put { key: owner_key, value, lease: 0 }
            }
            (0, Some(_)) => Op::Delete { key: owner_key },
            (1, Some(uid)) => {
                Op::Put { key: owner_key, value: objects::value("Widget", &name, &uid, None, serial), lease: 0 }
            }
            // Only a child without dependents is adopted, because dependents of a filtered object could not stay on the
            // standby.
            (2, Some(_)) if child == 2 => {
                self.counts.hit("adopted by a pod");
                let uid = uid_of(&child_key).unwrap_or_else(|| fresh("child"));
                let value = objects::value(kind, &child_name, &uid, Some(("Pod", "p", "pod")), serial);
                Op::Put { key: child_key, value, lease: 0 }
            }
            (3..6, Some(owner)) => {
                let uid = uid_of(&child_key).unwrap_or_else(|| fresh("child"));
                let value = objects::value(kind, &child_name, &uid, Some(("Widget", &name, &owner)), serial);
                Op::Put { key: child_key, value, lease: 0 }
            }
            (_, Some(_)) => match uid_of(&child_key) {
                Some(parent) if child != 2 => {
                    let key = objects::grandchild_key(family, child);
                    let uid = uid_of(&key).unwrap_or_else(|| fresh("bolt"));
                    let value = objects::value("Bolt", &child_name, &uid, Some((kind, &child_name, &parent)), serial);
                    Op::Put { key, value, lease: 0 }
                }
                _ => return,
            },
        };
        self.trace(std::slice::from_ref(&op), || format!("primary {}", self.primary.revision + 1));
        self.primary.write(vec![op]);
    }

    /// Another client deletes a synchronized key on the standby, and may recreate it.
    fn standby_deletes(&mut self) {
        let synchronized = self.in_scope(&self.standby, Revision::MAX);
        let keys: Vec<&Bytes> = synchronized
            .keys()
            .filter(|key| {
                !key.ends_with(b"-local") && !self.preexisting_shared_keys.contains(*key) && !self.local.contains(*key)
            })
            .collect();
        if keys.is_empty() || self.checkpoint().is_none() {
            return;
        }
        let key = keys[self.random.below(keys.len() as u64) as usize].clone();
        let object = objects::uid_and_owners(&synchronized[&key]).is_some();
        self.counts.hit("deleted by hand");
        self.delete_on_standby(&key);
        if object && self.random.below(3) == 0 {
            self.counts.hit("made again by hand");
            if !self.lost.contains(&key) {
                self.local.insert(key.clone());
            }
            self.serial += 1;
            let value = objects::value("Part", "mine", &format!("mine-{}", self.serial), None, self.serial);
            let op = Op::Put { key, value, lease: 0 };
            self.trace(std::slice::from_ref(&op), || format!("standby {}: foreign", self.standby.revision + 1));
            self.standby.write(vec![op]);
        }
    }

    /// Another client edits a synchronized object on the standby, or marks it for deletion. Edits can follow each other
    /// before the first is seen.
    fn standby_edits(&mut self) {
        let synchronized = self.in_scope(&self.standby, Revision::MAX);
        // A live object is local if a value waits for its key.
        let waits = |key: &Bytes| self.standby.get(&self.daemons[0].keys.waiting_entry(key)).is_some();
        let is_local =
            |key: &Bytes| key.ends_with(b"-local") || self.preexisting_shared_keys.contains(key) || waits(key);
        // A local key that a copy overwrote counts as local again if it is edited before streaming starts.
        let is_copied = |key: &Bytes| self.standby.get(key).is_some_and(|kv| self.is_own_revision(kv.create_revision));
        let is_synchronized =
            |key: &Bytes| !is_local(key) && !self.lost.contains(key) && (self.is_streaming() || is_copied(key));
        let objects: Vec<(&Bytes, &Bytes)> = synchronized
            .iter()
            .filter(|(key, value)| is_synchronized(key) && objects::uid_and_owners(value).is_some())
            .collect();
        if objects.is_empty() || self.checkpoint().is_none() {
            return;
        }
        let (key, value) = objects[self.random.below(objects.len() as u64) as usize];
        let (key, marked) = (key.clone(), self.random.below(2) == 0);
        self.counts.hit(if marked { "marked by hand" } else { "edited by hand" });
        self.serial += 1;
        let op = Op::Put { key: key.clone(), value: objects::edited(value, marked, self.serial), lease: 0 };
        self.trace(std::slice::from_ref(&op), || format!("standby {}: foreign", self.standby.revision + 1));
        self.forget_writes(&key);
        self.standby.write(vec![op]);
        self.edited.insert(key);
    }

    /// Repairs a key from the standby's history like `etcd-sync repair`, with or without a running session.
    fn repair(&mut self) {
        let damaged: Vec<Bytes> = self.lost.iter().chain(&self.edited).cloned().collect();
        if damaged.is_empty() || !self.is_streaming() {
            return;
        }
        let key = damaged[self.random.below(damaged.len() as u64) as usize].clone();
        let Some((before, revision)) = self.value_before_foreign_change(&key) else { return };
        let (keys, found) = (&self.daemons[0].keys, self.standby.get(&key));
        let value = found.map(|kv| &kv.value);
        let touch = foreign::classify_damage(&self.scope, &Keyring::none(), &key, &before.value, value);
        let (touch, now) = (touch.unwrap_or(DamageKind::Edited), found.map_or(0, |kv| kv.mod_revision));
        let checkpoint = self.standby.at(&keys.checkpoint, revision).and_then(|kv| Checkpoint::decode(&kv.value).ok());
        let damaged = Damaged {
            before,
            damage_kind: touch,
            current_revision: StandbyRevision(now),
            edit: None,
            finished: None,
            existed_at: PrimaryRevision::ZERO,
        };
        let txn = repair_txn(keys, self.scope.profiles(), &[&damaged.with_checkpoint(checkpoint.as_ref())]);
        self.trace(&txn.success, || format!("standby {}: repaired", self.standby.revision + 1));
        assert!(self.standby.txn(&txn).succeeded);
        self.counts.hit("repaired");
        self.lost.remove(&key);
        // The command cannot know that the replacement has become local since, so it saves and overwrites it.
        if touch == DamageKind::Replaced {
            self.local.remove(&key);
        }
        // The restored value may itself be an unnoticed edit, which a session must then repair.
        let revision = self.checkpoint().map_or(0, |record| record.revision.get());
        let matches_primary =
            self.primary.at(&key, revision).map(|kv| &kv.value) == self.standby.get(&key).map(|kv| &kv.value);
        if matches_primary {
            self.edited.remove(&key)
        } else {
            self.edited.insert(key)
        };
    }

    /// Whether a revision of the standby wrote one of the synchronizer's marker keys.
    pub fn is_own_revision(&self, revision: Revision) -> bool {
        let keys = &self.daemons[0].keys;
        [&keys.checkpoint, &keys.copied].iter().any(|mark| self.standby.was_changed(mark, revision))
    }

    /// A key's value and the standby's revision just before the first foreign change since the synchronizer's last
    /// write.
    fn value_before_foreign_change(&self, key: &Bytes) -> Option<(KeyValue, Revision)> {
        let (keys, mut first) = (&self.daemons[0].keys, None);
        let seen = self.checkpoint()?.seen;
        // Changes up to `seen` were already classified, and matter only if they are recorded as damage.
        let entry = self.standby.get(&keys.edited_entry(key));
        let from = if entry.is_some_and(|kv| Damage::decode(&kv.value).is_some()) { 0 } else { (seen + 1).get() };
        for revision in self.standby.changes(key).filter(|revision| *revision >= from) {
            first = if self.is_own_revision(revision) { None } else { first.or(Some(revision)) };
        }
        // A local object is not restored.
        let (before, own) = (first? - 1, keys.local_entry(key));
        let object = self.standby.at(key, before)?;
        let is_local = self.standby.at(&own, before).is_some() || self.is_unlisted_local(object, before);
        (!is_local).then(|| (object.clone(), before))
    }

    /// Whether an object is local although the ledger did not list it at `revision`, as `repair` decides it.
    fn is_unlisted_local(&self, object: &KeyValue, revision: Revision) -> bool {
        let keys = &self.daemons[0].keys;
        let checkpoint = self.standby.at(&keys.checkpoint, revision).and_then(|kv| Checkpoint::decode(&kv.value).ok());
        let is_covered =
            checkpoint.as_ref().is_some_and(|checkpoint| StandbyRevision(object.create_revision) <= checkpoint.seen);
        if is_covered || self.is_own_revision(object.create_revision) || self.is_own_revision(object.mod_revision) {
            return false;
        }
        checkpoint.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming)
            || self.standby.get(&keys.local_entry(&object.key)).is_some()
    }

    /// Creates or updates a claim's dependent on the primary.
    fn write_claim_dependent(&mut self) {
        let all = self.primary.state(&KeyRange::prefix(CLAIMS.as_bytes()), Revision::MAX);
        let claims: Vec<&Bytes> = all.keys().collect();
        if claims.is_empty() {
            return;
        }
        let name = &claims[self.random.below(claims.len() as u64) as usize][CLAIMS.len()..];
        self.serial += 1;
        let (key, value) = objects::claim_dependent(&String::from_utf8_lossy(name), self.serial);
        self.counts.hit("belongs to a claim");
        let op = Op::Put { key, value, lease: 0 };
        self.trace(std::slice::from_ref(&op), || format!("primary {}", self.primary.revision + 1));
        self.primary.write(vec![op]);
    }

    /// Whether no dependent still waits for a claim that is live.
    fn is_released(&self) -> bool {
        let waiting = self.standby.state(&KeyRange::prefix(&self.daemons[0].keys.waiting_prefix), Revision::MAX);
        let claims = waiting.values().filter_map(|kv| objects::claim_of(&kv.value));
        claims
            .map(|name| Bytes::from(format!("{CLAIMS}{name}")))
            .all(|key| self.primary.get(&key).is_none_or(|claim| self.waits(&key, &claim.value)))
    }

    /// Runs the garbage collectors of both clusters.
    fn collect_garbage(&mut self) {
        for key in objects::orphans(&self.primary) {
            // Keep filtered objects, because their owners are pods, which the simulation does not model.
            if !self.is_filtered(&key, Revision::MAX) {
                self.primary.write(vec![Op::Delete { key }]);
            }
        }
        let orphans = objects::orphans(&self.standby);
        if let Some(key) = orphans.into_iter().next() {
            self.counts.hit("collected");
            self.delete_on_standby(&key);
        }
    }

    fn delete_on_standby(&mut self, key: &Bytes) {
        let op = Op::Delete { key: key.clone() };
        self.trace(std::slice::from_ref(&op), || format!("standby {}: foreign", self.standby.revision + 1));
        self.forget_writes(key);
        self.standby.write(vec![op]);
        self.local.remove(key);
        self.edited.remove(key);
        // If a value waits for the key, the deleted object was local.
        if self.standby.get(&self.daemons[0].keys.waiting_entry(key)).is_none() {
            self.lost.insert(key.clone());
        }
    }

    fn primary_writes(&mut self) {
        let large = self.random.below(12) == 0;
        let count = if large { 6 + self.random.below(8) } else { 1 + self.random.below(2) };
        if large {
            self.counts.hit("large revision");
        }
        let mut ops: BTreeMap<Bytes, Op> = BTreeMap::new();
        for _ in 0..count {
            // Occasionally both clusters use the same name.
            let key = match self.random.below(20) {
                0 => local_key(self.random.below(LOCAL_NAMES)),
                _ => data_key(self.random.below(NAMES)),
            };
            if self.random.below(30) == 0 {
                let key = cold_key(self.random.below(COLD_NAMES));
                ops.insert(key.clone(), Op::Delete { key });
            }
            self.serial += 1;
            let value = if key.starts_with(CLAIMS.as_bytes()) {
                let name = String::from_utf8_lossy(&key[CLAIMS.len()..]).into_owned();
                objects::claim(&name, self.random.below(2) == 0, self.serial)
            } else {
                format!("{:0width$}", self.serial, width = 8 + self.random.below(60) as usize).into()
            };
            let op = match self.random.below(10) {
                0..6 => Op::Put { key: key.clone(), value, lease: 0 },
                // No leases on names that both clusters use: a deletion does not show that its key had a lease, and the
                // ledger is incomplete during a copy.
                6 if !key.ends_with(b"-local") && !key.starts_with(CLAIMS.as_bytes()) => {
                    Op::Put { key: key.clone(), value, lease: 9 }
                }
                _ => Op::Delete { key: key.clone() },
            };
            ops.insert(key, op);
        }
        let ops: Vec<Op> = ops.into_values().collect();
        self.trace(&ops, || format!("primary {}", self.primary.revision + 1));
        self.primary.write(ops);
    }

    fn standby_writes(&mut self) {
        let key = local_key(self.random.below(LOCAL_NAMES));
        self.serial += 1;
        let local = self.local.contains(&key);
        if self.standby.get(&key).is_some() && !local {
            return;
        }
        let delete = local && self.random.below(2) == 0;
        self.counts.end(regressions::UNLISTED_AT_NEW_RECORDER, &key, local && !delete);
        let op = if delete {
            self.local.remove(&key);
            Op::Delete { key }
        } else {
            self.counts.hit("local key");
            self.local.insert(key.clone());
            Op::Put { key, value: self.serial.to_string().into(), lease: 0 }
        };
        self.trace(std::slice::from_ref(&op), || format!("standby {}: foreign", self.standby.revision + 1));
        self.standby.write(vec![op]);
    }

    fn compact(&mut self) {
        if self.random.below(12) == 0 {
            self.counts.hit("standby compaction");
            self.standby.compact(self.standby.revision - self.random.below(10) as i64);
        } else {
            self.counts.hit("compaction");
            self.primary.compact(self.primary.revision - self.random.below(10) as i64);
        }
    }

    fn crash(&mut self) {
        let index = self.random.below(self.daemons.len() as u64) as usize;
        self.counts.hit("crash");
        let lost = self.daemons[index].drop_session();
        self.stale.extend(lost);
        // A new process inherits no state.
        self.daemons[index].carried = CarryOver::first();
        self.daemons[index].force_copy = false;
        self.expire(index);
    }

    /// A leader's lease expires, and the leader continues without noticing.
    fn lose_leadership(&mut self) {
        let index = self.random.below(self.daemons.len() as u64) as usize;
        let Some((key, _)) = self.daemons[index].leader.clone() else { return };
        if self.daemons[index].session.is_some() {
            self.counts.hit("two leaders");
        }
        self.standby.write(vec![Op::Delete { key }]);
    }

    fn expire(&mut self, index: usize) {
        self.daemons[index].expire(&mut self.standby);
    }

    fn break_watch(&mut self) {
        let index = self.random.below(self.daemons.len() as u64) as usize;
        let side = if self.random.below(2) == 0 { Side::Primary } else { Side::Standby };
        if self.daemons[index].watches.get_mut(side).take().is_some() {
            self.counts.hit("broken watch");
            self.daemons[index].handle(self.now, Input::WatchClosed { side });
        }
    }

    /// Forgets a key's writes after another client changed it, so that a repair does not count as a duplicate.
    fn forget_writes(&mut self, key: &Bytes) {
        self.written.retain(|(written, _)| written != key);
        self.repeated.retain(|(repeated, _)| repeated != key);
    }

    fn stale_commit(&mut self) {
        if self.stale.is_empty() {
            return;
        }
        let sent = self.stale.swap_remove(self.random.below(self.stale.len() as u64) as usize);
        let is_repeated = pairs(&sent).any(|pair| self.repeated.contains(&pair));
        let reply = self.apply(&sent);
        // A late duplicate could overwrite newer values.
        assert!(!(is_repeated && reply.succeeded), "what was sent again was applied a second time: {sent:?}");
        self.counts.hit(if reply.succeeded { "stale commit" } else { "stale commit refused" });
    }

    /// Stops the faults, and runs one synchronizer until the standby has caught up.
    fn run_until_caught_up(&mut self) {
        self.faults_disabled = true;
        self.stale.clear();
        let last = self.daemons.len() - 1;
        for index in 0..last {
            self.daemons[index].drop_session();
            self.expire(index);
        }
        let gone: u64 = self.daemons.drain(..last).map(|daemon| daemon.unknown_origin).sum();
        self.daemons[0].unknown_origin += gone;
        // Controllers stay active for a while.
        let mut jobs_left = 12;
        let mut has_outage = self.serial.is_multiple_of(LONG_OUTAGE_ONE_IN);
        let mut should_silence_primary = self.random.below(2) == 0;
        for _ in 0..40_000 {
            self.advance_clock(50);
            if jobs_left > 0 && self.is_streaming() && self.random.below(8) == 0 {
                jobs_left -= 1;
                self.run_job_controllers();
                self.write_claim_dependent();
                self.primary_writes();
                self.collect_garbage();
            }
            if should_silence_primary && self.is_streaming() && self.daemons[0].watches.primary.take().is_some() {
                should_silence_primary = false;
                self.counts.hit("silent primary");
                self.daemons[0].is_primary_silent = true;
                (0..4).for_each(|_| self.standby_edits());
            }
            if self.random.below(5) == 0 {
                self.daemons[0].handle(self.now, Input::Tick);
            }
            if self.random.below(12) == 0 {
                self.mass_deletion();
            }
            if self.random.below(20) == 0 {
                self.repair();
            }
            // The leader also changes while an approval is pending.
            if self.should_crash_during_mass_deletion() {
                self.crash();
            }
            self.work();
            self.maybe_approve();
            let record = self.checkpoint();
            if record.is_some_and(|record| {
                record.phase == Phase::Streaming
                    && (record.revision, record.offset) == (PrimaryRevision(self.primary.revision), 0)
            }) && jobs_left == 0
                && self.is_repaired()
                && self.is_released()
                && self.is_mass_deletion_done()
            {
                if std::mem::take(&mut has_outage) {
                    self.daemons[0].drop_session();
                    self.expire(0);
                    (0..6 * NAMES).for_each(|_| self.primary_writes());
                    continue;
                }
                self.assert_exact(&self.checkpoint().expect("checked above"));
                self.assert_loss_is_stated();
                return;
            }
        }
        let lost: Vec<_> = self.lost.iter().filter(|key| self.primary.get(key).is_some()).collect();
        let record = self.checkpoint();
        let (revision, touched) = (self.primary.revision, &self.edited);
        panic!("the standby did not catch up: {record:?}, primary at {revision}, lost {lost:?}, touched {touched:?}");
    }

    /// Whether all damaged keys that the primary still has are repaired.
    fn is_repaired(&self) -> bool {
        let expected = self.in_scope(&self.primary, Revision::MAX);
        self.lost.iter().chain(&self.edited).all(|key| !expected.contains_key(key))
    }

    /// Prints the writes that contain any of the comma-separated texts in `SIM_TRACE`.
    pub fn trace(&self, ops: &[Op], label: impl FnOnce() -> String) {
        if let Ok(text) = std::env::var("SIM_TRACE")
            && text.split(",").any(|text| ops.iter().any(|op| format!("{op:?}").contains(text)))
        {
            println!("{} {ops:?}", label());
        }
    }
}
