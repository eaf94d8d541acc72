//! Measures how long agents take to reconnect after the parent cluster fails over.
//!
//! The primary is killed and its connections are closed, so the time excludes the timeouts after a site that drops
//! packets. The etcd servers do not sync their disks.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_sync_benches::measure::percentile;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, Program, Registered, SOCKETS, Site, plane_options};
use etcd_sync_harness::kube::{KubePair, PairOptions, PlaneOptions};
use etcd_sync_harness::ports;
use etcd_sync_harness::virtual_ip::VirtualIp;
use futures_util::future::try_join_all;
use tempfile::NamedTempFile;

use super::TUNNEL_GATE;
use crate::report::Section;
use crate::report::Target::AtMost;

const SECONDS_MAX: f64 = 60.0;
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// Moves the parent's address to its standby, and times the reconnection. Each agent needs a new token, because the
/// signing keys differ.
pub async fn measure(section: &mut Section, clusters: usize) -> Result<()> {
    let mut address = VirtualIp::new();
    let port = ports::free(1)?[0];
    let options = PlaneOptions { controllers: false, addresses: vec![address.address()], ..PlaneOptions::default() };
    let parent = plane_options(options.clone());
    let pair = KubePair::start(PairOptions { primary: parent.clone(), standby: parent, ..PairOptions::default() });
    let (pair, child) = tokio::try_join!(pair, Site::start("child", options))?;
    let old = Site::over(&pair.primary)?;
    let new = Site::over(&pair.standby)?;
    tokio::try_join!(old.install_hub(), new.install_hub())?;
    let synchronizer = pair.sync(&[]).await?;
    let old_hub = old.hub(&[TUNNEL_GATE]).await?;
    address.open(port, old.plane.address().parse()?).await?;

    let bundle = NamedTempFile::new()?;
    fs::write(&bundle, [fs::read(old.plane.authority_file())?, fs::read(new.plane.authority_file())?].concat())?;
    let url = format!("https://{}:{port}", address.address());
    let pin = format!("--cluster-reg-ca-file={}", bundle.path().display());
    let mut programs = Vec::new();
    let mut agents = Vec::new();
    for number in 0..clusters {
        let namespace = format!("clusternet-system-{number}");
        child.install_agent(&namespace, &url, BOOTSTRAP_TOKEN).await?;
        programs.push(child.start_agent(&namespace, &[TUNNEL_GATE, &pin]).await?);
    }
    for agent in &programs {
        agents.push((agent, old.await_ready(&child, agent).await?));
    }
    await_connected(&old, &agents, Instant::now()).await?;
    pair.caught_up().await?;
    synchronizer.terminate(WAIT_TIMEOUT).await?;

    old.plane.kill_apiserver()?;
    old_hub.kill()?;
    address.close(port).await;
    address.open(port, new.plane.address().parse()?).await?;
    let moved = Instant::now();
    // The standby is not promoted, so it still has the gate.
    let _hub = new.hub(&[TUNNEL_GATE, "--role-from=none"]).await?;
    let mut seconds = await_connected(&new, &agents, moved).await?;
    let note = format!("the last agent; half of them within {:.1}s", percentile(&mut seconds, 50.0));
    let description = format!("Reconnection of {clusters} agents after the domain moves");
    section.add(description, percentile(&mut seconds, 100.0), "s", note).value_target(AtMost(SECONDS_MAX));
    Ok(())
}

/// The seconds until each agent has sent a heartbeat to this parent and carried a request through its tunnel.
async fn await_connected(parent: &Site, agents: &[(&Program, Registered)], since: Instant) -> Result<Vec<f64>> {
    let waits = agents.iter().map(async |(agent, Registered { id, namespace, .. })| {
        let connected = || async {
            // Leases are not synchronized, so the agent's Lease exists only if the agent has reached this parent.
            let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/clusternet-agent");
            while parent.api().get(&lease).await?.is_none() && since.elapsed() < WAIT_TIMEOUT {
                tokio::time::sleep(POLL_PAUSE).await;
            }
            parent.api().need(&lease).await?;
            parent.api().need(&format!("{SOCKETS}/{id}/proxy/direct/version")).await.map(|_| None)
        };
        agent.await_until("the agent is connected", connected).await.map(|()| since.elapsed().as_secs_f64())
    });
    try_join_all(waits).await
}
