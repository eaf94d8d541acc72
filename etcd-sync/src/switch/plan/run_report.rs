//! Renders runs as text of 80 columns, and as JSON.

use std::collections::{BTreeMap, BTreeSet};

use common_text::style::{Palette, Tone};
use common_text::{moment, span, wrap};
use etcd_sync_model::journal::account::Cause;
use etcd_sync_model::journal::loss_report::{self, AccountJson};
use etcd_sync_model::journal::{
    Action, Command, Replanned, Run, SkipReason, State, Step, StepOutcome, StepRecord, StepStatus, position_text,
};
use serde::Serialize;

use super::{manual_tasks, manual_tasks_text};
use crate::kubernetes::volumes::plan::primary_summary;
use crate::output::task::ManualTask;
use crate::output::text::{labelled, paragraph};

/// The width of a step's name, which fits the longest one.
const NAME_WIDTH: usize = 20;

/// The indentation of a step's message, without the width of its name.
const MESSAGE_INDENT: usize = 23;

/// Lists the planned steps, then the skipped ones with their reasons. Omits the preflight, which has already run.
pub fn plan_text(run: &Run) -> String {
    let mut text = format!("Plan of run {}\n", run.id);
    let mut skipped: BTreeMap<&SkipReason, Vec<&str>> = BTreeMap::new();
    let width = numbered_steps(run).map(|step| step.name().len()).max().unwrap_or(0);
    for planned in &run.plan {
        match &planned.action {
            Action::Skip { reason } => skipped.entry(reason).or_default().push(planned.step.name()),
            Action::Preflight => {}
            action => {
                let first = format!("  {:>2}  {:width$}  ", number(run, planned.step), planned.step.name());
                text += &labelled(&first, &action_text(run, action));
            }
        }
    }
    let groups = skipped.into_iter().map(|(reason, steps)| match reason {
        SkipReason::NoApiServer if run.without_kubernetes => format!("{} (no Kubernetes)", steps.join(", ")),
        _ => format!("{} ({reason})", steps.join(", ")),
    });
    text += &skipped_line(&groups.collect::<Vec<_>>().join("; "));
    if !run.volume_pods.pods.is_empty() && !run.is_finished(Step::Promote) {
        text += &labelled("  volumes  ", &primary_summary(&run.volume_pods));
    }
    text
}

/// The steps that a plan lists. The preflight precedes the plan.
fn numbered_steps(run: &Run) -> impl Iterator<Item = Step> {
    let active = run.plan.iter().filter(|planned| !planned.is_skipped() && planned.step != Step::Preflight);
    active.map(|planned| planned.step)
}

/// The number of a step in the plan. Empty if the plan does not list it.
fn number(run: &Run, step: Step) -> String {
    numbered_steps(run).position(|listed| listed == step).map(|index| (index + 1).to_string()).unwrap_or_default()
}

/// Describes an action, with the clusters' names in place of their addresses and IDs.
fn action_text(run: &Run, action: &Action) -> String {
    let mut action = action.clone();
    match (&mut action, run.primary_name.clone(), run.standby_name.clone()) {
        // A rejoin promotes the cluster that it then copies from.
        (Action::Promote { endpoints }, name, _) if run.command == Command::Rejoin => {
            return format!("make {} the primary", name.unwrap_or_else(|| endpoints.join(", ")));
        }
        (Action::Demote { endpoints }, Some(name), _) | (Action::Promote { endpoints }, _, Some(name)) => {
            *endpoints = vec![name];
        }
        (Action::StopDiscardedWriters { endpoints, .. }, _, Some(name))
        | (Action::ClearDemotion { endpoints: Some(endpoints) }, Some(name), _) => *endpoints = name,
        (
            Action::BecomeStandby { .. } | Action::ReversePromotion { .. } | Action::UndoPromotion { .. },
            Some(primary),
            Some(standby),
        ) => {
            return format!("make {standby} the standby of {primary}");
        }
        (Action::BecomeStandby { cluster: Some(_), .. }, ..) => return "make the old primary the standby".into(),
        _ => {}
    }
    action.to_string()
}

