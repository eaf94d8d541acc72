#[cfg(test)]
mod account;
#[cfg(test)]
mod site_names;

use std::collections::HashSet;

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, WIDTH};
use etcd_sync_core::link::fixture::checkpoint;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::object::{Header, Owner};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{
    Action, Command, Details, Loss, PlannedStep, Run, SkipReason, State, Step, StepOutcome, loss_report,
};
use etcd_sync_model::recovery::dependents::Ownership;
use proptest::prelude::*;

use super::*;
use super::{has_urgent_tasks, manual_tasks, manual_tasks_text, run_report};
use crate::fixture::assert_fits_terminal;

const ADDRESS: &str = "10.1.0.10";
const PLAIN: Palette = Palette::PLAIN;

/// A plan that points the domain at `address`, or skips the DNS steps without one.
fn plan(command: Command, address: Option<&str>) -> Vec<PlannedStep> {
    let endpoints = || vec!["https://10.0.0.1:2379".into(), "https://10.0.0.2:2379".into()];
    let selectors = || vec!["service_name in (alertmanager,vmselect,vminsert)".into()];
    let domain = || "global.example.com".to_owned();
    let addresses = || Vec::from_iter(address.map(String::from));
    let dns = |action: Action| if address.is_some() { action } else { SkipReason::NoDomain.into() };
    let actions = [
        Action::Preflight,
        Action::RestartIfInstalled { selectors: selectors(), command: None },
        Action::Demote { endpoints: endpoints() },
        Action::StopWriters { command: None },
        Action::Drain,
        Action::Compare,
        Action::Promote { endpoints: endpoints() },
        Action::Activate,
        Action::CheckClientPort,
        dns(Action::UpdateDns { domain: domain(), addresses: addresses(), server: "10.0.0.53:53".into() }),
        dns(Action::VerifyDns { addresses: addresses() }),
        dns(Action::ResolveInPod { domain: domain(), pod: "cpaas-system/deployments/sentry".into() }),
        Action::Restart { selectors: selectors(), workload_clusters: None, command: None },
    ];
    let steps = Command::Switchover.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action });
    steps.filter(|planned| command.steps().contains(&planned.step)).collect()
}

fn run(command: Command) -> Run {
    let mut run = Run::new("20261121T100000Z-1a2b".into(), command, "default", plan(command, Some(ADDRESS)));
    run.attempt("ada@bastion", UnixMs::ZERO);
    run
}

/// The position of a streaming standby that has recorded no contact with the primary.
fn loss_at(revision: PrimaryRevision) -> Loss {
    Loss::new(&Checkpoint { revision, at_ms: UnixMs::ZERO, ..checkpoint() }, None, UnixMs::ZERO)
}

fn done() -> StepOutcome {
    StepOutcome::done(Details::MessageOnly, "seen")
}

/// Completes the steps before `stop`.
fn finish_until(run: &mut Run, stop: Option<Step>) {
    let mut at_ms = 0;
    while let Some(step) = run.next().filter(|step| Some(*step) != stop) {
        run.begin(step, UnixMs(at_ms));
        run.end(done(), UnixMs(at_ms + 10));
        at_ms += 10;
    }
}

#[test]
fn promotion_precedes_the_dns_change() {
    for command in [Command::Switchover, Command::Failover] {
        let at = |step| command.steps().iter().position(|other| *other == step).unwrap();
        assert!(at(Step::Promote) < at(Step::DnsSwitch));
    }
}

/// Restarts come last because they can take ten minutes.
#[test]
fn failover_restarts_services_only_after_the_domain_is_switched() {
    let steps = Command::Failover.steps();
    let at = |step| steps.iter().position(|other| *other == step);
    assert_eq!(at(Step::RestartFirst), None);
    assert!(at(Step::RestartServices) > at(Step::DnsInside));
}

