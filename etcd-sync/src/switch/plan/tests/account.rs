use bytes::Bytes;
use common_text::UnixMs;
use common_text::style::Palette;
use etcd_sync_core::link::fixture::checkpoint;
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::comparison::Comparison;
use etcd_sync_model::findings::filtered::{Cause as FilterCause, FilteredFact};
use etcd_sync_model::journal::account::*;
use etcd_sync_model::journal::{Action, Command, Details, Loss, PlannedStep, Run, StepOutcome, loss_report};
use serde_json::json;

use crate::fixture::assert_fits_terminal;
use crate::switch::plan::run_report;

fn caught_up() -> Account {
    Account::at(Loss::new(
        &checkpoint(),
        Some(PrimaryContact { revision: PrimaryRevision(1), at_ms: UnixMs::ZERO, stalled: false }),
        UnixMs::ZERO,
    ))
}

fn completed(command: Command, account: Option<Account>) -> Run {
    let plan = command.steps().iter().map(|&step| PlannedStep { step, action: Action::Compare }).collect();
    let mut run = Run::new("r".into(), command, "default", plan);
    account.into_iter().for_each(|account| run.set_account(account));
    run.attempt("ada", UnixMs::ZERO);
    while let Some(step) = run.next() {
        run.begin(step, UnixMs::ZERO);
        run.end(StepOutcome::done(Details::MessageOnly, "equal"), UnixMs::ZERO);
    }
    run
}

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn every_cause_is_reported_and_suppresses_the_no_loss_message() {
    assert!(loss_report::brief(&caught_up()).contains("None are known."));
    assert!(
        run_report::recovery_point(&completed(Command::Switchover, Some(Account::default())))
            .starts_with("nothing was lost")
    );
    for cause in [
        Cause::Missing,
        Cause::Mismatched,
        Cause::TooLarge,
        Cause::DeletedByOthers,
        Cause::EditedByOthers,
        Cause::PausedKinds,
        Cause::Unapproved,
        Cause::Reverted,
        Cause::Saved,
        Cause::UnknownOrigin,
        Cause::Leftover,
        Cause::Filtered { reason: FilterCause::Content { rule: "exclude *".into() }, reviewed: false },
        Cause::SiblingLink { link: "second".into(), streaming: false, reviewed: false },
        Cause::LivePrimary,
        Cause::Paused,
        Cause::OldComparison,
        Cause::Unexamined,
        Cause::HistoryGap,
        Cause::Unverified,
        Cause::TooManyEdits,
        Cause::RecordUnreadable,
        Cause::FilteredNotCounted,
        Cause::OtherLinks,
    ] {
        for (command, mut account) in [(Command::Failover, caught_up()), (Command::Switchover, Account::default())] {
            account.add_named(cause.clone(), ["/the/key".to_owned()]);
            let summary = loss_report::summary(&account.entries[0]);
            let run = Run::decode(&completed(command, Some(account.clone())).encode()).unwrap();
            assert_eq!(run.account(), account);
            assert!(!run.has_lost_nothing(), "{cause:?}");
            for text in [
                loss_report::brief(&account),
                run_report::end_text(&run),
                run_report::text(&run, Palette::PLAIN),
                json!(run_report::json(&run)).to_string(),
            ]
            .map(|text| words(&text))
            {
                assert!(text.contains(&summary) && text.contains("/the/key"), "{cause:?}: {text}");
                assert!(!text.contains("None are known") && !text.contains("was lost"), "{cause:?}: {text}");
            }
            assert_fits_terminal(&run_report::text(&run, Palette::PLAIN));
        }
    }
}

#[test]
fn missing_key_is_reported_once_under_its_most_specific_loss_cause() {
    let mut state = LinkState::default();
    state.ledgers.too_large.insert(Bytes::from_static(b"/large"));
    state.ledgers.damaged.insert(Bytes::from_static(b"/deleted"), DamageKind::Deleted);
    let missed_keys = ["/deleted", "/large", "/other"].map(str::to_owned).into();
    let mut account = caught_up();
    account.add_link_state(&state);
    account.add_last_comparison(Some(&Comparison { missed: 5, missed_keys, ..Comparison::default() }), &state);
    let counts: Vec<_> =
        account.entries.iter().map(|entry| (&entry.cause, entry.count, entry.names.concat())).collect();
    let expected =
        [(&Cause::Missing, 3, "/other"), (&Cause::TooLarge, 1, "/large"), (&Cause::DeletedByOthers, 1, "/deleted")];
    assert_eq!(counts, expected.map(|(cause, count, name)| (cause, count, name.to_owned())));
}

