//! First syncs into a Kubernetes standby that already has objects with the same names as the primary's.

use std::time::{Duration, UNIX_EPOCH};

use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::ScopeConfig;
use etcd_sync_session::{DeletionLimits, SessionRefusal};
use serde_json::{Value, json};

use crate::model::Model;
use crate::pair::Pair;

const NOW: u64 = 1_800_000_000;
const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
const OBJECTS: u64 = 200;

#[test]
fn a_standby_that_has_not_served_users_needs_no_approval() {
    for age in [HOUR, 30 * DAY] {
        let mut pair = pair(365 * DAY, age);
        // The standby's controllers wrote statuses and created dependents, and a plugin was installed later.
        for number in 0..OBJECTS {
            write(&mut pair.standby, &with_writer(object("Widget", number, "standby", age), "status", 0));
            let mut job = object("Widget", OBJECTS + number, "standby", 0);
            job["metadata"]["ownerReferences"] = json!([{ "apiVersion": "v1", "kind": "Widget", "uid": "standby-0" }]);
            write(&mut pair.standby, &job);
        }
        (0..10).for_each(|number| write(&mut pair.standby, &object("ConfigMap", number, "standby", 0)));
        pair.run();
        assert_replaced(&pair);
        assert_eq!(pair.count("/etcd-sync/sim/saved/"), 0);
    }
}

#[test]
fn first_sync_pauses_if_the_standby_may_have_served_users() {
    type Change = fn(&mut Model, u64);
    let cases: [(&str, u64, u64, Change); 9] = [
        ("the primary was rebuilt", HOUR, 365 * DAY, |_, _| {}),
        ("the primary was rebuilt a minute later", HOUR, HOUR + 60, |_, _| {}),
        ("only the UIDs differ", HOUR, HOUR, |_, _| {}),
        ("the primary is a backup", 30 * DAY, 30 * DAY, |standby, number| {
            write(standby, &with_writer(object("Widget", number, "primary", 30 * DAY), "", DAY));
        }),
        ("users edited objects", 30 * DAY, 20 * DAY, |standby, number| {
            write(standby, &with_writer(object("Widget", number, "standby", 20 * DAY), "", DAY));
        }),
        ("objects were changed at an unknown time", 30 * DAY, 20 * DAY, |standby, number| {
            write(standby, &object("Widget", number, "standby", 20 * DAY));
        }),
        ("users created objects on the first day", 30 * DAY, HOUR, |standby, number| {
            if number.is_multiple_of(2) {
                write(standby, &object("ConfigMap", number, "standby", 0));
            }
        }),
        ("the objects have no creation time", 30 * DAY, HOUR, |standby, number| {
            let mut object = object("Widget", number, "standby", 0);
            object["metadata"]["creationTimestamp"] = Value::Null;
            write(standby, &object);
        }),
        ("the values cannot be decrypted", 30 * DAY, HOUR, |standby, number| {
            let key = key(&object("Widget", number, "standby", 0)).into();
            standby.write(vec![Op::Put { key, value: "k8s:enc:aescbc:v1:other:secret".into(), lease: 0 }]);
        }),
    ];
    for (case, primary_age, standby_age, change) in cases {
        let mut pair = pair(primary_age, standby_age);
        (0..OBJECTS).for_each(|number| change(&mut pair.standby, number));
        assert_paused(pair, OBJECTS, case);
    }
}

#[test]
fn unused_standby_needs_no_approval_regardless_of_age() {
    for standby_age in [30 * DAY, 40 * DAY] {
        let mut created = pair(30 * DAY, standby_age);
        (0..20).for_each(|number| write(&mut created.primary, &object("ConfigMap", number, "primary", DAY)));
        let mut edited = pair(30 * DAY, standby_age);
        (0..30).for_each(|number| {
            write(&mut edited.primary, &with_writer(object("Widget", number, "primary", 30 * DAY), "", DAY));
        });
        for mut pair in [created, edited] {
            pair.run();
            assert_replaced(&pair);
        }
    }
}

