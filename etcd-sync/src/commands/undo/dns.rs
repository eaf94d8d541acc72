//! Points the domain back at the old primary.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Context;
use etcd_sync_config::Config;
use etcd_sync_dns::Dns;
use etcd_sync_dns::flags::{DnsChange, DnsConfig};
use etcd_sync_dns::plan::list;
use etcd_sync_model::journal::{Action, Details, Run, SkipReason, StepOutcome};

use crate::output::site::Site;
use crate::output::task::ManualTask;

/// The action of [`restore_dns`].
pub fn plan(config: &DnsConfig, run: Option<&Run>) -> Action {
    match (&config.target, run.and_then(Run::previous_addresses)) {
        (None, _) => SkipReason::NoDomain.into(),
        (Some(target), Some(addresses)) if config.change != DnsChange::Manual => {
            Action::RestoreDns { domain: target.name.clone(), addresses }
        }
        (Some(_), _) => SkipReason::Manual.into(),
    }
}

/// Restores the addresses that the domain had before the promoting `run`. `planned` is the action of the step.
/// Also returns a task if the operator must do that.
pub async fn restore_dns(
    config: &Config,
    mut dns_config: DnsConfig,
    run: Option<&Run>,
    planned: &Action,
) -> (StepOutcome, Option<ManualTask>) {
    let primary = Site::primary(config);
    let old_primary = primary.or("the old primary");
    let manual = |task: String| (StepOutcome::from(SkipReason::Manual), Some(ManualTask::urgent(task)));
    let Some(target) = &mut dns_config.target else {
        return manual(match planned {
            Action::RestoreDns { domain, addresses } => switch_advice(domain, old_primary, addresses),
            _ => format!("Make sure that your domain points at {old_primary}."),
        });
    };
    let Some(previous) = run.and_then(Run::previous_addresses) else {
        return manual(format!(
            "Make sure that {} does not point at {} ({}). To change it, run `etcd-sync dns switch \
             --dns-address ADDRESS` with {old_primary}'s address.",
            target.name,
            Site::standby(config).or("this cluster"),
            list(&target.addresses)
        ));
    };
    let advice = switch_advice(&target.name, old_primary, &previous);
    let message = format!("the domain points at the old primary again: {}", list(&previous));
    target.addresses = previous;
    let switched = async {
        let dns = Dns::new(&dns_config)?.context("--domain is not set")?;
        dns.switch().await?;
        let answers = dns.verify(&|_| ()).await?;
        anyhow::ensure!(dns.points_at_target(&answers), "{}", dns.report(&answers).summary());
        anyhow::Ok(())
    };
    match switched.await {
        Ok(()) => (StepOutcome::done(Details::DnsChecked { complete: true }, message), None),
        Err(error) => {
            let task = format!("{advice} Then run `etcd-sync undo` again. The automatic change failed: {error:#}");
            let outcome = StepOutcome::failed(Details::DnsChecked { complete: false }, format!("{error:#}"));
            (outcome, Some(ManualTask::urgent(task)))
        }
    }
}

fn switch_advice(domain: &str, old_primary: &str, addresses: &BTreeSet<IpAddr>) -> String {
    format!("Point {domain} at {old_primary} with `etcd-sync dns switch --dns-address {}`.", list(addresses))
}
