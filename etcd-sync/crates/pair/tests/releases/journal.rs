//! The runs that releases stored, also those with phrases as their plans.

use anyhow::Result;
use common_text::UnixMs;
use etcd_sync_model::journal::account::Cause;
use etcd_sync_model::journal::{Action, Command, Details, PlannedStep, Run, SkipReason, Step, StepOutcome};
use serde_json::json;

use crate::recording::{guarded, testdata};
use crate::{GUARDED_RELEASES, RELEASES};

/// A switchover's plan in release 14450b8, one `step phrase` per line.
const FIRST_PLAN: &str = "\
preflight look at everything that must hold
restart-first restart app=es, where it is installed
fence-primary mark the primary (a:1, b:1) as handed over: its role becomes fenced
stop-writers show how to stop the primary's API servers, and wait until nobody writes to its etcd any more
drain wait until the standby has the primary's last revision
compare compare all keys and values, exactly
promote make the standby (c:1) primary: from then on no synchronizer can write to it, whatever still runs
client-port look whether the old primary's etcd can still be reached
dns-switch point example.com at 192.0.2.1, 2001:db8::, with an update to ns:53
dns-verify wait until all name servers and resolvers answer 192.0.2.1, 2001:db8:: for example.com
dns-inside look example.com up in ns/pod, restarting CoreDNS while the answer is old
restart-services restart app in (a,b); app=c in 1 workload clusters";

/// The same plan in releases c497b89 and 082be663.
const LATER_PLAN: &str = "\
preflight check everything that must hold
restart-first restart app=es, where it is installed
mark-primary-demoted mark the primary (a:1, b:1) as demoted
stop-writers show how to stop the primary's API servers, and wait until nobody writes to its etcd any more
drain wait until the standby has the primary's last revision
compare compare all keys and values, exactly
promote make the standby (c:1) primary
activate put in place what waits: volumes, unbound claims
client-port see whether the old primary's etcd can be reached
dns-switch point example.com at 192.0.2.1, 2001:db8::, through ns:53
dns-verify wait until every name server answers 192.0.2.1, 2001:db8::
dns-inside look example.com up in ns/pod, restarting CoreDNS while the answer is old
restart-services restart app in (a,b); app=c in 1 workload clusters";

fn typed_plan(command: Command) -> Vec<PlannedStep> {
    let addresses = vec!["192.0.2.1".to_owned(), "2001:db8::".to_owned()];
    let selectors = vec!["app in (a,b)".into(), "app=c".into()];
    let actions = [
        Action::Preflight,
        Action::RestartIfInstalled { selectors: vec!["app=es".into()], command: None },
        Action::Demote { endpoints: vec!["a:1".into(), "b:1".into()] },
        Action::StopWriters { command: None },
        Action::Drain,
        Action::Compare,
        Action::Promote { endpoints: vec!["c:1".into()] },
        Action::Activate,
        Action::CheckClientPort,
        Action::UpdateDns { domain: "example.com".into(), addresses: addresses.clone(), server: "ns:53".into() },
        Action::VerifyDns { addresses },
        Action::ResolveInPod { domain: "example.com".into(), pod: "ns/pod".into() },
        Action::Restart { selectors, workload_clusters: Some(1), command: None },
        Action::Start,
    ];
    let plan = Command::Switchover.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action });
    plan.filter(|planned| command.steps().contains(&planned.step)).collect()
}

fn stored_run(command: Command, plan: &str) -> Result<Run> {
    let lines = plan.lines().filter_map(|line| line.split_once(' '));
    let mut run = json!(Run::new("r".into(), command, "default", Vec::new()));
    run["plan"] = lines.map(|(step, what)| json!({ "step": step, "what": what })).collect();
    let mut run = Run::decode(run.to_string().as_bytes())?;
    run.attempt("ada", UnixMs::ZERO);
    Ok(run)
}

fn finish(run: &mut Run, step: Step) {
    run.begin(step, UnixMs::ZERO);
    run.end(StepOutcome::done(Details::MessageOnly, String::new()), UnixMs::ZERO);
}

#[test]
fn switch_of_every_release_resumes_at_any_step_without_replanning() -> Result<()> {
    for command in [Command::Switchover, Command::Failover] {
        for phrases in [FIRST_PLAN, LATER_PLAN] {
            let mut run = stored_run(command, phrases)?;
            // A failover of 14450b8 also has the step `restart-first`.
            run.plan.retain(|planned| command.steps().contains(&planned.step) || planned.step == Step::RestartFirst);
            while let Some(step) = run.next() {
                let mut resumed = run.clone();
                assert_eq!(resumed.replan(&typed_plan(command)), Ok(()));
                assert_eq!(resumed, run);
                finish(&mut run, step);
            }
        }
    }
    Ok(())
}

#[test]
fn legacy_plan_refuses_to_resume_with_different_endpoints() -> Result<()> {
    for phrases in [FIRST_PLAN, LATER_PLAN] {
        let mut run = stored_run(Command::Switchover, &phrases.replace("c:1", "d:1"))?;
        assert_eq!(run.replan(&typed_plan(Command::Switchover)), Err(Step::Promote));
    }
    Ok(())
}

