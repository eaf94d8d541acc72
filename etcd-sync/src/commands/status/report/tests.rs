use common_text::UnixMs;
use common_text::style::{Palette, Tone};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Evidence, Topic};
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::fixture::checkpoint;
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::state::{Checkpoint, Condition, Phase, PrimaryContact};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::snapshot::Candidate;

use super::*;

impl Status {
    /// All rows, one line each, with a single space after the label.
    fn table(&self, palette: Palette) -> String {
        let rows = [self.overview(None, palette), self.problems(palette), self.details(), self.positions()].concat();
        rows.iter().map(|(label, text)| format!("{label} {text}\n")).collect()
    }
}

#[track_caller]
fn assert_shows(status: &Status, part: &str) {
    let table = status.table(Palette::PLAIN);
    assert!(table.contains(part), "{table}");
}

fn contact(revision: i64, stalled: bool) -> Option<PrimaryContact> {
    Some(PrimaryContact { revision: PrimaryRevision(revision), at_ms: UnixMs(2_000), stalled })
}

fn entry(value: &'static str) -> Option<KeyValue> {
    Some(KeyValue { key: "key".into(), value: value.into(), create_revision: 1, mod_revision: 1, lease: 0 })
}

fn fact<T: Clone>(value: T) -> Fact<T> {
    Fact::decode(entry(""), |_| Ok(value))
}

