//! Points the domain back at the old primary.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Context;
use etcd_sync_dns::Dns;
use etcd_sync_dns::flags::{DnsChange, DnsConfig};
use etcd_sync_dns::plan::list;
use etcd_sync_model::journal::Run;

/// The result of pointing the domain back at the old primary.
pub enum DnsRestore {
    /// The domain has these addresses of the old primary.
    Restored(String),
    /// The operator must do this task.
    Manual(String),
}

/// The domain and the addresses that [`restore_dns`] will give it. `None` if it leaves DNS to the operator.
pub fn planned_change(config: &DnsConfig, run: Option<&Run>) -> Option<(String, BTreeSet<IpAddr>)> {
    let target = config.target.as_ref().filter(|_| !matches!(config.change, DnsChange::Manual))?;
    Some((target.name.to_string(), run?.previous_addresses()?))
}

/// Restores the addresses that the domain had before the promoting `run`.
pub async fn restore_dns(mut config: DnsConfig, run: Option<&Run>) -> DnsRestore {
    let Some(target) = &mut config.target else {
        return DnsRestore::Manual("Make sure that your domain points at the old primary.".to_owned());
    };
    let Some(previous) = run.and_then(Run::previous_addresses) else {
        let address_list = list(&target.addresses);
        return DnsRestore::Manual(format!(
            "Make sure that {} does not point at this cluster ({address_list}). To change it, run `etcd-sync dns switch \
             --dns-address ADDRESS` with the old primary's address.",
            target.name
        ));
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
        Ok(()) => DnsRestore::Restored(addresses),
        Err(error) => DnsRestore::Manual(format!(
            "Point {name} at the old primary with `etcd-sync dns switch --dns-address {addresses}`. The automatic \
             change failed: {error:#}"
        )),
    }
}
