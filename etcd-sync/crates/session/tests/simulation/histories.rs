//! A simulation in which both clusters are repeatedly restored from backups, in every known way. Each checkpoint is
//! verified against the generation of the primary that it came from. Data that only the standby has must never be lost
//! without being saved or approved.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, EarlierApproval, Group, Topic};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::history::{HistoryRecord, RaftMark};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_session::{CarryOver, Input, ReadFailure, RequestId, SessionRefusal};

use crate::daemon::{BACKLOGS, Commit, Daemon, Read, Sent, approval_of};
use crate::model::Model;
use crate::random::Random;
use crate::world::Counts;
use crate::{digest, regressions};

const NAMES: u64 = 40;
const STEPS: u64 = 2_500;

/// A snapshot of the primary, and its generation.
#[derive(Clone)]
struct Backup {
    model: Model,
    generation: usize,
}

/// The history of the primary between two restores.
struct Generation {
    model: Model,
    /// The generation from which this one was restored, and their last common revision.
    parent: Option<(usize, Revision)>,
}

/// A snapshot of the standby, with the simulation's bookkeeping.
#[derive(Clone)]
struct StandbyBackup {
    model: Model,
    edited: BTreeSet<Bytes>,
    local: BTreeSet<Bytes>,
}

pub struct Histories {
    random: Random,
    now_ms: u64,
    generations: Vec<Generation>,
    standby: Model,
    daemon: Daemon,
    stale: Vec<Sent>,
    scope: Arc<Scope>,
    backups: Vec<Backup>,
    /// A member of the primary that lags.
    lagging: Option<Backup>,
    /// The alternative scope, which `change_scope` swaps with the current one.
    other_scope: Arc<Scope>,
    standby_backup: Option<StandbyBackup>,
    /// Synchronized keys that other clients have changed on the standby.
    edited: BTreeSet<Bytes>,
    local: BTreeSet<Bytes>,
    /// The generation and revision that wrote each value. Values are unique.
    origins: HashMap<Bytes, (usize, Revision)>,
    /// Each key and revision that any generation changed.
    touched: HashSet<(Bytes, Revision)>,
    /// Generations that the operator has approved.
    approved: BTreeSet<usize>,
    /// Maps a generation to an earlier one, if the primary was restored again during the earlier generation's approved
    /// resync, and that resync continues.
    continued: HashMap<usize, usize>,
    cleared: bool,
    restore_one_in: u64,
    serial: u64,
    clusters: u64,
    counts: Counts,
}

/// Asserts that the seeds still reach every fault.
pub fn assert_coverage(counts: &Counts) {
    counts.assert_reached(&[
        "restored: same log",
        "restored: new log",
        "restored: another id",
        "restored: bumped",
        "restored: bumped and compacted",
        "restored: the same backup again",
        "restored: an older backup after a restore",
        "restored: nothing proves it",
        "restored: overtaken",
        "restored: overtaken by the keys on record",
        "restored while away",
        "restored: from a member that lagged",
        "standby restored",
        "standby rebuilt",
        "scope changed",
        "slow page",
        "encrypted again",
        "many deletions",
        "edited by others",
        "asked: OtherHistory",
        "asked: OtherPrimary",
        "asked: StandbyRestored",
        "evidence: a key changed in another way",
        "evidence: a key created in another way",
        "evidence: an untouched value",
        "evidence: the witness",
        "evidence: the raft log",
        "accepted",
        "approval used up",
        "saved before it went",
        "commit failed",
        "resumed",
        "copied",
        "crash",
        "compaction",
        "standby compaction",
    ]);
}

fn key(name: u64) -> Bytes {
    match name % 6 {
        0 => format!("/registry/leases/apps/{name:02}"),
        1 => format!("/registry/secrets/apps/{name:02}"),
        _ => format!("/registry/configmaps/apps/{name:02}"),
    }
    .into()
}

fn narrow_scope() -> Scope {
    let exclude = |name| format!("exclude key={}", String::from_utf8_lossy(&key(name)));
    let rules = (0..NAMES).step_by(3).map(exclude).collect();
    Scope::new(&ScopeConfig { rules, ..ScopeConfig::default() }).expect("the scope is valid")
}

