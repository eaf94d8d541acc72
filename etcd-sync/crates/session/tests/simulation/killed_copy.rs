//! Copies that are killed at random moments with transactions in flight, while both clusters compact their history.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Group};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::ScopeConfig;
use etcd_sync_session::{CarryOver, DeletionLimits, Input, SAVED_BYTES_MAX, SessionRefusal};

use crate::daemon::{Commit, approval_of};
use crate::model::Model;
use crate::pair::Pair;
use crate::random::Random;
use crate::seeds;
use crate::world::Counts;

const KEYS: u64 = 80;
const LIMIT: u64 = 10;

#[test]
fn restarted_copy_recognizes_keys_written_before_the_crash() {
    let assert_coverage = |counts: &Counts| {
        counts.assert_reached(&["first sync killed", "resync killed", "response lost", "copy deleted", "local key"]);
    };
    seeds::run("restarted_copy_recognizes", own_keys, assert_coverage);
}

#[test]
fn killed_first_sync_never_overwrites_without_backup_or_approval() {
    let assert_coverage =
        |counts: &Counts| counts.assert_reached(&["first sync killed", "saved", "paused", "paused midway"]);
    seeds::run("killed_first_sync_never", overwrites, assert_coverage);
}

fn own_keys(seed: u64) -> Counts {
    let mut run = Run::new(seed);
    if run.random.below(2) == 0 {
        run.pair.run();
        run.kill();
        (KEYS..2 * KEYS).for_each(|number| run.pair.primary.write(vec![put(&name(number), "new")]));
        run.compact();
    }
    let mut local = BTreeMap::new();
    for round in 0..=run.random.below(3) {
        run.work(|run, step| {
            let key = format!("{}-local-{round}-{step}", name(run.random.below(KEYS)));
            if run.random.below(3) == 0 {
                run.pair.primary.write(vec![put(&key.replace("local", "new"), "new")]);
            } else {
                run.counts.hit("local key");
                run.pair.standby.write(vec![put(&key, "local")]);
                local.insert(Bytes::from(key), Bytes::from("local"));
            }
        });
        run.kill();
        // Prefer the newest copies, because their transactions are the most likely to have had no response.
        let mut copies = Vec::from_iter(run.pair.standby.state(&range(), Revision::MAX).into_values());
        copies.retain(|kv| !local.contains_key(&kv.key));
        copies.sort_by_key(|kv| std::cmp::Reverse(kv.mod_revision));
        for (index, kv) in copies.into_iter().enumerate() {
            if (index < 12 && run.random.below(2) == 0) || run.random.below(10) == 0 {
                run.counts.hit("copy deleted");
                run.pair.primary.write(vec![Op::Delete { key: kv.key }]);
            }
        }
        run.compact();
    }
    run.pair.wait(10_000);
    assert_eq!(run.pair.daemon.refused, None);
    let expected: BTreeMap<_, _> = values(&run.pair.primary).into_iter().chain(local).collect();
    assert_eq!(values(&run.pair.standby), expected);
    run.counts
}

fn overwrites(seed: u64) -> Counts {
    let mut run = Run::new(seed);
    run.pair.daemon.deletion_limits = DeletionLimits { count: LIMIT, percent: 10 };
    // The standby has the primary's keys. Some of its values are newer, and users change more of them between the kills.
    (0..KEYS).for_each(|number| run.pair.standby.write(vec![put(&name(number), "primary")]));
    let mut newer = BTreeMap::new();
    for round in 0..3 {
        for _ in 0..run.random.below(LIMIT + 3) {
            let key = name(run.random.below(KEYS));
            if !newer.contains_key(&key) && matches!(run.phase(), None | Some(Phase::FirstSync)) {
                let value = format!("production {round}");
                run.pair.standby.write(vec![put(&key, &value)]);
                newer.insert(key, value);
            }
        }
        run.work(|run, _| run.pair.standby.write(vec![put("/elsewhere", "value")]));
        run.kill();
        run.compact();
    }
    run.pair.wait(10_000);
    let (standby, keys) = (&run.pair.standby, run.pair.keys());
    let value = |key: &[u8]| standby.get(key).map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
    let replaced: Vec<_> = newer.iter().filter(|(key, own)| value(key.as_bytes()).as_ref() != Some(own)).collect();
    assert!(replaced.len() as u64 <= LIMIT, "{} values were replaced without an approval", replaced.len());
    for (key, own) in &replaced {
        run.counts.hit("saved");
        assert_eq!(value(&keys.saved_entry(key.as_bytes())).as_ref(), Some(*own), "{key}");
    }
    let is_paused = matches!(run.pair.daemon.refused, Some(SessionRefusal::Overwrites { .. }));
    assert_eq!(is_paused, newer.len() as u64 > LIMIT, "{:?}", run.pair.daemon.refused);
    if is_paused {
        run.counts.hit(if replaced.is_empty() { "paused" } else { "paused midway" });
        run.approve();
        run.work(|_, _| {});
        run.kill();
        run.pair.wait(10_000);
    }
    assert_eq!(run.pair.daemon.refused, None);
    assert_eq!(values(&run.pair.standby), values(&run.pair.primary));
    run.counts
}

