//! Approvals and requests as releases c497b89 and 082be663 store them.

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::approval::{BrakeTrigger, Evidence, Topic};
use etcd_sync_core::link::history::{Contradiction, KeyConflict};
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_pair::compat::approvals::{decode_approval, decode_request, encode_approval, encode_request};
use serde_json::{Value, json};

use crate::recording::replay;
use crate::{SECOND, THIRD, build};

/// Every form of sentence in those releases, with its meaning.
fn released_sentences() -> Vec<(&'static str, Evidence)> {
    let key = || "/a".to_owned();
    let raft = |contradiction| Evidence::PrimaryRaft { contradiction };
    let brake = |trigger, applied| Evidence::Brake { trigger, applied };
    let index_back = Contradiction::IndexBack { now: 5, seen: 9 };
    vec![
        (
            "the primary is cluster 12, the record names a1",
            Evidence::OtherCluster { recorded: ClusterId(0xa1), found: ClusterId(0x12) },
        ),
        ("its revision went back from 9 to 5", raft(Contradiction::RevisionBack { now: 5, seen: 9 })),
        ("its revision went back from 9 to 6", raft(Contradiction::RevisionBack { now: 6, seen: 9 })),
        (
            "its revision went back from 9 to 05",
            Evidence::Unrecognized { text: "its revision went back from 9 to 05".into() },
        ),
        ("its raft log went back from entry 9 to 5", raft(index_back)),
        (
            "its raft log is another one (applied index - revision was at least 9, and is at most -5)",
            raft(Contradiction::DistanceFell { now: -5, seen: 9 }),
        ),
        (
            "its raft log went back from entry 9 to 5; the record is from 2026-01-02T03:04:05Z",
            Evidence::StandbyRaft { contradiction: index_back, from: "2026-01-02T03:04:05Z".into() },
        ),
        (
            "/a was changed at revision 5, which was followed up to 9, where it had another value",
            Evidence::RecordedKey { conflict: KeyConflict::Changed { key: key(), found: 5, recorded: 9 } },
        ),
        (
            "/a was created at revision 5, but the one that was followed created it at 9",
            Evidence::RecordedKey { conflict: KeyConflict::Created { key: key(), found: 5, recorded: 9 } },
        ),
        (
            "its revision 5 is not the change of /a that was followed",
            Evidence::WitnessMissing { key: key(), revision: PrimaryRevision(5) },
        ),
        (
            "/a has another value at revision 5 than the one that was mirrored",
            Evidence::ValueDiffers { key: key(), revision: PrimaryRevision(5) },
        ),
        (
            "it changed /{key} at revision 1 at revision 5, which was never applied here",
            Evidence::UnappliedChange { key: "/{key} at revision 1".into(), revision: PrimaryRevision(5) },
        ),
        ("the primary has no key in scope", Evidence::EmptyPrimary),
        ("the primary has much less to synchronize than the standby", Evidence::SmallerPrimary),
        ("the first sync would replace more values than the limit", Evidence::OverwriteLimit),
        ("a copy would take away more than the limit", Evidence::DeletionLimit),
        (
            "nothing proves the primary's history, and a copy would take away more than can be saved",
            Evidence::SaveLimit,
        ),
        (
            "9 keys of this standby are deleted on the primary within 60 s, or marked for deletion: the limit is 5",
            brake(BrakeTrigger::KeyCount { keys: 9, limit: 5 }, None),
        ),
        (
            "9 keys of this standby are deleted on the primary within 60 s, or marked for deletion: the limit is 5; \
             4 of them are gone here already",
            brake(BrakeTrigger::KeyCount { keys: 9, limit: 5 }, Some(4)),
        ),
        (
            "all 9 secrets that this standby has are deleted on the primary within 60 s, or marked for deletion",
            brake(BrakeTrigger::WholeResource { resource: "secrets".into(), keys: 9 }, None),
        ),
        (
            "all 9 keys below /a that this standby has are deleted on the primary within 60 s, or marked for deletion",
            brake(BrakeTrigger::WholePrefix { prefix: key(), keys: 9 }, None),
        ),
        (
            "the CRD a.b.io is deleted on the primary, or marked for deletion, and this standby has 1 objects of it",
            brake(BrakeTrigger::Crd { name: "a.b.io".into(), objects: 1 }, None),
        ),
    ]
}

fn old_request(sentence: &str) -> Value {
    json!({"format": 1, "topic": "brake", "evidence": sentence, "primary": "c1", "askedMs": 1, "holder": "pod"})
}

fn old_approval(sentence: &str) -> Value {
    json!({
        "format": 1, "topic": "brake", "evidence": sentence, "primary": "c1", "groups": [], "givenMs": 1, "by": "me",
        "earlier": [{"topic": "other-history", "evidence": sentence}],
    })
}

#[test]
fn legacy_evidence_text_is_parsed_and_round_trips() -> Result<()> {
    for (sentence, evidence) in released_sentences() {
        let mut old = old_request(sentence);
        let request = decode_request(&serde_json::to_vec(&old)?)?;
        assert_eq!(request.evidence, evidence);
        assert_eq!(json!(request)["evidence"], evidence.to_string());
        old["evidenceData"] = json!(evidence);
        assert_eq!(serde_json::from_slice::<Value>(&encode_request(&request))?, old);

        let mut old = old_approval(sentence);
        let approval = decode_approval(&serde_json::to_vec(&old)?)?;
        old["evidenceData"] = json!(evidence);
        old["earlier"][0]["evidenceData"] = json!(evidence);
        assert_eq!(serde_json::from_slice::<Value>(&encode_approval(&approval))?, old);
    }
    Ok(())
}

#[test]
fn legacy_approval_matches_only_the_evidence_in_its_text() -> Result<()> {
    for (approved, _) in released_sentences() {
        let approval = decode_approval(&serde_json::to_vec(&old_approval(approved))?)?;
        for (sentence, evidence) in released_sentences() {
            for topic in [Topic::Brake, Topic::OtherHistory] {
                assert_eq!(approval.matches(topic, &evidence), sentence == approved, "{approved} / {sentence}");
            }
            assert!(!approval.matches(Topic::Deletions, &evidence));
        }
    }
    Ok(())
}

#[test]
fn request_decoder_uses_legacy_text_only_if_evidence_type_is_unknown() -> Result<()> {
    let unrecognized = Evidence::Unrecognized { text: "new words".into() };
    for (kind, expected) in [("save-limit", Evidence::SaveLimit), ("future", unrecognized)] {
        let mut stored = old_request("new words");
        stored["evidenceData"] = json!({ "kind": kind });
        assert_eq!(decode_request(&serde_json::to_vec(&stored)?)?.evidence, expected);
    }
    Ok(())
}

#[test]
fn invalid_and_newer_records_are_refused() {
    for value in ["", "7", "[]", r#"{"format":1,"evidence":7,"earlier":[7]}"#] {
        assert!(matches!(decode_approval(value.as_bytes()), Err(BadRecord::Unreadable { .. })), "{value}");
    }
    assert!(matches!(decode_request(br#"{"format":2}"#), Err(BadRecord::OtherFormat { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_the_recorded_request_of_each_release() -> Result<()> {
    for release in [SECOND, THIRD] {
        let link = replay(release, "paused").await?;
        let status = build::json(&link.run("status", &["--output=json"]).await?)?;
        let request = &status["question"];
        ensure!(request["evidenceData"]["kind"] == "other-cluster" && request["evidence"].is_string(), "{status}");
    }
    Ok(())
}