#[test]
fn manual_tasks_are_listed_when_the_run_completes() {
    let mut full_run = run(Command::Failover);
    finish_until(&mut full_run, Some(Step::RestartServices));
    assert_eq!(manual_tasks(&full_run), []);
    finish_until(&mut full_run, None);
    assert!(
        !has_urgent_tasks(&full_run) && manual_tasks_text(&full_run, PLAIN).contains("etcd-sync rejoin"),
        "{}",
        manual_tasks_text(&full_run, PLAIN)
    );
    full_run.accepted.stale_clients = true;
    assert!(
        has_urgent_tasks(&full_run)
            && manual_tasks_text(&full_run, PLAIN).contains("NOW: Restart the external clients")
    );
    let mut without = Run::new("r".into(), Command::Failover, "default", plan(Command::Failover, None));
    without.attempt("ada@bastion", UnixMs::ZERO);
    finish_until(&mut without, None);
    assert!(
        has_urgent_tasks(&without) && manual_tasks_text(&without, PLAIN).contains("NOW: Point the platform's domain")
    );
}

#[test]
fn resumed_run_repeats_checks_only_before_the_promotion() {
    let mut run = run(Command::Switchover);
    finish_until(&mut run, Some(Step::Promote));
    run.begin(Step::Promote, UnixMs(100));
    // The command is killed here. The writers may have started again before the next attempt.
    run.attempt("ada@bastion", UnixMs(200));
    assert_eq!(run.next(), Some(Step::Preflight));
    finish_until(&mut run, Some(Step::StopWriters));
    assert_eq!(run.next(), Some(Step::StopWriters));
    finish_until(&mut run, Some(Step::DnsSwitch));
    run.begin(Step::DnsSwitch, UnixMs(300));
    run.end(StepOutcome::failed(Details::MessageOnly, "refused"), UnixMs(310));
    assert_eq!((run.next(), run.state), (Some(Step::DnsSwitch), State::Open));
    // After the promotion, the steps that prepared it are not repeated.
    run.attempt("bob@bastion", UnixMs(400));
    assert_eq!(run.next(), Some(Step::DnsSwitch));
    finish_until(&mut run, None);
    assert_eq!((run.next(), run.state), (None, State::Completed));
    assert_eq!(Run::decode(&run.encode()), Ok(run));
}

#[test]
fn resumed_run_may_change_only_the_steps_that_follow_the_promotion() {
    let other = |name: &str| {
        let mut plan = plan(Command::Switchover, Some(ADDRESS));
        plan.iter_mut().find(|planned| planned.step.name() == name).unwrap().action = Action::AwaitIdle;
        plan
    };
    let mut run = run(Command::Switchover);
    finish_until(&mut run, Some(Step::Promote));
    assert_eq!(run.replan(&other("promote")), Err(Step::Promote));
    assert_eq!(run.replan(&other("stop-writers")), Err(Step::StopWriters));
    assert_eq!(run.replan(&other("dns-switch")), Ok(()));
    finish_until(&mut run, Some(Step::DnsSwitch));
    assert_eq!(run.replan(&other("stop-writers")), Ok(()));
    assert_eq!(run.replan(&other("dns-verify")), Ok(()));
    let action = |step| run.plan.iter().find(|planned| planned.step == step).unwrap().action.clone();
    assert_eq!(action(Step::DnsVerify), Action::AwaitIdle);
    assert_ne!(action(Step::StopWriters), Action::AwaitIdle);
}

#[test]
fn finished_step_with_changed_flags_is_repeated_and_reported() {
    let mut run = run(Command::Failover);
    finish_until(&mut run, Some(Step::DnsVerify));
    run.begin(Step::DnsVerify, UnixMs(300));
    run.end(StepOutcome::failed(Details::MessageOnly, "old"), UnixMs(310));
    let before = run.clone();
    assert_eq!((run.replan(&before.plan.clone()), &run), (Ok(()), &before), "the same flags change nothing");
    assert_eq!(run.replan(&plan(Command::Failover, Some("10.9.9.9"))), Ok(()));
    assert_eq!(run.next(), Some(Step::DnsSwitch));
    let wording = run_report::text(&run, PLAIN).split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["dns-switch has changed", "at 10.1.0.10, through", "runs again", "dns-verify has changed"] {
        assert!(wording.contains(part), "no {part:?} in {wording}");
    }
    assert_fits_terminal(&run_report::text(&run, PLAIN));
    run.attempt("bob@bastion", UnixMs(400));
    finish_until(&mut run, None);
    assert_eq!((run.state, run_report::text(&run, PLAIN).matches("other flags").count()), (State::Completed, 2));
    assert_eq!(Run::decode(&run.encode()), Ok(run));
    // Omitting a flag does not repeat a finished step.
    let mut run = before;
    assert_eq!(run.replan(&plan(Command::Failover, None)), Ok(()));
    assert_eq!(run.next(), Some(Step::DnsVerify));
    assert!(run_report::text(&run, PLAIN).contains("dns-verify has changed"), "{}", run_report::text(&run, PLAIN));
}