impl Histories {
    pub fn new(seed: u64) -> Self {
        let mut random = Random(seed ^ 0x5eed);
        let scope = Arc::new(Scope::new(&ScopeConfig::default()).expect("the default scope is valid"));
        let restore_one_in = random.pick(&[60, 200, 600]);
        let mut world = Histories {
            random,
            now_ms: 1_000,
            generations: vec![Generation { model: Model::new(ClusterId(1)), parent: None }],
            standby: Model::new(ClusterId(2)),
            daemon: Daemon::new(0, Arc::clone(&scope)),
            stale: vec![],
            scope,
            backups: vec![],
            lagging: None,
            other_scope: Arc::new(narrow_scope()),
            standby_backup: None,
            edited: BTreeSet::new(),
            local: BTreeSet::new(),
            origins: HashMap::new(),
            touched: HashSet::new(),
            approved: BTreeSet::new(),
            continued: HashMap::new(),
            cleared: false,
            restore_one_in,
            serial: 0,
            clusters: 2,
            counts: Counts::default(),
        };
        world.daemon.backlog_min = world.random.pick(&BACKLOGS);
        for _ in 0..20 {
            world.primary_writes();
        }
        world
    }

    pub fn run(mut self) -> Counts {
        for _ in 0..STEPS {
            self.step();
        }
        self.run_until_caught_up();
        self.counts.digest = digest::of(&self.standby, &self.daemon.keys);
        self.counts
    }

    fn primary(&mut self) -> &mut Model {
        &mut self.generations.last_mut().expect("there is one").model
    }

    fn step(&mut self) {
        self.now_ms += self.random.below(400);
        if self.random.below(self.restore_one_in) == 0 {
            return match self.random.below(8) {
                0 | 1 => self.restore_primary(),
                2 => self.restore_standby(),
                3 => self.back_up_standby(),
                4 => self.restore_from_lagging_member(),
                5 if self.random.below(3) == 0 => self.rebuild_standby(),
                5 => self.change_scope(),
                _ => self.back_up(),
            };
        }
        match self.random.below(120) {
            0..8 => self.primary_writes(),
            20 => self.lag(),
            // Raft log entries that create no revision.
            8 | 9 => self.primary().applied_index += 1 + self.serial % 4,
            10 => self.edit(),
            11 => self.make_local(),
            12 if self.random.below(4) == 0 => self.encrypt_again(),
            13 if self.random.below(4) == 0 => self.delete_many(),
            14 => self.compact(),
            15 if self.random.below(3) == 0 => self.crash(),
            16 | 17 => self.approve(),
            18 => self.raft(),
            19 => self.stale_commit(),
            _ => self.work(),
        }
    }

    fn value(&mut self) -> Bytes {
        self.serial += 1;
        format!("value {:05}", self.serial).into()
    }

    fn write(&mut self, ops: Vec<Op>) {
        let generation = self.generations.len() - 1;
        self.avoid_coincidence(&ops);
        let revision = self.primary().revision + 1;
        for op in &ops {
            if let Op::Put { value, .. } = op {
                self.origins.insert(value.clone(), (generation, revision));
            }
        }
        self.primary().write(ops);
    }

    /// Prevents two generations from changing the same key at the same revision, which would make them
    /// indistinguishable. That is unrealistic with a million keys, but likely with the few used here.
    fn avoid_coincidence(&mut self, ops: &[Op]) {
        let keys: Vec<Bytes> = ops.iter().map(Op::key).cloned().collect();
        loop {
            let revision = self.primary().revision + 1;
            if keys.iter().all(|key| !self.touched.contains(&(key.clone(), revision))) {
                self.touched.extend(keys.into_iter().map(|key| (key, revision)));
                return;
            }
            self.advance_revision();
        }
    }

    /// Advances the primary's revision with a write that is out of scope.
    fn advance_revision(&mut self) {
        let value = self.value();
        self.primary().write(vec![Op::Put { key: key(0), value, lease: 0 }]);
    }

    fn primary_writes(&mut self) {
        let key = key(self.random.below(NAMES));
        let value = self.value();
        let op = match self.random.below(5) {
            0 => Op::Delete { key },
            _ => Op::Put { key, value, lease: 0 },
        };
        self.write(vec![op]);
    }

