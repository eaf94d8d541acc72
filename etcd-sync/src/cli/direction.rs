//! Applies `--follow-roles` to one-shot commands, by swapping the primary's and the standby's settings.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Direction;
use etcd_sync_model::direction::Stage;
use etcd_sync_pair::direction::{self, FIRST_TIMEOUT, LATER_TIMEOUT, ObservedRoles};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;

use super::invocation::{CommandConfig, Invocation};
use crate::commands::drill::flags::DrillConfig;
use crate::commands::switchover::direction::{addresses_before, reverse_dns};
use crate::commands::undo::plan::UndoRefusal;
use crate::flags::output::TableOutput;
use crate::output::refuse;
use crate::output::text::paragraph;

/// Time limit for the optional read of the domain's earlier addresses.
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Applies `--follow-roles`, if it is set, and prints the observed roles on stderr.
pub async fn apply_follow_roles(Invocation { config, mut command }: Invocation) -> Result<Invocation> {
    if config.follow_roles && matches!(command, CommandConfig::Bootstrap(_)) {
        return refuse(
            "--follow-roles cannot be used with this command, which belongs to an installation on one cluster. Pass \
             --follow-roles=false",
        );
    }
    let Some(purpose) = command.profile().purpose.filter(|_| config.follow_roles) else {
        return Ok(Invocation { config, command });
    };
    let observed = observe(&config, &command).await?;
    // The text of `status` starts with the state, and shows the direction below it.
    if !matches!(command, CommandConfig::Status(status) if status.output.output == TableOutput::Table) {
        eprint!("{}", observed.text());
    }
    let direction = observed.roles.for_command(purpose);
    if direction == Direction::Reversed {
        for notice in reverse_settings(&config, &mut command).await? {
            eprintln!("{}", paragraph(notice));
        }
    }
    Ok(Invocation { config: config.with_direction(direction), command })
}

/// Reads the roles. Retries with a longer timeout if a required cluster does not answer.
async fn observe(config: &Config, command: &CommandConfig) -> Result<ObservedRoles> {
    // `rejoin` and `undo` need both clusters. They drop one cluster's data, and an unreachable cluster may have been
    // promoted more recently.
    let needs_both = matches!(command, CommandConfig::Rejoin(_) | CommandConfig::Undo(_));
    let mut observed = direction::observe(config, FIRST_TIMEOUT).await?;
    if observed.errors().is_some() && (needs_both || observed.roles.stage == Stage::Unknown) {
        observed = direction::observe(config, LATER_TIMEOUT).await?;
    }
    match observed.errors() {
        Some(errors) if matches!(command, CommandConfig::Undo(_)) && observed.roles.stranded.is_some() => {
            refuse(UndoRefusal::NewPrimaryUnavailable(errors))
        }
        Some(errors) if needs_both => refuse(format!(
            "nothing was changed, because this command needs both clusters. Run it again when they answer. {errors}"
        )),
        _ => Ok(observed),
    }
}

/// Adapts the command's own settings to the reversed direction. Returns a notice for each setting that is ignored
/// because it applies only to the configured direction.
async fn reverse_settings(config: &Config, command: &mut CommandConfig) -> Result<Vec<&'static str>> {
    let mut notices = Vec::new();
    if let CommandConfig::Switchover(_, flags) = command {
        // `--follow-roles` has already reversed the direction, so `--switch-back` must not reverse it again.
        flags.switch_back = false;
        if flags.writers.stop_writers_command.take().is_some() {
            notices.push("--stop-writers-command is not run, because it stops the cluster at --primary-endpoints.");
        }
    }
    let recorded = recorded_addresses(config);
    match command {
        CommandConfig::Switchover(procedure, _)
        | CommandConfig::Failover(procedure, ..)
        | CommandConfig::Drill(DrillConfig { procedure, .. }) => {
            notices.extend(reverse_dns(config, &mut procedure.dns, &mut procedure.readiness.dns_from, recorded).await?);
        }
        CommandConfig::Preflight(preflight) => {
            notices.extend(reverse_dns(config, &mut preflight.dns, &mut preflight.readiness.dns_from, recorded).await?);
        }
        CommandConfig::Undo(undo) => {
            notices.extend(reverse_dns(config, &mut undo.dns, &mut Vec::new(), recorded).await?);
        }
        CommandConfig::Dns(dns) if !is_on_command_line("--dns-address") => {
            reverse_dns(config, &mut dns.dns, &mut dns.dns_from, recorded).await?;
            if dns.dns.target.is_none() {
                return refuse(
                    "the cluster at --primary-endpoints serves users, and the configured dns-address belongs to the \
                     other cluster. Set dns-from, or pass --dns-address on the command line",
                );
            }
        }
        _ => {}
    }
    Ok(notices)
}

/// The domain's addresses before the first switch. The journal is in a cluster that may be down, which must not stop a
/// failover.
async fn recorded_addresses(config: &Config) -> Result<Option<BTreeSet<IpAddr>>> {
    Ok(read_within(JOURNAL_TIMEOUT, addresses_before(&Pair::new(config)?)).await.ok().flatten())
}

fn is_on_command_line(flag: &str) -> bool {
    std::env::args_os().any(|word| word.to_string_lossy().split('=').next() == Some(flag))
}
