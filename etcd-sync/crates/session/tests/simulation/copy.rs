//! Scenarios that check that a copy avoids needless reads and still misses no change.

use etcd_sync_core::etcd::request::{Op, ReadRange};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::scope::ScopeConfig;
use etcd_sync_session::Input;
use serde_json::json;

use crate::daemon::Read;
use crate::pair::{Pair, delete, put};

const MAP: &str = "/registry/configmaps/apps/settings";
const POD: &str = "/registry/pods/apps/web";

/// A value of `in_flight_max` for which the simulated daemon uses a small family buffer.
const SMALL_BUFFER: usize = 2;

/// Runs the first sync, and calls `before` ahead of each read. Returns the reads of the primary.
fn first_sync(pair: &mut Pair, mut before: impl FnMut(&mut Pair, Side, &ReadRange)) -> Vec<ReadRange> {
    assert!(pair.daemon.campaign(&mut pair.standby));
    pair.daemon.carried.audit = false;
    pair.daemon.carried.page_budget.lanes = 1;
    pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), SMALL_BUFFER);
    let mut reads = Vec::new();
    while phase(pair) != Phase::Streaming {
        assert!(pair.now_ms < 600_000, "it does not end");
        if pair.commit() || pair.watch(Side::Primary) {
            continue;
        }
        let Some((_, Read::Pending(side, request))) = pair.daemon.reads.first() else {
            pair.tick();
            continue;
        };
        let (side, request, read) = (*side, request.clone(), pair.daemon.reads.remove(0));
        before(pair, side, &request);
        reads.extend((side == Side::Primary).then_some(request));
        pair.answer(read);
    }
    reads
}

fn phase(pair: &Pair) -> Phase {
    pair.daemon.session.as_ref().expect("the session is running").checkpoint().phase
}

/// Compacts both clusters, as during a long outage.
fn compact_both(pair: &mut Pair) {
    for model in [&mut pair.primary, &mut pair.standby] {
        (0..2).for_each(|_| model.write(vec![put(POD, false)]));
        model.compact(model.revision);
    }
}

/// Number of pages whose range covers the key.
fn pages_with(reads: &[ReadRange], key: &str) -> usize {
    reads.iter().filter(|read| read.limit > 1 && read.range.contains(key.as_bytes())).count()
}

fn object(key: &str, owner: Option<&str>, data: &str) -> Op {
    let owner = owner
        .map(|key| json!([{"apiVersion": "v1", "kind": "ServiceAccount", "name": key.rsplit('/').next(), "uid": key}]));
    let value =
        json!({"apiVersion": "v1", "kind": "Any", "metadata": {"uid": key, "ownerReferences": owner}, "data": data});
    Op::Put { key: key.to_owned().into(), value: value.to_string().into(), lease: 0 }
}

#[test]
fn first_sync_reads_each_key_once_and_skips_pods_unless_a_rule_includes_them() {
    for (rule, pods) in
        [("exclude pods", 0), ("include pods namespace=apps", 1), ("include key=/registry/pods/apps/web", 1)]
    {
        let mut pair = Pair::new(&ScopeConfig { rules: vec![rule.into()], ..ScopeConfig::default() });
        pair.primary.write(vec![put(MAP, false), put(POD, false)]);
        let reads = first_sync(&mut pair, |_, _, _| {});
        assert_eq!((pages_with(&reads, MAP), pair.count(MAP)), (1, 1));
        assert_eq!((pages_with(&reads, POD), pair.count(POD)), (pods, pods), "{rule}");
    }
}

#[test]
fn dependent_of_a_deferred_owner_is_not_read_again() {
    const OWNER: &str = "/registry/serviceaccounts/apps/web";
    let mut pair = Pair::new(&ScopeConfig { deferred: vec!["serviceaccounts".into()], ..ScopeConfig::default() });
    pair.primary.write(vec![object(OWNER, None, ""), object(MAP, Some(OWNER), "")]);
    first_sync(&mut pair, |_, _, _| {});
    assert!(pair.standby.get(&pair.keys().waiting_entry(MAP.as_bytes())).is_some());
    (0..30).for_each(|_| pair.tick());
    let is_read = |read: &Read| matches!(read, Read::Pending(_, request) if request.range.start == MAP);
    assert!(!pair.daemon.reads.iter().any(|(_, read)| is_read(read)));
}

#[test]
fn sweep_detects_different_keys_despite_an_equal_count() {
    const OWN: &str = "/registry/configmaps/apps/own";
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.put(MAP, false);
    let reads = first_sync(&mut pair, |pair, _, _| {
        if pair.count(MAP) == 1 {
            pair.standby.write(vec![delete(MAP), put(OWN, false)]);
        }
    });
    pair.wait(10_000);
    assert_eq!((pages_with(&reads, MAP), pair.count(MAP), pair.count(OWN)), (2, 1, 1));
}

