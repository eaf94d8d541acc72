//! Scenarios for repairs on the standby during streaming.

use bytes::Bytes;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::fence::mark;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::ScopeConfig;
use etcd_sync_session::{BrakeLimits, Input, RequestId};

use crate::daemon::Read;
use crate::objects;
use crate::pair::{self, Pair, delete};

const OWNER: &str = "/registry/deployments/apps/web";
const OWNED: &str = "/registry/replicasets/apps/web-1";

fn owner() -> Op {
    let metadata = serde_json::json!({ "name": "web", "namespace": "apps", "uid": "u-web" });
    put(OWNER, &serde_json::json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata }))
}

fn owned() -> Op {
    let owner = serde_json::json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "u-web" });
    let metadata =
        serde_json::json!({ "name": "web-1", "namespace": "apps", "uid": "u-web-1", "ownerReferences": [owner] });
    put(OWNED, &serde_json::json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata }))
}

fn put(key: &'static str, value: &serde_json::Value) -> Op {
    Op::Put { key: Bytes::from_static(key.as_bytes()), value: value.to_string().into(), lease: 0 }
}

/// Kubernetes restarts a crashing replica every few minutes.
#[test]
fn crash_looping_replica_triggers_an_audit_every_ten_minutes() {
    let mut pair = Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()]);
    // Let the interval after the initial audit pass.
    pair.wait(20 * 60_000);
    let mut comparisons = Vec::new();
    for minute in 0..30 {
        let key: Bytes = format!("{}replica-{minute}", String::from_utf8_lossy(&pair.keys().leader_prefix)).into();
        pair.standby.write(vec![Op::Put { key, value: Bytes::new(), lease: 7 }]);
        let before = pair.daemon.audits;
        pair.run();
        if pair.daemon.audits > before {
            comparisons.push(minute);
        }
        pair.now_ms += 60_000;
    }
    assert_eq!(comparisons, [0, 10, 20]);
}

/// A predicate for pending reads of a key.
fn is_read_of(side: Side, key: &str) -> impl Fn(&(RequestId, Read)) -> bool + '_ {
    move |(_, read)| matches!(read, Read::Pending(of, request) if *of == side && request.range.start == key.as_bytes())
}

/// A needless repair would make the key count as damaged, and a rewind would call it uncertain.
#[test]
fn audit_does_not_repair_a_key_that_was_written_just_after_its_read() {
    let new_key = "/registry/configmaps/apps/new";
    let mut pair = Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()]);
    pair.wait(20 * 60_000);
    let audits_before = pair.daemon.audits;
    let replica = [&pair.keys().leader_prefix[..], b"replica"].concat().into();
    pair.standby.write(vec![Op::Put { key: replica, value: Bytes::new(), lease: 7 }]);
    while pair.watch(Side::Standby) {}
    pair.put(new_key, false);

    while let Some((id, read)) = pair.daemon.reads.pop() {
        let result = pair.read(&read);
        if matches!(&read, Read::Pending(Side::Standby, request) if request.range.contains(new_key.as_bytes())) {
            while pair.watch(Side::Primary) || pair.commit() {}
        }
        pair.daemon.handle(pair.now_ms.into(), Input::Read { id, result });
    }
    assert_eq!(pair.daemon.audits, audits_before + 1);
    assert_eq!(pair.count(new_key), 1);
    (0..20).for_each(|_| pair.tick());
    assert!(!pair.daemon.reads.iter().any(is_read_of(Side::Standby, new_key)));
}

/// A first sync writes the dependent live. Another client replaces it before its deletion is repaired.
#[test]
fn dependent_of_a_waiting_claim_waits_beside_its_replacement() {
    let claim = "/registry/persistentvolumeclaims/apps/data".into();
    let (key, value) = objects::claim_dependent("data", 1);
    let mut pair = Pair::new(&ScopeConfig::default());
    pair.primary.write(vec![Op::Put { key: claim, value: objects::claim("data", false, 1), lease: 0 }]);
    pair.primary.write(vec![Op::Put { key: key.clone(), value: value.clone(), lease: 0 }]);
    pair.run();

    let replacement = objects::value("ConfigMap", "of-claim-data", "local", None, 2);
    pair.standby.write(vec![Op::Delete { key: key.clone() }]);
    pair.standby.write(vec![Op::Put { key: key.clone(), value: replacement.clone(), lease: 0 }]);
    pair.wait(5_000);
    assert_eq!(pair.standby.get(&pair.keys().waiting_entry(&key)).map(|kv| &kv.value), Some(&value));
    assert_eq!(pair.standby.get(&key).map(|kv| &kv.value), Some(&replacement));
}

