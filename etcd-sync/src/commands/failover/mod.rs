//! `etcd-sync failover`: promotes the standby when the primary is down.

mod checks;
pub mod flags;
mod report;
mod rewind;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::journal::Command;
use etcd_sync_pair::damage::{History, Scanner};

use self::checks::Checks;
use self::flags::{FailoverConfig, RewindFlags};
use crate::commands::switching;
use crate::output::text::paragraph;
use crate::output::{Ending, show};
use crate::switch::steps::{self, SwitchKind, SwitchSteps};
use crate::switch::{CheckedSwitch, Context, prepare_switch};

/// Runs the checks, shows the loss and the plan, and executes the steps. Exits with 1 if refused or if a step fails.
pub async fn run(config: Config, FailoverConfig { procedure, flags, rewind }: FailoverConfig) -> Result<Ending> {
    let context = Context::for_failover(&config, &procedure).await?;
    let checks = Checks { context: &context, flags: &flags };
    Ok(switching::run(&context, async || check(&checks, &rewind).await).await)
}

async fn check<'a>(checks: &Checks<'a>, rewind: &'a RewindFlags) -> Result<CheckedSwitch<'a>> {
    let context = checks.context;
    let open = context.executor(Command::Failover).own_open_run().await?;
    let resumed = open.as_ref().and_then(|journal| journal.run().rewind_target()).cloned();
    if rewind.to.is_some() || resumed.is_some() {
        return Box::pin(rewind::read(checks, rewind, resumed)).await;
    }
    show(&title(context.config));
    let planned = steps::plan(context, Command::Failover, None);
    let mut prepared = prepare_switch(context, Command::Failover, planned).await?;
    let Context { pair, scope, encryption, .. } = context;
    let mut scanner = Scanner::new(History { standby: &pair.standby, keys: &pair.keys, scope, encryption });
    let mut findings = None;
    if !steps::is_promoted(context, &prepared.run).await? {
        let checked = checks.run(&mut prepared.run, &mut scanner, None).await;
        findings = Some(checked.map_err(|error| report::stopped(&prepared.run, error))?.findings);
    }
    let kind = SwitchKind::Failover { scanner: Box::new(scanner) };
    Ok(CheckedSwitch { prepared, steps: SwitchSteps::new(context, findings, kind) })
}

/// Two addresses would not fit the line. The plan and the confirmation show the standby's.
fn title(config: &Config) -> String {
    let Sides { primary, standby } = config.names();
    let primary = primary.as_deref().unwrap_or("the primary");
    let standby = standby.as_deref().unwrap_or("the standby");
    paragraph(&format!("FAILOVER of pair {}: {standby} replaces {primary}.", config.link))
}
