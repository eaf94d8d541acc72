//! Runs the chosen command.

use std::future::ready;
use std::pin::Pin;

use anyhow::{Context, Result};
use common_runtime::interrupt;
use etcd_sync_config::Config;
use etcd_sync_model::direction::Purpose;
use etcd_sync_pair::direction::directed;
use etcd_sync_pair::record::site_names::with_stored_names;
use etcd_sync_pair::situation::Observer;
use futures_util::TryFutureExt;

use super::advice;
use super::direction::apply_follow_roles;
use super::invocation::{CommandConfig, Invocation};
use crate::commands;
use crate::commands::discard::flags::DiscardArgs;
use crate::commands::rejoin::flags::RejoinArgs;
use crate::output::{CommandOutcome, Ending, Reporter, remark};

/// Runs the command, and reports its ending with the advised next step.
pub async fn dispatch(invocation: Invocation, reporter: Reporter) -> Result<CommandOutcome> {
    let asks_for_protection = invocation.command.asks_for_protection();
    match Box::pin(run_and_report(invocation, reporter)).await {
        // A pair that cannot be read is not protected.
        Err(error) if asks_for_protection => {
            remark(&format!("etcd-sync: {error:#}\n"));
            Ok(CommandOutcome::Differences)
        }
        result => result,
    }
}

async fn run_and_report(mut invocation: Invocation, reporter: Reporter) -> Result<CommandOutcome> {
    if let Some(note) = invocation.command.first_interrupt_note() {
        interrupt::set_note(note);
        interrupt::print_note_on_signal().context("cannot listen for signals")?;
    }
    if invocation.command.names_clusters() {
        invocation.config = Box::pin(with_stored_names(invocation.config)).await;
    }
    let invocation = match Box::pin(apply_follow_roles(invocation)).await {
        Ok(invocation) => invocation,
        Err(error) => return reporter.finish(error.into(), ready(None)).await,
    };
    let name = invocation.command.profile().advised_name;
    let observer = name.and_then(|_| Observer::for_command(&invocation.config).ok());
    let ending = command(invocation).await.unwrap_or_else(Ending::from);
    let obstacle = ending.refusal().map(advice::obstacle);
    let is_error = ending.is_error();
    let advice = async {
        match (obstacle, name?) {
            (Some(obstacle), name) => advice::for_refusal(observer?, name, obstacle).await,
            (None, "status" | "check") if is_error => advice::for_error(observer?).await,
            (None, _) => None,
        }
    };
    reporter.finish(ending, Box::pin(advice)).await
}

/// A boxed command. Without optimization, each caller would hold several copies of its future on the stack.
type Running = Pin<Box<dyn Future<Output = Result<Ending>>>>;

/// Boxes a command that has no report.
fn without_report(command: impl Future<Output = Result<CommandOutcome>> + 'static) -> Running {
    Box::pin(command.map_ok(Ending::from))
}

fn command(Invocation { config, command }: Invocation) -> Running {
    match command {
        CommandConfig::Run(run) => without_report(commands::run::run(config, run)),
        CommandConfig::Status(status) => Box::pin(commands::status::run(config, status)),
        CommandConfig::Plan(plan) => Box::pin(commands::plan::run(config, plan)),
        CommandConfig::Check(check) => Box::pin(commands::check::run(config, check)),
        CommandConfig::Preflight(preflight) => Box::pin(commands::preflight::run(config, preflight)),
        CommandConfig::Revisions(revisions) => Box::pin(commands::revisions::run(config, revisions)),
        CommandConfig::Bootstrap(bootstrap) => without_report(commands::bootstrap::run(config, bootstrap)),
        CommandConfig::Sign(sign) => without_report(ready(commands::sign::run(&sign))),
        CommandConfig::Config(options) => Box::pin(commands::config::run(config, options)),
        CommandConfig::BeforeUninstall(hook) => without_report(commands::before_uninstall::run(config, hook)),
        CommandConfig::Prune(prune) => Box::pin(commands::prune::run(config, prune)),
        CommandConfig::Restore(restore) => Box::pin(commands::restore::run(config, restore)),
        CommandConfig::Accept(accept) => Box::pin(commands::accept::run(config, accept)),
        CommandConfig::Switchover(shared, flags) => Box::pin(commands::switchover::run(config, shared, flags)),
        CommandConfig::Failover(shared, flags, rewind) => {
            Box::pin(commands::failover::run(config, shared, flags, rewind))
        }
        CommandConfig::Rewind(rewind) => Box::pin(commands::rewind::run(config, rewind)),
        CommandConfig::Activate(activate) => Box::pin(commands::activate::run(config, activate)),
        CommandConfig::Drill(drill) => Box::pin(commands::drill::run(config, drill)),
        CommandConfig::Journal(journal) => Box::pin(commands::journal::run(config, journal)),
        CommandConfig::Repair(repair) => Box::pin(commands::repair::run(config, repair)),
        CommandConfig::Undo(undo) => Box::pin(commands::undo::run(config, undo)),
        CommandConfig::Discard(discard) => Box::pin(commands::discard::run(config, discard)),
        CommandConfig::Unlink(unlink) => Box::pin(commands::unlink::run(config, unlink)),
        CommandConfig::Dns(dns) => Box::pin(commands::dns::run(config, dns)),
        CommandConfig::Rejoin(args) => Box::pin(rejoin(config, args)),
        CommandConfig::RestartServices(restart) => Box::pin(commands::restart_services::run(config, restart)),
        CommandConfig::Completion(args) => without_report(ready(Ok(commands::completion::run(args)))),
        CommandConfig::Console => without_report(commands::console::run(config)),
    }
}

/// Runs `rejoin`. If `--loser` names the promoted cluster, a discard makes that one the standby instead.
async fn rejoin(config: Config, args: RejoinArgs) -> Result<Ending> {
    let config = Box::pin(directed(config, Purpose::Rejoin { switched_back: args.switched_back })).await?;
    if let Some(loser) = args.loser.clone()
        && Box::pin(commands::rejoin::is_promoted_loser(&config, &loser)).await?
    {
        return Box::pin(commands::discard::run(config, DiscardArgs::of_loser(loser, args.shared, args.limit))).await;
    }
    Box::pin(commands::rejoin::run(config, args)).await
}