/// Renders a step that has just ended. It is empty for a step that the plan skips, which [`skipped_text`] lists, and for
/// a preflight that has not failed, whose result precedes the plan.
pub fn progress_text(run: &Run, record: &StepRecord, palette: Palette) -> String {
    if record.status() == Some(StepStatus::Failed) || numbered_steps(run).any(|step| step == record.step) {
        step_text(run, record, progress_width(run), palette)
    } else {
        String::new()
    }
}

/// Says how far a run has come and how to continue it, for an interruption during the step `current`.
pub fn interruption_text(run: &Run, current: Step) -> String {
    let done = numbered_steps(run).filter(|step| *step != current && run.is_finished(*step));
    let done = match Vec::from_iter(done.map(Step::name)).join(", ") {
        steps if steps.is_empty() => "No earlier step has changed anything".to_owned(),
        steps => format!("These steps are done: {steps}"),
    };
    format!(
        "Run {} stopped in the step {}, which may be partly done. {done}. To continue, run the same command again. \
         `etcd-sync status` also shows how to cancel.",
        run.id,
        current.name()
    )
}

/// Lists the steps that the plan skips, after the first `earlier` records. It gives a reason only if that is an error; the
/// journal has the others.
pub fn skipped_text(run: &Run, earlier: usize) -> String {
    let records = run.steps.iter().skip(earlier).filter(|record| number(run, record.step).is_empty());
    let steps: Vec<Step> =
        records.filter(|record| record.status() == Some(StepStatus::Skipped)).map(|record| record.step).collect();
    let mut text = steps.iter().map(|step| step.name()).collect::<Vec<_>>().join(", ");
    let mut errors = BTreeSet::new();
    for planned in run.plan.iter().filter(|planned| steps.contains(&planned.step)) {
        if let Action::Skip { reason: SkipReason::Unusable(error) } = &planned.action {
            errors.insert(error);
        }
    }
    text.extend(errors.into_iter().map(|error| format!("; {error}")));
    skipped_line(&text)
}

/// Renders one execution of a step. `width` is that of its name.
fn step_text(run: &Run, record: &StepRecord, width: usize, palette: Palette) -> String {
    let number = number(run, record.step);
    let took = record.ended_ms.map(|ended| ended.since(record.begun_ms));
    let took = took.map_or_else(|| "-".into(), span);
    let label = format!("{:7}", record.outcome.as_ref().map_or("interrupted", StepOutcome::name));
    let outcome = match record.status() {
        Some(StepStatus::Done) => palette.paint(Tone::Good, &label),
        Some(StepStatus::Warned) => palette.paint(Tone::Warning, &label),
        Some(StepStatus::Failed) => palette.paint(Tone::Bad, &label),
        Some(StepStatus::Skipped) | None => label,
    };
    let message = record.outcome.as_ref().map_or("", StepOutcome::message);
    let head = format!("  {number:>2}  {:width$} {outcome} {took:>6}  ", record.step.name());
    wrap(message, &head, &" ".repeat(width + MESSAGE_INDENT))
}

/// The width of the column of step names. A failover has few steps, so it leaves more room for their messages.
fn progress_width(run: &Run) -> usize {
    let names = run.plan.iter().filter(|planned| !planned.is_skipped()).map(|planned| planned.step.name().len());
    if run.command == Command::Failover { names.max().unwrap_or(0) } else { NAME_WIDTH }
}

