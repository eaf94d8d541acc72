//! Probes the addresses that were recorded for the primary, if the configuration lacks them.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::http::Uri;
use common_kube::{ApiServer, Cluster};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::promotion::Alive;
use etcd_sync_pair::pair::Pair;
use futures_util::future::join_all;

use super::servers::{probe_api_server, probe_member};

/// Reads the addresses of the checkpoint's primary, or of a demoted cluster's successor. `None` if none are recorded.
pub async fn read_addresses(Pair { standby, keys, .. }: &Pair) -> Result<Option<PrimaryAddresses>> {
    let reply = standby.get_all([&keys.primary_addresses, &keys.checkpoint, &keys.role].map(Clone::clone)).await;
    let reply = reply.context("the primary's recorded addresses cannot be read")?;
    let [Some(addresses), checkpoint, role] = &reply.gets[..] else { return Ok(None) };
    let addresses = PrimaryAddresses::decode(&addresses.value)?;
    if matches!(Role::of_key(role.as_ref()), Role::Demoted { .. }) {
        return Ok(Some(addresses));
    }
    let primary = Checkpoint::read(checkpoint.as_ref()).get()?.map(|checkpoint| checkpoint.primary);
    Ok((Some(addresses.primary) == primary).then_some(addresses))
}

/// Probes the recorded addresses that are not configured, with the configured credentials.
pub async fn probe_addresses(config: &Config, recorded: &PrimaryAddresses, limit: Duration) -> Option<Alive> {
    let reached = probe_endpoints(config, &recorded.endpoints, recorded.primary, limit);
    let earlier = probe_endpoints(config, &recorded.earlier, recorded.primary, limit);
    let api_server = match (&config.api_servers.primary, &recorded.api_server) {
        (Some(server), Some(url)) if server.url != *url => Some(ApiServer { url: url.clone(), ..server.clone() }),
        _ => None,
    };
    let (reached, members, earlier, api_server) = tokio::join!(
        reached,
        probe_members(config, recorded, limit),
        earlier,
        probe_api_server(api_server.and_then(|server| Cluster::from_server("primary", &server).ok()), limit)
    );
    // Name the address that the operator has configured before, instead of a member behind it.
    let reached = reached.into_iter().max();
    if reached.as_ref().is_some_and(Alive::serves) {
        return reached;
    }
    // An earlier address may belong to any server by now, so only the primary's cluster ID counts there.
    let liveness = earlier.into_iter().filter(Alive::serves).max().max(reached).max(members).max(api_server);
    match &recorded.proxy {
        Some(proxy) if config.primary.proxy().is_none() => liveness.max(Some(Alive::Unknown(format!(
            "it was last reached through the proxy {proxy}, which is not configured"
        )))),
        _ => liveness,
    }
}

/// Probes the members' own addresses that are neither configured nor among the recorded endpoints.
pub async fn probe_members(config: &Config, recorded: &PrimaryAddresses, limit: Duration) -> Option<Alive> {
    let mut members = recorded.members.clone();
    members.retain(|member| !recorded.endpoints.contains(member));
    let found = probe_endpoints(config, &members, recorded.primary, limit).await;
    // An address behind a load balancer may be private to the primary's site, and belong to another server here.
    found.into_iter().filter(|alive| !(recorded.is_balanced && matches!(alive, Alive::Unknown(_)))).max()
}

async fn probe_endpoints(config: &Config, endpoints: &[String], primary_id: ClusterId, limit: Duration) -> Vec<Alive> {
    // The standby's own endpoints are skipped too, because two clusters can have the same ID.
    let configured = [config.primary.endpoints(), config.standby.endpoints()].concat();
    let endpoints = endpoints.iter().filter(|endpoint| !configured.contains(endpoint));
    join_all(endpoints.map(|endpoint| probe_endpoint(config, endpoint, primary_id, limit)))
        .await
        .into_iter()
        .flatten()
        .collect()
}

async fn probe_endpoint(config: &Config, endpoint: &str, primary_id: ClusterId, limit: Duration) -> Option<Alive> {
    let member = match config.primary.at(endpoint).etcd() {
        Ok(member) => member,
        Err(error) => {
            return Some(Alive::Unknown(format!("its recorded address {endpoint} cannot be probed: {error}")));
        }
    };
    let recognize = |id| (id == primary_id).then(|| Alive::RecordedEtcd(endpoint.to_owned()));
    // The synchronizer may have run on another host, so only the cluster ID tells whose server this is.
    probe_member(endpoint, &member, limit, recognize).await.filter(|alive| alive.serves() || !is_loopback(endpoint))
}

/// The recorded API server, unless it is configured, or its address has another meaning on each host.
pub fn other_api_server<'a>(config: &Config, recorded: &'a PrimaryAddresses) -> Option<&'a str> {
    let url = recorded.api_server.as_deref()?;
    let is_configured = config.api_servers.primary.as_ref().is_some_and(|server| server.url == url);
    (!is_configured && !is_loopback(url)).then_some(url)
}

fn is_loopback(url: &str) -> bool {
    let uri: Uri = url.parse().unwrap_or_default();
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
