//! The shape of a command that changes something: read, decide, show, confirm, execute.

use anyhow::{Error, Result};

use crate::flags::confirm::ConfirmArgs;
use crate::output::{CommandOutcome, CommandReport, Ending, OnRefusal, Question, show};

/// The parts of one command. [`run`] calls them in order, and handles `--dry-run`, `--yes` and the report.
pub trait Change {
    /// The state of the clusters on which the command decides.
    type Facts;
    /// The plan. The execution adds its results, so that it reports how far the command has come.
    type Plan: CommandReport + 'static;

    /// The state in which a refusal after the plan leaves the clusters, such as `nothing was deleted`.
    const ON_REFUSAL: Option<&'static str> = None;

    /// Reads the clusters, and writes nothing.
    async fn read(&self) -> Result<Self::Facts>;

    /// Makes the plan, or refuses. It does no I/O.
    fn decide(&self, facts: &Self::Facts) -> Result<Self::Plan>;

    fn plan_text(&self, plan: &Self::Plan) -> String;

    /// The question that confirms the plan, or `None` if there is nothing to do. It can also refuse a plan that the
    /// operator has seen, even in a dry run, and add the operator's answers to the facts.
    async fn question(&self, facts: &mut Self::Facts, plan: &Self::Plan) -> Result<Option<Question>>;

    async fn execute(&self, facts: Self::Facts, plan: &mut Self::Plan) -> Result<CommandOutcome>;

    /// The outcome of a dry run, or of a plan with nothing to do.
    fn outcome_of_plan(&self, _plan: &Self::Plan) -> Result<CommandOutcome> {
        Ok(CommandOutcome::Success)
    }

    /// The ending of a command that stops before it has a plan.
    fn ending_without_plan(error: Error) -> Ending {
        error.into()
    }
}

/// Runs a command.
pub async fn run<C: Change>(command: &C, confirm: ConfirmArgs) -> Result<Ending> {
    // The futures are boxed, because an unoptimized build copies them on the stack of every caller.
    let planned = Box::pin(command.read()).await.and_then(|facts| Ok((command.decide(&facts)?, facts)));
    let (mut plan, mut facts) = match planned {
        Ok(planned) => planned,
        Err(error) => return Ok(C::ending_without_plan(error)),
    };
    show(&command.plan_text(&plan));
    let confirm_and_execute = async {
        let Some(question) = Box::pin(command.question(&mut facts, &plan)).await?.filter(|_| !confirm.dry_run) else {
            return command.outcome_of_plan(&plan);
        };
        confirm.ask_question(&question)?.or_refuse()?;
        Box::pin(command.execute(facts, &mut plan)).await
    };
    let mut result = confirm_and_execute.await;
    if let Some(effect) = C::ON_REFUSAL {
        result = result.on_refusal(effect);
    }
    Ok(Ending::new(plan, result))
}