#[test]
fn recovery_point_and_time_are_reported_only_if_verified() {
    let mut run = run(Command::Switchover);
    finish_until(&mut run, Some(Step::Promote));
    run.begin(Step::Promote, UnixMs(1));
    run.end(StepOutcome::warned(Details::MessageOnly, "the old primary took writes"), UnixMs(2));
    finish_until(&mut run, None);
    assert!(
        !run.has_lost_nothing() && run_report::recovery_point(&run).contains("took writes"),
        "{}",
        run_report::recovery_point(&run)
    );
    let mut run = self::run(Command::Switchover);
    finish_until(&mut run, None);
    assert!(run.has_lost_nothing() && run.outage_period().is_some());
    // Without a domain, the recovery time is unknown.
    let mut run = self::run(Command::Failover);
    while let Some(step) = run.next() {
        run.begin(step, UnixMs(5));
        run.end(StepOutcome::skipped(Details::MessageOnly, "nothing"), UnixMs(6));
    }
    assert_eq!(run.outage_period(), None);
}

#[test]
fn redaction_hides_command_arguments() {
    let redacted = redacted_command("curl -H 'Authorization: Bearer secret' https://dns.example.com");
    assert!(redacted.starts_with("`curl …` (") && !redacted.contains("secret"), "{redacted}");
    assert_eq!(redacted_command("/usr/local/bin/switch"), "`/usr/local/bin/switch`");
}

#[test]
fn state_saved_by_a_step_is_available_when_the_run_resumes() {
    let mut run = run(Command::Failover);
    run.begin(Step::Preflight, UnixMs::ZERO);
    run.end(done(), UnixMs(1));
    run.begin(Step::RestartServices, UnixMs(1));
    run.set_note(serde_json::json!({"pods": ["a"]}));
    run.attempt("ada@bastion", UnixMs(2));
    run.begin(Step::RestartServices, UnixMs(3));
    assert_eq!(run.note(Step::RestartServices), Some(&serde_json::json!({"pods": ["a"]})));
}

#[test]
fn procedure_output_fits_the_terminal_width() {
    let mut run = run(Command::Switchover);
    finish_until(&mut run, Some(Step::Compare));
    run.begin(Step::Compare, UnixMs(10));
    run.end(
        StepOutcome::done(
            Details::MessageOnly,
            "18204 keys and values are equal at revision 48211 of the primary, and it has none later",
        ),
        UnixMs(412),
    );
    finish_until(&mut run, None);
    run.set_account(Account::at(Loss {
        offset: 3,
        applied_ms: UnixMs(1_767_323_045_000),
        seen: Some(PrimaryContact {
            revision: PrimaryRevision(48_215),
            at_ms: UnixMs(1_767_323_046_000),
            stalled: false,
        }),
        now_ms: UnixMs(1_767_323_176_000),
        ..loss_at(PrimaryRevision(48_211))
    }));
    for text in [run_report::plan_text(&run), run_report::text(&run, PLAIN), run_report::end_text(&run)] {
        assert_fits_terminal(&text);
    }
}

#[test]
fn revisions_behind_are_counted_from_the_last_contact() {
    let seen = |revision| Some(PrimaryContact { revision, at_ms: UnixMs::ZERO, stalled: false });
    let loss = |seen, offset| Loss { offset, seen, ..loss_at(PrimaryRevision(10)) };
    assert_eq!(loss(None, 0).revisions_behind(), None);
    assert_eq!(loss(seen(PrimaryRevision(10)), 0).revisions_behind(), Some(0));
    assert_eq!(loss(seen(PrimaryRevision(14)), 0).revisions_behind(), Some(4));
    // Revision 10 is only partly applied.
    assert_eq!(loss(seen(PrimaryRevision(14)), 2).revisions_behind(), Some(5));
    // The checkpoint may be newer than the last recorded contact.
    assert_eq!(loss(seen(PrimaryRevision(8)), 0).revisions_behind(), Some(0));
}

