//! Checks that a switchover can reach the primary after its API servers have stopped.

use anyhow::{Context as _, Result};
use axum::http::Uri;
use bytes::Bytes;

use crate::checks::liveness::{PRIMARY_TIMEOUT, probe_members, read_addresses};
use crate::switch::Context;

/// The Lease that kube-vip renews through the API server to keep the control plane's address.
const KUBE_VIP_LEASE: &str = "leases/kube-system/plndr-cp-lock";

/// The members' own addresses, if the primary's etcd is reached only at an address of kube-vip, which goes away with the
/// API servers.
pub async fn members_behind_kube_vip(context: &Context<'_>) -> Result<Option<Vec<String>>> {
    let Context { config, pair, scope, .. } = context;
    let Some(recorded) = read_addresses(pair).await?.filter(|recorded| recorded.is_balanced) else { return Ok(None) };
    let addresses = pair.primary.addresses();
    let api_server: Option<Uri> = config.api_servers.primary.as_ref().and_then(|server| server.url.parse().ok());
    let api_host = api_server.as_ref().and_then(Uri::host).map(|host| host.trim_matches(['[', ']']));
    let is_elsewhere = |host: &str| addresses.iter().any(|address| address.host != host);
    if api_host.is_some_and(is_elsewhere) || addresses.iter().any(|address| recorded.members.contains(&address.url)) {
        return Ok(None);
    }
    let leases = scope.kubernetes_prefixes().map(|prefix| Bytes::from(format!("{prefix}{KUBE_VIP_LEASE}")));
    let found = pair.primary.exist(leases.collect()).await.context("the primary cannot be read")?;
    if !found.contains(&true)
        || probe_members(config, &recorded, PRIMARY_TIMEOUT).await.is_some_and(|alive| alive.serves())
    {
        return Ok(None);
    }
    Ok(Some(recorded.members))
}
