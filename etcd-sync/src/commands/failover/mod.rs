//! `etcd-sync failover`: promotes the standby when the primary is down.

pub mod flags;
mod guards;
mod report;
mod rewind;

use anyhow::Result;
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::journal::Command;
use etcd_sync_pair::damage::{History, Scanner};

use self::flags::FailoverConfig;
use self::guards::Guards;
use crate::output::{Ending, is_refusal, show};
use crate::switch::steps::{self, SwitchKind, SwitchSteps};
use crate::switch::{Context, confirm_and_execute, prepare_switch};

/// Runs the checks, shows the loss and the plan, and executes the steps. Exits with 1 if refused or if a step fails.
pub async fn run(config: Config, FailoverConfig { procedure, flags, rewind }: FailoverConfig) -> Result<Ending> {
    let context = Context::for_failover(&config, &procedure).await?;
    let executor = context.executor(Command::Failover);
    let open = match executor.open().await {
        // A run of another command is refused below.
        Err(error) if is_refusal(&error) => None,
        open => open?,
    };
    let resumed = open.as_ref().and_then(|journal| journal.run().rewind_target()).cloned();
    if rewind.to.is_some() || resumed.is_some() {
        return rewind::run(Guards { context: &context, flags: &flags, executor: &executor }, &rewind, resumed).await;
    }
    // Two addresses would not fit the line. The plan and the confirmation show the standby's.
    let Sides { primary, standby } = config.names();
    let (primary, standby) = (primary.as_deref().unwrap_or("the primary"), standby.as_deref().unwrap_or("the standby"));
    show(&wrap(&format!("FAILOVER of link {}: {standby} replaces {primary}.", config.link), "", ""));
    let planned = steps::plan(&context, Command::Failover, None);
    let mut prepared = prepare_switch(&context, &executor, planned).await?;
    let is_promoted = steps::is_promoted(&context, &prepared.run).await?;
    let Context { pair, scope, encryption, .. } = &context;
    let mut scanner = Scanner::new(History { standby: &pair.standby, keys: &pair.keys, scope, encryption });
    let findings = if is_promoted {
        None
    } else {
        let guards = Guards { context: &context, flags: &flags, executor: &executor };
        match guards.run(&mut prepared.run, &mut scanner, None).await {
            Ok(preflight) => Some(preflight.findings),
            Err(error) => return Ok(report::stopped(prepared, error)),
        }
    };
    let kind = SwitchKind::Failover { scanner: Box::new(scanner) };
    confirm_and_execute(&context, &executor, prepared, &mut SwitchSteps { context: &context, findings, kind }).await
}
