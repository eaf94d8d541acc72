use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_model::recovery::brake::edited_releases;
use etcd_sync_model::recovery::relations::Group;
use etcd_sync_undo_log::EntryKind::{self, Deleted, Marked, Updated};
use etcd_sync_undo_log::{Commit, Entry, History, Moment, Part, Segment, UndoLog, Version};

use super::*;
use crate::commands::rewind::plan::bursts::{Source, find};

/// Each change has its time in seconds, and their revisions count from 11.
fn history(changes: impl IntoIterator<Item = (u64, EntryKind, KeyValue)>) -> History {
    let mut segment = Segment::default();
    for (revision, (seconds, kind, kv)) in (11..).zip(changes) {
        let previous = Some(Version { value: kv.value, is_waiting: false });
        let entry = Entry { key: kv.key, kind: kind.into(), revision, previous, ..Entry::default() };
        segment.push(&Commit { at_ms: seconds * 1_000, entries: vec![entry], ..Commit::default() });
    }
    let earliest = Moment { revision: PrimaryRevision(10), at_ms: UnixMs::ZERO };
    let log = UndoLog {
        earliest,
        latest: PrimaryRevision(99),
        complete_ms: UnixMs::ZERO,
        resync_revision: PrimaryRevision::ZERO,
        segments: vec![segment.compress().into()],
    };
    History::of(Part { log, primary: ClusterId::UNKNOWN, ending: None })
}

/// The flags of the printed commands.
fn printed(changes: impl IntoIterator<Item = (u64, EntryKind, KeyValue)>) -> Vec<String> {
    let history = &history(changes);
    let scope =
        &Scope::new(&ScopeConfig { plain_prefixes: vec!["/gateway/".into()], ..ScopeConfig::default() }).unwrap();
    let bursts = find(Source { history, scope, keyring: &Keyring::none(), is_former: false, braked_ms: None }).unwrap();
    bursts.into_iter().map(|burst| burst.command.replace("etcd-sync rewind restore ", "")).collect()
}

#[test]
fn slow_namespace_is_one_burst_that_has_no_end_until_it_is_gone() {
    let changes = [
        (0, Marked, plain("namespaces/shop")),
        (35, Deleted, plain("configmaps/shop/a")),
        (40, Deleted, plain("namespaces/shop")),
    ];
    assert_eq!(printed(changes[..2].to_vec()), ["--to revision:10 --namespace shop"]);
    assert_eq!(printed(changes), ["--to revision:10 --until revision:13 --namespace shop"]);
}

#[test]
fn key_that_is_revoked_after_the_routes_is_not_part_of_their_burst() {
    let deletion = |seconds, key: String| (seconds, Deleted, key_value(&key.into(), &"value".into()));
    for seconds in [3, 15] {
        let routes = (0..12).map(|number| deletion(0, format!("/gateway/routes/{number}")));
        let commands = printed(routes.chain([deletion(seconds, "/gateway/keys/a".to_owned())]));
        assert_eq!(commands, ["--to revision:10 --until revision:22 --below /gateway/routes/"]);
    }
}

#[test]
fn crd_and_its_objects_in_all_namespaces_are_one_burst() {
    let crd = plain("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com");
    let objects = (0..12).map(|number| (1, Deleted, plain(&format!("example.com/widgets/shop/{number}"))));
    let commands = printed([(0, Marked, crd.clone())].into_iter().chain(objects).chain([(2, Deleted, crd)]));
    let selection = "--kind customresourcedefinitions.apiextensions.k8s.io --name widgets.example.com";
    assert_eq!(commands, [format!("--to revision:10 --until revision:24 {selection}")]);
}

#[test]
fn cluster_role_gets_a_command_only_if_it_was_deleted_with_a_namespace() {
    let count =
        |seconds| printed([(0, Deleted, plain("namespaces/shop")), (seconds, Deleted, plain("clusterroles/a"))]).len();
    assert_eq!([1, 8].map(count), [2, 1]);
}

#[test]
fn uninstallation_begins_with_the_edit_of_its_record_and_an_upgrade_is_none() {
    let record = |revision: u32, status: &str| {
        object(&format!("secrets/shop/sh.helm.release.v1.shop.v{revision}"), json!({"labels": {"status": status}}))
    };
    let changes = [
        (0, Updated, record(1, "deployed")),
        (0, Updated, record(2, "pending-upgrade")),
        (1, Updated, record(2, "deployed")),
        (60, Deleted, record(1, "superseded")),
        (60, Deleted, record(2, "uninstalling")),
    ];
    assert!(printed(changes[..2].to_vec()).is_empty());
    assert_eq!(printed(changes[..3].to_vec()), ["--to revision:12 --namespace shop"]);
    assert_eq!(printed(changes), ["--to revision:12 --until revision:15 --namespace shop"]);
}

#[test]
fn brake_needs_the_records_of_an_edited_release_only() {
    let record = |name: &str| plain(&format!("secrets/shop/sh.helm.release.v1.{name}.v1"));
    let changes = [(0, Deleted, record("a")), (0, Updated, record("b")), (0, Updated, plain("secrets/shop/c"))];
    let edited = Vec::from_iter(edited_releases(&history(changes), &scope()).unwrap());
    assert_eq!(edited, [Group::Release { namespace: "shop".into(), name: "b".into() }]);
}
