//! Renders runs as text of 80 columns, and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common_text::style::{Palette, Tone};
use common_text::{moment, span, wrap};

use serde_json::{Value, json};

use super::account::Cause;
use super::{Action, Command, Outcome, Replanned, Run, SkipReason, State, Step, StepRecord, StepStatus};

/// The width of a step's name, which fits the longest one.
const NAME_WIDTH: usize = 20;

/// The indentation of a step's message, without the width of its name.
const MESSAGE_INDENT: usize = 23;

impl Run {
    /// Lists the planned steps, then the skipped ones with their reasons. Omits the preflight, which has already run.
    pub fn plan_text(&self) -> String {
        let mut text = format!("Plan of run {}\n", self.id);
        let mut skipped: BTreeMap<&SkipReason, Vec<&str>> = BTreeMap::new();
        let active_steps = self.plan.iter().filter(|planned| !planned.is_skipped());
        let width = active_steps.map(|planned| planned.step.name().len()).max().unwrap_or(0);
        for (index, planned) in self.plan.iter().enumerate() {
            match &planned.action {
                Action::Skip { reason } => skipped.entry(reason).or_default().push(planned.step.name()),
                Action::Preflight => {}
                action => {
                    let first = format!("  {:2}  {:width$}  ", index + 1, planned.step.name());
                    text += &wrap(&action.to_string(), &first, &" ".repeat(first.len()));
                }
            }
        }
        let groups = skipped.into_iter().map(|(reason, steps)| match reason {
            SkipReason::NoApiServer if self.without_kubernetes => format!("{} (no Kubernetes)", steps.join(", ")),
            _ => format!("{} ({reason})", steps.join(", ")),
        });
        text += &skipped_line(&groups.collect::<Vec<_>>().join("; "));
        if !self.volume_pods.pods.is_empty() && !self.is_finished(Step::Promote) {
            text += &wrap(&self.volume_pods.primary_summary(), "  volumes  ", "           ");
        }
        text
    }

    /// Renders a step that has just ended. It is empty for a skipped step, which [`Self::skipped_text`] lists, and for
    /// the preflight of a failover, whose result precedes the steps.
    pub fn progress_text(&self, record: &StepRecord, palette: Palette) -> String {
        let is_shown_above = self.command == Command::Failover && record.step == Step::Preflight;
        match record.status() {
            Some(StepStatus::Skipped) => String::new(),
            Some(StepStatus::Done | StepStatus::Warned) if is_shown_above => String::new(),
            _ => self.step_text(record, self.progress_width(), palette),
        }
    }

    /// Lists the skipped steps after the first `earlier` records. It gives a reason only if that is an error; the
    /// journal has the others.
    pub fn skipped_text(&self, earlier: usize) -> String {
        let records = self.steps.iter().skip(earlier);
        let steps: Vec<Step> =
            records.filter(|record| record.status() == Some(StepStatus::Skipped)).map(|record| record.step).collect();
        let mut text = steps.iter().map(|step| step.name()).collect::<Vec<_>>().join(", ");
        let mut errors = BTreeSet::new();
        for planned in self.plan.iter().filter(|planned| steps.contains(&planned.step)) {
            if let Action::Skip { reason: SkipReason::Unusable(error) } = &planned.action {
                errors.insert(error);
            }
        }
        text.extend(errors.into_iter().map(|error| format!("; {error}")));
        skipped_line(&text)
    }

    /// Renders one execution of a step. `width` is that of its name.
    fn step_text(&self, record: &StepRecord, width: usize, palette: Palette) -> String {
        let number = self.plan.iter().position(|planned| planned.step == record.step).map_or(0, |index| index + 1);
        let took = record.ended_ms.map(|ended| Duration::from_millis(ended.saturating_sub(record.begun_ms)));
        let took = took.map_or_else(|| "-".into(), span);
        let label = format!("{:7}", record.outcome.as_ref().map_or("interrupted", Outcome::name));
        let outcome = match record.status() {
            Some(StepStatus::Done) => palette.paint(Tone::Good, &label),
            Some(StepStatus::Warned) => palette.paint(Tone::Warning, &label),
            Some(StepStatus::Failed) => palette.paint(Tone::Bad, &label),
            Some(StepStatus::Skipped) | None => label,
        };
        let message = record.outcome.as_ref().map_or("", Outcome::message);
        let head = format!("  {number:2}  {:width$} {outcome} {took:>6}  ", record.step.name());
        wrap(message, &head, &" ".repeat(width + MESSAGE_INDENT))
    }

