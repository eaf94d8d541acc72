//! Advice for display: as JSON, for a terminal, and as comments in a check's report.

use common_text::style::{Palette, Tone};
use common_text::{WIDTH, wrap};
use etcd_sync_core::link::side::Sides;
use serde::Serialize;

use super::action::Step;
use super::installation::Installation;
use super::{Advice, Situation};

/// Advice with the names and command lines of one installation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AdviceReport {
    #[serde(skip)]
    pub situation: Situation,
    name: &'static str,
    /// See [`Advice::is_protected`].
    pub protected: bool,
    /// The pair is not protected, whatever a comparison of the keys finds.
    #[serde(skip)]
    has_other_problem: bool,
    title: String,
    summary: String,
    /// The labels of the primary and of the standby, if the roles show them.
    #[serde(skip)]
    pub direction: Option<Sides<String>>,
    evidence: Option<String>,
    choices: Vec<ChoiceReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct ChoiceReport {
    when: Option<String>,
    steps: Vec<StepReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct StepReport {
    action: &'static str,
    text: String,
    command: Option<String>,
    changes: Option<String>,
    discards: Option<String>,
    #[serde(skip)]
    shell_words: Option<Vec<String>>,
}

impl AdviceReport {
    /// Renders advice for an installation.
    pub fn new(advice: &Advice, installation: &Installation) -> AdviceReport {
        let choices = advice.choices.iter().map(|choice| ChoiceReport {
            when: choice.premise.map(|premise| installation.premise(premise)),
            steps: choice.steps.iter().map(|step| StepReport::new(*step, installation)).collect(),
        });
        AdviceReport {
            situation: advice.situation,
            name: advice.situation.name(),
            protected: advice.is_protected,
            has_other_problem: advice.defect.is_some(),
            title: installation.title(advice),
            summary: installation.summary(advice),
            direction: advice.standby.map(|standby| {
                Sides { primary: standby.other(), standby }.map(|side| installation.label(side).to_owned())
            }),
            evidence: installation.evidence(&advice.evidence),
            choices: choices.collect(),
        }
    }

    /// Whether this says something that a comparison of the keys cannot show.
    pub fn is_beyond_comparison(&self) -> bool {
        !self.situation.is_replicating() || self.has_other_problem
    }

    /// The situation in a few words.
    pub fn title(&self) -> &str {
        &self.title
    }

    /// The situation in one or two sentences.
    pub fn summary(&self) -> &str {
        &self.summary
    }

    /// The first line of a report about a pair that is not protected. Empty if it is.
    pub fn warning(&self, palette: Palette) -> String {
        if self.protected { String::new() } else { not_protected(&self.title, palette) }
    }

    /// The block for a terminal.
    pub fn text(&self) -> String {
        self.state_text() + &self.next_text()
    }

    /// The name of the state, and what it means.
    pub fn state_text(&self) -> String {
        let mut text = format!("STATE: {}\n{}", self.name, wrap(&self.summary, "  ", "  "));
        text.extend(self.evidence.iter().map(|evidence| wrap(evidence, "  ", "  ")));
        text
    }

    /// The choices. Long commands are broken so that they can still be pasted.
    pub fn next_text(&self) -> String {
        let mut text = String::new();
        if !self.choices.is_empty() {
            text += "NEXT:\n";
        }
        for ChoiceReport { when, steps } in &self.choices {
            text.extend(when.iter().map(|when| wrap(&format!("{when}:"), "  ", "  ")));
            for (index, step) in steps.iter().enumerate() {
                text += &wrap(&step.text, &format!("    {}. ", index + 1), "       ");
                text.extend(step.shell_words.iter().map(|words| command_lines(words, "         ")));
            }
        }
        text
    }

    /// The block for a check's report. Its lines are comments, because scripts read other indented lines as keys.
    pub fn comments(&self) -> String {
        let mut text = format!("STATE: {}\n  # {}\n", self.name, self.summary);
        text.extend(self.evidence.iter().map(|evidence| format!("  # {evidence}\n")));
        for ChoiceReport { when, steps } in &self.choices {
            text.extend(when.iter().map(|when| format!("  # {when}:\n")));
            for (index, step) in steps.iter().enumerate() {
                text += &format!("  #   {}. {}\n", index + 1, step.text);
                text.extend(step.command.iter().map(|command| format!("  #        {command}\n")));
            }
        }
        text
    }

    /// Everything in one line, for a log or a JSON string.
    pub fn line(&self) -> String {
        let mut parts = vec![self.summary.clone()];
        for ChoiceReport { when, steps } in &self.choices {
            parts.extend(when.iter().map(|when| format!("{when}:")));
            for step in steps {
                parts.push(step.text.clone());
                parts.extend(step.command.iter().map(|command| format!("Run `{command}`.")));
            }
        }
        parts.join(" ")
    }
}

impl StepReport {
    fn new(step: Step, installation: &Installation) -> StepReport {
        let shell_words = installation.shell_words(step);
        let endpoint = |side| installation.endpoints.get(side).clone();
        StepReport {
            action: step.action.name(),
            text: installation.instruction(step),
            command: shell_words.as_ref().map(|words| words.join(" ")),
            changes: step.changes().map(endpoint),
            discards: step.discards().map(endpoint),
            shell_words,
        }
    }
}

/// The line that leads every report about a pair that is not protected.
pub fn not_protected(reason: &str, palette: Palette) -> String {
    format!("{}: {reason}\n", palette.paint(Tone::Bad, "NOT PROTECTED"))
}

/// Lays out a command, with a backslash at the end of each line that continues.
fn command_lines(words: &[String], indent: &str) -> String {
    const CONTINUES: &str = " \\";
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() + CONTINUES.len() <= WIDTH => *line += &format!(" {word}"),
            Some(_) => lines.push(format!("{indent}  {word}")),
            None => lines.push(format!("{indent}{word}")),
        }
    }
    lines.join(&format!("{CONTINUES}\n")) + "\n"
}