    /// Every value is written again, as after a change of the encryption key.
    fn encrypt_again(&mut self) {
        self.counts.hit("encrypted again");
        let range = self.scope.covering_range();
        let keys: Vec<Bytes> = self.primary().state(&range, Revision::MAX).into_keys().collect();
        for key in keys {
            let value = self.value();
            self.write(vec![Op::Put { key, value, lease: 0 }]);
        }
    }

    fn delete_many(&mut self) {
        self.counts.hit("many deletions");
        for name in 0..NAMES / 2 {
            self.write(vec![Op::Delete { key: key(name) }]);
        }
    }

    /// A controller of the standby changes a synchronized key.
    fn edit(&mut self) {
        let synchronized = self.standby.state(&self.scope.covering_range(), Revision::MAX);
        let keys: Vec<Bytes> =
            synchronized.into_keys().filter(|key| self.scope.in_scope(key) && !self.local.contains(key)).collect();
        if keys.is_empty() || self.checkpoint().is_none() {
            return;
        }
        self.counts.hit("edited by others");
        let key = keys[self.random.below(keys.len() as u64) as usize].clone();
        let value = self.value();
        let is_copying = self.checkpoint().is_some_and(|record| record.phase != Phase::Streaming);
        if is_copying && self.standby.get(&self.daemon.keys.edited_entry(&key)).is_some() {
            self.counts.begin(regressions::EDIT_DURING_COPY, &key);
        }
        self.edited.insert(key.clone());
        self.standby.write(vec![Op::Put { key, value, lease: 0 }]);
    }

    fn make_local(&mut self) {
        let key = Bytes::from(format!("/registry/configmaps/apps/local-{}", self.random.below(3)));
        if self.local.insert(key.clone()) {
            let value = self.value();
            self.standby.write(vec![Op::Put { key, value, lease: 0 }]);
        }
    }

    fn compact(&mut self) {
        let keep = self.random.below(12) as i64;
        if self.random.below(6) == 0 {
            self.counts.hit("standby compaction");
            self.standby.compact(self.standby.revision - keep);
        } else {
            self.counts.hit("compaction");
            let revision = self.primary().revision - keep;
            self.primary().compact(revision);
        }
    }

    fn crash(&mut self) {
        self.counts.hit("crash");
        self.drop_session();
        self.daemon.carried = CarryOver::first();
        self.daemon.force_copy = false;
        self.daemon.expire(&mut self.standby);
    }

    fn drop_session(&mut self) {
        let lost = self.daemon.drop_session();
        self.stale.extend(lost);
    }

    fn back_up(&mut self) {
        let generation = self.generations.len() - 1;
        let model = self.primary().clone();
        self.backups.push(Backup { model, generation });
    }

    /// Records the current state as that of a lagging member.
    fn lag(&mut self) {
        let generation = self.generations.len() - 1;
        let model = self.primary().clone();
        self.lagging = Some(Backup { model, generation });
    }

    /// Simulates `--force-new-cluster` on the lagging member. The Raft log is the same, but shorter.
    fn restore_from_lagging_member(&mut self) {
        let Some(Backup { model, generation }) = self.lagging.take() else { return };
        if generation + 1 != self.generations.len() {
            return;
        }
        self.counts.hit("restored: from a member that lagged");
        let (revision, head) = (model.revision, self.primary().revision);
        self.generations.push(Generation { model, parent: Some((generation, revision)) });
        self.drop_session();
        self.advance_revision();
        if self.random.below(2) == 0 {
            self.write_recorded_keys(head);
        }
    }

    /// Replaces the standby with an empty cluster.
    fn rebuild_standby(&mut self) {
        self.counts.hit("standby rebuilt");
        self.clusters += 1;
        self.standby = Model::new(ClusterId(self.clusters));
        (self.standby_backup, self.edited, self.local) = (None, BTreeSet::new(), BTreeSet::new());
        self.drop_session();
        self.stale.clear();
        self.daemon.leader = None;
        self.daemon.carried = CarryOver::first();
    }

    /// Restarts the synchronizer with another scope.
    fn change_scope(&mut self) {
        self.counts.hit("scope changed");
        std::mem::swap(&mut self.scope, &mut self.other_scope);
        self.daemon.scope = Arc::clone(&self.scope);
        self.crash();
    }