/// An owner is deleted on the primary while its repair reads it, and then re-enters the round through its dependent.
/// The response from before the deletion arrives late.
#[test]
fn stale_read_does_not_recreate_a_deleted_owner() {
    let mut pair = Pair::with(BrakeLimits::OFF, ["/registry/configmaps/apps/first".to_owned()]);
    pair.primary.write(vec![owner()]);
    pair.primary.write(vec![owned()]);
    pair.run();
    pair.assert_equal();
    for key in [OWNED, OWNER] {
        pair.standby.write(vec![delete(key)]);
    }
    while !pair.daemon.reads.iter().any(is_read_of(Side::Primary, OWNED)) {
        pair.watch(Side::Standby);
        pair.tick();
    }
    let mut reads = std::mem::take(&mut pair.daemon.reads);
    let (id, read) = reads.extract_if(.., |read| is_read_of(Side::Primary, OWNER)(read)).next().expect("both are lost");
    let early = pair.read(&read);

    pair.delete(OWNER);
    while pair.watch(Side::Primary) || pair.commit() {}
    assert_eq!(pair.daemon.reads.len(), 0);
    // The dependent's pending read adds the owner to the round again.
    let owned = reads.extract_if(.., |read| is_read_of(Side::Primary, OWNED)(read)).next().expect("both are lost");
    pair.answer(owned);
    assert!(pair.daemon.reads.iter().any(is_read_of(Side::Primary, OWNER)), "it is read once more");
    pair.daemon.handle(pair.now_ms.into(), Input::Read { id, result: early });
    pair.daemon.reads.extend(reads);
    pair.wait(5_000);
    pair.assert_equal();
}

const NAMESPACE: &str = "/registry/namespaces/apps";

/// A Deployment: the original if `labels` is 0, otherwise an edited version.
fn deployment(labels: u32, status: &str) -> Op {
    let manager = if labels == 0 { "kubectl-create" } else { "relabeler" };
    let metadata = serde_json::json!({ "name": "web", "namespace": "apps", "uid": "u-web", "labels": { "n": labels.to_string() },
        "managedFields": [{ "manager": manager, "operation": "Update", "time": "2026-01-02T03:04:05Z" }] });
    let value =
        serde_json::json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "status": status });
    put(OWNER, &value)
}

fn synchronized() -> Pair {
    let mut pair = Pair::with(BrakeLimits::OFF, [NAMESPACE.to_owned()]);
    pair.primary.write(vec![deployment(0, "")]);
    pair.run();
    pair.assert_equal();
    pair
}

/// Runs the session without answering any read.
fn run_without_reads(pair: &mut Pair) {
    while pair.watch(Side::Standby) || pair.commit() {}
}

/// Runs the session and answers its probes of the primary. Fails if it reads a value.
fn run_with_probes_only(pair: &mut Pair) {
    run_without_reads(pair);
    while let Some(read) = pair.daemon.reads.pop() {
        assert!(matches!(&read.1, Read::Pending(Side::Primary, request) if request.keys_only), "a value is read");
        pair.answer(read);
        run_without_reads(pair);
    }
}

fn damage(pair: &Pair) -> Option<Damage> {
    Damage::decode(&pair.standby.get(&pair.keys().edited_entry(OWNER.as_bytes()))?.value)
}

#[test]
fn standby_edits_and_deletion_timestamps_are_reverted_at_once_to_previous_value() {
    let mut pair = synchronized();
    pair.standby.write(vec![pair::put(NAMESPACE, true), deployment(1, "")]);
    // A second edit follows before the first is seen.
    pair.standby.write(vec![deployment(2, "ready")]);
    let before = pair.now_ms;
    run_with_probes_only(&mut pair);
    assert_eq!(pair.now_ms, before, "no time passes");
    pair.assert_equal();
    assert_eq!(damage(&pair), None);
}

/// A value that is not an object has no status, so every change is repaired.
#[test]
fn edit_of_a_plain_value_is_repaired() {
    let mut pair = synchronized();
    let put_plain_value =
        |value: &'static str| Op::Put { key: "/registry/plain/a".into(), value: value.into(), lease: 0 };
    pair.primary.write(vec![put_plain_value("1")]);
    pair.run();
    pair.standby.write(vec![put_plain_value("2")]);
    run_with_probes_only(&mut pair);
    pair.assert_equal();
}