/// Clients can change a value after it was counted, so the copy checks the limit too.
#[test]
fn overwrite_limit_applies_to_standby_edits_made_during_the_copy() {
    let mut run = Run::new(0);
    run.pair.daemon.deletion_limits = DeletionLimits { count: LIMIT, percent: 10 };
    (0..KEYS).for_each(|number| run.pair.standby.write(vec![put(&name(number), "primary")]));
    run.begin();
    (0..KEYS).for_each(|number| run.pair.standby.write(vec![put(&name(number), "production")]));
    run.pair.run();
    assert!(
        matches!(run.pair.daemon.refused, Some(SessionRefusal::Overwrites { .. })),
        "{:?}",
        run.pair.daemon.refused
    );
    assert!(values(&run.pair.standby).values().all(|value| value == "production"));
}

#[test]
fn values_written_after_the_approval_are_saved_above_the_deletion_limit() {
    let mut run = Run::with_approved_first_sync();
    (0..2 * LIMIT).for_each(|number| run.pair.standby.write(vec![put(&name(number), "before the count")]));
    run.begin();
    run.pair.standby.write(vec![put(&name(KEYS - 1), "after the count")]);
    run.pair.run();
    assert_eq!(run.pair.daemon.refused, None);
    assert_eq!(values(&run.pair.standby), values(&run.pair.primary));
    let saved = run.pair.standby.state(&KeyRange::prefix(&run.pair.keys().saved_prefix), Revision::MAX);
    assert_eq!(saved.len() as u64, 2 * LIMIT + 1);
    assert!(saved.values().all(|kv| kv.value.ends_with(b"the count")));
}

#[test]
fn value_that_cannot_be_saved_after_the_approval_needs_only_one_more() {
    let large = "x".repeat(SAVED_BYTES_MAX as usize / 8);
    for has_counted in [false, true] {
        let mut run = Run::with_approved_first_sync();
        if has_counted {
            run.begin();
        }
        run.pair.standby.write(vec![put(&name(0), &large)]);
        run.pair.run();
        assert_eq!(run.pair.daemon.refused, Some(SessionRefusal::EditedAfterApproval));
        assert!(values(&run.pair.standby)[name(0).as_bytes()] == large);
        run.approve();
        run.pair.standby.write(vec![put(&name(0), &large), put(&name(1), "small")]);
        run.pair.run();
        assert_eq!(run.pair.daemon.refused, None);
        let saved = run.pair.standby.state(&KeyRange::prefix(&run.pair.keys().saved_prefix), Revision::MAX);
        assert_eq!(Vec::from_iter(saved.into_values().map(|kv| kv.value)), [Bytes::from("small")]);
        assert!(values(&run.pair.standby) == values(&run.pair.primary));
    }
}

#[test]
fn a_complete_copy_removes_its_commit_log() {
    let mut run = Run::new(0);
    run.pair.run();
    let log = KeyRange::prefix(&run.pair.keys().commit_log_prefix);
    assert!(run.pair.standby.history().any(|event| log.contains(event.key())));
    assert!(run.pair.standby.state(&log, Revision::MAX).is_empty());
}

struct Run {
    pair: Pair,
    random: Random,
    counts: Counts,
}

impl Run {
    /// Returns a plain primary with [`KEYS`] keys, and an empty standby.
    fn new(seed: u64) -> Run {
        let scope = ScopeConfig { prefixes: vec![], plain_prefixes: vec!["/app/".into()], ..ScopeConfig::default() };
        let mut pair = Pair::new(&scope);
        (0..KEYS).for_each(|number| pair.primary.write(vec![put(&name(number), "primary")]));
        Run { pair, random: Random(seed), counts: Counts::default() }
    }