    /// Restores the primary from a backup, which ends the session.
    fn restore_primary(&mut self) {
        if self.backups.is_empty() {
            return;
        }
        let at = self.random.below(self.backups.len() as u64) as usize;
        let Backup { mut model, generation } = self.backups[at].clone();
        let current = self.generations.len() - 1;
        if self.generations[current]
            .parent
            .is_some_and(|(parent, revision)| (parent, revision) == (generation, model.revision))
        {
            self.counts.hit("restored: the same backup again");
        } else if current > 0 && generation < current {
            self.counts.hit("restored: an older backup after a restore");
        }
        if self.daemon.session.is_none() {
            self.counts.hit("restored while away");
        }
        let revision = model.revision;
        model.revision += 100_000 * self.generations.len() as i64 * i64::from(self.random.below(3) == 0);
        match self.random.below(5) {
            0 => {
                // Simulate a rollback of all members' disks, which keeps the Raft log and does not bump the revision.
                self.counts.hit("restored: same log");
                model.revision = revision;
            }
            1 => {
                self.counts.hit("restored: another id");
                self.clusters += 1;
                (model.cluster, model.applied_index) = (ClusterId(self.clusters), 3);
            }
            2 => {
                self.counts.hit("restored: bumped and compacted");
                (model.revision, model.applied_index) = (revision + 1_000_000, 3);
                model.compact(Revision::MAX);
            }
            _ => {
                self.counts.hit(if model.revision > revision { "restored: bumped" } else { "restored: new log" });
                model.applied_index = 3;
            }
        }
        let (is_same_log, head) = (model.revision == revision && model.applied_index > 3, self.primary().revision);
        self.generations.push(Generation { model, parent: Some((generation, revision)) });
        self.drop_session();
        self.advance_revision();
        if is_same_log {
            match self.random.below(5) {
                0 => self.hide_restore(head),
                1 | 2 => self.overtake(head),
                3 => self.write_recorded_keys(head),
                _ => {}
            }
        }
    }

    /// Advances the Raft index and the revision past their values from before the restore, then compacts.
    fn overtake(&mut self, head: Revision) {
        self.counts.hit("restored: overtaken");
        // Deleted keys are no longer evidence, so the restore must be detected from other keys.
        for name in 0..NAMES {
            if self.random.below(2) == 0 {
                self.write(vec![Op::Delete { key: key(name) }]);
            }
        }
        let model = self.primary();
        model.revision = model.revision.max(head) + 1;
        model.applied_index += 200;
        self.advance_revision();
        let revision = self.primary().revision;
        self.primary().compact(revision);
    }

    /// Like `overtake`, but also recreates the keys of the history record, so that only other keys reveal the restore.
    fn write_recorded_keys(&mut self, head: Revision) {
        self.counts.hit("restored: overtaken by the keys on record");
        let record = self.standby.get(&self.daemon.keys.history).map(|kv| HistoryRecord::decode(&kv.value));
        let record = record.and_then(Result::ok);
        let keys: Vec<Bytes> =
            record.iter().flat_map(|record| record.keys()).map(|key| key.to_owned().into()).collect();
        // These writes reuse revisions that the standby applied from the previous generation.
        for key in (0..NAMES).map(key).filter(|key| !keys.contains(key)).take(self.random.below(8) as usize) {
            let value = self.value();
            self.write(vec![Op::Put { key, value, lease: 0 }]);
        }
        let model = self.primary();
        model.revision = model.revision.max(head) + 1;
        model.applied_index += 200;
        for key in keys {
            let value = self.value();
            self.write(vec![Op::Delete { key: key.clone() }]);
            self.write(vec![Op::Put { key, value, lease: 0 }]);
        }
        let revision = self.primary().revision;
        self.primary().compact(revision);
    }

    /// Hides a restore completely: passes the old revision, rewrites every value, and compacts.
    fn hide_restore(&mut self, head: Revision) {
        self.counts.hit("restored: nothing proves it");
        self.encrypt_again();
        let overtaken = self.primary().revision.max(head) + 1;
        self.primary().revision = overtaken;
        self.encrypt_again();
        self.primary().applied_index += 200;
        let revision = self.primary().revision;
        self.primary().compact(revision);
    }

    fn back_up_standby(&mut self) {
        self.standby_backup =
            Some(StandbyBackup { model: self.standby.clone(), edited: self.edited.clone(), local: self.local.clone() });
    }