#[test]
fn data_loss_report_gives_a_cutoff_time_only_if_the_standby_had_caught_up() {
    let at_ms = 1_767_324_477_000;
    let loss = |revision: Option<i64>, age_ms: u64| Loss {
        applied_ms: UnixMs(at_ms),
        seen: revision.map(|revision| PrimaryContact {
            revision: PrimaryRevision(revision),
            at_ms: UnixMs(at_ms),
            stalled: false,
        }),
        now_ms: UnixMs(at_ms + age_ms),
        ..loss_at(PrimaryRevision(785))
    };
    let expected = [
        "Writes after 03:27:57 UTC may be lost. None are known.",
        "The standby has everything up to revision 785 (checkpoint 5.0 s ago).",
    ];
    assert_eq!(loss_report::brief(&Account::at(loss(Some(785), 5_000))).lines().collect::<Vec<_>>(), expected);
    for (loss, expected) in [
        (loss(Some(785), 86_400_000), "Writes after 2026-01-02T03:27:57Z may be lost. None are known."),
        (
            loss(Some(786), 0),
            "Writes after revision 785 may be lost. The primary was 1 revision ahead at 03:27:57 UTC.",
        ),
        (loss(None, 0), "Writes after revision 785 may be lost. Their number is unknown."),
    ] {
        assert_eq!(loss_report::statement(&Account::at(loss)).unwrap(), expected);
    }
}

#[test]
fn step_outcomes_are_coloured() {
    let mut run = run(Command::Failover);
    finish_until(&mut run, None);
    let done = Palette::COLORED.paint(Tone::Good, "done");
    assert_eq!(run_report::text(&run, Palette::COLORED).matches(&done).count(), run.plan.len());
}

#[test]
fn commands_in_the_next_steps_can_be_pasted() {
    let mut run = run(Command::Failover);
    run.plan.last_mut().unwrap().action = SkipReason::NothingToRestart.into();
    finish_until(&mut run, None);
    let text = manual_tasks_text(&run, PLAIN);
    assert!(text.contains("\n       mkdir -p /etc/kubernetes/stopped &&\n       mv "), "{text}");
    assert!(text.contains("\n       kubectl -n cpaas-system delete pod -l 'service_name in\n       ("), "{text}");
    assert!(
        manual_tasks(&run).iter().any(|left| serde_json::json!(left)["what"]
            .as_str()
            .unwrap()
            .ends_with(&run.distribution.data().api_server.stop)),
        "JSON has the command"
    );
}

/// The monitor can see revisions that the synchronizer never received.
#[test]
fn data_loss_estimate_uses_newer_primary_revision_seen_by_the_monitor() {
    let seen = |revision| PrimaryContact { revision, at_ms: UnixMs(60_000), stalled: false };
    let describe = |on_record: Option<PrimaryContact>, compared| {
        let mut loss = Loss { seen: on_record, now_ms: UnixMs(90_000), ..loss_at(PrimaryRevision(1193)) };
        loss.observe_primary(seen(compared));
        assert_eq!(serde_json::from_slice::<Loss>(&serde_json::to_vec(&loss).unwrap()).unwrap(), loss);
        assert_fits_terminal(&loss_report::text(&Account::at(loss.clone())));
        (
            loss.revisions_behind(),
            loss_report::text(&Account::at(loss.clone())).split_whitespace().collect::<Vec<_>>().join(" "),
        )
    };
    for on_record in [Some(seen(PrimaryRevision(1193))), None] {
        let (known, text) = describe(on_record, PrimaryRevision(1197));
        assert_eq!(known, Some(4));
        assert!(text.contains("Monitor saw revision 1197 at 1970-01-01T00:01:00Z, 30.0 s ago"), "{text}");
        assert!(
            text.contains("after revision 1193 may be lost. The primary was 4 revisions ahead at 00:01:00 UTC."),
            "{text}"
        );
    }
    // A revision that is older than the recorded contact, or already applied, is ignored.
    let (known, text) = describe(Some(seen(PrimaryRevision(1200))), PrimaryRevision(1197));
    assert!(known == Some(7) && !text.contains("Monitor saw"), "{text}");
    let (known, text) = describe(None, PrimaryRevision(1193));
    assert!(known.is_none() && !text.contains("Monitor saw"), "{text}");
}

