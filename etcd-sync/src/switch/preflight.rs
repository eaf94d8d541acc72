//! The preflight of a switch.

use anyhow::Result;
use etcd_sync_model::findings::Purpose;

use super::Context;
use crate::checks::{Readiness, SwitchOptions, before_switch, without_primary};

pub async fn run_preflight(context: &Context<'_>, purpose: Purpose) -> Result<Readiness> {
    before_switch(&options(context, purpose), purpose).await
}

pub async fn run_switchover_preflight(context: &Context<'_>, demotes_primary: bool) -> Result<Readiness> {
    let purpose = Purpose::Switchover;
    before_switch(&SwitchOptions { demotes_primary, ..options(context, purpose) }, purpose).await
}

/// The preflight of a failover whose primary is expected to be down. Discard the result if the primary answers.
pub async fn run_preflight_without_primary(context: &Context<'_>) -> Result<Readiness> {
    without_primary(&options(context, Purpose::Failover)).await
}

fn options<'a>(context: &'a Context<'_>, purpose: Purpose) -> SwitchOptions<'a> {
    let Context { config, procedure, pair, encryption, dns, .. } = context;
    let options = SwitchOptions::new(config, encryption, &procedure.readiness);
    let is_emergency = purpose == Purpose::Failover;
    SwitchOptions { standby: Some(&pair.standby), dns: dns.as_ref().ok(), is_emergency, ..options }
}