    fn restore_standby(&mut self) {
        let Some(StandbyBackup { mut model, edited, local }) = self.standby_backup.clone() else { return };
        self.counts.hit("standby restored");
        model.applied_index = 3;
        (self.standby, self.edited, self.local) = (model, edited, local);
        self.drop_session();
        self.stale.clear();
        self.daemon.leader = None;
        self.daemon.carried = CarryOver::first();
        // The leader's lease has expired.
        let leaders = self.standby.state(&KeyRange::prefix(&self.daemon.keys.leader_prefix), Revision::MAX);
        for key in leaders.into_keys() {
            self.standby.write(vec![Op::Delete { key }]);
        }
    }

    fn checkpoint(&self) -> Option<Checkpoint> {
        self.standby.checkpoint(&self.daemon.keys)
    }

    /// The last revision that the standby was consistent with.
    fn consistent(&self) -> Revision {
        let events: Vec<&Event> = self.standby.history().collect();
        let record = events.iter().rev().find_map(|event| match event {
            Event::Put(kv) if kv.key == self.daemon.keys.checkpoint => {
                let record = Checkpoint::decode(&kv.value).expect("the checkpoint is readable");
                (record.phase == Phase::Streaming).then_some(record.revision - i64::from(record.offset > 0))
            }
            _ => None,
        });
        record.unwrap_or(PrimaryRevision::ZERO).get()
    }

    fn approval_request(&self) -> Option<ApprovalRequest> {
        let value = &self.standby.get(&self.daemon.keys.approval_request)?.value;
        Some(ApprovalRequest::decode(value).expect("the request is readable"))
    }

    /// The operator approves the pending request for the current primary.
    fn approve(&mut self) {
        let Some(request) = self.approval_request() else { return };
        let cluster = self.primary().cluster;
        if request.primary != cluster {
            return;
        }
        self.counts.hit("accepted");
        let synchronized = self.standby.state(&self.scope.covering_range(), Revision::MAX);
        let groups: BTreeSet<Group> = synchronized.keys().map(|key| Group::of(&self.scope, key)).collect();
        // Like `etcd-sync accept`, keep earlier approvals that are still valid.
        let before = self.standby.get(&self.daemon.keys.approval).map(|kv| Approval::decode(&kv.value));
        let before = before.and_then(Result::ok).filter(|before| before.is_valid(cluster, UnixMs(self.now_ms)));
        let earlier = before.map_or_else(Vec::new, |before| {
            let last = EarlierApproval { topic: before.topic, evidence: before.evidence };
            before.earlier.into_iter().chain([last]).collect()
        });
        let primary_raft = Some(RaftMark::of(&self.primary().raft()));
        let approval =
            Approval { primary_raft, earlier, ..approval_of(request, groups.into_iter().collect(), self.now_ms) };
        self.approved.insert(self.generations.len() - 1);
        let key = self.daemon.keys.approval.clone();
        self.standby.write(vec![Op::Put { key, value: approval.encode(), lease: 0 }]);
    }

    fn work(&mut self) {
        if self.daemon.leader.is_none() && !self.daemon.campaign(&mut self.standby) {
            return;
        }
        if self.daemon.session.is_none() {
            return self.begin();
        }
        if !self.cleared && self.daemon.session.as_ref().is_some_and(|session| session.is_replicating()) {
            self.cleared = true;
            let keys = &self.daemon.keys;
            let op = Op::Delete { key: keys.approval_request.clone() };
            self.standby.write(vec![op]);
        }
        match self.random.below(6) {
            0 => self.read(),
            1 => (0..self.random.below(8)).for_each(|_| self.read()),
            2 | 3 => self.commit(),
            4 => self.watch(Side::Primary),
            _ if self.random.below(4) == 0 => self.daemon.handle(self.now_ms.into(), Input::Tick),
            _ => self.watch(Side::Standby),
        }
        self.pause();
    }