#[test]
fn older_standby_with_few_edits_needs_approval_despite_a_larger_primary() {
    let mut pair = pair(HOUR, 365 * DAY);
    (0..100).for_each(|number| write(&mut pair.primary, &object("ConfigMap", number, "primary", HOUR)));
    (0..10).for_each(|number| {
        write(&mut pair.standby, &with_writer(object("Widget", number, "standby", 365 * DAY), "", DAY));
    });
    assert_paused(pair, OBJECTS, "used");
}

/// Production was rebuilt today, and the endpoints name its predecessor as the primary.
#[test]
fn first_sync_pauses_for_a_recently_rebuilt_cluster_that_serves_users() {
    const AGE: u64 = 12 * HOUR;
    type Change = fn(&mut Pair, u64);
    let cases: [(&str, u64, Change); 5] = [
        ("objects arrived all day", 80, |pair, number| {
            pair.standby.write(vec![Op::Delete { key: key(&object("Widget", number, "", 0)).into() }]);
            write(&mut pair.standby, &object("Widget", number, "standby", number % 10 * HOUR));
        }),
        ("programs edited objects", 60, |pair, number| {
            write(&mut pair.standby, &with_writer(object("Widget", number, "standby", AGE), "", AGE - HOUR));
        }),
        ("people edited objects", 30, |pair, number| {
            let mut edited = with_writer(object("Widget", number, "standby", AGE), "", AGE - 60);
            edited["metadata"]["managedFields"][1]["manager"] = json!("kubectl-edit");
            write(&mut pair.standby, &edited);
        }),
        ("it has more objects than the primary", 20, |pair, number| {
            write(&mut pair.standby, &object("ConfigMap", number, "standby", AGE));
        }),
        ("users have a new namespace", 20, |pair, number| {
            write(&mut pair.primary, &object("Widget", OBJECTS + number, "primary", DAY));
            write(&mut pair.standby, &object("ConfigMap", number, "standby", AGE));
            if number == 0 {
                let metadata = json!({ "name": "apps", "uid": "apps", "creationTimestamp": time(AGE) });
                let value = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata }).to_string().into();
                pair.standby.write(vec![Op::Put { key: "/registry/namespaces/apps".into(), value, lease: 0 }]);
            }
        }),
    ];
    for (case, count, change) in cases {
        let mut pair = pair(365 * DAY, AGE);
        (0..count).for_each(|number| change(&mut pair, number));
        assert_paused(pair, OBJECTS, case);
    }
}

#[test]
fn small_first_sync_backs_up_all_overwritten_values_and_needs_review_only_if_edited() {
    for (standby_age, is_edited) in [(2 * DAY, false), (30 * DAY, false), (2 * DAY, true)] {
        let mut pair = pair(30 * DAY, standby_age);
        pair.daemon.deletion_limits = DeletionLimits { count: OBJECTS, percent: 100 };
        if is_edited {
            write(&mut pair.standby, &with_writer(object("Widget", 7, "standby", standby_age), "", 0));
        }
        pair.run();
        assert_replaced(&pair);
        assert_eq!(pair.count("/etcd-sync/sim/saved/") as u64, OBJECTS);
        assert_eq!(pair.standby.get(&pair.keys().installation_saved).is_none(), is_edited);
    }
}

#[test]
fn new_standby_with_edited_config_maps_needs_approval() {
    let mut pair = pair(30 * DAY, HOUR);
    for number in 0..2 * OBJECTS {
        write(&mut pair.primary, &object("ConfigMap", number, "primary", 30 * DAY));
        (0..2).for_each(|_| write(&mut pair.standby, &object("ConfigMap", number, "standby", HOUR)));
    }
    assert_paused(pair, 3 * OBJECTS, "edited");
}

#[test]
fn first_sync_backs_up_standby_object_changed_after_cluster_installation() {
    let mut pair = pair(365 * DAY, 30 * DAY);
    write(&mut pair.standby, &with_writer(object("Widget", 7, "standby", 30 * DAY), "", DAY));
    pair.run();
    assert_replaced(&pair);
    assert_eq!(pair.count("/etcd-sync/sim/saved/"), 1);
    assert_eq!(pair.count("/etcd-sync/sim/saved//registry/acme.io/widgets/apps/007"), 1);
}

