//! Values that a resync must save when no revision of the primary can be compared with the standby's copies.

use bytes::Bytes;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_session::BrakeLimits;

use crate::pair::{Pair, delete};

const KEY: &str = "/registry/configmaps/apps/a";
const OTHER: &str = "/registry/secrets/apps/other";

#[test]
fn a_surplus_value_is_saved_whenever_the_primary_creates_its_key() {
    at_every_step(vec![delete(KEY)], &[owned("new")]);
}

#[test]
fn a_surplus_value_is_saved_whenever_the_primary_creates_and_deletes_its_key() {
    at_every_step(vec![delete(KEY)], &[owned("new"), delete(KEY)]);
}

/// The copy buffers a dependent for its family. The deletion replaces the buffered write, and must take over its save.
#[test]
fn a_differing_value_is_saved_whenever_the_primary_deletes_its_key() {
    at_every_step(vec![owned("restored")], &[delete(KEY)]);
}

/// Applies `changes` to the primary after each possible number of steps of a resync. `difference` precedes the resync.
fn at_every_step(difference: Vec<Op>, changes: &[Op]) {
    for steps in 0.. {
        let (mut pair, old) = interrupted_resync();
        pair.primary.write(difference.clone());
        pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), 1);
        (0..steps).for_each(|_| step(&mut pair));
        if pair.daemon.session.as_ref().expect("the resync runs").checkpoint().phase == Phase::Streaming {
            return assert!(steps > 5, "the resync ended after {steps} steps");
        }
        changes.iter().for_each(|op| pair.primary.write(vec![op.clone()]));
        while pair.watch(Side::Primary) {}
        pair.wait(10_000);
        pair.must_be_equal();
        let saved = pair.standby.get(&pair.keys().saved_entry(KEY.as_bytes()));
        assert_eq!(saved.map(|kv| &kv.value), Some(&old), "changed after {steps} steps");
    }
}

/// Returns a link whose resync to another history was interrupted and has no approval, and the standby's value.
fn interrupted_resync() -> (Pair, Bytes) {
    let mut pair = Pair::with(BrakeLimits::OFF, [KEY, OTHER].map(str::to_owned));
    pair.daemon.drop_session();
    let keys = pair.keys();
    let record =
        Checkpoint::decode(&pair.standby.get(&keys.checkpoint).expect("it exists").value).expect("it is valid");
    let value = Checkpoint { phase: Phase::Resync, revision: 0, witness: None, ..record }.encode();
    pair.standby.write(vec![Op::Put { key: keys.checkpoint, value, lease: 0 }, Op::Delete { key: keys.history }]);
    let old = pair.standby.get(KEY.as_bytes()).expect("it was copied").value.clone();
    (pair, old)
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
