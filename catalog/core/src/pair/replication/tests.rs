use serde_json::{Value, json};

use super::*;
use crate::feed::{FillProgress, TimelineStart};
use crate::pair::samples::{row, with};
use crate::pair::{ReplicationState, RowPair};
use crate::query::parse_group_resource;
use crate::row::Ended;

const KEY: &str = "/registry/deployments/shop/web";

fn at(revision: i64) -> Position {
    Position { timeline: 0, revision }
}

fn record(entries: &[(&str, String)]) -> Option<LinkRecord> {
    let entries = entries.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
    Some(LinkRecord { link: "l".into(), entries })
}

fn primary() -> Feed {
    let etcd_cluster_id = "c1".to_owned();
    let scope_fingerprint = "s1".to_owned();
    Feed { cluster: "a".into(), position: at(120), etcd_cluster_id, scope_fingerprint, ..Feed::default() }
}

/// Runs `Replication::find` against a checkpoint at revision 100 and time 5,000. `fields` overrides checkpoint fields,
/// and `more` adds link record entries.
fn find(primary: &Feed, fields: Value, more: &[(&str, String)]) -> Result<Replication, NoVerdict> {
    let mut checkpoint = json!({
        "format": 1, "primary": "c1", "phase": "streaming", "revision": 100, "offset": 0, "epoch": 1, "writes": 1,
        "scope": "s1", "seen": 1, "base": 1, "at_ms": 5_000,
    });
    checkpoint.as_object_mut().unwrap().extend(fields.as_object().cloned().unwrap_or_default());
    let entries = [&[("role", "standby".to_owned()), ("l/checkpoint", checkpoint.to_string())], more].concat();
    let standby = Feed { cluster: "b".into(), link: record(&entries), ..Feed::default() };
    Replication::find(primary, &[primary.clone(), standby])
}

fn streaming() -> Replication {
    find(&primary(), json!({}), &[]).unwrap()
}

fn promotion(at_ms: u64) -> (&'static str, String) {
    let promotion =
        json!({"format": 1, "run": "r", "how": "failover", "primary": "c2", "revision": 1, "offset": 0, "atMs": at_ms});
    ("promotion", promotion.to_string())
}

#[test]
fn a_partly_applied_revision_counts_as_unreplicated() {
    assert_eq!(streaming().applied, at(100));
    assert_eq!(find(&primary(), json!({"offset": 3}), &[]).unwrap().applied, at(99));
}

#[test]
fn checkpoint_stays_usable_after_failover_until_roles_are_swapped() {
    assert!(!streaming().promoted);
    assert!(find(&primary(), json!({}), &[("role", "primary".into())]).unwrap().promoted);
    let with_own = |entry| find(&Feed { link: record(&[entry]), ..primary() }, json!({}), &[]).err();
    assert_eq!(with_own(promotion(4_000)), None);
    assert_eq!(with_own(promotion(6_000)), Some(NoVerdict::NotReplicated("b".into())));
    assert_eq!(with_own(("role", "standby".into())), Some(NoVerdict::NotReplicated("b".into())));
}

#[test]
fn replication_state_is_unknown_if_checkpoint_is_not_comparable() {
    let refusal = |feed: Feed, fields| find(&feed, fields, &[]).unwrap_err();
    assert_eq!(refusal(primary(), json!({"phase": "resync"})), NoVerdict::NotStreaming(Phase::Resync));
    assert!(matches!(refusal(primary(), json!({"scope": "s2"})), NoVerdict::OtherScope { .. }));
    assert!(matches!(refusal(primary(), json!({"primary": "c2"})), NoVerdict::OtherHistory(_)));
    assert!(matches!(refusal(primary(), json!({"format": 99})), NoVerdict::BadRecord(_)));
    assert_eq!(refusal(Feed { source: Source::Mirror, ..primary() }, json!({})), NoVerdict::Mirrored);
    assert_eq!(refusal(Feed { source: Source::Kubernetes, ..primary() }, json!({})), NoVerdict::NoStandby);
}

#[test]
fn checkpoint_older_than_current_timeline_is_rejected() {
    let accepts = |(revision, time_ms)| {
        find(&Feed { timeline_start: Some(TimelineStart { revision, time_ms }), ..primary() }, json!({}), &[]).is_ok()
    };
    assert_eq!([(100, 5_000), (101, 4_000), (50, 6_000)].map(accepts), [true, false, false]);
}

