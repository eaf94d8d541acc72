//! Renders a drill as text, Markdown or JSON.

use std::time::Duration;

use common_text::style::{Palette, Tone};
use common_text::{count, first, moment, span, wrap};
use etcd_sync_model::findings::Level;
use serde_json::{Value, json};

use super::{Drill, DrillResult, Part, Trial};
use crate::output::text::{labelled, paragraph, with_visible_verdict};

/// The number of failed trials, and of those with warnings, that the verdict names.
const REASONS_SHOWN: usize = 5;

/// Returns the trials that did not pass.
fn warnings_and_failures(part: &Part) -> impl Iterator<Item = &Trial> {
    part.trials.iter().filter(|trial| trial.level != Level::Pass)
}

fn summary(part: &Part) -> String {
    if let Some(reason) = &part.skipped {
        return format!("{}: {reason}", if part.applies { "not rehearsed" } else { "does not apply" });
    }
    let count_at_level = |level| part.trials.iter().filter(|trial| trial.level == level).count() as u64;
    let mut words = vec![format!("{} passed", count_at_level(Level::Pass))];
    for (level, word) in [(Level::Warn, "warned"), (Level::Fail, "FAILED")] {
        words.extend(Some(count_at_level(level)).filter(|number| *number > 0).map(|number| format!("{number} {word}")));
    }
    words.join(", ")
}

impl Drill {
    fn headline(&self, palette: Palette) -> String {
        let label = match self.verdict() {
            DrillResult::Ready => palette.paint(Tone::Good, "READY"),
            DrillResult::ReadyInPart => palette.paint(Tone::Warning, "READY IN PART"),
            DrillResult::NotReady => palette.paint(Tone::Bad, "NOT READY"),
        };
        let names = |level: Level| {
            let mut names =
                Vec::from_iter(self.trials().filter(|trial| trial.level == level).map(|trial| &trial.name[..]));
            names.dedup();
            (!names.is_empty()).then(|| first(&names, names.len() as u64, REASONS_SHOWN))
        };
        let parts = count(self.applicable_parts().count() as u64, "part");
        let reasons = [
            names(Level::Fail).map(|names| format!(" Failed: {names}.")),
            names(Level::Warn).map(|names| format!(" Warnings: {names}.")),
            (self.not_rehearsed() > 0).then(|| format!(" {} of {parts} not rehearsed.", self.not_rehearsed())),
        ];
        format!("{label}.{}", String::from_iter(reasons.into_iter().flatten()))
    }

    /// The report for a terminal of 80 columns.
    pub fn text(&self, palette: Palette) -> String {
        let Drill { link, by, at_ms, .. } = self;
        let verdict = paragraph(&self.headline(palette));
        let mut text = format!("DRILL of pair {link}, {} by {by}\n{verdict}\n", moment(*at_ms));
        for part in &self.parts {
            let first = format!("  {:11} {:>7}  ", part.name.name(), span_ms(part.took_ms));
            text += &labelled(&first, &summary(part));
            for trial in warnings_and_failures(part) {
                let line = format!("{}: {}", trial.name, trial.details);
                let label = format!("    {} ", palette.paint(trial.level.tone(), trial.level.name()));
                text += &wrap(&line, &label, "         ");
            }
        }
        text += &format!("\nNothing that serves users was changed. It took {}.\n", span_ms(self.took_ms()));
        with_visible_verdict(text, &verdict)
    }

    pub fn markdown(&self) -> String {
        let Drill { link, by, at_ms, .. } = self;
        let mut text = format!(
            "# Drill of pair {link}\n\n{}, by {by}.\n\n**{}**\n\n",
            moment(*at_ms),
            self.headline(Palette::PLAIN)
        );
        text += "| part | time | result |\n|---|---|---|\n";
        for part in &self.parts {
            text += &format!("| {} | {} | {} |\n", part.name.name(), span_ms(part.took_ms), cell(&summary(part)));
        }
        text += &format!("\nNothing that serves users was changed. It took {}.\n", span_ms(self.took_ms()));
        for part in self.parts.iter().filter(|part| !part.trials.is_empty()) {
            text += &format!("\n## {}\n\n| | check | details |\n|---|---|---|\n", part.name.name());
            for Trial { name, level, details } in &part.trials {
                text += &format!("| {} | {} | {} |\n", level.name(), cell(name), cell(details));
            }
        }
        for (command, plan) in [("switchover", &self.plan), ("failover", &self.failover_plan)] {
            text += &format!("\n## What a {command} would do\n\n");
            plan.iter().enumerate().for_each(|(index, step)| text += &format!("{}. {step}\n", index + 1));
        }
        text
    }

    pub fn json(&self) -> Value {
        json!({
            "verdict": self.verdict(),
            "ready": self.ready(),
            "partsNotRehearsed": self.not_rehearsed(),
            "score": self.score(),
            "tookMilliseconds": self.took_ms(),
            "drill": self,
        })
    }
}

fn span_ms(ms: u64) -> String {
    span(Duration::from_millis(ms))
}

/// Escapes text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