    fn begin(&mut self) {
        self.daemon.consistent_revision = self.consistent();
        self.cleared = false;
        self.edited.iter().for_each(|key| self.counts.end(regressions::EDIT_DURING_COPY, key, true));
        let copied = std::mem::replace(&mut self.daemon.generation, self.generations.len() - 1);
        self.approve_indistinguishable_generation();
        if self.checkpoint().is_some_and(|record| record.phase == Phase::Resync) {
            let accepted = self.continued.get(&copied).copied().unwrap_or(copied);
            self.continued.insert(self.daemon.generation, accepted);
        }
        let primary = &self.generations.last().expect("there is one").model;
        self.daemon.begin(primary, &mut self.standby, self.now_ms.into(), 2);
        if std::env::var_os("SIM_TRACE").is_some() {
            let record = self.checkpoint();
            let raft = self.primary().raft();
            println!(
                "begin in generation {} (same as {:?}): {record:?}, primary {:?}, refused {:?}, session {:?}",
                self.daemon.generation,
                self.generations[self.daemon.generation].parent,
                raft.first,
                self.daemon.refused,
                self.daemon.session.as_ref().map(|session| session.checkpoint().phase),
            );
            if let Some(kv) = self.standby.get(&self.daemon.keys.history) {
                println!("   {}", String::from_utf8_lossy(&kv.value));
            }
        }
        if let Some(session) = &self.daemon.session {
            let is_resumed = session.checkpoint().phase == Phase::Streaming && session.is_replicating();
            self.counts.hit(if is_resumed { "resumed" } else { "copied" });
        }
        self.pause();
    }

    /// Counts a generation as approved if the approval's evidence cannot distinguish it from the approved one.
    fn approve_indistinguishable_generation(&mut self) {
        let reading = self.primary().raft();
        let Some(kv) = self.standby.get(&self.daemon.keys.approval) else { return };
        let approval = Approval::decode(&kv.value).expect("the approval is readable");
        if approval.primary_raft.is_none_or(|mark| mark.contradiction(&reading).is_none()) {
            self.approved.insert(self.daemon.generation);
        }
    }

    /// Stores the approval request after a refusal, like the real driver.
    fn pause(&mut self) {
        let Some(refusal) = self.daemon.refused.take() else { return };
        self.drop_session();
        let cluster = self.primary().cluster;
        let Some(request) = refusal.approval_request(cluster, UnixMs(self.now_ms), "sim") else {
            assert!(matches!(refusal, SessionRefusal::HistoryInDoubt { .. }), "{refusal}");
            return;
        };
        // Count each kind of evidence, so that the coverage check fails if one is no longer detected. No other check
        // would fail, because the values would be saved instead, without an approval request.
        for (text, name) in [
            ("is unchanged since revision", "evidence: a key changed in another way"),
            ("was created at revision", "evidence: a key created in another way"),
            ("differs from the synchronized one", "evidence: an untouched value"),
            ("lacks the last synchronized change", "evidence: the witness"),
            ("Raft log", "evidence: the raft log"),
        ] {
            if request.evidence.to_string().contains(text) {
                self.counts.hit(name);
            }
        }
        self.counts.hit(match request.topic {
            Topic::OtherHistory => "asked: OtherHistory",
            Topic::OtherPrimary => "asked: OtherPrimary",
            Topic::StandbyRestored => "asked: StandbyRestored",
            Topic::EmptyPrimary => "asked: EmptyPrimary",
            Topic::Deletions | Topic::Unproved | Topic::Brake => "asked: about losses",
        });
        let keys = &self.daemon.keys;
        let put = Op::Put { key: keys.approval_request.clone(), value: request.encode(), lease: 0 };
        self.standby.txn(&Txn { compares: vec![is_standby(keys)], success: vec![put], failure: vec![] });
    }

    fn raft(&mut self) {
        if self.daemon.session.is_some() && self.daemon.generation == self.generations.len() - 1 {
            let reading = self.primary().raft();
            self.daemon.handle(self.now_ms.into(), Input::Raft { side: Side::Primary, reading });
            self.pause();
        }
    }

    fn read(&mut self) {
        if self.daemon.reads.is_empty() {
            return;
        }
        let at = self.random.below(self.daemon.reads.len() as u64) as usize;
        let (id, read) = self.daemon.reads.remove(at);
        let Read::Pending(side, mut request) = read else { unreachable!("answered at once") };
        let limit = 1 + self.random.below(25) as i64;
        request.limit = if request.limit == 0 { 0 } else { request.limit.min(limit) };
        let model = match side {
            Side::Primary => &self.generations[self.daemon.generation].model,
            Side::Standby => &self.standby,
        };
        let mut result = model.read(&request).ok_or(ReadFailure::Compacted);
        if request.limit > 1 && self.random.below(30) == 0 {
            self.counts.hit("slow page");
            result = Err(ReadFailure::TimedOut);
        }
        self.daemon.handle(self.now_ms.into(), Input::Read { id, result });
    }