#[test]
fn reviewed_exclusions_are_listed_but_not_counted_as_loss() {
    let fact = FilteredFact { counts: [(FilterCause::Lease, 20)].into(), ..FilteredFact::default() };
    let result = |has_warning: bool| {
        let mut account = Account::default();
        account.add_filtered(&fact, |_| has_warning);
        run_report::recovery_point(&completed(Command::Switchover, Some(account)))
    };
    assert_eq!(result(false), "nothing in scope was lost: equal; not synchronized: 20 keys with a lease");
    assert_eq!(result(true), "equal; not synchronized: 20 keys with a lease");
}

#[test]
fn journal_truncates_long_key_lists_but_keeps_the_loss_counts() {
    let mut account = Account::default();
    account.add_named(Cause::UnknownOrigin, (0..50_000).map(|number| format!("/registry/secrets/a/{number}")));
    account.add_named(Cause::Saved, ["/saved".to_owned()]);
    let encoded = completed(Command::Switchover, Some(account)).encode();
    assert!(encoded.len() < 40_000, "{}", encoded.len());
    let stored = Run::decode(&encoded).unwrap().account();
    let unknown = stored.entry(&Cause::UnknownOrigin).unwrap();
    assert!(unknown.count == 50_000 && unknown.names.len() > 1_000);
    assert_eq!(stored.entry(&Cause::Saved).unwrap().names, ["/saved"]);
}

#[test]
fn data_loss_is_reported_for_journals_of_older_and_newer_releases() {
    let recovery_point =
        |stored: &serde_json::Value| run_report::recovery_point(&Run::decode(stored.to_string().as_bytes()).unwrap());
    let mut earlier = json!(completed(Command::Failover, None));
    earlier["loss"] = json!(caught_up().position);
    assert!(recovery_point(&earlier).contains("None are known."));
    earlier["accepted"] = json!({"missed": 2, "missedKeys": ["/a"]});
    let text = recovery_point(&earlier);
    assert!(text.contains("2 missed keys") && !text.contains("None are known"), "{text}");

    let mut newer = json!(completed(Command::Switchover, None));
    newer["account"] = json!({"entries": [{"cause": "from-the-future", "count": 1}]});
    let newer = Run::decode(newer.to_string().as_bytes()).unwrap();
    assert!(!newer.has_lost_nothing() && !newer.account().is_complete());
}

#[test]
fn stored_differences_count_only_until_replication_resolves_them() {
    let keys =
        |count: u64, names: [&str; 3]| json!({ "count": count, "first": names.map(|key| json!({ "key": key })) });
    let causes = |basis: &str, compared_revision: i64| {
        let check = json!({
            "format": 1, "primary": "a", "endedMs": 0, "tookMs": 0, "basis": basis, "synchronizer": false,
            "primaryRevision": compared_revision, "primaryHead": 0, "standbyRevision": 10, "keys": 9, "unproved": 0,
            "undecryptable": 0, "missed": { "count": 0, "first": [] }, "surplus": { "count": 0, "first": [] },
            "mismatched": keys(5, ["/deleted", "/rewritten", "/unchanged"]),
        });
        let mut state = LinkState { last_check: Some(serde_json::from_value(check).unwrap()), ..LinkState::default() };
        state.remove_resolved(&checkpoint(), &[("/rewritten".to_owned(), 11), ("/unchanged".to_owned(), 10)].into());
        let mut account = caught_up();
        account.add_last_comparison(Some(&Comparison::default()), &state);
        Vec::from_iter(account.entries.into_iter().map(|entry| (entry.cause, entry.count, entry.names.concat())))
    };
    let applied = checkpoint().applied();
    let resolved = [(Cause::Mismatched, 1, "/unchanged".to_owned()), (Cause::Unexamined, 2, String::new())];
    assert_eq!(causes("head", applied.get()), resolved);
    let unresolved = [(Cause::Mismatched, 5, "/deleted/rewritten/unchanged".to_owned())];
    assert_eq!(causes("head", (applied + 1).get()), unresolved);
    assert_eq!(causes("checkpoint", applied.get()), unresolved);
}

#[test]
fn value_saved_as_a_precaution_is_unknown_but_a_reverted_edit_is_lost() {
    let mut ledgers = Ledgers::default();
    ledgers.saved.insert(Bytes::from_static(b"/key"));
    let mut account = caught_up();
    account.add_ledgers(&ledgers);
    assert!(
        account.is_empty() && !account.is_complete() && !loss_report::brief(&account).contains("LOSS"),
        "{account:?}"
    );

    ledgers.reverted.insert(Bytes::from_static(b"/key"));
    let mut account = caught_up();
    account.add_ledgers(&ledgers);
    assert!(!account.is_empty() && account.is_complete(), "{account:?}");
}
