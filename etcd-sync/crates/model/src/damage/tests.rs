use common_text::UnixMs;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::scope::ScopeConfig;

use super::*;

fn put(key: &str, revision: Revision) -> Event {
    let key = Bytes::from(key.to_owned());
    Event::Put(KeyValue { key, value: Bytes::new(), create_revision: 1, mod_revision: revision, lease: 0 })
}

fn delete(key: &str, revision: Revision) -> Event {
    Event::Delete { key: Bytes::from(key.to_owned()), revision }
}

#[test]
fn first_foreign_change_is_tracked_until_a_synchronizer_writes_the_key() {
    let a = "/registry/configmaps/apps/a";
    let b = "/registry/configmaps/apps/b";
    let c = "/registry/configmaps/apps/c";
    let scope = Scope::new(&ScopeConfig::default()).unwrap();
    let keys = StateKeys::new("default");
    let d = "/registry/configmaps/apps/d";
    let mut tracker = ChangeTracker::new(
        &scope,
        &keys,
        TrackerBaseline {
            ledger_revision: StandbyRevision(4),
            classified_until: StandbyRevision(4),
            damaged: [Bytes::from(a)].into(),
            ..TrackerBaseline::default()
        },
    );
    for event in [
        delete(a, 3),
        delete(d, 4),
        put(a, 6),
        put(b, 7),
        delete("/registry/leases/apps/a", 7),
        put("/etcd-sync/default/checkpoint", 8),
        put(b, 8),
        put("/etcd-sync/second/checkpoint", 9),
        put(c, 9),
    ] {
        tracker.on_event(&event);
    }
    tracker.finish_revision();
    assert_eq!(tracker.changed(), [(Bytes::from(a), StandbyRevision(3)), (Bytes::from(c), StandbyRevision(9))]);
    tracker.clear_changed();
    assert_eq!(tracker.changed(), []);
    tracker.on_event(&put(a, 10));
    tracker.on_event(&put(b, 11));
    tracker.finish_revision();
    // `a` keeps the revision of its first change. The synchronizer's write has reset `b`.
    assert_eq!(tracker.changed(), [(Bytes::from(a), StandbyRevision(3)), (Bytes::from(b), StandbyRevision(11))]);
    // Revision 4 is covered by the ledger, 8 is a synchronizer's, and 7 is another client's.
    assert_eq!([4, 8, 7].map(|created| tracker.may_be_copy(StandbyRevision(created))), [true, true, false]);
}

#[test]
fn deleting_a_replacement_is_no_repair() {
    let scope = Scope::new(&ScopeConfig::default()).unwrap();
    let keys = StateKeys::new("default");
    let key = "/registry/configmaps/apps/a";
    let checkpoint = "/etcd-sync/default/checkpoint";
    let baseline = TrackerBaseline { damaged: [Bytes::from(key)].into(), ..TrackerBaseline::default() };
    let mut tracker = ChangeTracker::new(&scope, &keys, baseline);
    let value = Damage::new(DamageKind::Deleted, UnixMs(1), 0).encode();
    let entry = keys.edited_entry(key.as_bytes());
    let record = Event::Put(KeyValue { key: entry, value, create_revision: 7, mod_revision: 7, lease: 0 });
    for event in [delete(key, 5), put(key, 6), record, delete(key, 7), put(checkpoint, 7)] {
        tracker.on_event(&event);
    }
    tracker.finish_revision();
    assert_eq!((tracker.changed(), tracker.is_repaired(&key.into())), (vec![(key.into(), StandbyRevision(5))], false));

    [put(key, 8), put(checkpoint, 8)].iter().for_each(|event| tracker.on_event(event));
    tracker.finish_revision();
    assert_eq!((tracker.changed(), tracker.is_repaired(&key.into())), (vec![], true));
}

#[test]
fn repaired_key_needs_verification_if_checkpoint_advanced_since_its_deletion() {
    let scope = Scope::new(&ScopeConfig::default()).unwrap();
    let keys = StateKeys::new("default");
    let Event::Put(before) = put("/registry/namespaces/apps", 3) else { unreachable!() };
    let checkpoint = Checkpoint { revision: PrimaryRevision(50), ..etcd_sync_core::link::fixture::checkpoint() };
    let gone = Damaged::classify(&scope, &Keyring::none(), before, None).unwrap().with_checkpoint(Some(&checkpoint));
    for (position, seen, expected) in [(50, 4, 0), (51, 4, 1), (51, 9, 0)] {
        let mut tracker = ChangeTracker::new(
            &scope,
            &keys,
            TrackerBaseline {
                ledger_revision: StandbyRevision(seen),
                position: PrimaryRevision(position),
                ..TrackerBaseline::default()
            },
        );
        for op in repair_txn(&keys, scope.profiles(), &[&gone]).success {
            let Op::Put { key, value, lease } = op else { unreachable!() };
            tracker.on_event(&Event::Put(KeyValue { key, value, create_revision: 9, mod_revision: 9, lease }));
        }
        assert_eq!(tracker.unverified().len(), expected, "position {position}, seen {seen}");
    }
}

#[test]
fn repair_of_a_replaced_object_removes_it_from_the_ledger_of_local_keys() {
    let scope = Scope::new(&ScopeConfig::default()).unwrap();
    let keys = StateKeys::new("default");
    let Event::Put(before) = put("/registry/namespaces/apps", 3) else { unreachable!() };
    let removal = Op::Delete { key: keys.local_entry(&before.key) };
    let gone = Damaged::classify(&scope, &Keyring::none(), before, None).unwrap();
    let replaced = Damaged { damage_kind: DamageKind::Replaced, ..gone };
    assert!(repair_txn(&keys, scope.profiles(), &[&replaced]).success.contains(&removal));
}

#[test]
fn repair_txn_depends_on_role_and_revision() {
    let scope = Scope::new(&ScopeConfig::default()).unwrap();
    let keys = StateKeys::new("default");
    let Event::Put(before) = put("/registry/namespaces/apps", 3) else { unreachable!() };
    let gone = Damaged::classify(&scope, &Keyring::none(), before.clone(), None).unwrap();
    assert_eq!((gone.damage_kind, gone.current_revision), (DamageKind::Deleted, StandbyRevision::ZERO));
    assert_eq!(Damaged::classify(&scope, &Keyring::none(), before.clone(), Some(&before)), None);
    let txn = repair_txn(&keys, scope.profiles(), &[&gone]);
    assert!(txn.compares.contains(&Compare::ModRevision { key: before.key, revision: 0 }));
    assert!(txn.compares.contains(&is_standby(&keys)) && txn.success.len() == 3);
    assert!(text(&[gone.clone(), gone], 1).contains("/registry/namespaces/apps: deleted\n  … and 1 more"));
}