/// The final status, with the recovery point and the recovery time.
pub fn end_text(run: &Run) -> String {
    let promoted_but = |problem: &str| {
        let new = run.standby_name.as_deref().unwrap_or("the standby");
        paragraph(&format!("The {} has promoted {new}, but {problem} (run {}).", run.command.name(), run.id))
    };
    let mut text = String::new();
    match run.state {
        State::Completed if !run.command.is_switch() && has_warnings(run) => {
            text += &format!("The {} ended with a warning (run {}).\n", run.command.name(), run.id);
        }
        State::Open | State::Completed if let Some(problem) = start_problem(run) => text += &promoted_but(&problem),
        State::Completed => text += &format!("The {} is complete (run {}).\n", run.command.name(), run.id),
        State::Abandoned => text += &format!("Run {} was abandoned.\n", run.id),
        State::Undone => text += &format!("Run {} was reversed by `etcd-sync undo` or `discard`.\n", run.id),
        State::Open if run.lacks_api_server() => text += &promoted_but("NOTHING SERVES YET"),
        State::Open => {
            let next = run.next().map_or("", Step::name);
            let advice = format!(
                "Run {} stopped at {next}. Fix the cause, then run the same command again to continue from that \
                 step.",
                run.id
            );
            text += &paragraph(&advice);
        }
    }
    if run.state == State::Completed && run.command.is_switch() {
        text += &labelled("Recovery point  ", &recovery_point(run));
        text += &loss_report::names_text(&run.account());
        if let Some(recovery) = run.outage_period() {
            let from = match run.last(Step::StopWriters) {
                Some(_) => "from stopping the writers",
                None => "from the start of this command",
            };
            let took = span(recovery.end.since(recovery.start));
            let until = match run.start_summary().filter(|start| start.ready_ms == Some(recovery.end)) {
                Some(start) if start.wanted > 0 => "the workloads were ready",
                _ if run.has_waited_for_api_server() => "an API server answered",
                _ => "the domain was verified",
            };
            text += &labelled("Recovery time   ", &format!("{took}, {from} until {until}"));
        }
    }
    text
}

/// The reason why the applications do not run after the step `start`.
fn start_problem(run: &Run) -> Option<String> {
    let start = run.start_summary()?;
    if start.pods_blocked {
        return Some("NO APPLICATION RUNS YET".to_owned());
    }
    (start.ready < start.wanted).then(|| format!("ONLY {} OF {} WORKLOADS ARE READY", start.ready, start.wanted))
}

/// Whether the latest execution of any step ended with a warning.
pub fn has_warnings(run: &Run) -> bool {
    run.plan.iter().any(|planned| run.status(planned.step) == Some(StepStatus::Warned))
}

/// Describes the data loss.
pub fn recovery_point(run: &Run) -> String {
    let mut account = run.account();
    if let Some(statement) = loss_report::statement(&account) {
        let others = loss_report::summaries(&account).collect::<Vec<_>>().join("; ");
        let others_text = if others.is_empty() { others } else { format!(" Also: {others}.") };
        return format!("{statement}{others_text} `etcd-sync rejoin` finds and saves lost writes.");
    }
    let is_verified = account.entry(&Cause::NotCompared).is_none();
    let headline = match (run.outcome(Step::Compare), run.outcome(Step::Promote)) {
        (_, Some(StepOutcome { status: StepStatus::Warned, message, .. })) => format!("writes may be lost: {message}"),
        (Some(compared), _) if is_verified => match (account.is_clean(), account.entries.is_empty()) {
            (true, true) => format!("nothing was lost: {}", compared.message()),
            (true, false) => format!("nothing in scope was lost: {}", compared.message()),
            (false, _) => compared.message().to_owned(),
        },
        (Some(StepOutcome { status: StepStatus::Warned, message, .. }), _) => format!("unchecked: {message}"),
        _ => "unchecked".into(),
    };
    // Omit causes that the headline already states.
    account.entries.retain(|entry| !matches!(entry.cause, Cause::NotCompared | Cause::LateWrites));
    loss_report::summaries(&account).fold(headline, |text, next| format!("{text}; {next}"))
}

/// The full report of the run.
pub fn text(run: &Run, palette: Palette) -> String {
    history_text(run, palette) + &end_text(run) + &manual_tasks_text(run, palette)
}