#[test]
fn checkpoint_is_rejected_if_row_revisions_contradict_synchronizer_record() {
    let witness = json!({"witness": {"key": KEY, "revision": 90, "deleted": false, "last": true}});
    let changed = json!([{"key": KEY, "revision": 90, "hash": "h", "standbyRevision": 0}]);
    let history = json!({
        "format": 1, "primary": "c1", "revision": 100, "consistent": 100, "changed": changed, "created": [], "atMs": 0,
    });
    let by_witness = find(&primary(), witness, &[]).unwrap();
    let by_record = find(&primary(), json!({}), &[("l/history", history.to_string())]).unwrap();
    for (replication, expected) in [(by_witness, [false, true, true, true]), (by_record, [false, true, false, true])] {
        assert_eq!(replication.evidence_keys().collect::<Vec<_>>(), [KEY]);
        let accepts = |feed: &Feed, revision| {
            replication.check_evidence(feed, &[row("a", "web", revision, json!({})).row]).is_ok()
        };
        assert_eq!([80, 90, 95, 110].map(|revision| accepts(&primary(), revision)), expected);
        assert!(accepts(&Feed { position: at(85), ..primary() }, 80));
    }
}

#[test]
fn gaps_are_reported_if_feed_may_have_missed_changes() {
    let gaps = |feed: Feed, horizon| streaming().gaps(&feed, at(horizon)).join("; ");
    let excluding = |resource: &str| Feed { excluded_resources: vec![resource.to_owned()], ..primary() };
    assert_eq!(gaps(excluding("events"), 100), "");
    assert_eq!(gaps(Feed { position: at(100), ..excluding("secrets") }, 100), "");
    assert!(gaps(excluding("secrets"), 100).contains("does not store secrets"));
    assert!(gaps(primary(), 101).contains("deletions are unknown"));
    assert!(gaps(Feed { watched_from: 101, ..primary() }, 1).contains("deletions are unknown"));
    assert!(gaps(Feed { position: at(99), ..primary() }, 1).contains("behind the checkpoint"));
    assert!(gaps(Feed { fill: Some(FillProgress::default()), ..primary() }, 1).contains("not finished"));
}

#[test]
fn paused_kinds_and_oversized_keys_are_reported_as_skipped() {
    let paused = ("l/paused-kinds", json!({"jobs": {"why": "unserved", "stored": "batch/v2"}}).to_string());
    let edited = [("l/edited//big", json!({"valueBytes": 9}).to_string()), ("l/edited//other", String::new())];
    assert!(find(&primary(), json!({}), &[paused]).unwrap().skips_changes() && !streaming().skips_changes());
    assert_eq!(find(&primary(), json!({}), &edited).unwrap().too_large, ["/big"]);
}

#[test]
fn a_secret_counts_as_replicated_only_if_the_checkpoint_covers_it() {
    let secret =
        |cluster| with(row(cluster, "web", 1, json!({})), |row| row.resource = parse_group_resource("secrets"));
    let sides = RowPair { left: Some(secret("a")), right: Some(secret("b")) };
    let state_with = |entry: (&str, Value)| {
        ReplicationState::of(&sides, Some(&find(&primary(), json!({}), &[(entry.0, entry.1.to_string())]).unwrap()))
    };
    let pause = json!({"why": "unreadable", "key": KEY, "problem": "no key"});
    assert_eq!(state_with(("l/paused-kinds", json!({"jobs.batch": pause}))), Some(ReplicationState::Replicated));
    assert_eq!(state_with(("l/paused-kinds", json!({"secrets": pause}))), Some(ReplicationState::Different));
    assert_eq!(state_with((&format!("l/edited/{KEY}"), json!({"valueBytes": 9}))), Some(ReplicationState::Different));
    assert_eq!(ReplicationState::of(&sides, None), Some(ReplicationState::Different));
}

#[test]
fn only_in_scope_changes_after_checkpoint_are_unreplicated() {
    let object = |created, revision| with(row("a", "web", revision, json!({})), |row| row.create_revision = created);
    let deleted = |created, revision| StoredRow {
        ended: Some(Ended { position: at(revision), time_ms: 0, deleted: true }),
        ..object(created, created)
    };
    let cases = [
        (object(1, 100), None),
        (object(100, 101), Some(ChangeKind::Changed)),
        (object(101, 102), Some(ChangeKind::Created)),
        (deleted(1, 100), None),
        (deleted(1, 101), Some(ChangeKind::Deleted)),
        (deleted(101, 102), Some(ChangeKind::Transient)),
        (with(object(1, 101), |row| row.in_scope = Some(false)), None),
        (with(object(1, 101), |row| row.waiting = true), None),
    ];
    for (stored, change) in cases {
        assert_eq!(streaming().change(&stored), change, "{stored:?}");
    }
}
