//! Confirmation prompts.

use std::io::{IsTerminal, Write};

use anyhow::{Context, Result};
use common_runtime::interrupt;

use super::text::paragraph;
use super::{Reporter, refuse};
use crate::flags::confirm::ConfirmArgs;

/// The note that Ctrl-C prints once a command without a journal has begun its changes.
pub const PARTLY_DONE: &str =
    "Some of the changes may be made. Run the same command again: it finds out what is left, and continues.";

/// Why there was no confirmation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unconfirmed {
    /// A prompt would be mixed into the JSON output.
    #[error("JSON output cannot ask for confirmation. Read the plan, then pass --yes")]
    JsonOutput,
    #[error("there is no terminal to ask on. Read the plan, then pass --yes")]
    NoTerminal,
    #[error("the answer was not {expected}")]
    OtherAnswer { expected: String },
}

/// A prompt, and the answer that confirms it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub prompt: String,
    pub expected: String,
}

impl Question {
    /// Asks for one word, such as the name of the command.
    pub fn for_word(word: &str) -> Question {
        Question { prompt: format!("Type {word} to continue, or press Enter to cancel: "), expected: word.to_owned() }
    }

    /// Asks for the number of keys to which an action applies, such as `delete them`.
    pub fn for_keys(count: u64, action: &str) -> Question {
        if count == 0 {
            return Question {
                prompt: format!("Type yes to {action}, or press Enter to cancel: "),
                expected: "yes".into(),
            };
        }
        let prompt = format!("Type the number of keys ({count}) to {action}, or press Enter to cancel: ");
        Question { prompt, expected: count.to_string() }
    }

    /// Repeats which cluster is changed and what is lost, because the plan may have scrolled out of sight.
    pub fn changing(self, cluster: &str, loss: &str) -> Question {
        self.after(&format!("This changes {cluster}. {loss}"))
    }

    /// Puts a paragraph before the prompt.
    pub fn after(self, text: &str) -> Question {
        Question { prompt: paragraph(text) + &self.prompt, ..self }
    }
}

impl ConfirmArgs {
    /// Refuses unless the operator confirms a plan. The command's changes follow it.
    pub fn require(self, question: &Question) -> Result<()> {
        self.ask(&question.prompt, &question.expected)?.or_else(refuse)?;
        interrupt::set_note(PARTLY_DONE);
        Ok(())
    }

    /// Asks the operator to type `expected`, unless `--yes` is set.
    pub fn ask(self, prompt: &str, expected: &str) -> Result<Result<(), Unconfirmed>> {
        if self.yes {
            return Ok(Ok(()));
        }
        if Reporter::installed().is_json() {
            return Ok(Err(Unconfirmed::JsonOutput));
        }
        if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return Ok(Err(Unconfirmed::NoTerminal));
        }
        // Do not prompt if printing the plan failed.
        common_runtime::stdout::check()?;
        let ask = |prompt: &str| -> Result<String> {
            let mut stderr = std::io::stderr();
            write!(stderr, "{prompt}").and_then(|()| stderr.flush()).context("cannot show the prompt")?;
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
            Ok(answer.trim().to_owned())
        };
        let mut answer = ask(prompt)?;
        // Allow one typing mistake, because preparing the plan again can take a long time.
        if answer != expected && !["", "n", "no", "q"].contains(&&*answer) {
            answer = ask(&format!("That does not match. Type {expected} to continue, or press Enter to cancel: "))?;
        }
        Ok(if answer == expected { Ok(()) } else { Err(Unconfirmed::OtherAnswer { expected: expected.to_owned() }) })
    }
}
