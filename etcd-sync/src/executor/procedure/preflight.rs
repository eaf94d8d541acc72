//! The preflight of a switch.

use anyhow::Result;
use etcd_sync_readiness::{NameServers, Purpose, Readiness, before_switch};

use super::Context;

pub async fn run_preflight(context: &Context<'_>, purpose: Purpose) -> Result<Readiness> {
    let Context { config, procedure, pair, encryption, dns, .. } = context;
    let context = etcd_sync_readiness::SwitchOptions {
        config,
        standby: Some(&pair.standby),
        encryption,
        readiness: &procedure.readiness,
        dns: dns.as_ref().ok().map(|dns| dns as &dyn NameServers),
        is_emergency: purpose == Purpose::Failover,
    };
    before_switch(&context, purpose).await
}