    fn commit(&mut self) {
        if self.daemon.commits.is_empty() {
            return;
        }
        let at = self.random.below(self.daemon.commits.len() as u64) as usize;
        let (id, commit) = self.daemon.commits.remove(at);
        let Commit::Pending(sent) = commit else { unreachable!("answered at once") };
        match self.random.below(60) {
            0 => {
                self.stale.push(sent);
                self.drop_session();
            }
            kind @ 1..4 => self.drop_response(id, sent, kind),
            _ => {
                let reply = self.apply(&sent);
                self.daemon.handle(self.now_ms.into(), Input::Committed { id, reply });
            }
        }
    }

    /// Fails a commit. `kind` selects the outcome: 1 means that it may still arrive, 2 that it was not applied, and any
    /// other value that it was applied.
    fn drop_response(&mut self, id: RequestId, sent: Sent, kind: u64) {
        self.counts.hit("commit failed");
        match kind {
            1 => self.stale.push(sent),
            2 => {}
            _ => drop(self.apply(&sent)),
        }
        self.daemon.handle(self.now_ms.into(), Input::CommitFailed { id, unknown: kind != 2 });
    }

    fn stale_commit(&mut self) {
        if !self.stale.is_empty() {
            let sent = self.stale.swap_remove(self.random.below(self.stale.len() as u64) as usize);
            self.apply(&sent);
        }
    }

    fn watch(&mut self, side: Side) {
        let model = match side {
            Side::Primary => &self.generations[self.daemon.generation].model,
            Side::Standby => &self.standby,
        };
        let Some(watch) = self.daemon.ready_watch(self.now_ms.into(), side, model) else { return };
        let input = watch.next_input(side, model);
        self.daemon.handle(self.now_ms.into(), input);
    }

    fn apply(&mut self, sent: &Sent) -> etcd_sync_core::etcd::request::TxnReply {
        let before = self.standby.revision;
        let reply = self.standby.txn(&sent.txn);
        if let Ok(text) = std::env::var("SIM_TRACE")
            && sent.txn.success.iter().any(|op| format!("{op:?}").contains(&text))
        {
            let record = self.checkpoint().map(|record| (record.phase, record.revision));
            println!("standby {}: {} {record:?} {:?}", reply.revision, reply.succeeded, sent.txn.success);
        }
        if !reply.succeeded {
            return reply;
        }
        let saves: BTreeMap<Bytes, Bytes> = sent.txn.success.iter().filter_map(|op| self.save_of(op)).collect();
        for op in &sent.txn.success {
            let (key, new) = match op {
                Op::Put { key, value, .. } => (key, Some(value)),
                Op::Delete { key } => (key, None),
                Op::Get { .. } => continue,
            };
            if *key == self.daemon.keys.approval {
                self.counts.hit("approval used up");
            }
            if !self.scope.in_scope(key) {
                continue;
            }
            if let Some(old) = self.standby.at(key, before).map(|kv| kv.value.clone()) {
                self.assert_not_lost(sent, key, &old, new, saves.get(key));
            }
            self.edited.remove(key);
            self.counts.end(regressions::EDIT_DURING_COPY, key, false);
            assert!(!self.local.contains(key), "the local key {key:?} was written");
        }
        let record = self.checkpoint().expect("a commit leaves a checkpoint");
        if record.phase == Phase::Streaming && record.offset == 0 {
            self.assert_exact(&record, sent.generation);
        }
        reply
    }

    fn save_of(&self, op: &Op) -> Option<(Bytes, Bytes)> {
        let Op::Put { key, value, .. } = op else { return None };
        let prefix = &self.daemon.keys.saved_prefix;
        key.starts_with(prefix).then(|| (key.slice(prefix.len()..), value.clone()))
    }

