//! Values that a resync must save when no revision of the primary can be compared with the standby's copies.

use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::fence::mark;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_session::{BrakeLimits, SAVED_KEYS_MAX, SessionRefusal};

use crate::objects;
use crate::pair::{Pair, delete, put};

const KEY: &str = "/registry/configmaps/apps/a";
const OTHER: &str = "/registry/secrets/apps/other";
const CLAIM: &str = "/registry/persistentvolumeclaims/apps/data";
const VOLUME: &str = "/registry/persistentvolumes/data";

#[test]
fn standby_only_value_is_backed_up_if_primary_creates_its_key_during_resync() {
    at_every_step(copied(put(KEY, false)), vec![delete(KEY)], &[owned("new")]);
}

#[test]
fn standby_only_value_is_backed_up_if_primary_creates_and_deletes_key_during_resync() {
    at_every_step(copied(put(KEY, false)), vec![delete(KEY)], &[owned("new"), delete(KEY)]);
}

/// The copy buffers the dependent's write. The deletion replaces that write, and must save the old value instead.
#[test]
fn differing_standby_value_is_backed_up_if_primary_deletes_key_during_resync() {
    at_every_step(copied(put(KEY, false)), vec![owned("restored")], &[delete(KEY)]);
}

#[test]
fn deferred_value_is_backed_up_before_a_resync_overwrites_it() {
    at_every_step(copied(volume(1)), vec![volume(2)], &[volume(3)]);
}

#[test]
fn deferred_value_is_backed_up_when_resync_replaces_it_with_a_live_object() {
    at_every_step(copied(claim(false, 1)), vec![claim(true, 2)], &[claim(true, 3)]);
}

#[test]
fn standby_only_deferred_value_is_backed_up_if_primary_creates_key_during_resync() {
    for changes in [&[claim(false, 2)][..], &[claim(true, 2)], &[claim(false, 2), delete(CLAIM)]] {
        at_every_step(copied(claim(false, 1)), vec![delete(CLAIM)], changes);
    }
}

/// The copy moves a live surplus volume below `waiting/` until the sweep deletes it.
#[test]
fn standby_only_volume_is_backed_up_if_primary_creates_its_key_during_resync() {
    let live = || {
        let (mut pair, old) = copied(volume(1))();
        let keys = pair.keys();
        pair.standby.write(vec![volume(1), Op::Delete { key: keys.waiting_entry(&old.key) }, mark(&keys)]);
        let seen = pair.standby.revision;
        edit_checkpoint(&mut pair, |record| Checkpoint { seen: StandbyRevision(seen), ..record });
        (pair, old)
    };
    at_every_step(live, vec![delete(VOLUME)], &[volume(2)]);
}

#[test]
fn unchanged_deferred_value_is_not_backed_up() {
    let (mut pair, _) = copied(volume(1))();
    interrupt_resync(&mut pair);
    pair.wait(10_000);
    assert_converged(&pair);
    assert_eq!(pair.count("/etcd-sync/sim/saved/"), 0);
}

#[test]
fn resync_pauses_before_writing_if_deferred_values_exceed_the_backup_limit() {
    let keys: Vec<String> = (0..=SAVED_KEYS_MAX).map(|number| format!("{VOLUME}-{number}")).collect();
    let mut pair = Pair::with(BrakeLimits::OFF, keys.clone());
    pair.daemon.drop_session();
    interrupt_resync(&mut pair);
    keys.iter().for_each(|key| pair.put(key, true));
    let waiting = KeyRange::prefix(&pair.keys().waiting_prefix);
    let before = pair.standby.state(&waiting, Revision::MAX);
    pair.run();
    assert!(matches!(pair.daemon.refused, Some(SessionRefusal::Unproved { .. })), "{:?}", pair.daemon.refused);
    assert!(pair.standby.state(&waiting, Revision::MAX) == before);
}

