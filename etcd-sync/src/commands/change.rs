//! The shape of a command that changes something: read, decide, show, confirm, execute.

use anyhow::Result;

use crate::flags::confirm::ConfirmArgs;
use crate::output::{CommandOutcome, CommandReport, Ending, OnRefusal, Question, show};

/// The parts of one command. [`run`] calls them in order, and handles `--dry-run`, `--yes` and the report.
pub trait Change {
    /// The state of the clusters on which the command decides.
    type Facts;
    /// The plan. The execution adds its results, so that it reports how far the command has come.
    type Plan: CommandReport + 'static;

    /// Reads the clusters, and writes nothing. An error can carry the findings so far; see [`crate::output::with_report`].
    async fn read(&self) -> Result<Self::Facts>;

    /// Makes the plan, or refuses. It does no I/O.
    fn decide(&self, facts: &Self::Facts) -> Result<Self::Plan>;

    fn plan_text(&self, plan: &Self::Plan) -> String;

    /// The question that confirms the plan, or `None` if there is nothing to confirm. It can also refuse a plan that the
    /// operator has seen, even in a dry run, and add the operator's answers to the facts.
    async fn question(&self, facts: &mut Self::Facts, plan: &mut Self::Plan) -> Result<Option<Question>>;

    /// Makes the changes. A command that changes a role passes its [`Steps`](crate::switch::Steps) to the journal's
    /// [`Executor`](crate::switch::Executor), so that a second call continues it.
    async fn execute(&self, facts: Self::Facts, plan: &mut Self::Plan) -> Result<CommandOutcome>;

    /// Whether the command continues a run that the operator has confirmed, and executes without a question.
    fn is_confirmed(_facts: &Self::Facts) -> bool {
        false
    }

    /// The outcome of a dry run, or of a plan with nothing to do.
    fn outcome_of_plan(&self, _plan: &Self::Plan) -> Result<CommandOutcome> {
        Ok(CommandOutcome::Success)
    }

    /// The state in which a refusal after the plan leaves the clusters, such as `nothing was deleted`.
    fn refusal_effect(_plan: &Self::Plan) -> Option<&'static str> {
        None
    }
}

/// Runs a command.
pub async fn run<C: Change>(command: &C, confirm: ConfirmArgs) -> Ending {
    // The futures are boxed, because an unoptimized build copies them on the stack of every caller.
    let planned = Box::pin(command.read()).await.and_then(|facts| Ok((command.decide(&facts)?, facts)));
    let (mut plan, mut facts) = match planned {
        Ok(planned) => planned,
        Err(error) => return error.into(),
    };
    show(&command.plan_text(&plan));
    let confirm_and_execute = async {
        let question = Box::pin(command.question(&mut facts, &mut plan)).await?;
        if confirm.dry_run || (question.is_none() && !C::is_confirmed(&facts)) {
            return command.outcome_of_plan(&plan);
        }
        if let Some(question) = question {
            confirm.ask_question(&question)?.or_refuse()?;
        }
        Box::pin(command.execute(facts, &mut plan)).await
    };
    let mut result = confirm_and_execute.await;
    if let Some(effect) = C::refusal_effect(&plan) {
        result = result.on_refusal(effect);
    }
    Ending::new(plan, result)
}