    /// Like [`Run::new`], but the standby has its own value for each key, and their replacement is approved.
    fn with_approved_first_sync() -> Run {
        let mut run = Run::new(0);
        run.pair.daemon.deletion_limits = DeletionLimits { count: LIMIT, percent: 10 };
        (0..KEYS).for_each(|number| run.pair.standby.write(vec![put(&name(number), "production")]));
        run.pair.run();
        run.approve();
        run
    }

    fn phase(&self) -> Option<Phase> {
        let stored = self.pair.standby.get(&self.pair.keys().checkpoint)?;
        Some(Checkpoint::decode(&stored.value).expect("the checkpoint is valid").phase)
    }

    fn begin(&mut self) {
        let Pair { primary, standby, daemon, now_ms, .. } = &mut self.pair;
        assert!(daemon.leader.is_some() || daemon.campaign(standby), "nobody else leads");
        daemon.begin(primary, standby, (*now_ms).into(), 4);
    }

    /// Runs a copy until it ends or for a random number of steps. Transactions are applied and answered in any order,
    /// interleaved with calls of `others`.
    fn work(&mut self, mut others: impl FnMut(&mut Run, u64)) {
        self.begin();
        for step in 0..self.random.below(250) {
            let session = self.pair.daemon.session.as_ref();
            if session.is_some_and(|session| session.checkpoint().phase == Phase::Streaming) {
                return;
            }
            match self.random.below(12) {
                0 => others(self, step),
                1 => self.pair.tick(),
                2 => drop(self.pair.watch(Side::Primary)),
                3..6 if let Some(read) = self.pair.daemon.reads.pop() => self.pair.answer(read),
                _ => self.advance_commit(),
            }
        }
    }

    fn advance_commit(&mut self) {
        let Pair { standby, daemon, now_ms, .. } = &mut self.pair;
        if daemon.commits.is_empty() {
            return;
        }
        match daemon.commits.remove(self.random.below(daemon.commits.len() as u64) as usize) {
            (id, Commit::Pending(sent)) => daemon.commits.push((id, Commit::Answered(standby.txn(&sent.txn)))),
            (id, Commit::Answered(_)) if self.random.below(15) == 0 => {
                self.counts.hit("response lost");
                daemon.handle((*now_ms).into(), Input::CommitFailed { id, unknown: true });
            }
            (id, Commit::Answered(reply)) => daemon.handle((*now_ms).into(), Input::Committed { id, reply }),
        }
    }

    /// Kills the leader. Some of its transactions still arrive before its lease expires.
    fn kill(&mut self) {
        match self.phase() {
            Some(Phase::FirstSync) => self.counts.hit("first sync killed"),
            Some(Phase::Resync) => self.counts.hit("resync killed"),
            _ => {}
        }
        let Pair { standby, daemon, .. } = &mut self.pair;
        for sent in daemon.drop_session() {
            if self.random.below(2) == 0 {
                standby.txn(&sent.txn);
            }
        }
        (daemon.carried, daemon.refused) = (CarryOver::first(), None);
        standby.write(Vec::from_iter(daemon.leader.take().map(|(key, _)| Op::Delete { key })));
    }

    fn compact(&mut self) {
        for cluster in [&mut self.pair.primary, &mut self.pair.standby] {
            cluster.write(vec![put("/elsewhere", "value")]);
            cluster.compact(cluster.revision);
        }
    }

    fn approve(&mut self) {
        let keys = self.pair.keys();
        let stored = self.pair.standby.get(&keys.approval_request).expect("an approval is pending");
        let request = ApprovalRequest::decode(&stored.value).expect("it is valid");
        let standby_revision = Some(StandbyRevision(self.pair.standby.revision));
        let approval = Approval { standby_revision, ..approval_of(request, vec![Group::default()], self.pair.now_ms) };
        self.pair.standby.write(vec![Op::Put { key: keys.approval, value: approval.encode(), lease: 0 }]);
        self.pair.daemon.refused = None;
    }
}

fn name(number: u64) -> String {
    format!("/app/{number:03}")
}

fn range() -> KeyRange {
    KeyRange::prefix(b"/app/")
}

fn put(key: &str, value: &str) -> Op {
    Op::Put { key: key.to_owned().into(), value: value.to_owned().into(), lease: 0 }
}

fn values(cluster: &Model) -> BTreeMap<Bytes, Bytes> {
    cluster.state(&range(), Revision::MAX).into_iter().map(|(key, kv)| (key, kv.value)).collect()
}