fn record() -> ClusterSnapshot {
    let candidate =
        |holder: &str, epoch| Candidate { key: "key".into(), holder: holder.into(), epoch: StandbyRevision(epoch) };
    ClusterSnapshot {
        revision: StandbyRevision(40),
        role_entry: entry("standby"),
        checkpoint: fact(Checkpoint { revision: PrimaryRevision(153), at_ms: UnixMs(1_000), ..checkpoint() }),
        candidates: vec![candidate("pod-a", 7), candidate("pod-b", 9)],
        copied: entry(r#"{"done": 3, "total": 8}"#),
        primary_contact: contact(153, false),
        ..ClusterSnapshot::default()
    }
}

fn streaming() -> Status {
    Status {
        link: "main".into(),
        standby_name: None,
        others: vec![],
        record: record(),
        guards: GuardStatus::default(),
        rewind: Reach::default(),
        primary: Ok(Head { cluster: ClusterId(0xc1), revision: PrimaryRevision(160) }),
        former_primary: None,
        saved: 0,
        reverted: RevertedEdits::default(),
        damage: BTreeMap::new(),
        waiting: 0,
        now_ms: UnixMs(2_500),
    }
}

#[test]
fn streaming_link_shows_leader_checkpoint_and_lag() {
    let status = streaming();
    assert!(status.is_replicating());
    let expected = "\
Pair          main
Role          standby
Phase         streaming
Leader        pod-a
Standing by   pod-b
Rewind        off: this pair has no undo log. Set --rewind-window to start one
";
    assert_eq!(text::table(&status.details()), expected);
    let expected = "\
Epoch         7
Checkpoint    primary revision 153
Last written  1.5 s ago
Primary ID    c1
Primary now   revision 160, 7 ahead of the checkpoint
Revisions     clients with watches must be restarted after a switch. A resumed
              watch would get neither changes nor an error (standby revision 40,
              primary 160)
";
    assert_eq!(text::table(&status.positions()), expected);
    let two_links_table = Status { others: vec!["prod (/other/)".into()], ..status.clone() }.table(Palette::PLAIN);
    assert!(two_links_table.contains("\nOther pairs prod (/other/)\n"), "{two_links_table}");
    let json = status.json();
    assert_eq!((&json["lagRevisions"], &json["candidates"]), (&json!(7), &json!(["pod-b"])));
}

#[test]
fn link_with_a_silent_primary_is_not_replicating() {
    let unreachable_status = Status { primary: Err(ReadError::Failed("refused".into())), ..streaming() };
    assert!(unreachable_status.is_replicating(), "the synchronizer has seen it just now");
    let silent = Status { now_ms: UnixMs(62_000), ..unreachable_status };
    assert!(!silent.is_replicating());
    assert_shows(&silent, "SILENT no contact with the primary for 1m");
}

#[test]
fn last_primary_contact_time_falls_back_to_the_checkpoint_time() {
    let started = Status { record: ClusterSnapshot { primary_contact: None, ..record() }, ..streaming() };
    let unreachable = Status { primary: Err(ReadError::Failed("refused".into())), ..started.clone() };
    for (status, row) in [(started, "STALLED"), (unreachable, "SILENT")] {
        assert!(status.is_replicating(), "{}", status.table(Palette::PLAIN));
        let later = Status { now_ms: UnixMs(62_000), ..status };
        assert!(!later.is_replicating());
        assert_shows(&later, row);
    }
}

#[test]
fn status_shows_full_copy_as_stalled_while_the_leader_reports_a_stall() {
    let resync = Checkpoint { phase: Phase::Resync, revision: PrimaryRevision(160), ..checkpoint() };
    let stalled = Status {
        record: ClusterSnapshot { checkpoint: fact(resync), primary_contact: contact(160, true), ..record() },
        ..streaming()
    };
    assert!(!stalled.is_replicating());
    assert_shows(&stalled, "STALLED");
    let later = Status { now_ms: UnixMs(62_000), ..stalled };
    assert!(later.is_replicating(), "a copy that makes progress again stops reporting");
}

#[test]
fn paused_copy_shows_its_cause_and_progress() {
    let copying = Checkpoint { phase: Phase::FirstSync, revision: PrimaryRevision::ZERO, offset: 2, ..checkpoint() };
    let paused = Condition {
        reason: Default::default(),
        paused: "no space".into(),
        since_ms: UnixMs(500),
        holder: "pod-a".into(),
    };
    let status = Status {
        record: ClusterSnapshot { checkpoint: fact(copying), condition: Some(paused), ..record() },
        primary: Err(ReadError::Failed("no answer".into())),
        ..streaming()
    };
    assert!(!status.is_replicating());
    let table = status.table(Palette::PLAIN);
    for row in [
        "PAUSED no space (for 2.0 s, reported by pod-a)\n",
        "Phase first-sync (3 of 8 keys)\n",
        "Checkpoint primary revision 0, 2 changes into it\n",
        "Primary now not known: no answer\n",
    ] {
        assert!(table.contains(row), "{table}");
    }
    assert!(status.table(Palette::COLORED).contains(&Palette::COLORED.paint(Tone::Bad, "PAUSED")));
    assert_eq!(status.json()["lagRevisions"], Value::Null);
}

#[test]
fn status_shows_approvals_and_saved_values() {
    let request = ApprovalRequest {
        format: ApprovalRequest::FORMAT,
        topic: Topic::OtherHistory,
        evidence: Evidence::WitnessMissing { key: "/a".into(), revision: PrimaryRevision(1) },
        primary: ClusterId(0xc1),
        losses: None,
        asked_ms: UnixMs(500),
        holder: "pod-a".into(),
    };
    let approval = Approval {
        format: Approval::FORMAT,
        resync: false,
        topic: Topic::OtherHistory,
        evidence: Evidence::WitnessMissing { key: "/a".into(), revision: PrimaryRevision(1) },
        primary: ClusterId(0xc1),
        primary_raft: None,
        standby_revision: None,
        groups: vec![],
        earlier: vec![],
        given_ms: UnixMs(1_500),
        by: "me".into(),
    };
    let pending = Status {
        record: ClusterSnapshot { approval_request: fact(request.clone()), ..record() },
        saved: 1,
        ..streaming()
    };
    for row in [
        "APPROVAL other-history, for 2.0 s: run `etcd-sync accept` to see the possible loss and approve it\n",
        "Saved values 1, saved before they were deleted or replaced: see `etcd-sync restore --saved`\n",
    ] {
        assert_shows(&pending, row);
    }
    let json = pending.json();
    assert_eq!((&json["question"]["topic"], &json["saved"]), (&json!("other-history"), &json!(1)));
    let approved = Status {
        record: ClusterSnapshot { approval: fact(approval.clone()), ..pending.record.clone() },
        ..pending.clone()
    };
    assert_shows(&approved, "other-history, for 2.0 s: accepted by me 1.0 s ago");
    for other in [
        Approval {
            evidence: Evidence::WitnessMissing { key: "/a".into(), revision: PrimaryRevision(2) },
            ..approval.clone()
        },
        Approval { primary: ClusterId(0xc2), ..approval },
    ] {
        let table =
            Status { record: ClusterSnapshot { approval: fact(other), ..pending.record.clone() }, ..pending.clone() }
                .table(Palette::PLAIN);
        assert!(table.contains("run `etcd-sync accept`"), "{table}");
    }
}

#[test]
fn status_lists_keys_that_other_clients_changed_or_keep_changing() {
    let damage =
        |touch, contested| Damage { touch, since_ms: UnixMs::ZERO, times: 0, contested, manager: None, unsaved: false };
    let mut keys: BTreeMap<String, Damage> =
        (0..5).map(|n| (format!("/registry/configmaps/a/{n}"), damage(DamageKind::Deleted, false))).collect();
    let contested = Damage { manager: Some("relabeler".into()), ..damage(DamageKind::Edited, true) };
    keys.insert("/registry/deployments/a/web".into(), contested);
    keys.insert("/registry/deployments/a/other".into(), damage(DamageKind::Edited, true));
    let status = Status { damage: keys, ..streaming() };
    let table = status.table(Palette::PLAIN);
    assert!(table.contains("/registry/configmaps/a/2 (deleted) and 2 more\n"), "{table}");
    assert!(
        table.contains("repairs are delayed: /registry/deployments/a/other (edited, by an unknown writer), "),
        "{table}"
    );
    assert!(table.contains("/registry/deployments/a/web (edited, by relabeler)\n"), "{table}");
    assert_eq!(status.json()["damage"]["/registry/configmaps/a/0"]["touch"], "deleted");
}

#[test]
fn new_link_shows_that_nothing_has_run() {
    let nothing = Status { record: ClusterSnapshot::default(), ..streaming() };
    assert!(!nothing.is_replicating());
    let expected = "\
Direction none
Pair main
Role none yet: nothing has run
Phase nothing was ever synchronized
Leader none: no synchronizer is running
Primary now revision 160
";
    assert_eq!(nothing.table(Palette::PLAIN), expected);
}

#[test]
fn lag_is_a_time_and_never_claims_more_than_the_record_shows() {
    let head = |revision| Ok(Head { cluster: ClusterId(0xc1), revision: PrimaryRevision(revision) });
    for (status, lag) in [
        (Status { primary: head(153), ..streaming() }, "0 s"),
        (streaming(), "at most 0.5 s"),
        (
            Status { record: ClusterSnapshot { primary_contact: contact(158, false), ..record() }, ..streaming() },
            "at least 0.5 s",
        ),
        (Status { primary: head(100), ..streaming() }, "not known; the standby was last written 1.5 s ago"),
        (
            Status { record: ClusterSnapshot { primary_contact: None, ..record() }, ..streaming() },
            "not known; the standby was last written 1.5 s ago",
        ),
    ] {
        let table = status.table(Palette::PLAIN);
        assert!(table.contains(&format!("\nLag {lag}\n")), "{table}");
    }
}
