use etcd_sync_core::object::Owner;
use serde_json::json;

use crate::fixture::scope;

use super::*;

fn kv(key: Bytes, value: &'static str) -> KeyValue {
    KeyValue { key, value: value.into(), create_revision: 1, mod_revision: 1, lease: 0 }
}

fn item(key: &str, uid: &str, owners: &[&str]) -> Item {
    let kv = kv(Bytes::copy_from_slice(key.as_bytes()), "v");
    let owners = owners.iter().map(|&uid| Owner { uid: uid.into(), ..Owner::default() }).collect();
    Item::new(&kv, Some(&Header { kind: "K".into(), uid: uid.into(), owners, ..Header::default() }), false)
}

#[test]
fn decision_to_restore_a_key_depends_on_scope_and_current_values() {
    let scope = scope();
    let saved = item("/registry/configmaps/apps/a", "a", &[]);
    let stored = |value: &'static str| kv(saved.key.clone(), value);
    assert_eq!(saved.state(&scope, None, false), State::Absent);
    assert_eq!(saved.state(&scope, None, true), State::OnPrimary);
    assert_eq!(saved.state(&scope, Some(&stored("v")), true), State::Same);
    assert_eq!(saved.state(&scope, Some(&stored("w")), false), State::Differs);
    for key in
        ["/etcd-sync/default/role", "/registry/configmaps/kube-system/a", "/registry/minions/a", "compact_rev_key"]
    {
        assert_eq!(item(key, "a", &[]).state(&scope, None, false), State::OutOfScope, "{key}");
    }
}

#[test]
fn restore_report_lists_every_key_state() {
    let items = [item("/a", "a", &[]), item("/b", "b", &[]), item("/c", "c", &[])];
    let states = [State::Absent, State::Absent, State::Differs];
    let report = RestoreTally::new(items.iter().zip(states));
    assert!(!report.is_good());
    assert_eq!(
        report.text(&scope(), Some(1)),
        concat!(
            "        2  to restore\n",
            "             /a\n",
            "             … and 1 more (--limit 0 shows all)\n",
            "        1  skipped: present with a different value; on a primary, use `rewind restore --from` with --revert-edits\n",
            "             /c\n",
        )
    );
    assert_eq!(json!(report.json())[0], json!({ "state": "absent", "count": 2, "keys": ["/a", "/b"] }));
}

#[test]
fn undecryptable_values_are_reported_and_treated_as_possible_dependents() {
    let encrypted = Item { undecryptable: true, ..item("/a", "", &[]) };
    assert!(encrypted.may_be_owned() && item("/b", "b", &["a"]).may_be_owned() && !item("/c", "c", &[]).may_be_owned());
    let report = |state| RestoreTally::new([(&encrypted, state), (&item("/c", "c", &[]), state)].into_iter());
    assert_eq!((report(State::Absent).undecryptable(), report(State::Restored).undecryptable()), (1, 1));
    assert!(report(State::Absent).text(&scope(), None).contains("Note: 1 of these cannot be decrypted"));
    assert!(report(State::Same).undecryptable() == 0 && !report(State::Same).text(&scope(), None).contains("Note"));
}

#[test]
fn large_report_counts_its_keys_by_kind() {
    let key =
        |number: usize| format!("/registry/{}/shop/{number}", if number < 200 { "configmaps" } else { "secrets" });
    let items = Vec::from_iter((0..230).map(|number| Item { key: key(number).into(), ..item("/a", "a", &[]) }));
    let report = RestoreTally::new(items.iter().map(|item| (item, State::Absent)));
    let expected =
        "      230  to restore\n             configmaps: 200, secrets: 30\nTo list the keys, pass --limit 0.\n";
    assert_eq!(report.text(&scope(), None), expected);
}
