use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::compare::check::{Difference, SourceRole};
use etcd_sync_model::situation::{PairState, advise};
use etcd_sync_model::verdict::CheckRecord;

use super::*;
use crate::history::tests::{CHANGED, SURPLUS, add, ended, report};
use crate::view::{Lag, Paused};

fn installation() -> Installation {
    let names = SiteNames { primary: Some("east".into()), standby: Some("west".into()) };
    Installation { names, arguments: vec!["--config=/a.yaml".into()], ..Installation::default() }
}

fn observed(situation: Situation) -> Observed {
    let mut advice = advise(&PairState::default());
    advice.situation = situation;
    advice.is_protected = situation == Situation::Replicating;
    let mut observed = Observed { advice: Some(AdviceReport::new(&advice, &installation())), ..Observed::default() };
    observed.primary.reachable = true;
    observed.standby.reachable = true;
    observed
}

fn outage(known_revisions: Option<u64>) -> Observed {
    let mut observed = observed(Situation::PrimaryDown(Side::Primary));
    observed.primary.reachable = false;
    observed.primary.error = Some("refused".into());
    observed.loss = Some(PossibleLoss { after_revision: PrimaryRevision(7), after_ms: None, known_revisions });
    observed
}

/// The tone, and the title followed by the lines.
fn shown_at(now_ms: u64, observed: &Observed, history: &History) -> (Tone, String) {
    let installation = &installation();
    let check_interval = Duration::from_secs(60);
    let verdict = VerdictInput { observed, history, installation, check_interval, now_ms: UnixMs(now_ms) }.verdict();
    (verdict.tone, format!("{}\n{}", verdict.title, verdict.lines.join("\n")))
}

fn shown(observed: &Observed, history: &History) -> (Tone, String) {
    shown_at(100, observed, history)
}

fn checked(found: &[(&'static str, Difference)]) -> History {
    let mut history = History::default();
    add(&mut history, 10, false, found);
    history
}

fn fail(history: &mut History, error: &'static str) {
    history.add(ended(50, false, Err(anyhow::anyhow!(error).into())));
}

#[test]
fn healthy_pair_is_protected_and_has_the_verdict_of_check() {
    let healthy = observed(Situation::Replicating);
    assert_eq!(shown(&healthy, &checked(&[])), (Tone::Good, "Protected\nCONSISTENT".into()));
    let surplus = "Protected\nNOT CONSISTENT: 1 surplus key\nNothing is missed. The standby has surplus keys.";
    assert_eq!(shown(&healthy, &checked(&[("/a", SURPLUS)])), (Tone::Notice, surplus.into()));
}

#[test]
fn only_a_protected_pair_with_a_fresh_complete_result_is_green() {
    let healthy = observed(Situation::Replicating);
    let mut failed = checked(&[]);
    fail(&mut failed, "too slow");
    let text = "Protected\nCANNOT TELL: too slow\nLast completed check: CONSISTENT";
    assert_eq!(shown(&healthy, &failed), (Tone::Warn, text.into()));
    assert_eq!(shown(&healthy, &History::default()).0, Tone::Warn);
    assert_eq!([150_011, 150_012].map(|now| shown_at(now, &healthy, &checked(&[])).0), [Tone::Good, Tone::Warn]);
    assert_eq!(shown(&healthy, &checked(&[("/a", Difference::Missed)])).0, Tone::Bad);
    assert_eq!(shown(&Observed::default(), &checked(&[])).0, Tone::Unknown);
    let text = "Not protected: no recent check is recorded\nCONSISTENT";
    assert_eq!(shown(&observed(Situation::Unmonitored), &checked(&[])), (Tone::Bad, text.into()));
}

#[test]
fn verdict_counts_the_values_that_are_listed() {
    let healthy = observed(Situation::Replicating);
    let changed = [("/a", CHANGED), ("/b", CHANGED), ("/c", CHANGED)];
    let mut history = History::default();
    let steps =
        [(true, &[][..]), (false, &changed[..]), (true, &changed[..]), (false, &changed[..1]), (false, &[][..])];
    for (now_ms, (deep, found)) in (10..).step_by(10).zip(steps) {
        add(&mut history, now_ms, deep, found);
        assert_eq!(history.current().unwrap().mismatched.first.len(), found.len());
        let expected = match found.len() as u64 {
            0 => (Tone::Good, "Protected\nCONSISTENT".to_owned()),
            values => (Tone::Bad, format!("Not consistent\nNOT CONSISTENT: {}", count(values, "mismatched value"))),
        };
        assert_eq!(shown(&healthy, &history), expected);
    }
}

#[test]
fn outage_shows_the_loss_and_the_error_once() {
    let mut history = checked(&[]);
    fail(&mut history, "refused");
    let text = "Not protected: the primary does not answer\nWrites after revision 7 may be lost. None are known.\n\
                Cannot use east: refused\nLast completed check: CONSISTENT";
    assert_eq!(shown(&outage(Some(0)), &history), (Tone::Bad, text.into()));
    assert!(shown(&outage(Some(2)), &history).1.contains("The primary had at least 2 newer revisions."));
    assert!(shown(&outage(None), &history).1.contains("Their number is not known."));
}

#[test]
fn restarted_monitor_shows_all_differences_of_the_stored_result() {
    let found = report(false, &[("/a", Difference::Missed), ("/v", CHANGED)]);
    let mut history = History::default();
    history.adopt_stored(&CheckRecord::of(&found, ClusterId(1), UnixMs(9)));
    let (_, text) = shown(&outage(Some(0)), &history);
    assert!(text.contains("The last check also found differences."), "{text}");
    assert!(text.ends_with("Last completed check: NOT CONSISTENT: 1 missed key, 1 mismatched value"), "{text}");
}

#[test]
fn failed_check_gives_no_advice_that_contradicts_the_state() {
    let mut history = checked(&[]);
    fail(&mut history, "start the synchronizer");
    assert!(!shown(&observed(Situation::SourceDemoted(Side::Primary)), &history).1.contains("start the"));
    assert!(shown(&observed(Situation::Unmonitored), &history).1.contains("start the"));
}

#[test]
fn notices_depend_on_the_role() {
    let mut observed = observed(Situation::Replicating);
    let all = |observed: &Observed| notices::all(observed, &installation(), UnixMs(250_000));
    let titles = |observed: &Observed| Vec::from_iter(all(observed).into_iter().map(|notice| notice.title));
    observed.guards.holds = Some(2);
    observed.source_role = Some(SourceRole::NotDemoted);
    assert!(titles(&observed).is_empty());
    observed.standby.paused = Some(Paused { why: "why".into(), since_ms: UnixMs(0), holder: "a".into() });
    observed.lag = Lag { revisions: Some(5), seconds: Some(77.0) };
    observed.headroom.seconds = Some(119.0);
    let expected =
        ["Replication was paused 4m 10s ago", "The standby is 1m 17s behind", "Only 1m 59s of history headroom"];
    assert_eq!(titles(&observed), expected);
    observed.standby.role = Some(Role::Primary);
    assert_eq!(titles(&observed), ["The promotion has not released 2 holds"]);
    assert!(all(&observed)[0].text.ends_with("run: etcd-sync status --config=/a.yaml"));
}
