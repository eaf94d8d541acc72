//! The result of a command's pure decision: a refusal, a question or a plan.

use std::error::Error as StdError;

use super::{Question, Unconfirmed, refuse};

/// A command's decision on its facts and on the answers so far.
pub struct Decision<P> {
    /// The plan as far as it is known. It is also the report of a refusal.
    pub plan: P,
    /// The sections to print first. Those that an earlier decision had are not printed again.
    pub text: Vec<String>,
    pub next: Result<Next, Stop>,
}

impl<P> Decision<P> {
    /// Completes a decision with `rules`, which can add to the plan and to its text before they stop.
    pub fn new(mut plan: P, text: String, rules: impl FnOnce(&mut P, &mut Vec<String>) -> Result<Next, Stop>) -> Self {
        let mut text = vec![text];
        let next = rules(&mut plan, &mut text);
        Decision { plan, text, next }
    }
}

/// What a complete plan needs.
pub enum Next {
    /// The confirmation of the plan. It is the only question that `--yes` answers.
    Confirm(Question),
    /// No confirmation, because the plan continues a run that the operator has confirmed.
    Resume,
    /// There is nothing to change.
    Nothing,
}

/// Why there is no plan to execute.
#[derive(Debug)]
pub enum Stop {
    /// A refusal, or an error in the facts.
    Error(anyhow::Error),
    /// A question about a risk that no flag accepts. See [`Answers::to`].
    Ask(Question),
}

impl Stop {
    /// Like [`refuse`], for the rules of a decision.
    pub fn refuse<T>(reason: impl Into<Box<dyn StdError + Send + Sync>>) -> Result<T, Stop> {
        Ok(refuse(reason)?)
    }
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Stop {
        Stop::Error(error)
    }
}

/// The answer to a question about a risk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Yes,
    No(Unconfirmed),
    /// Nobody was asked, because `--yes` is set. It accepts no risk.
    Unattended,
    /// Nobody was asked, because `--dry-run` is set and `--yes` is not.
    DryRun,
}

/// The operator's answers so far. Each belongs to the exact question, so a risk that has changed is asked about again.
#[derive(Debug, Default)]
pub struct Answers(Vec<(Question, Answer)>);

impl Answers {
    /// Returns the answer, or stops the decision until the runner has one: `match answers.to(question)? { ... }`.
    pub fn to(&self, question: Question) -> Result<&Answer, Stop> {
        let given = self.0.iter().find(|(asked, _)| *asked == question);
        given.map(|(_, answer)| answer).ok_or(Stop::Ask(question))
    }

    pub fn add(&mut self, question: Question, answer: Answer) {
        self.0.push((question, answer));
    }
}