#[test]
fn loss_report_names_partial_revisions_and_unfinished_copies() {
    let loss = |phase, applied_revision, offset| {
        let loss = Loss { offset, phase, ..loss_at(applied_revision) };
        assert_eq!(serde_json::from_slice::<Loss>(&serde_json::to_vec(&loss).unwrap()).unwrap(), loss);
        let text = loss_report::text(&Account::at(loss.clone())).split_whitespace().collect::<Vec<_>>().join(" ");
        (loss_report::text(&Account::at(loss.clone())).lines().all(|line| line.chars().count() <= WIDTH), text)
    };
    for (phase, revision, offset, wording) in [
        (Phase::Streaming, 10, 0, "The standby has everything up to revision 10 (checkpoint"),
        (Phase::Streaming, 10, 3, "only the first 3 changes of that revision"),
        (Phase::Streaming, 10, 3, "The rest of revision 10 and later writes may be lost."),
        (Phase::Resync, 10, 0, "A resync was in progress"),
        (Phase::Resync, 10, 0, "after revision 10 may be lost, unless they were already copied"),
        (Phase::Resync, 0, 0, "A resync was in progress, so the standby is not consistent with any revision"),
        (Phase::FirstSync, 0, 0, "The first sync never finished, so the standby is not consistent with any revision"),
    ] {
        let (fits, text) = loss(phase, PrimaryRevision(revision), offset);
        assert!(fits && text.contains(wording), "{text}");
        let claims_full_revision = text.contains("everything up to revision") && !text.contains("some later writes");
        assert_eq!(claims_full_revision, phase == Phase::Streaming && offset == 0, "{text}");
    }
}

fn header(uid: &str, owners: &[&str]) -> Header {
    let owners = owners.iter().map(|uid| Owner { uid: (*uid).into(), ..Owner::default() }).collect();
    Header { uid: uid.into(), owners, ..Header::default() }
}

#[test]
fn orphans_include_transitive_dependents_of_missing_owners() {
    let mut ownership = Ownership::default();
    let mut present = HashSet::new();
    for (uid, owners) in [
        ("deployment", &[][..]),
        ("set", &["deployment"]),
        ("lost-set", &["gone"]),
        ("pod", &["lost-set"]),
        ("shared", &["gone", "deployment"]),
        ("of-both", &["lost-set", "pod"]),
        ("half", &["lost-set", "set"]),
    ] {
        ownership.add(uid.as_bytes(), &header(uid, owners));
        present.insert(uid.to_owned());
    }
    let orphans = Vec::from_iter(ownership.orphans(&present).into_iter().map(|orphan| orphan.uid));
    assert_eq!(orphans, ["lost-set", "of-both", "pod"]);
}

#[test]
fn later_attempt_of_a_failover_can_gain_the_repair_and_repeats_it_until_the_promotion() {
    let plan =
        Vec::from_iter([Step::Preflight, Step::Promote].map(|step| PlannedStep { step, action: Action::Compare }));
    let mut run = Run::new("r1".into(), Command::Failover, "default", plan.clone());
    for (lost, expected) in [(0, Step::Promote), (2, Step::Repair), (1, Step::Repair), (0, Step::Repair)] {
        run = Run::decode(&run.encode()).unwrap();
        assert_eq!(run.replan(&plan), Ok(()));
        run.plan_repair(lost);
        run.attempt("ada", UnixMs(1));
        for step in [Step::Preflight, expected] {
            assert_eq!(run.next(), Some(step), "{lost}");
            run.begin(step, UnixMs(1));
            let outcome = if step == Step::Promote { StepOutcome::failed } else { StepOutcome::done };
            run.end(outcome(Details::MessageOnly, ""), UnixMs(2));
        }
        assert_eq!(run.next(), Some(Step::Promote));
    }
}