#[test]
fn sweep_detects_deletion_of_a_key_created_after_its_page_was_read() {
    const LATE: &str = "/registry/configmaps/apps/late";
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.put(MAP, false);
    first_sync(&mut pair, |pair, side, read| {
        if side == Side::Standby && !read.keys_only && read.range.contains(LATE.as_bytes()) {
            pair.put(LATE, false);
        } else if pair.count(LATE) == 1 {
            pair.standby.write(vec![delete(LATE)]);
        }
    });
    assert_eq!(pair.count(LATE), 0);
    pair.wait(10_000);
    pair.assert_equal();
}

#[test]
fn sweep_does_not_reread_primary_pages_whose_keys_changed_during_the_copy() {
    let [early, gone, late] = ["early", "gone", "late"].map(|name| format!("{MAP}-{name}"));
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.primary.write(vec![put(MAP, false), put(&gone, false)]);
    let reads = first_sync(&mut pair, |pair, side, read| match side {
        _ if read.keys_only || !read.range.contains(MAP.as_bytes()) => {}
        Side::Primary => pair.put(&early, false),
        Side::Standby => pair.primary.write(vec![object(MAP, None, "new"), delete(&gone), put(&late, false)]),
    });
    assert_eq!((pages_with(&reads, MAP), pair.count(MAP)), (1, 3));
    pair.assert_equal();
}

#[test]
fn sweep_detects_deletion_of_a_previously_leased_key() {
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.primary.write(vec![Op::Put { key: MAP.into(), value: "leased".into(), lease: 7 }]);
    first_sync(&mut pair, |pair, side, read| {
        if side == Side::Standby && !read.keys_only && read.range.contains(MAP.as_bytes()) {
            pair.put(MAP, false);
        } else if pair.count(MAP) == 1 {
            pair.standby.write(vec![delete(MAP)]);
        }
    });
    assert_eq!(pair.count(MAP), 0);
    pair.wait(10_000);
    pair.assert_equal();
}

#[test]
fn copy_starts_before_the_primary_watch_opens_but_cannot_finish_without_it() {
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.put(MAP, false);
    assert!(pair.daemon.campaign(&mut pair.standby));
    pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), 1);
    for _ in 0..100 {
        while let Some(read) = pair.daemon.reads.pop() {
            pair.answer(read);
        }
        pair.commit();
        pair.tick();
    }
    assert_eq!((pair.count(MAP), phase(&pair)), (1, Phase::FirstSync));
    pair.run();
    assert_eq!(phase(&pair), Phase::Streaming);
}

#[test]
fn changes_are_applied_while_a_page_is_in_flight_and_none_is_lost() {
    const NAMESPACE: &str = "/registry/namespaces/late";
    let [gone, late, leased] = ["gone", "late", "leased"].map(|name| format!("{MAP}-{name}"));
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.primary.write(vec![put(MAP, false), put(&gone, false), put(&leased, false)]);
    let mut old_page = None;
    assert!(pair.daemon.campaign(&mut pair.standby));
    pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), 1);
    while pair.count(NAMESPACE) == 0 {
        assert!(pair.now_ms < 600_000, "the change waits for the page");
        while let Some((id, read)) = pair.daemon.reads.pop() {
            let has_map =
                matches!(&read, Read::Pending(_, read) if read.limit > 1 && read.range.contains(MAP.as_bytes()));
            if has_map && old_page.is_none() {
                old_page = Some(Input::Read { id, result: pair.read(&read) });
                let lease = Op::Put { key: leased.clone().into(), value: "leased".into(), lease: 7 };
                pair.primary.write(vec![object(MAP, None, "new"), delete(&gone), put(&late, false), lease]);
                pair.put(NAMESPACE, false);
            } else {
                pair.answer((id, read));
            }
        }
        while pair.commit() || pair.watch(Side::Primary) {}
        pair.tick();
    }
    pair.daemon.handle(pair.now_ms.into(), old_page.expect("a page was read"));
    while phase(&pair) != Phase::Streaming {
        assert_eq!((pair.count(&gone), pair.count(&leased)), (0, 0));
        assert!(pair.now_ms < 600_000, "it does not end");
        match pair.daemon.reads.pop() {
            Some(read) => pair.answer(read),
            None if pair.commit() || pair.watch(Side::Primary) => {}
            None => pair.tick(),
        }
    }
    assert_eq!(pair.count(MAP), 2);
    pair.delete(&leased);
    pair.assert_equal();
}

