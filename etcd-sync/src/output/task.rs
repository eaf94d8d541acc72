//! A task that a command leaves to the operator.

use common_text::style::{Palette, Tone};
use common_text::{WIDTH, wrap};
use serde::{Serialize, Serializer};
use serde_json::json;

/// Formats a shell command as indented lines. A long command is split only at places where the shell still accepts it
/// when pasted.
pub fn command_text(command: &str, indent: &str) -> String {
    // kubectl accepts a line break inside a label selector, so the command may also be split after `in`.
    let broken = if indent.len() + command.len() > WIDTH {
        command.replace(" && ", " &&\n").replace(" in (", " in\n(")
    } else {
        command.to_owned()
    };
    broken.lines().map(|line| format!("{indent}{line}\n")).collect()
}

/// A task that the operator must do after the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManualTask {
    pub description: String,
    /// Users are affected until the task is done.
    pub urgent: bool,
    /// A shell command that does the task.
    command: Option<String>,
}

impl ManualTask {
    /// A task that users are waiting for.
    pub fn urgent(description: impl Into<String>) -> ManualTask {
        ManualTask { description: description.into(), urgent: true, command: None }
    }

    pub fn later(description: impl Into<String>) -> ManualTask {
        ManualTask { urgent: false, ..ManualTask::urgent(description) }
    }

    pub fn into_urgent(self) -> ManualTask {
        ManualTask { urgent: true, ..self }
    }

    pub(crate) fn with_command(self, command: impl Into<String>) -> ManualTask {
        ManualTask { command: Some(command.into()), ..self }
    }

    /// Like [`ManualTask::list`], and explains the exit code.
    pub fn text(tasks: &[ManualTask], palette: Palette) -> String {
        let mut text = ManualTask::list(tasks, palette);
        if tasks.iter().any(|task| task.urgent) {
            text += "Exit code 3: users are affected until the steps marked NOW are done.\n";
        }
        text
    }

    /// Renders a numbered list, or nothing if there are no tasks.
    pub fn list(tasks: &[ManualTask], palette: Palette) -> String {
        let mut text = if tasks.is_empty() {
            String::new()
        } else {
            format!("\n{}\n", palette.paint(Tone::Warning, "LEFT TO YOU"))
        };
        for (index, ManualTask { description, urgent, command }) in tasks.iter().enumerate() {
            let now = if *urgent { "NOW: " } else { "" };
            let command = command.as_deref().unwrap_or_default();
            text += &wrap(&format!("{now}{description}"), &format!("  {}  ", index + 1), "     ");
            text += &command_text(command, "       ");
        }
        text
    }
}

impl Serialize for ManualTask {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let command = self.command.as_ref().map(|command| format!(" {command}")).unwrap_or_default();
        json!({"what": self.description.clone() + &command, "urgent": self.urgent}).serialize(serializer)
    }
}