#[test]
fn missing_keys_report_warns_about_orphaned_machines() {
    let machine = "/registry/platform.tkestack.io/machines/m-1";
    let missing = MissingKeys {
        missed: 30,
        missed_keys: (0..25).map(|i| format!("/registry/configmaps/apps/settings-{i:02}")).collect(),
        seen_ms: Some(UnixMs(1_767_323_045_000)),
        doomed: vec!["/registry/configmaps/apps/dependent".into()],
        unreadable: 0,
    };
    let text = missing.text(PLAIN);
    assert_fits_terminal(&text);
    assert!(text.contains("… and 10 more") && text.contains("--accept-missing 30"), "{text}");
    assert!(!missing.has_machines() && !text.contains("MACHINES"), "{text}");
    let missing = MissingKeys { doomed: vec![machine.into()], ..missing };
    assert!(missing.text(PLAIN).contains("DESTROYS VIRTUAL MACHINES"));
}

proptest! {
    /// After any interruptions, the run completes, no step with side effects finishes twice, and the promotion directly
    /// follows a comparison in the same attempt.
    #[test]
    fn run_completes_after_any_interruptions(kills in proptest::collection::vec(0..3u8, 0..40)) {
        let mut run = run(Command::Switchover);
        let mut kills = kills.into_iter();
        let mut at_ms = 0;
        while let Some(step) = run.next() {
            at_ms += 1;
            match kills.next() {
                // 1 interrupts before the step, and 2 during it.
                Some(1) => run.attempt("ada@bastion", UnixMs(at_ms)),
                Some(2) => {
                    run.begin(step, UnixMs(at_ms));
                    run.attempt("ada@bastion", UnixMs(at_ms));
                }
                _ => {
                    if step == Step::Promote {
                        let last = run.steps.last().unwrap();
                        prop_assert_eq!((last.step, last.attempt + 1), (Step::Compare, run.attempts.len()));
                    }
                    run.begin(step, UnixMs(at_ms));
                    run.end(done(), UnixMs(at_ms));
                }
            }
        }
        prop_assert_eq!(run.state, State::Completed);
        for step in [Step::Promote, Step::DnsSwitch, Step::RestartServices, Step::MarkPrimaryDemoted] {
            let ended = run.steps.iter().filter(|record| record.step == step && record.outcome.is_some()).count();
            prop_assert_eq!(ended, 1);
        }
    }
}

#[test]
fn redaction_hides_variable_assignments() {
    assert_eq!(redacted_command("/opt/stop.sh"), "`/opt/stop.sh`");
    assert!(redacted_command("curl -H token").starts_with("`curl …` ("));
    let redacted = redacted_command("TOKEN=s3cr3t /opt/dns.sh \"$@\"");
    assert!(redacted.starts_with("`…` (") && !redacted.contains("s3cr3t"), "{redacted}");
}

#[test]
fn recovery_time_excludes_failed_attempts_to_stop_writers() {
    let mut run = run(Command::Switchover);
    finish_until(&mut run, Some(Step::StopWriters));
    run.begin(Step::StopWriters, UnixMs(1_000));
    run.end(StepOutcome::failed(Details::MessageOnly, "written to"), UnixMs(2_000));
    run.attempt("ada@bastion", UnixMs(90_000));
    finish_until(&mut run, Some(Step::StopWriters));
    run.begin(Step::StopWriters, UnixMs(100_000));
    run.end(done(), UnixMs(103_000));
    finish_until(&mut run, Some(Step::DnsVerify));
    run.begin(Step::DnsVerify, UnixMs(104_000));
    run.end(done(), UnixMs(105_000));
    assert_eq!(run.outage_period().map(|recovery| recovery.start), Some(UnixMs(100_000)));
}

#[test]
fn repeating_the_role_change_also_repeats_the_preceding_steps() {
    let planned = |step| PlannedStep { step, action: Action::ResumeCopy };
    let mut run = Run::new(
        "r".into(),
        Command::Rejoin,
        "default",
        Command::Rejoin.steps().iter().copied().map(planned).collect(),
    );
    run.attempt("ada@bastion", UnixMs(1));
    for step in [Step::FindDivergence, Step::Save, Step::TakeRole] {
        run.begin(step, UnixMs(1));
        run.end(StepOutcome::done(Details::MessageOnly, "done"), UnixMs(2));
    }
    run.repeat(Step::TakeRole);
    run.attempt("ada@bastion", UnixMs(3));
    assert_eq!(run.next(), Some(Step::FindDivergence));
    // An unfinished step is not recorded as changed.
    let before = run.replanned.len();
    run.repeat(Step::Prove);
    assert_eq!(run.replanned.len(), before);
}