#[test]
fn hooks_and_skipped_steps_are_read_from_their_phrases() -> Result<()> {
    let (hook, selectors) = (|| Some("`sh …` (0a1b2c3d)".to_owned()), || vec!["a in (b)".to_owned()]);
    let dns = |command| Action::SwitchDns { domain: "d".into(), addresses: vec!["2001:db8::".into()], command };
    let restart = |workload_clusters, command| Action::Restart { selectors: selectors(), workload_clusters, command };
    for (phrase, action) in [
        (
            "run `sh …` (0a1b2c3d), and wait until nobody writes to the primary's etcd any more",
            Action::StopWriters { command: hook() },
        ),
        (
            "restart a in (b), where it is installed; before Elasticsearch run `sh …` (0a1b2c3d)",
            Action::RestartIfInstalled { selectors: selectors(), command: hook() },
        ),
        ("point d at 2001:db8::: run `sh …` (0a1b2c3d)", dns(hook())),
        ("show the change that points d at 2001:db8::, and wait for it", dns(None)),
        ("restart a in (b)", restart(None, None)),
        ("restart a in (b); before Elasticsearch run `sh …` (0a1b2c3d)", restart(None, hook())),
        (
            "restart a in (b) in 2 workload clusters; before Elasticsearch run `sh …` (0a1b2c3d)",
            restart(Some(2), hook()),
        ),
        ("skipped: --mark-primary-demoted=false is given", SkipReason::DemotionDisabled.into()),
        ("skipped: no --domain is given", SkipReason::NoDomain.into()),
        ("skipped: no --lookup-pod is given", SkipReason::NoLookupPod.into()),
        ("skipped: no API server of the standby is known (--standby-api-server)", SkipReason::NoApiServer.into()),
        ("skipped: nothing is to be restarted", SkipReason::NothingToRestart.into()),
        ("skipped: cannot read a file", SkipReason::Unusable("cannot read a file".into()).into()),
    ] {
        let line = format!("restart-services {phrase}");
        let run = stored_run(Command::Switchover, &line)?;
        assert_eq!(run.plan[0].action, action);
    }
    Ok(())
}

#[test]
fn switchover_resumes_although_its_release_planned_another_restart() -> Result<()> {
    let restart = "restart app=es, where it is installed";
    let no_api_server = "skipped: no API server of the standby is known (--standby-api-server)";
    for phrases in [LATER_PLAN.to_owned(), FIRST_PLAN.replace(restart, no_api_server)] {
        let (mut run, mut plan) = (stored_run(Command::Switchover, &phrases)?, typed_plan(Command::Switchover));
        plan[1].action = SkipReason::NothingToRestart.into();
        assert_eq!(run.replan(&plan), Ok(()));
        assert_eq!(run.plan, plan);
    }
    Ok(())
}

#[test]
fn open_switchover_of_the_first_release_gets_the_step_activate() -> Result<()> {
    let run = stored_run(Command::Switchover, FIRST_PLAN)?;
    assert_eq!(run.plan, typed_plan(Command::Switchover));
    assert_eq!(Run::decode(&run.encode())?, run);
    Ok(())
}

#[test]
fn rejoin_started_by_older_release_resumes_after_role_change() -> Result<()> {
    let phrases = "part find what only this cluster has\nsave skipped: nothing has to be saved\n\
        take-role make cluster a1 the standby of cluster b2\nconverge copy by difference\n\
        prove compare all keys and values";
    let mut run = stored_run(Command::Rejoin, phrases)?;
    for step in [Step::FindDivergence, Step::Save, Step::TakeRole] {
        finish(&mut run, step);
    }
    run.attempt("ada", UnixMs(1));
    assert_eq!(run.next(), Some(Step::Converge));
    let action = |step| run.plan.iter().find(|planned| planned.step == step).map(|planned| &planned.action);
    assert_eq!(action(Step::Converge).map(Action::to_string).as_deref(), Some("copy by difference"));
    assert_eq!(action(Step::Save), Some(&Action::Skip { reason: SkipReason::NothingToSave }));
    Ok(())
}

#[test]
fn every_recorded_run_is_read_whole_and_survives_a_rewrite() -> Result<()> {
    for recording in RELEASES.map(str::to_owned).into_iter().chain(GUARDED_RELEASES.map(guarded)) {
        let mut switches = 0;
        for stored in stored_runs(&recording)? {
            let run = Run::decode(stored.as_bytes())?;
            assert_eq!(Run::decode(&run.encode())?, run);
            let stored: serde_json::Value = serde_json::from_str(&stored)?;
            assert_eq!(
                run.account().position.is_some(),
                stored["loss"].is_object() || stored["account"]["position"].is_object()
            );
            assert!(run.account().entry(&Cause::NewerRelease).is_none(), "{recording}: {stored}");
            if !run.command.is_switch() {
                continue;
            }
            switches += 1;
            for PlannedStep { action, .. } in &run.plan {
                let is_unusable = matches!(action, Action::Skip { reason: SkipReason::Unusable(_) });
                assert!(!is_unusable && !matches!(action, Action::Described { .. }), "{recording}: {action}");
            }
        }
        assert!(switches > 0, "{recording}");
    }
    Ok(())
}

/// Every version of every journal entry in a recording.
fn stored_runs(recording: &str) -> Result<Vec<String>> {
    let mut runs = Vec::new();
    for file in ["history-first.jsonl", "history-second.jsonl"] {
        for line in std::fs::read_to_string(testdata(recording, file))?.lines() {
            let changes: Vec<(String, serde_json::Value)> = serde_json::from_str(line)?;
            let entries = changes.iter().filter(|(key, _)| key.contains("/journal/"));
            runs.extend(entries.filter_map(|(_, value)| value.as_str().map(str::to_owned)));
        }
    }
    Ok(runs)
}