#[test]
fn owner_changed_after_prefetch_gets_its_newer_value() {
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.daemon.small_buffer_bytes = 5_000;
    let owners: Vec<String> = (0..8).map(|number| format!("/registry/serviceaccounts/apps/{number}")).collect();
    for (number, owner) in owners.iter().enumerate() {
        pair.primary.write(vec![object(owner, None, "old"), object(&format!("{MAP}-{number}"), Some(owner), "")]);
    }
    let reads = first_sync(&mut pair, |pair, side, read| {
        if side == Side::Primary && !read.keys_only && read.limit > 1 && read.range.contains(owners[0].as_bytes()) {
            pair.primary.write(owners.iter().map(|owner| object(owner, None, "new")).collect());
        }
    });
    assert!(reads.iter().any(|read| read.range.start == owners[7]), "no owner was read ahead");
    pair.assert_equal();
}

#[test]
fn last_streamed_keys_are_recognized_as_synchronized_after_compaction() {
    const OWN: &str = "/registry/configmaps/own/";
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.put(MAP, false);
    pair.run();
    // The standby's watch delivers no events during this loop.
    for number in 0..3 {
        pair.standby.write(vec![put(&format!("{OWN}{number}"), false)]);
        pair.put(&format!("{MAP}-{number}"), false);
        while pair.watch(Side::Primary) || pair.commit() {}
    }
    assert_eq!(pair.count(MAP), 4);
    pair.delete_below(&format!("{MAP}-"));
    compact_both(&mut pair);
    pair.take_over();
    assert_eq!((pair.count(MAP), pair.count(OWN), pair.daemon.unknown_origin), (1, 3, 3));
}

#[test]
fn overwritten_local_key_stays_a_copy_if_it_is_edited_before_the_watch_sees_the_overwrite() {
    const OWN: &str = "/registry/configmaps/apps/own";
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.put(&format!("{MAP}-other"), false);
    pair.run();
    // The standby's watch delivers none of these events.
    let edit_both = |pair: &mut Pair| pair.standby.write(vec![put(MAP, false), put(OWN, false)]);
    edit_both(&mut pair);
    for key in [MAP, &format!("{MAP}-other")] {
        pair.put(key, false);
        while pair.watch(Side::Primary) || pair.commit() {}
        (0..2).for_each(|_| edit_both(&mut pair));
    }
    let created = |key: &str| pair.standby.get(key.as_bytes()).map(|kv| kv.create_revision);
    assert_eq!(created(MAP), created(OWN), "the key was overwritten in place");
    pair.daemon.drop_session();
    pair.delete(MAP);
    pair.primary.write(vec![put(POD, false)]);
    pair.primary.compact(pair.primary.revision);
    pair.take_over();
    assert_eq!((pair.count(MAP), pair.count(OWN), pair.daemon.unknown_origin), (1, 1, 0));
}

#[test]
fn keys_of_an_interrupted_copy_are_not_mistaken_for_local_keys_after_compaction() {
    const COPIED: usize = 200;
    let mut pair = Pair::new(&ScopeConfig::default());
    let keys: Vec<String> = (0..2 * COPIED).map(|number| format!("{MAP}-{number:03}")).collect();
    keys.iter().for_each(|key| pair.put(key, false));
    assert!(pair.daemon.campaign(&mut pair.standby));
    pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), 1);
    while pair.count(MAP) < COPIED {
        while let Some(read) = pair.daemon.reads.pop() {
            pair.answer(read);
        }
        pair.commit();
        // Other clients write too, so the synchronizer's revisions are never adjacent.
        pair.standby.write(vec![put(POD, false)]);
        pair.tick();
    }
    assert_eq!(phase(&pair), Phase::FirstSync);
    pair.daemon.drop_session();
    keys[..COPIED].iter().step_by(20).for_each(|key| pair.delete(key));
    compact_both(&mut pair);
    pair.restart_session();
    assert_eq!((pair.count(MAP), pair.daemon.unknown_origin), (2 * COPIED - COPIED / 20, 0));
}

#[test]
fn a_local_key_that_had_a_lease_during_the_copy_is_never_deleted() {
    const OWN: &str = "/registry/configmaps/apps/own";
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.put(MAP, false);
    pair.standby.write(vec![Op::Put { key: OWN.into(), value: "leased".into(), lease: 7 }]);
    pair.run();
    pair.standby.write(vec![put(OWN, false)]);
    pair.wait(100_000);
    pair.daemon.drop_session();
    pair.put(MAP, false);
    compact_both(&mut pair);
    pair.take_over();
    assert_eq!((phase(&pair), pair.count(OWN)), (Phase::Streaming, 1));
}
