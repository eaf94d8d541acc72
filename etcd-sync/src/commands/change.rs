//! The shape of a command that changes something: read, decide, show, confirm, execute.

use anyhow::Result;

use crate::flags::confirm::ConfirmArgs;
use crate::output::{
    Answer, Answers, CommandOutcome, CommandReport, Decision, Ending, Next, OnRefusal, Question, Stop, show,
};

/// The parts of one command. [`perform`] calls them, and does all the printing and prompting that precedes the changes.
pub trait Operation {
    /// The state of the clusters on which the command decides.
    type Facts;
    /// The plan. The execution adds its results, so that it reports how far the command has come.
    type Plan: CommandReport + 'static;

    /// The text that precedes the reading.
    fn title(&self) -> String {
        String::new()
    }

    /// Reads the clusters. It changes nothing and never prompts. It prints nothing but the progress of a wait.
    async fn read(&self) -> Result<Self::Facts>;

    /// Refuses, asks or plans, without I/O. It is called again after each answer, and after [`Self::read_again`]. An
    /// error is a refusal that has no plan to show.
    fn decide(&self, facts: &Self::Facts, answers: &Answers) -> Result<Decision<Self::Plan>>;

    /// Updates the facts that may have changed while the plan waited for its confirmation.
    async fn read_again(&self, _facts: &mut Self::Facts) -> Result<()> {
        Ok(())
    }

    /// Makes the changes. A command that changes a role passes its [`Steps`](crate::switch::Steps) to the journal's
    /// [`Executor`](crate::switch::Executor), so that a second call continues it.
    async fn execute(&self, facts: Self::Facts, plan: &mut Self::Plan) -> Result<CommandOutcome>;

    /// The outcome of a dry run, or of a plan with nothing to do.
    fn outcome_of_plan(&self, _plan: &Self::Plan) -> Result<CommandOutcome> {
        Ok(CommandOutcome::Success)
    }

    /// The state in which a refusal with a plan leaves the clusters, such as `nothing was deleted`.
    fn refusal_effect(_plan: &Self::Plan) -> Option<&'static str> {
        None
    }
}

/// Runs a command.
pub async fn perform<C: Operation>(command: &C, confirm: ConfirmArgs) -> Ending {
    let mut plan = None;
    let result = decide_and_execute(command, confirm, &mut plan).await;
    let Some(plan) = plan else { return result.map_or_else(Ending::from, Ending::from) };
    match C::refusal_effect(&plan) {
        Some(effect) => Ending::new(plan, result.on_refusal(effect)),
        None => Ending::new(plan, result),
    }
}

/// Decides until the plan is confirmed, and executes it. Leaves the latest plan in `latest`.
async fn decide_and_execute<C: Operation>(
    command: &C,
    confirm: ConfirmArgs,
    latest: &mut Option<C::Plan>,
) -> Result<CommandOutcome> {
    show(&command.title());
    // The futures are boxed, because an unoptimized build copies them on the stack of every caller.
    let mut facts = Box::pin(command.read()).await?;
    let mut answers = Answers::default();
    let mut shown = Vec::new();
    let mut confirmed = None;
    loop {
        let Decision { plan, text, next } = command.decide(&facts, &answers)?;
        let plan = latest.insert(plan);
        text.iter().filter(|section| !shown.contains(*section)).for_each(|section| show(section));
        shown.extend(text);
        match next {
            Err(Stop::Error(error)) => return Err(error),
            Err(Stop::Ask(question)) => {
                let answer = ask_about_risk(&question, confirm)?;
                answers.add(question, answer);
            }
            Ok(Next::Nothing) => return command.outcome_of_plan(plan),
            Ok(_) if confirm.dry_run => return command.outcome_of_plan(plan),
            // If the second reading has changed the question, the operator is asked again.
            Ok(Next::Confirm(question)) if confirmed.as_ref().is_none_or(|last| *last != question && !confirm.yes) => {
                confirm.require(&question)?;
                confirmed = Some(question);
                Box::pin(command.read_again(&mut facts)).await?;
            }
            Ok(Next::Confirm(_) | Next::Resume) => return Box::pin(command.execute(facts, plan)).await,
        }
    }
}

fn ask_about_risk(question: &Question, confirm: ConfirmArgs) -> Result<Answer> {
    if confirm.yes {
        return Ok(Answer::Unattended);
    }
    if confirm.dry_run {
        return Ok(Answer::DryRun);
    }
    Ok(confirm.ask(&question.prompt, &question.expected)?.map_or_else(Answer::No, |()| Answer::Yes))
}