    /// The width of the column of step names. A failover has few steps, so it leaves more room for their messages.
    fn progress_width(&self) -> usize {
        let names = self.plan.iter().filter(|planned| !planned.is_skipped()).map(|planned| planned.step.name().len());
        if self.command == Command::Failover { names.max().unwrap_or(0) } else { NAME_WIDTH }
    }

    /// The final status, with the recovery point and the recovery time.
    pub fn end_text(&self) -> String {
        let mut text = String::new();
        match self.state {
            State::Completed if !self.command.is_switch() && self.has_warnings() => {
                text += &format!("The {} ended with a warning (run {}).\n", self.command.name(), self.id);
            }
            State::Completed => text += &format!("The {} is complete (run {}).\n", self.command.name(), self.id),
            State::Abandoned => text += &format!("Run {} was abandoned.\n", self.id),
            State::Undone => text += &format!("Run {} was reversed by `etcd-sync undo` or `discard`.\n", self.id),
            State::Open => {
                let next = self.next().map_or("", Step::name);
                let advice = format!(
                    "Run {} stopped at {next}. Fix the cause, then run the same command again to continue from that \
                     step.",
                    self.id
                );
                text += &wrap(&advice, "", "");
            }
        }
        if self.state == State::Completed && self.command.is_switch() {
            text += &wrap(&self.recovery_point(), "Recovery point  ", "                ");
            text += &self.account().names_text();
            if let Some(recovery) = self.outage_period() {
                let from = match self.last(Step::StopWriters) {
                    Some(_) => "from stopping the writers",
                    None => "from the start of this command",
                };
                let took = span(Duration::from_millis(recovery.until_ms - recovery.from_ms));
                text += &wrap(
                    &format!("{took}, {from} until the domain was verified"),
                    "Recovery time   ",
                    "                ",
                );
            }
        }
        text
    }

    /// Whether it is proved that nothing was lost.
    pub fn nothing_lost(&self) -> bool {
        let account = self.account();
        account.position.is_none() && account.is_clean()
    }

    /// Whether the latest execution of any step ended with a warning.
    pub fn has_warnings(&self) -> bool {
        self.plan.iter().any(|planned| self.status(planned.step) == Some(StepStatus::Warned))
    }

    /// Describes the data loss.
    pub fn recovery_point(&self) -> String {
        let mut account = self.account();
        if let Some(statement) = account.statement() {
            let others = account.summaries().collect::<Vec<_>>().join("; ");
            let others_text = if others.is_empty() { others } else { format!(" Also: {others}.") };
            return format!("{statement}{others_text} `etcd-sync rejoin` finds and saves lost writes.");
        }
        let is_verified = account.entry(&Cause::NotCompared).is_none();
        let headline = match (self.outcome(Step::Compare), self.outcome(Step::Promote)) {
            (_, Some(Outcome { status: StepStatus::Warned, message, .. })) => format!("writes may be lost: {message}"),
            (Some(compared), _) if is_verified => match (account.is_clean(), account.entries.is_empty()) {
                (true, true) => format!("nothing was lost: {}", compared.message()),
                (true, false) => format!("nothing in scope was lost: {}", compared.message()),
                (false, _) => compared.message().to_owned(),
            },
            (Some(Outcome { status: StepStatus::Warned, message, .. }), _) => format!("not verified: {message}"),
            _ => "not verified".into(),
        };
        // Omit causes that the headline already states.
        account.entries.retain(|entry| !matches!(entry.cause, Cause::NotCompared | Cause::LateWrites));
        account.summaries().fold(headline, |text, next| format!("{text}; {next}"))
    }