/// Runs a resync repeatedly, and applies `changes` to the primary one step later each time. `difference` is written to
/// the primary before the resync. `setup` returns a stopped link, and the object that must be saved.
fn at_every_step(setup: impl Fn() -> (Pair, KeyValue), difference: Vec<Op>, changes: &[Op]) {
    for steps in 0.. {
        let (mut pair, old) = setup();
        interrupt_resync(&mut pair);
        pair.primary.write(difference.clone());
        pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), 1);
        (0..steps).for_each(|_| step(&mut pair));
        if pair.daemon.session.as_ref().expect("the resync runs").checkpoint().phase == Phase::Streaming {
            return assert!(steps > 5, "the resync ended after {steps} steps");
        }
        changes.iter().for_each(|op| pair.primary.write(vec![op.clone()]));
        while pair.watch(Side::Primary) {}
        pair.wait(10_000);
        assert_converged(&pair);
        let saved = pair.standby.get(&pair.keys().saved_entry(&old.key));
        assert_eq!(saved.map(|kv| &kv.value), Some(&old.value), "changed after {steps} steps");
    }
}

/// Returns the setup of a link that has copied `object`.
fn copied(object: Op) -> impl Fn() -> (Pair, KeyValue) {
    move || {
        let Op::Put { key, .. } = &object else { panic!("an object is a put") };
        let mut pair = Pair::with(BrakeLimits::OFF, [OTHER.to_owned()]);
        pair.primary.write(vec![object.clone()]);
        pair.run();
        // Write another key, so that the next checkpoint records that the ledger is complete past `object`.
        pair.put(OTHER, false);
        pair.run();
        pair.daemon.drop_session();
        let old = pair.primary.get(key).expect("it was written").clone();
        (pair, old)
    }
}

/// Sets up the stored state of an interrupted, unapproved resync from a different history.
fn interrupt_resync(pair: &mut Pair) {
    edit_checkpoint(pair, |record| Checkpoint {
        phase: Phase::Resync,
        revision: PrimaryRevision::ZERO,
        witness: None,
        ..record
    });
    let key = pair.keys().history;
    pair.standby.write(vec![Op::Delete { key }]);
}

fn edit_checkpoint(pair: &mut Pair, edit: impl FnOnce(Checkpoint) -> Checkpoint) {
    let key = pair.keys().checkpoint;
    let record = Checkpoint::decode(&pair.standby.get(&key).expect("it exists").value).expect("it is valid");
    pair.standby.write(vec![Op::Put { key, value: edit(record).encode(), lease: 0 }]);
}

/// Asserts that the standby has the primary's values, either live or waiting.
fn assert_converged(pair: &Pair) {
    assert_eq!(pair.daemon.refused, None);
    for key in [KEY, OTHER, CLAIM, VOLUME].map(str::as_bytes) {
        let found = [pair.standby.get(key), pair.standby.get(&pair.keys().waiting_entry(key))];
        let values: Vec<_> = found.into_iter().flatten().map(|kv| &kv.value).collect();
        assert_eq!(values, Vec::from_iter(pair.primary.get(key).map(|kv| &kv.value)));
    }
}

fn step(pair: &mut Pair) {
    if pair.commit() || pair.watch(Side::Primary) {
        return;
    }
    match pair.daemon.reads.pop() {
        Some(read) => pair.answer(read),
        None => pair.tick(),
    }
}

fn owned(uid: &str) -> Op {
    let owners = serde_json::json!([{ "apiVersion": "v1", "kind": "Secret", "name": "other", "uid": OTHER }]);
    let metadata = serde_json::json!({ "name": "a", "namespace": "apps", "uid": uid, "ownerReferences": owners });
    let value = serde_json::json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata });
    Op::Put { key: KEY.into(), value: value.to_string().into(), lease: 0 }
}

fn claim(bound: bool, serial: u64) -> Op {
    Op::Put { key: CLAIM.into(), value: objects::claim("data", bound, serial), lease: 0 }
}

fn volume(serial: u64) -> Op {
    let metadata = serde_json::json!({ "name": "data", "uid": "volume", "generation": serial });
    let value = serde_json::json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata });
    Op::Put { key: VOLUME.into(), value: value.to_string().into(), lease: 0 }
}
