use common_text::UnixMs;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use serde_json::{Value, json};

use super::*;
use crate::journal::{Command, Run, Step};
use crate::saved::Location;

/// The outcome as releases 14450b8 to 35ce0624 declare it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "outcome", content = "what")]
enum EarlierOutcome {
    Done(String),
    Skipped(String),
    Warned(String),
    Failed(String),
}

fn each_status() -> [(StepOutcome, EarlierOutcome); 4] {
    [
        (StepOutcome::done(Details::MessageOnly, "a"), EarlierOutcome::Done("a".into())),
        (StepOutcome::skipped(Details::MessageOnly, "b"), EarlierOutcome::Skipped("b".into())),
        (StepOutcome::warned(Details::MessageOnly, "c"), EarlierOutcome::Warned("c".into())),
        (StepOutcome::failed(Details::MessageOnly, "d"), EarlierOutcome::Failed("d".into())),
    ]
}

#[test]
fn outcomes_of_earlier_releases_are_read_and_written_unchanged() {
    for (outcome, earlier) in each_status() {
        let stored = serde_json::to_string(&earlier).unwrap();
        assert_eq!(serde_json::from_str::<StepOutcome>(&stored).unwrap(), outcome);
        assert_eq!(serde_json::to_string(&outcome).unwrap(), stored);
    }
}

#[test]
fn unknown_details_survive_a_rewrite_of_the_run() {
    let mut run = Run::new("r".into(), Command::Failover, "default", Vec::new());
    run.attempt("ada", UnixMs::ZERO);
    run.begin(Step::Promote, UnixMs::ZERO);
    for details in [
        json!({ "type": "newer", "keys": 3 }),
        json!({ "type": "skipped", "reason": "newer" }),
        json!({ "type": "saved", "values": 3, "place": { "type": "newer" } }),
        json!({ "type": "writes-stopped" }),
        json!("newer"),
    ] {
        let mut stored = json!(run);
        stored["steps"][0]["outcome"] = json!({ "outcome": "done", "what": "a", "details": details });
        let read = Run::decode(stored.to_string().as_bytes()).unwrap();
        assert_eq!(read.outcome(Step::Promote), Some(&StepOutcome::done(Details::Unknown(details), "a")));
        assert!(read.is_finished(Step::Promote));
        assert_eq!(serde_json::from_slice::<Value>(&read.encode()).unwrap(), stored);
    }
}

#[test]
fn unknown_fields_of_known_details_are_ignored() {
    let stored = json!({ "type": "writes-stopped", "revision": 7, "newer": true });
    assert_eq!(Details::deserialize(stored).unwrap(), Details::WritesStopped { revision: 7 });
}

#[test]
fn details_have_a_stable_format() {
    let saved = |location: Location| Details::Saved { values: 3, place: Place::from_name(location.name()) };
    let promoted = Details::Promoted {
        promoted_revision: StandbyRevision(9),
        revision: PrimaryRevision(7),
        offset: 0,
        phase: Phase::Streaming,
        late_writes: LateWrites::Found,
    };
    for (details, stored) in [
        (Details::Demoted, r#"{"type":"demoted"}"#),
        (StepOutcome::from(SkipReason::NoDomain).details, r#"{"type":"skipped","reason":"no-domain"}"#),
        (saved(Location::File("f".into())), r#"{"type":"saved","values":3,"place":{"type":"file","path":"f"}}"#),
        (saved(Location::Etcd), r#"{"type":"saved","values":3,"place":{"type":"etcd"}}"#),
        (saved(Location::Stdout), r#"{"type":"saved","values":3,"place":{"type":"stdout"}}"#),
        (
            Details::DnsAlreadySet { addresses: ["10.0.0.2".parse().unwrap()].into() },
            r#"{"type":"dns-already-set","addresses":["10.0.0.2"]}"#,
        ),
        (
            promoted,
            r#"{"type":"promoted","promotedRevision":9,"revision":7,"offset":0,"phase":"streaming","lateWrites":"found"}"#,
        ),
    ] {
        assert_eq!(serde_json::to_string(&details).unwrap(), stored);
        assert_eq!(serde_json::from_str::<Details>(stored).unwrap(), details);
    }
}