#[test]
fn status_change_is_recorded_once_and_not_repaired() {
    let mut pair = synchronized();
    pair.standby.write(vec![deployment(0, "ready")]);
    let revision = pair.standby.revision;
    run_with_probes_only(&mut pair);
    // The only write is the entry in the ledger of edited keys.
    assert_eq!(pair.standby.revision, revision + 1);
    pair.standby.write(vec![deployment(0, "not ready")]);
    run_with_probes_only(&mut pair);
    assert_eq!(pair.standby.revision, revision + 2);
    // A repair restores the value from before the edit, including the standby's status.
    pair.standby.write(vec![deployment(1, "not ready")]);
    run_with_probes_only(&mut pair);
    let deployment = deployment(0, "not ready");
    assert!(matches!(deployment, Op::Put { value, .. } if value == pair.standby.get(OWNER.as_bytes()).unwrap().value));
}

#[test]
fn repairs_back_off_for_a_key_that_is_repeatedly_edited_on_the_standby() {
    let mut pair = synchronized();
    let mut writes = Vec::new();
    for second in 0..600 {
        pair.standby.write(vec![deployment(second + 1, "")]);
        let revision = pair.standby.revision;
        pair.wait(500);
        let written = pair.standby.history().filter(|event| event.revision() > revision);
        // Count the writes of the key and of its ledger entry.
        writes.push(written.filter(|event| event.key().ends_with(OWNER.as_bytes())).count());
        if second == 60 {
            let damage = damage(&pair).expect("it is on record");
            assert!(damage.contested && damage.touch == DamageKind::Edited);
            assert_eq!(damage.manager.as_deref(), Some("relabeler"));
        }
    }
    assert!(writes[60..].iter().sum::<usize>() < 10, "{writes:?}");
    // The edits stop.
    pair.wait(6 * 60_000);
    pair.assert_equal();
    assert_eq!(damage(&pair), None);
}

#[test]
fn next_leader_repairs_recorded_damage_after_compaction() {
    let mut pair = synchronized();
    for edit in 1..=4 {
        pair.standby.write(vec![deployment(edit, "")]);
        run_with_probes_only(&mut pair);
    }
    assert_eq!(damage(&pair).map(|damage| damage.touch), Some(DamageKind::Edited), "its turn comes later");
    pair.standby.compact(pair.standby.revision);
    pair.take_over();
    pair.assert_equal();
    assert_eq!(damage(&pair), None);
}

/// `etcd-sync repair` restores the value from before the edit that it found, which may itself have been edited.
#[test]
fn value_restored_by_a_command_is_compared_with_the_primary() {
    let mut pair = synchronized();
    let command = mark(&pair.keys());
    pair.standby.write(vec![deployment(1, ""), command]);
    pair.run();
    pair.assert_equal();
    assert_eq!(damage(&pair), None);
}

/// A foreign edit happens while the primary's change of the same key is in flight.
#[test]
fn repair_does_not_overwrite_a_newer_change_of_the_primary() {
    let mut pair = synchronized();
    pair.primary.write(vec![deployment(7, "")]);
    pair.standby.write(vec![deployment(1, "")]);
    pair.watch(Side::Primary);
    assert!(!pair.daemon.commits.is_empty(), "it is under way");
    run_with_probes_only(&mut pair);
    pair.run();
    pair.assert_equal();
}

