//! Points the domain back at the old primary.

use anyhow::Context;
use etcd_sync_dns::Dns;
use etcd_sync_dns::flags::{DnsChange, DnsConfig};
use etcd_sync_dns::plan::list;
use etcd_sync_model::journal::{Action, Details, Run, SkipReason, StepOutcome};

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

/// Restores the addresses that the domain had before the promoting `run`, or leaves that task to the operator.
pub async fn restore_dns(mut config: DnsConfig, run: Option<&Run>) -> Result<StepOutcome, ManualTask> {
    let Some(target) = &mut config.target else {
        return Err(ManualTask::urgent("Make sure that your domain points at the old primary."));
    };
    let Some(previous) = run.and_then(Run::previous_addresses) else {
        let address_list = list(&target.addresses);
        return Err(ManualTask::urgent(format!(
            "Make sure that {} does not point at this cluster ({address_list}). To change it, run `etcd-sync dns switch \
             --dns-address ADDRESS` with the old primary's address.",
            target.name
        )));
    };
    let name = target.name.clone();
    let addresses = list(&previous);
    target.addresses = previous;
    let switched = async {
        let dns = Dns::new(&config)?.context("--domain is not set")?;
        dns.switch().await?;
        let answers = dns.verify(&|_| ()).await?;
        anyhow::ensure!(dns.points_at_target(&answers), "{}", dns.report(&answers).summary());
        anyhow::Ok(())
    };
    match switched.await {
        Ok(()) => {
            let message = format!("the domain points at the old primary again: {addresses}");
            Ok(StepOutcome::done(Details::DnsChecked { complete: true }, message))
        }
        Err(error) => Err(ManualTask::urgent(format!(
            "Point {name} at the old primary with `etcd-sync dns switch --dns-address {addresses}`. The automatic \
             change failed: {error:#}"
        ))),
    }
}