/// The attempts and steps so far, without a final status.
pub fn history_text(run: &Run, palette: Palette) -> String {
    let Run { id, command, link, .. } = run;
    let mut text = format!("Run {id}: {} of pair {link}, {}\n", command.name(), run.state.name());
    for (index, attempt) in run.attempts.iter().enumerate() {
        let again = if index == 0 { "started" } else { "resumed" };
        text += &format!("{again} {} by {}\n", moment(attempt.at_ms), attempt.by);
        text += &replanned_text(run, index);
        let steps = run.steps.iter().filter(|record| record.attempt == index);
        steps.for_each(|record| text += &step_text(run, record, NAME_WIDTH, palette));
    }
    text += &account_text(run);
    // The current attempt is not recorded yet.
    text + &replanned_text(run, run.attempts.len())
}

/// Renders the data loss details that the final status omits.
fn account_text(run: &Run) -> String {
    let account = run.account();
    match (run.command.is_switch(), run.state, &account.position) {
        (false, ..) | (_, State::Completed, None) => String::new(),
        (_, State::Completed, Some(position)) => {
            let statement = loss_report::statement(&account).unwrap_or_default();
            paragraph(&statement) + &paragraph(&position_text::applied(position)) + &loss_report::evidence(&account)
        }
        _ => loss_report::text(&account),
    }
}

/// Lists the steps whose plan an attempt changed.
fn replanned_text(run: &Run, attempt: usize) -> String {
    let changes = run.replanned.iter().filter(|change| change.attempt == attempt);
    let lines = changes.map(|Replanned { step, previous, .. }| {
        let again = if run.last(*step).is_some() { " and runs again" } else { "" };
        let text = format!("{} has changed{again} (before: {previous})", step.name());
        labelled("  other flags:  ", &text)
    });
    lines.collect()
}

pub fn json(run: &Run) -> RunJson<'_> {
    let recovery = run.outage_period();
    let duration = |step: Step| {
        let records = run.steps.iter().filter(|record| record.step == step);
        let spans = records.filter_map(|record| Some(record.ended_ms?.ms_since(record.begun_ms)));
        Some((step.name(), spans.reduce(|sum, ms| sum + ms)?))
    };
    let took: BTreeMap<_, _> = run.plan.iter().filter_map(|planned| duration(planned.step)).collect();
    RunJson {
        run,
        next: run.next(),
        recovery_point: run.command.is_switch().then(|| recovery_point(run)),
        nothing_lost: run.command.is_switch().then(|| run.has_lost_nothing()),
        account: run.command.is_switch().then(|| loss_report::json(&run.account())),
        left_to_you: manual_tasks(run),
        recovery_time_milliseconds: recovery.map(|recovery| recovery.end.ms_since(recovery.start)),
        took_milliseconds: took,
    }
}

fn skipped_line(steps: &str) -> String {
    if steps.is_empty() { String::new() } else { labelled("  skipped  ", steps) }
}

/// Renders a table with one row for each run.
pub fn table(runs: &[Run], link: &str) -> String {
    if runs.is_empty() {
        return format!("The journal of pair {link} is empty: it has no failover, switchover or rejoin.\n");
    }
    let head = ["RUN", "COMMAND", "STATE", "NEXT", "BY"].map(str::to_owned);
    let row = |run: &Run| {
        let by = run.attempts.first().map_or("-", |attempt| &attempt.by);
        [run.id.as_str(), run.command.name(), run.state.name(), run.next().map_or("-", Step::name), by]
            .map(str::to_owned)
    };
    common_text::table(&Vec::from_iter(std::iter::once(head).chain(runs.iter().map(row))))
}

/// A [`Run`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunJson<'a> {
    run: &'a Run,
    next: Option<Step>,
    recovery_point: Option<String>,
    nothing_lost: Option<bool>,
    account: Option<AccountJson>,
    left_to_you: Vec<ManualTask>,
    recovery_time_milliseconds: Option<u64>,
    took_milliseconds: BTreeMap<&'a str, u64>,
}