#[test]
fn reverted_edit_is_backed_up_unless_the_primary_is_reachable() {
    const KEY: &str = "/registry/plain/a";
    let put_plain_value = |value: &'static str| Op::Put { key: KEY.into(), value: value.into(), lease: 0 };
    let value = |pair: &Pair, key: &[u8]| pair.standby.get(key).map(|kv| kv.value.clone());
    let mut pair = synchronized();
    let entry = pair.keys().saved_entry(KEY.as_bytes());
    pair.primary.write(vec![put_plain_value("primary")]);
    pair.run();
    pair.standby.write(vec![put_plain_value("mistake")]);
    run_with_probes_only(&mut pair);
    pair.assert_equal();
    assert_eq!(value(&pair, &entry), None, "the primary has answered");

    // The primary stops responding. A deletion mark is still repaired immediately.
    pair.standby.write(vec![put_plain_value("first"), pair::put(NAMESPACE, true)]);
    run_without_reads(&mut pair);
    assert_eq!(value(&pair, NAMESPACE.as_bytes()), pair.primary.get(NAMESPACE.as_bytes()).map(|kv| kv.value.clone()));
    assert_eq!(value(&pair, KEY.as_bytes()).unwrap(), "first");
    let wait = |pair: &mut Pair| {
        for _ in 0..50 {
            pair.tick();
            run_without_reads(pair);
        }
    };
    wait(&mut pair);
    pair.assert_equal();
    let [live, saved] = [KEY.as_bytes(), &entry].map(|key| pair.standby.get(key).expect("it is there"));
    assert_eq!((&saved.value[..], saved.mod_revision), (&b"first"[..], live.mod_revision));

    // The key already has a saved value, which a session never replaces. So this edit stays until the primary answers.
    pair.standby.write(vec![put_plain_value("second")]);
    wait(&mut pair);
    assert_eq!(value(&pair, KEY.as_bytes()).unwrap(), "second");
    pair.run();
    pair.assert_equal();
    assert_eq!(value(&pair, &entry).unwrap(), "first");
}

/// Deletes an object on the standby, and creates another with the same name.
fn replace_on_standby(pair: &mut Pair, key: &'static str) {
    let metadata = serde_json::json!({ "name": "web", "namespace": "apps", "uid": "u-local" });
    pair.standby.write(vec![delete(key)]);
    pair.standby
        .write(vec![put(key, &serde_json::json!({ "apiVersion": "apps/v1", "kind": "Any", "metadata": metadata }))]);
}

fn run_until_absent(pair: &mut Pair, key: &str) {
    for _ in 0..1_000 {
        if pair.standby.get(key.as_bytes()).is_none() {
            return;
        }
        pair.step();
    }
    panic!("{key} is not deleted");
}

/// Stops the repair of a replaced Deployment between its deletion and its put.
fn half_repaired() -> Pair {
    let mut pair = synchronized();
    replace_on_standby(&mut pair, OWNER);
    run_until_absent(&mut pair, OWNER);
    pair
}

#[test]
fn replaced_object_stays_on_record_until_it_is_written_again() {
    let mut pair = half_repaired();
    assert_eq!(damage(&pair).map(|damage| damage.touch), Some(DamageKind::Deleted));
    pair.wait(5_000);
    pair.assert_equal();
    assert_eq!(pair.standby.get(&pair.keys().edited_entry(OWNER.as_bytes())), None);
}

#[test]
fn new_session_finishes_the_repair_of_a_replaced_object_without_an_audit() {
    let mut pair = half_repaired();
    let audits = pair.daemon.audits;
    pair.daemon.drop_session();
    pair.restart_session();
    pair.assert_equal();
    assert_eq!((damage(&pair), pair.daemon.audits), (None, audits));
}

#[test]
fn replaced_object_stays_on_record_while_an_update_of_the_primary_writes_it_again() {
    let mut pair = synchronized();
    pair.primary.write(vec![owned()]);
    pair.run();
    replace_on_standby(&mut pair, OWNED);
    run_without_reads(&mut pair);
    pair.primary.write(vec![owned()]);
    run_until_absent(&mut pair, OWNED);

    let entry = pair.keys().edited_entry(OWNED.as_bytes());
    let damage = pair.standby.get(&entry).and_then(|kv| Damage::decode(&kv.value));
    assert_eq!(damage.map(|damage| damage.touch), Some(DamageKind::Deleted));
    pair.wait(5_000);
    pair.assert_equal();
    assert_eq!(pair.standby.get(&entry), None);
}

#[test]
fn owner_is_repaired_if_it_is_edited_after_a_repair_round_has_read_it() {
    let mut pair = synchronized();
    pair.primary.write(vec![owned()]);
    pair.run();
    pair.standby.write(vec![delete(OWNED)]);
    while !pair.daemon.reads.iter().any(is_read_of(Side::Standby, OWNER)) {
        pair.step();
    }
    let mut reads = std::mem::take(&mut pair.daemon.reads);
    let of_owner = reads.extract_if(.., |read| is_read_of(Side::Standby, OWNER)(read)).next().expect("it is read");
    pair.answer(of_owner);

    pair.standby.write(vec![deployment(1, "")]);
    run_without_reads(&mut pair);
    reads.into_iter().for_each(|read| pair.answer(read));
    pair.wait(5_000);
    pair.assert_equal();
}