    /// Asserts that a value of another generation is deleted or overwritten with older data only if it was saved, or
    /// this generation was approved.
    fn assert_not_lost(&mut self, sent: &Sent, key: &Bytes, old: &Bytes, new: Option<&Bytes>, saved: Option<&Bytes>) {
        let &Sent { generation, consistent_revision: floor, .. } = sent;
        // An incomplete first sync gives no guarantees.
        if floor == 0 && self.checkpoint().is_some_and(|record| record.phase == Phase::FirstSync) {
            return;
        }
        let Some(&origin) = self.origins.get(old) else { return };
        // The approval of an earlier generation covers the loss of the values that were not in that generation.
        let accepted = self.continued.get(&generation).filter(|accepted| self.approved.contains(accepted));
        if self.approved.contains(&generation)
            || self.is_in_history(generation, origin)
            || accepted.is_some_and(|accepted| !self.is_in_history(*accepted, origin))
        {
            return;
        }
        if saved == Some(old) {
            let is_written_since = new.is_some_and(|new| self.origins.get(new).is_some_and(|new| new.0 == generation));
            if is_written_since && self.continued.get(&generation).is_some_and(|earlier| *earlier != generation) {
                self.counts.hit(regressions::SECOND_RESTORE);
            }
            return self.counts.hit("saved before it went");
        }
        let model = &self.generations[generation].model;
        // A watched put or deletion is newer than the standby's value. A deletion by the sweep is not, because it only
        // found the key absent.
        let is_swept = sent.txn.compares.len() > 3;
        let changes = model.history().filter(|event| event.key() == key && event.revision() > floor);
        let newer = changes.into_iter().any(|event| match (event, new) {
            (Event::Put(kv), Some(new)) => kv.value == *new,
            (Event::Delete { .. }, None) => !is_swept,
            _ => false,
        });
        let record = self.checkpoint();
        assert!(
            newer,
            "{key:?}: {old:?} of generation {origin:?} is lost for {new:?} of {:?} in generation {generation}, floor {floor}, {record:?}",
            new.and_then(|new| self.origins.get(new)),
        );
    }

    /// Whether a write with this origin is in the history of `generation`.
    fn is_in_history(&self, generation: usize, (origin, revision): (usize, Revision)) -> bool {
        let (mut at, mut up_to) = (generation, Revision::MAX);
        while at != origin {
            let Some((parent, same_up_to)) = self.generations[at].parent else { return false };
            (at, up_to) = (parent, up_to.min(same_up_to));
        }
        revision <= up_to
    }

    fn assert_exact(&mut self, record: &Checkpoint, generation: usize) {
        let state_at = |model: &Model, revision| {
            let mut state = model.state(&self.scope.covering_range(), revision);
            state.retain(|key, _| self.scope.in_scope(key) && !self.edited.contains(key) && !self.local.contains(key));
            state.into_iter().map(|(key, kv)| (key, kv.value)).collect::<BTreeMap<_, _>>()
        };
        let expected = state_at(&self.generations[generation].model, record.revision.get());
        let mut found = state_at(&self.standby, Revision::MAX);
        // Keys of unknown origin are kept, and `check` reports them.
        found.retain(|key, _| self.daemon.unknown_origin == 0 || expected.contains_key(key));
        assert_eq!(found, expected, "at revision {} of generation {generation}", record.revision);
    }

    /// Stops the faults and approves every request, until the standby has caught up.
    fn run_until_caught_up(&mut self) {
        self.stale.clear();
        self.restore_one_in = u64::MAX;
        for round in 0..30_000 {
            self.now_ms += 100;
            if round % 50 == 0 {
                self.approve();
            }
            if self.random.below(5) == 0 {
                self.daemon.handle(self.now_ms.into(), Input::Tick);
                self.pause();
            }
            self.work();
            let head = self.primary().revision;
            let record = self.checkpoint();
            let session = self.daemon.session.as_ref();
            let is_current = session.is_some_and(|session| session.checkpoint().phase == Phase::Streaming);
            if record.as_ref().is_some_and(|record| {
                record.phase == Phase::Streaming
                    && (record.revision, record.offset) == (PrimaryRevision(head), 0)
                    && is_current
            }) {
                let generation = self.generations.len() - 1;
                return self.assert_exact(&record.expect("it is there"), generation);
            }
        }
        panic!("the standby did not catch up: {:?}, asked {:?}", self.checkpoint(), self.approval_request());
    }
}
