//! Stops the writers of the discarded cluster.

use anyhow::Result;
use common_runtime::shell;
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Details, StepOutcome};
use etcd_sync_pair::cluster::distribution;
use etcd_sync_pair::preflight::is_plain_pair;
use tracing::warn;

use super::flags::DiscardArgs;
use crate::output::site::Site;
use crate::output::task::command_text;
use crate::output::text::paragraph;
use crate::output::{Unconfirmed, instruct};
use crate::switch::idle::{IDLE_TIME, Stop, await_idle};
use crate::switch::rejoin::Rejoin;

/// Shows how to stop the writers and asks whether that is done, unless a command stops them.
pub async fn ask_to_stop(shared: &Rejoin<'_>, options: &DiscardArgs) -> Result<Result<(), Unconfirmed>> {
    if options.stop_discarded_command.is_some() {
        return Ok(Ok(()));
    }
    let cluster = shared.config.standby.label();
    let mut text = "\n".to_owned();
    if is_plain_pair(&shared.pair.standby, &shared.config.scope).await? {
        text += &paragraph(&format!("Now stop every application that writes synchronized keys to {cluster}."));
    } else {
        let stop = format!("Now stop the API servers of {cluster}. On each of its control plane nodes, run:");
        let distribution = distribution::recognize(&shared.pair.standby, &shared.config.scope).await?;
        text += &(paragraph(&stop) + &command_text(&distribution.data().api_server.stop, "  "));
    }
    text += &format!("The discard continues after {} s without a write.\n", IDLE_TIME.as_secs());
    instruct(&text);
    options.shared.confirm.ask("Type stopped when you have done that: ", "stopped")
}

/// Runs the command that stops the writers, if there is one, and waits until the cluster receives no writes.
pub async fn stop_writers(shared: &Rejoin<'_>, options: &DiscardArgs, run: &str) -> Result<StepOutcome> {
    let site = Site::standby(shared.config);
    let command = options.stop_discarded_command.as_deref();
    let limit = options.writers_timeout;
    if let Some(command) = command
        && let Err(error) =
            shell::run(command, "stop-discarded-command", &[], &[("ETCD_SYNC_RUN", run.to_owned())], limit).await
    {
        let command = redacted_command(command);
        let message = format!("{command} {error}. Fix it, or stop the writers{} by hand", site.after("of"));
        return Ok(StepOutcome::failed(Details::CommandFailed, message));
    }
    let scope = &shared.config.scope;
    let api = shared.config.api_servers.standby.as_ref();
    let prefixes: Vec<&str> = scope.kubernetes_prefixes().collect();
    let is_reported = std::cell::Cell::new(false);
    let report = |last: &str| {
        if !is_reported.replace(true) {
            warn!("the discarded cluster still receives writes; waiting until they stop: {last}");
        }
    };
    let stop = if command.is_some() { Stop::ByCommand } else { Stop::Unverified };
    let quiet =
        await_idle(&shared.pair.standby, scope.ranges(), api, (&prefixes, &shared.encryption), stop, limit, report);
    Ok(match quiet.await? {
        Ok(revision) => {
            let message = format!("writes stopped at revision {revision}");
            StepOutcome::done(Details::WritesStopped { revision }, message)
        }
        Err(timed_out) => {
            StepOutcome::failed(Details::NotIdle, timed_out.text(site.or("the discarded cluster"), limit))
        }
    })
}
