//! The part of `switchover` and `failover` that follows their own checks.

use anyhow::Result;

use super::change::{self, Change};
use crate::output::{CommandOutcome, Ending, Question};
use crate::switch::{CheckedSwitch, Context, SwitchReport, refusal_effect};

/// Runs the command's checks with `check`, then shows, confirms and executes the switch.
pub async fn run<'a>(context: &'a Context<'a>, check: impl AsyncFn() -> Result<CheckedSwitch<'a>>) -> Ending {
    let ending = change::run(&Switching { context, check }, context.procedure.confirm).await;
    context.record_refusal(&ending).await.map_or_else(Ending::from, |()| ending)
}

struct Switching<'a, C> {
    context: &'a Context<'a>,
    check: C,
}

impl<'a, C: AsyncFn() -> Result<CheckedSwitch<'a>>> Change for Switching<'a, C> {
    type Facts = CheckedSwitch<'a>;
    type Plan = SwitchReport;

    async fn read(&self) -> Result<CheckedSwitch<'a>> {
        Box::pin((self.check)()).await
    }

    fn decide(&self, switch: &CheckedSwitch<'a>) -> Result<SwitchReport> {
        Ok(switch.report())
    }

    fn plan_text(&self, report: &SwitchReport) -> String {
        self.context.plan_text(&report.run)
    }

    async fn question(&self, switch: &mut CheckedSwitch<'a>, _: &mut SwitchReport) -> Result<Option<Question>> {
        Ok(Some(switch.question().await))
    }

    async fn execute(&self, switch: CheckedSwitch<'a>, report: &mut SwitchReport) -> Result<CommandOutcome> {
        switch.execute(report).await
    }

    fn refusal_effect(report: &SwitchReport) -> Option<&'static str> {
        Some(refusal_effect(&report.run))
    }
}
