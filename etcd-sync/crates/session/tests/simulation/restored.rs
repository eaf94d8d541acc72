//! Values that `etcd-sync repair` restores from the standby's history, without reading the primary.

use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::fence::mark;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::ScopeConfig;
use etcd_sync_session::{BrakeLimits, Input};

use crate::objects;
use crate::pair::{Pair, delete};

const JOB: &str = "/registry/jobs/apps/report";
const CLAIM: &str = "/registry/persistentvolumeclaims/apps/data";

#[test]
fn a_copy_restored_after_its_deletion_is_deleted_again() {
    let mut pair = synchronized(job("primary", 1));
    pair.standby.write(vec![delete(JOB)]);
    pair.delete(JOB);
    pair.run();
    restore(&mut pair, job("primary", 1));
    pair.wait(5_000);
    pair.assert_equal();
}

#[test]
fn restored_copy_is_deleted_if_the_primary_has_attached_a_lease_to_its_key() {
    let mut pair = synchronized(job("primary", 1));
    pair.standby.write(vec![delete(JOB)]);
    let value = objects::value("Job", "report", "primary", None, 2);
    pair.primary.write(vec![Op::Put { key: JOB.into(), value, lease: 9 }]);
    pair.run();
    restore(&mut pair, job("primary", 1));
    pair.wait(5_000);
    assert_eq!(pair.count(JOB), 0);
}

/// The garbage collector deletes a waiting claim's dependent again, after a repair round has read the restored copy.
#[test]
fn dependent_waits_if_it_is_collected_again_during_its_repair() {
    let (key, value) = objects::claim_dependent("data", 1);
    let dependent = Op::Put { key: key.clone(), value, lease: 0 };
    let collect = |pair: &mut Pair| pair.standby.write(vec![Op::Delete { key: key.clone() }]);
    // A first sync writes the dependent live, although its owner waits.
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.primary.write(vec![claim(false, 1), dependent.clone()]);
    pair.run();
    collect(&mut pair);
    while pair.daemon.reads.is_empty() {
        while pair.watch(Side::Standby) || pair.commit() {}
        pair.tick();
    }

    restore(&mut pair, dependent);
    let reads = std::mem::take(&mut pair.daemon.reads);
    let responses: Vec<Input> =
        reads.iter().map(|(id, read)| Input::Read { id: *id, result: pair.read(read) }).collect();
    collect(&mut pair);
    while pair.watch(Side::Standby) || pair.commit() {}
    for response in responses {
        pair.daemon.handle(pair.now_ms.into(), response);
    }
    while pair.commit() {}

    pair.wait(5_000);
    assert!(pair.standby.get(&pair.keys().waiting_entry(&key)).is_some());
}

#[test]
fn next_leader_deletes_stale_restored_object_that_previous_leader_never_checked() {
    let mut pair = synchronized(job("primary", 1));
    pair.standby.write(vec![delete(JOB)]);
    pair.delete(JOB);
    pair.run();
    restore(&mut pair, job("primary", 1));
    // The checkpoint passes the repair while the leader's reads are unanswered.
    pair.put("/registry/configmaps/apps/second", false);
    while pair.watch(Side::Standby) || pair.watch(Side::Primary) || pair.commit() {}
    assert_eq!(pair.count(JOB), 1);
    pair.take_over();
    pair.assert_equal();
}

#[test]
fn restored_copy_stays_until_its_deletion_is_replicated() {
    let mut pair = synchronized(job("primary", 1));
    pair.standby.write(vec![delete(JOB)]);
    restore(&mut pair, job("primary", 1));
    pair.delete(JOB);
    work_without_primary_watch(&mut pair);
    assert_eq!(pair.count(JOB), 1);
    pair.wait(5_000);
    pair.assert_equal();
}

#[test]
fn restored_object_is_removed_if_a_deferred_value_exists() {
    for is_waiting_first in [false, true] {
        let mut pair = synchronized(claim(true, 1));
        pair.delete(CLAIM);
        pair.run();
        pair.primary.write(vec![claim(false, 2)]);
        if is_waiting_first {
            pair.run();
        }
        restore(&mut pair, claim(true, 1));
        pair.wait(5_000);
        assert!(pair.standby.get(&pair.keys().waiting_entry(CLAIM.as_bytes())).is_some());
        assert_eq!(pair.count(CLAIM), 0, "is_waiting_first: {is_waiting_first}");
    }
}

#[test]
fn a_restored_value_of_a_local_object_is_not_deleted() {
    let mut pair = Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()]);
    (1..=2).for_each(|serial| pair.standby.write(vec![job("local", serial)]));
    restore(&mut pair, job("local", 1));
    (0..3).for_each(|_| pair.wait(61_000));
    assert_eq!(pair.count(JOB), 1);
}

#[test]
fn a_restored_object_with_another_uid_is_deleted_before_it_is_replaced() {
    for has_primary_changed in [false, true] {
        let mut pair = synchronized(job("primary", 1));
        restore(&mut pair, job("local", 2));
        let restored = pair.standby.revision;
        if has_primary_changed {
            pair.primary.write(vec![job("primary", 3)]);
        }
        pair.wait(5_000);
        pair.assert_equal();
        let created = pair.standby.get(JOB.as_bytes()).expect("it exists").create_revision;
        assert!(created > restored, "has_primary_changed: {has_primary_changed}");
    }
}

fn synchronized(object: Op) -> Pair {
    let mut pair = Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()]);
    pair.primary.write(vec![object]);
    pair.run();
    pair.assert_equal();
    pair
}

fn restore(pair: &mut Pair, object: Op) {
    let command = mark(&pair.keys());
    pair.standby.write(vec![object, command]);
}

fn work_without_primary_watch(pair: &mut Pair) {
    for _ in 0..50 {
        while pair.watch(Side::Standby) || pair.commit() {}
        std::mem::take(&mut pair.daemon.reads).into_iter().for_each(|read| pair.answer(read));
        pair.tick();
    }
}

fn job(uid: &str, serial: u64) -> Op {
    Op::Put { key: JOB.into(), value: objects::value("Job", "report", uid, None, serial), lease: 0 }
}

fn claim(bound: bool, serial: u64) -> Op {
    Op::Put { key: CLAIM.into(), value: objects::claim("data", bound, serial), lease: 0 }
}