/// The next leader cannot detect a new standby again, because the copy has overwritten the installer's objects.
#[test]
fn new_standby_stays_exempt_from_overwrite_limit_after_leader_change() {
    let mut pair = pair(365 * DAY, HOUR);
    assert!(pair.daemon.campaign(&mut pair.standby));
    pair.daemon.begin(&pair.primary, &mut pair.standby, pair.now_ms.into(), 1);
    let is_copied = |pair: &Pair, number| {
        let key = key(&object("Widget", number, "", 0));
        pair.standby.get(key.as_bytes()).map(|kv| &kv.value) == pair.primary.get(key.as_bytes()).map(|kv| &kv.value)
    };
    let copied = |pair: &Pair| Vec::from_iter((0..OBJECTS).filter(|&number| is_copied(pair, number)));
    while copied(&pair).len() < 80 {
        match pair.daemon.reads.pop() {
            Some(read) => pair.answer(read),
            None if pair.commit() || pair.watch(Side::Primary) => {}
            None => pair.tick(),
        }
    }
    assert!(copied(&pair).len() < 100);
    for number in copied(&pair) {
        write(&mut pair.standby, &with_writer(object("Widget", number, "primary", 365 * DAY), "status", 0));
    }
    pair.take_over();
    assert_replaced(&pair);
    assert_eq!(pair.count("/etcd-sync/sim/saved/"), 0);
}

/// Returns two clusters with the same object names. The ages of their installations are in seconds.
fn pair(primary_age: u64, standby_age: u64) -> Pair {
    let mut pair = Pair::new(&ScopeConfig::default());
    (pair.now_ms, pair.daemon.deletion_limits) = (NOW * 1_000, DeletionLimits { count: 20, percent: 10 });
    for number in 0..OBJECTS {
        write(&mut pair.primary, &object("Widget", number, "primary", primary_age));
        write(&mut pair.standby, &object("Widget", number, "standby", standby_age));
    }
    pair
}

fn assert_replaced(pair: &Pair) {
    assert_eq!(pair.daemon.refused, None);
    for key in (0..OBJECTS).map(|number| key(&object("Widget", number, "", 0))) {
        let [primary, standby] = [&pair.primary, &pair.standby].map(|cluster| cluster.get(key.as_bytes()));
        assert_eq!(primary.map(|kv| &kv.value), standby.map(|kv| &kv.value));
    }
}

fn assert_paused(mut pair: Pair, count: u64, case: &str) {
    let before = pair.standby.revision;
    pair.run();
    let refused = &pair.daemon.refused;
    assert!(
        matches!(refused, Some(SessionRefusal::Overwrites { replaced, .. }) if *replaced == count),
        "{case}: {refused:?}"
    );
    let mut written = pair.standby.history().filter(|event| event.revision() > before);
    assert!(written.all(|event| event.key().starts_with(&pair.keys().root)), "{case}");
}

fn object(kind: &str, number: u64, cluster: &str, age: u64) -> Value {
    let (name, uid) = (format!("{number:03}"), format!("{cluster}-{number}"));
    let metadata = json!({ "name": name, "namespace": "apps", "uid": uid, "creationTimestamp": time(age) });
    json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata })
}

/// Records the object's creation, and a write to `subresource` that is `age` seconds old.
fn with_writer(mut object: Value, subresource: &str, age: u64) -> Value {
    let created = json!({ "manager": "installer", "time": object["metadata"]["creationTimestamp"] });
    let written = json!({ "manager": "other", "time": time(age), "subresource": subresource });
    object["metadata"]["managedFields"] = json!([created, written]);
    object
}

fn time(age: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(NOW - age)).to_string()
}

fn key(object: &Value) -> String {
    let resource = if object["kind"] == "Widget" { "acme.io/widgets" } else { "configmaps" };
    format!("/registry/{resource}/apps/{}", object["metadata"]["name"].as_str().expect("it has a name"))
}

fn write(cluster: &mut Model, object: &Value) {
    cluster.write(vec![Op::Put { key: key(object).into(), value: object.to_string().into(), lease: 0 }]);
}