    /// The full report of the run.
    pub fn text(&self, palette: Palette) -> String {
        self.history_text(palette) + &self.end_text() + &self.manual_tasks_text(palette)
    }

    /// The attempts and steps so far, without a final status.
    pub fn history_text(&self, palette: Palette) -> String {
        let Run { id, command, link, .. } = self;
        let mut text = format!("Run {id}: {} of link {link}, {}\n", command.name(), self.state.name());
        for (index, attempt) in self.attempts.iter().enumerate() {
            let again = if index == 0 { "started" } else { "resumed" };
            text += &format!("{again} {} by {}\n", moment(attempt.at_ms), attempt.by);
            text += &self.replanned_text(index);
            let steps = self.steps.iter().filter(|record| record.attempt == index);
            steps.for_each(|record| text += &self.step_text(record, NAME_WIDTH, palette));
        }
        text += &self.account_text();
        // The current attempt is not recorded yet.
        text + &self.replanned_text(self.attempts.len())
    }

    /// Renders the data loss details that the final status omits.
    fn account_text(&self) -> String {
        let account = self.account();
        match (self.command.is_switch(), self.state, &account.position) {
            (false, ..) | (_, State::Completed, None) => String::new(),
            (_, State::Completed, Some(position)) => {
                let statement = account.statement().unwrap_or_default();
                wrap(&statement, "", "") + &wrap(&position.applied(), "", "") + &account.evidence()
            }
            _ => account.text(),
        }
    }

    /// Lists the steps whose plan an attempt changed.
    fn replanned_text(&self, attempt: usize) -> String {
        let changes = self.replanned.iter().filter(|change| change.attempt == attempt);
        let lines = changes.map(|Replanned { step, previous, .. }| {
            let again = if self.last(*step).is_some() { " and runs again" } else { "" };
            let text = format!("{} has changed{again} (before: {previous})", step.name());
            wrap(&text, "  other flags:  ", "                ")
        });
        lines.collect()
    }

    /// One line of a list of runs.
    fn row(&self) -> [String; 5] {
        let first = self.attempts.first();
        [
            self.id.clone(),
            self.command.name().into(),
            self.state.name().into(),
            self.next().map_or("-".into(), |step| step.name().into()),
            first.map_or("-".into(), |attempt| attempt.by.clone()),
        ]
    }

    pub fn json(&self) -> Value {
        let recovery = self.outage_period();
        let duration = |step: Step| {
            let records = self.steps.iter().filter(|record| record.step == step);
            let spans = records.filter_map(|record| Some(record.ended_ms?.saturating_sub(record.begun_ms)));
            Some((step.name().to_owned(), Value::from(spans.reduce(|sum, ms| sum + ms)?)))
        };
        let took: serde_json::Map<String, Value> =
            self.plan.iter().filter_map(|planned| duration(planned.step)).collect();
        json!({
            "run": self,
            "next": self.next(),
            "recoveryPoint": self.command.is_switch().then(|| self.recovery_point()),
            "nothingLost": self.command.is_switch().then(|| self.nothing_lost()),
            "account": self.command.is_switch().then(|| self.account().json()),
            "leftToYou": self.manual_tasks(),
            "recoveryTimeMilliseconds": recovery.map(|recovery| recovery.until_ms - recovery.from_ms),
            "tookMilliseconds": took,
        })
    }
}

fn skipped_line(steps: &str) -> String {
    if steps.is_empty() { String::new() } else { wrap(steps, "  skipped  ", "           ") }
}

impl State {
    /// The name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            State::Open => "open",
            State::Completed => "completed",
            State::Abandoned => "abandoned",
            State::Undone => "undone",
        }
    }
}

/// Renders a table with one row for each run.
pub fn table(runs: &[Run], link: &str) -> String {
    if runs.is_empty() {
        return format!("The journal of link {link} is empty: it has no failover, switchover or rejoin.\n");
    }
    let head = ["RUN", "COMMAND", "STATE", "NEXT", "BY"].map(str::to_owned);
    let rows: Vec<[String; 5]> = std::iter::once(head).chain(runs.iter().map(Run::row)).collect();
    common_text::table(&rows)
}
