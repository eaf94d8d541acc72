//! The direction of a switchover, which can switch back with the configuration from before the first switch.

use std::collections::BTreeSet;
use std::mem;
use std::net::IpAddr;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Direction;
use etcd_sync_dns::flags::DnsConfig;
use etcd_sync_model::direction::Purpose;
use etcd_sync_pair::direction::{DirectionError, command_direction};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::snapshot::read_snapshot;
use tracing::warn;

use crate::checks::default_dns_from;
use crate::checks::liveness::PRIMARY_TIMEOUT;
use crate::output::refuse;
use crate::switch::flags::{ProcedureConfig, SwitchoverFlags};
use crate::switch::journal::Journal;

/// Swaps the clusters in the configuration if their roles are reversed, and then returns a notice for the operator.
pub async fn choose(
    config: Config,
    procedure: &mut ProcedureConfig,
    flags: &mut SwitchoverFlags,
) -> Result<(Config, Option<String>)> {
    let is_reversed = match Box::pin(command_direction(&config, Purpose::Switchover)).await {
        Ok(direction) => direction == Direction::Reversed,
        // The operator did not ask for the reverse. The checks of the configured direction report the cluster.
        Err(DirectionError::Unreadable(_)) if !flags.switch_back => false,
        Err(error) => return Err(error.into()),
    };
    if !is_reversed && !flags.switch_back {
        return Ok((config, None));
    }
    if !is_reversed {
        return refuse(
            "--switch-back is set, but the cluster at --primary-endpoints is not a standby of the other cluster. See \
             `etcd-sync status`",
        );
    }
    if procedure.in_pod {
        return refuse(
            "this cluster is the primary, and a switchover stops its API servers. Run the command in the pod of the \
             other cluster",
        );
    }
    if !flags.switch_back && procedure.confirm.yes && !procedure.confirm.dry_run {
        return refuse(
            "the roles are the reverse of this configuration: the cluster at --standby-endpoints is the primary now. To \
             switch back, pass --switch-back, or omit --yes to confirm at the prompt",
        );
    }
    let mut notice = "The roles are the reverse of this configuration, so this switches BACK.".to_owned();
    if flags.writers.stop_writers_command.take().is_some() {
        notice += " --stop-writers-command is not run, because it stops the other cluster.";
    }
    let ProcedureConfig { dns, readiness, .. } = procedure;
    let recorded = async { addresses_before(&Pair::new(&config)?).await };
    if let Some(dns_notice) = reverse_dns(&config, dns, &mut readiness.dns_from, recorded).await? {
        notice = format!("{notice} {dns_notice}");
    }
    Ok((config.reversed(), Some(notice)))
}

/// Exchanges the two sites' addresses of the domain. Without `--dns-from`, those of the configured primary are the
/// `recorded` ones, or else the flag's default. Returns a notice if none are known.
pub async fn reverse_dns(
    config: &Config,
    dns: &mut DnsConfig,
    from: &mut Vec<IpAddr>,
    recorded: impl Future<Output = Result<Option<BTreeSet<IpAddr>>>>,
) -> Result<Option<&'static str>> {
    let Some(target) = &mut dns.target else { return Ok(None) };
    let earlier = match from.as_slice() {
        [] => recorded.await?.or_else(|| Some(BTreeSet::from([default_dns_from(config)?]))),
        addresses => Some(addresses.iter().copied().collect()),
    };
    let Some(earlier) = earlier else {
        dns.target = None;
        return Ok(Some(
            "The domain is not switched in this direction, because the addresses of the cluster at \
             --primary-endpoints are not known. Set --dns-from to them.",
        ));
    };
    *from = mem::replace(&mut target.addresses, earlier).into_iter().collect();
    Ok(None)
}

/// Refuses to continue the unfinished `run` if the primary was reclaimed from it.
pub async fn check_not_reclaimed(pair: &Pair, run: &str) -> Result<()> {
    let read = async { anyhow::Ok(read_snapshot(&pair.primary, &pair.keys).await?.reclaim.get()?) };
    match read_within(PRIMARY_TIMEOUT, read).await {
        Ok(Some(reclaim)) if reclaim.run == run => {
            return refuse(format!(
                "`undo --reclaim` has overridden run {run}, and users may work on the reclaimed cluster. End the run \
                 with `etcd-sync journal --abandon`, then see `etcd-sync status`"
            ));
        }
        Ok(_) => {}
        // The steps after the promotion must not depend on the old primary.
        Err(_) => warn!("the old primary does not answer, so it is not known whether it was reclaimed"),
    }
    Ok(())
}

/// The addresses that the domain had before the run that promoted the configured standby. `None` if none are recorded.
pub async fn addresses_before(Pair { standby, keys, .. }: &Pair) -> Result<Option<BTreeSet<IpAddr>>> {
    let record = read_snapshot(standby, keys).await.context("the earlier addresses of the domain cannot be read")?;
    let Some(promotion) = record.promotion.get()? else { return Ok(None) };
    let run = Journal::all(standby, keys).await?.into_iter().find(|run| run.id == promotion.run);
    Ok(run.and_then(|run| run.previous_addresses()))
}
