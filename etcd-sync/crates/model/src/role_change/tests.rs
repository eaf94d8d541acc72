use std::collections::HashSet;

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::fixture::checkpoint;
use etcd_sync_core::link::role::PromotionKind;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::*;

fn keys() -> StateKeys {
    StateKeys::new("default")
}

fn entry(key: &Bytes, value: impl Into<Bytes>, mod_revision: i64) -> Option<KeyValue> {
    Some(KeyValue { key: key.clone(), value: value.into(), create_revision: 1, mod_revision, lease: 0 })
}

fn promotion(run: &str) -> Promotion {
    Promotion {
        format: Promotion::FORMAT,
        promoted_revision: None,
        run: run.into(),
        how: PromotionKind::Failover,
        primary: ClusterId(0xc1),
        revision: PrimaryRevision(7),
        offset: 0,
        at_ms: UnixMs(1),
    }
}

fn rejoining() -> Rejoining {
    let primary = ClusterId(0xc2);
    Rejoining {
        format: Rejoining::FORMAT,
        primary,
        from: StandbyRevision(140),
        file: String::new(),
        saved: 0,
        at_ms: UnixMs(1),
        done: false,
    }
}

fn resync() -> Resync {
    Resync { scope: "s".to_owned(), writes: 3, deletions: 7, pods: Default::default() }
}

fn rejoin() -> RoleChange {
    RoleChange::rejoin(&keys(), "r1", &rejoining(), &resync())
}

fn every_change() -> Vec<RoleChange> {
    let keys = &keys();
    vec![
        RoleChange::promote(keys, &promotion("r1"), Vec::new()),
        RoleChange::promote(keys, &promotion(Promotion::BY_HAND), Vec::new()),
        RoleChange::reclaim(keys, &Reclaim::new("r1", "ada", UnixMs(1))),
        RoleChange::demote(keys, "r1"),
        RoleChange::clear_demotion(keys, &ClusterSnapshot::default()),
        RoleChange::revert_promotion(keys, "r1", &checkpoint(), &Default::default()),
        rejoin().with_reset_of(&StateKeys::new("other")),
        rejoin().with_rejoin_of(&StateKeys::new("other"), "r2", &rejoining(), &resync()),
        RoleChange::unlink(keys, None, true),
    ]
}

#[test]
fn every_change_compares_the_facts_of_its_snapshot_and_writes_each_key_once() {
    let keys = keys();
    let reclaim = Bytes::from_static(RECLAIM);
    let decided = ClusterSnapshot {
        role_entry: entry(&keys.role, "primary", 2),
        checkpoint: Fact::decode(entry(&keys.checkpoint, checkpoint().encode(), 3), Checkpoint::decode),
        promotion: Fact::decode(entry(&keys.promotion, "unreadable", 4), Promotion::decode),
        ..ClusterSnapshot::default()
    };
    for change in every_change() {
        let txn = change.txn(&decided, &[]);
        for (key, revision) in [(&keys.role, 2), (&keys.checkpoint, 3), (&keys.promotion, 4), (&reclaim, 0)] {
            assert!(txn.compares.contains(&Compare::ModRevision { key: key.clone(), revision }), "{change:?}");
        }
        let no_run = Compare::ModRevision { key: keys.open_run.clone(), revision: 0 };
        assert!(txn.compares.contains(&no_run) || txn.compares.contains(&is_open(&keys, "r1")), "{change:?}");
        let written: HashSet<&Bytes> = txn.success.iter().map(Op::key).collect();
        assert_eq!(written.len(), txn.success.len(), "{change:?}");
    }
}

#[test]
fn every_change_to_a_standby_deletes_the_records_of_the_primary() {
    let keys = keys();
    let to_standby = |change: &RoleChange| change.marks.contains(&put(&keys.role, ROLE_STANDBY));
    let changes: Vec<RoleChange> = every_change().into_iter().filter(to_standby).collect();
    assert_eq!(changes.len(), 3);
    for change in changes {
        for key in [&keys.promotion, &RECLAIM.into(), &keys.verdict] {
            assert!(change.ops(&[]).contains(&delete(key)), "{change:?}");
        }
    }
}

#[test]
fn cleared_demotion_restores_the_earlier_role() {
    let keys = keys();
    let cleared = |demoted| RoleChange::clear_demotion(&keys, &demoted).ops(&[]);
    assert_eq!(cleared(ClusterSnapshot::default()), [delete(&keys.role)]);
    let promotion = Fact::decode(entry(&keys.promotion, promotion("r0").encode(), 4), Promotion::decode);
    assert_eq!(cleared(ClusterSnapshot { promotion, ..ClusterSnapshot::default() }), [put(&keys.role, ROLE_PRIMARY)]);
    let reclaim =
        Fact::decode(entry(&RECLAIM.into(), Reclaim::new("r0", "ada", UnixMs(1)).encode(), 4), Reclaim::decode);
    assert_eq!(cleared(ClusterSnapshot { reclaim, ..ClusterSnapshot::default() }), [put(&keys.role, ROLE_PRIMARY)]);
}

#[test]
fn rejoin_treats_existing_keys_as_synchronized() {
    let other = StateKeys::new("other");
    let first = resync().checkpoint(&rejoining());
    assert_eq!(
        (first.phase, first.seen, first.base, first.writes),
        (Phase::Resync, StandbyRevision(140), StandbyRevision::ZERO, 4)
    );
    assert_eq!((first.accepted_deletions, first.primary), (Some(7), ClusterId(0xc2)));
    let ops = rejoin().with_reset_of(&other).ops(&[]);
    assert!(ops.contains(&put(&keys().checkpoint, first.encode())));
    for key in [&keys().copied, &keys().condition, &other.checkpoint] {
        assert!(ops.contains(&delete(key)));
    }
    assert_eq!(Rejoining::decode(&rejoining().encode()), Ok(rejoining()));
}
